// Sends dead letters back to their topics, after a dry run has shown where they go.
import { useEffect, useMemo, useState } from "preact/hooks";
import { type ApiRequest, call } from "../api/client.ts";
import { useOnce } from "../api/poll.ts";
import type { FetchedRecord, RedrivenRecord, SearchRange } from "../api/proto.ts";
import { count, counted, list, parseRanges } from "../lib/format.ts";
import { Dialog, Form } from "../parts/dialog.tsx";
import { ChangeButton } from "../parts/inputs.tsx";
import { QueryResult, Warnings } from "../parts/notice.tsx";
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
  /** The selection with fixed ends, so that a later call covers no letter that has arrived since. */
  ranges: SearchRange[];
  warnings: string[];
}

interface Letters {
  topic: string;
  ranges: SearchRange[];
  filter: string;
  again: boolean;
}

/** Repeats the call until all ranges are done or `signal` is aborted. A call in progress is never cancelled. */
async function redrive(
  method: "RedriveWithOptions" | "DiscardDeadLetters",
  { filter, ...letters }: Letters & { execute?: boolean },
  signal: AbortSignal,
  report?: (totals: Totals) => void,
): Promise<Totals> {
  let totals: Totals | undefined;
  let { ranges } = letters;
  do {
    const response = await call(method, { redrive: { ...letters, ranges }, filter }, { timeoutMs: 120_000 });
    const { warnings } = response;
    totals ??= {
      sent: 0,
      fromCopy: 0,
      failed: 0,
      handledBefore: 0,
      topics: new Set(),
      problems: [],
      ranges: response.ranges,
      warnings,
    };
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

/** The letters that a search has found. */
export function lettersOf({ filter, partitionList, fromOffset, fromTimestampMs }: ApiRequest<"Find">) {
  const bounds = [
    ...(fromOffset ? [`offset >= ${fromOffset}`] : []),
    ...(fromTimestampMs ? [`time >= ${new Date(Number(fromTimestampMs)).toISOString()}`] : []),
  ];
  const terms = filter ? [bounds.length > 0 ? `(${filter})` : filter, ...bounds] : bounds;
  // A list that cannot be read here must not come to mean all partitions.
  const partitions = partitionList?.trim() ? (parseRanges(partitionList) ?? [-1]) : [];
  return { filter: terms.join(" and "), ranges: partitions.map((partition) => ({ partition })) };
}

interface ButtonProps {
  topic: string;
  /** One dead letter. */
  letter?: { partition: number; offset: string };
  /** Otherwise, the search whose matches are sent. */
  selection?: ApiRequest<"Find">;
}

export function RedriveButton({ topic, letter, selection = {} }: ButtonProps) {
  const [isOpen, open] = useState(false);
  const [again, setAgain] = useState(false);
  const [round, plan] = useState(0);
  const close = (): void => {
    open(false);
    setAgain(false);
  };
  const { filter, ranges } = letter
    ? {
        filter: "",
        ranges: [
          { partition: letter.partition, fromOffset: letter.offset, untilOffset: String(BigInt(letter.offset) + 1n) },
        ],
      }
    : lettersOf(selection);
  const [label, title] = letter
    ? ["Send back…", "Send this dead letter back"]
    : filter || ranges.length > 0
      ? ["Send the matches back…", "Send the matching dead letters back"]
      : ["Send all back…", "Send all of this topic's dead letters back"];
  return (
    <>
      <ChangeButton run={() => open(true)}>{label}</ChangeButton>
      {isOpen && (
        <Dialog title={title} close={close}>
          <Redrive
            key={`${again}/${round}`}
            letters={{ topic, ranges, filter, again }}
            setAgain={setAgain}
            planAgain={() => plan(round + 1)}
            close={close}
          />
        </Dialog>
      )}
    </>
  );
}

interface RedriveProps {
  letters: Letters;
  setAgain: (again: boolean) => void;
  planAgain: () => void;
  close: () => void;
}

function Redrive({ letters, setAgain, planAgain, close }: RedriveProps) {
  const plan = useOnce((signal) => redrive("RedriveWithOptions", letters, signal));
  const [done, report] = useState<Totals>();
  const closed = useMemo(() => new AbortController(), []);
  useEffect(() => () => closed.abort(), []);
  const send = async ({ ranges }: Totals): Promise<void> => {
    const { sent, failed } = await redrive(
      "RedriveWithOptions",
      { ...letters, ranges, execute: true },
      closed.signal,
      report,
    );
    say(`Sent ${counted(sent, "dead letter")} back`);
    if (closed.signal.aborted) return;
    // The next plan lists what is left, and offers to discard it.
    if (failed === 0) close();
    else if (letters.again) setAgain(false);
    else planAgain();
  };
  const discard = async ({ ranges }: Totals): Promise<void> => {
    const { sent } = await redrive("DiscardDeadLetters", { ...letters, ranges, execute: true }, closed.signal);
    say(`Discarded ${counted(sent, "dead letter")}`);
    if (!closed.signal.aborted) close();
  };
  return (
    <QueryResult of={plan} what="The dead letters">
      {(planned) => {
        const discards = planned.sent === 0 && planned.failed > 0 && !letters.again;
        return (
          <Form
            does={discards ? `Discard ${counted(planned.failed, "dead letter")}` : "Send back"}
            kind={discards ? "danger" : "primary"}
            waits={planned.sent > 0 || discards ? "" : "There is nothing to send"}
            run={() => (discards ? discard(planned) : send(planned))}
            close={close}
          >
            <Outcome of={done ?? planned} verb={done ? "went" : "will go"} />
            {discards && <p>Discarded letters stay in this topic, but no longer count as waiting to be sent back.</p>}
            {planned.sent > 0 && <Warnings of={planned.warnings} />}
            {(letters.again || planned.handledBefore > 0) && (
              <label class="check">
                <input type="checkbox" checked={letters.again} onChange={() => setAgain(!letters.again)} />
                Include what was already sent back
              </label>
            )}
          </Form>
        );
      }}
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
          Each becomes a new record.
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
