// Sends dead letters back to their topics, after a dry run has shown where they go.
import { useEffect, useMemo, useState } from "preact/hooks";
import { type ApiRequest, call } from "../api/client.ts";
import { useOnce } from "../api/poll.ts";
import type { FetchedRecord, RedrivenRecord, SearchRange } from "../api/proto.ts";
import { count, counted, list } from "../lib/format.ts";
import { Dialog, Form } from "../parts/dialog.tsx";
import { ChangeButton } from "../parts/inputs.tsx";
import { QueryResult } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { Prose } from "../parts/text.tsx";

const ORIGIN_HEADERS = new Set([
  "__dlq.errors.topic",
  "__connect.errors.topic",
  "kafka_dlt-original-topic",
  "kafka_original-topic",
]);

export const isDeadLetter = ({ headers }: FetchedRecord): boolean => headers.some(({ key }) => ORIGIN_HEADERS.has(key));

export const isFailureHeader = (name: string): boolean =>
  /^(__dlq\.|__connect\.errors\.|kafka_(dlt|original|exception|key-exception)-|retry_topic-)/.test(name);

const MAX_PROBLEMS = 5;

interface Totals {
  sent: number;
  fromCopy: number;
  failed: number;
  handledBefore: number;
  topics: Set<string>;
  problems: RedrivenRecord[];
}

/** Repeats the call until all ranges are done or `signal` is aborted. A call in progress is never cancelled. */
async function redrive(
  request: ApiRequest<"Redrive">,
  signal: AbortSignal,
  report?: (totals: Totals) => void,
): Promise<Totals> {
  const totals: Totals = { sent: 0, fromCopy: 0, failed: 0, handledBefore: 0, topics: new Set(), problems: [] };
  let ranges = request.ranges ?? [];
  do {
    const response = await call("Redrive", { ...request, ranges }, { timeoutMs: 120_000 });
    totals.handledBefore += Number(response.handledBefore);
    for (const record of response.records) {
      if (!record.problem) {
        totals.sent++;
        totals.fromCopy += Number(record.fromCopy);
        totals.topics.add(record.toTopic);
      } else if (++totals.failed <= MAX_PROBLEMS) totals.problems.push(record);
    }
    report?.({ ...totals });
    if (response.error) throw new Error(response.error);
    ranges = response.remaining;
  } while (ranges.length > 0 && !signal.aborted);
  return totals;
}

/** Without `ranges`, it sends all dead letters of the topic. */
export function RedriveButton({ topic, ranges = [] }: { topic: string; ranges?: SearchRange[] }) {
  const [isOpen, open] = useState(false);
  const [again, setAgain] = useState(false);
  const close = (): void => {
    open(false);
    setAgain(false);
  };
  return (
    <>
      <ChangeButton run={() => open(true)}>{ranges.length > 0 ? "Send back…" : "Send all back…"}</ChangeButton>
      {isOpen && (
        <Dialog
          title={ranges.length > 0 ? "Send this dead letter back" : "Send all of this topic's dead letters back"}
          close={close}
        >
          <Redrive key={again} request={{ topic, ranges, again }} setAgain={setAgain} close={close} />
        </Dialog>
      )}
    </>
  );
}

interface RedriveProps {
  request: ApiRequest<"Redrive">;
  setAgain: (again: boolean) => void;
  close: () => void;
}

function Redrive({ request, setAgain, close }: RedriveProps) {
  const plan = useOnce((signal) => redrive(request, signal));
  const [done, report] = useState<Totals>();
  const [isFinished, finish] = useState(false);
  const closed = useMemo(() => new AbortController(), []);
  useEffect(() => () => closed.abort(), []);
  const run = async (): Promise<void> => {
    const { sent, failed } = await redrive({ ...request, execute: true }, closed.signal, report);
    say(`Sent ${counted(sent, "dead letter")} back`);
    if (failed > 0) finish(true);
    else if (!closed.signal.aborted) close();
  };
  if (done && isFinished) return <Outcome of={done} verb="went" />;
  return (
    <QueryResult of={plan} what="The dead letters">
      {(planned) => (
        <Form does="Send back" waits={planned.sent > 0 ? "" : "There is nothing to send"} run={run} close={close}>
          <Outcome of={done ?? planned} verb={done ? "went" : "will go"} />
          {(request.again || planned.handledBefore > 0) && (
            <label class="check">
              <input type="checkbox" checked={request.again} onChange={() => setAgain(!request.again)} />
              Include what was already sent back
            </label>
          )}
        </Form>
      )}
    </QueryResult>
  );
}

function Outcome({ of, verb }: { of: Totals; verb: string }) {
  return (
    <div role="status">
      {of.sent > 0 && (
        <p>
          <b>
            {counted(of.sent, "dead letter")} {verb} back to {list([...of.topics])}.
          </b>{" "}
          Each becomes a new record, which every group of that topic receives.
        </p>
      )}
      {of.fromCopy > 0 && <p>For {count(of.fromCopy)}, the original record is gone, and so are its headers.</p>}
      {of.failed > 0 && <p class="fault">{counted(of.failed, "record")} cannot be sent back:</p>}
      {of.problems.map(({ partition, offset, problem }) => (
        <p key={`${partition}/${offset}`}>
          Partition {partition}, offset {offset}: <Prose of={problem} />
        </p>
      ))}
    </div>
  );
}
