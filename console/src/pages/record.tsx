import { useState } from "preact/hooks";
import { useSession, useTopics } from "../api/asked.ts";
import { type ApiRequest, asFailure, call, Failure, stream } from "../api/client.ts";
import { useMay } from "../api/permissions.ts";
import { useOnce } from "../api/poll.ts";
import type { FetchedRecord, SearchProgress } from "../api/proto.ts";
import { decode } from "../lib/decode.ts";
import { parseInt64, time } from "../lib/format.ts";
import { coordinatorRecord } from "../lib/internal_topics.ts";
import { bytesOf } from "../lib/record.ts";
import { go, type Query, to } from "../lib/route.ts";
import { Dialog, Field, Form } from "../parts/dialog.tsx";
import { copy, QueryResult, Trouble } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { Text } from "../parts/text.tsx";
import { Brief, Value } from "../parts/value.tsx";
import { Outcome } from "./record_columns.tsx";
import { isDeadLetter, isFailureHeader, RedriveButton } from "./redrive.tsx";

interface PartitionRef {
  topic: string;
  partition: number;
  offset: string;
}

interface RecordRef extends PartitionRef {
  topicId: string;
}

const WHOLE = 1024 * 1024;

/** The first record that a search finds. It is undefined only if everything was searched. */
async function first(request: ApiRequest<"Search">, signal: AbortSignal): Promise<FetchedRecord | undefined> {
  let progress: SearchProgress | undefined;
  for await (const response of stream("Search", { ...request, limit: 1 }, signal)) {
    if (response.records[0]?.record) return response.records[0].record;
    progress = response.progress ?? progress;
  }
  if (progress?.end === "BUDGET_SPENT") return first({ ...request, ranges: progress.remaining }, signal);
  if (progress?.end === "ALL_SEARCHED" && progress.unreadableBatches === "0") return undefined;
  throw new Failure("UNKNOWN", "The broker could not read this part of the partition");
}

/** The record at an offset, decoded, with up to a megabyte of its key and of its value. */
export async function wholeRecord(
  { topic, partition, offset }: PartitionRef,
  signal: AbortSignal,
): Promise<FetchedRecord | undefined> {
  const start = parseInt64(offset) ?? -1n;
  if (start < 0n || parseInt64(String(start + 1n)) === null) throw new Error(`“${offset}” is not an offset`);
  if (!(partition >= 0 && partition < 2 ** 31 && Number.isInteger(partition)))
    throw new Error("The link names no partition");
  const ranges = [{ partition, fromOffset: String(start), untilOffset: String(start + 1n) }];
  return first({ topic, ranges, cutToBytes: WHOLE, decode: true }, signal);
}

/** The nearest record before or after an offset. Offsets may have gaps. */
async function neighbour(
  { topic, partition, offset }: PartitionRef,
  step: "before" | "after",
  query: Query,
): Promise<string | undefined> {
  const range =
    step === "before" ? { partition, untilOffset: offset } : { partition, fromOffset: String(BigInt(offset) + 1n) };
  const order = step === "before" ? "NEWEST_FIRST" : "OLDEST_FIRST";
  const isolation = query.uncommitted ? "READ_UNCOMMITTED" : "READ_COMMITTED";
  const found = await first({ topic, ranges: [range], order, isolation, cutToBytes: 1 }, AbortSignal.timeout(15_000));
  return found?.offset;
}

export function OneRecord({ query, ...place }: RecordRef & { query: Query }) {
  const { topic, partition, offset } = place;
  const known = useOnce(async (signal) => ({ record: await wholeRecord(place, signal) }));
  const [failure, fail] = useState<Failure>();
  const move = async (step: "before" | "after"): Promise<void> => {
    fail(undefined);
    try {
      const next = await neighbour(place, step, query);
      if (next === undefined) say(`There is no ${query.uncommitted ? "" : "committed "}record ${step} this one`);
      else go(to(["topics", topic, "records", partition, next], query));
    } catch (error) {
      fail(asFailure(error));
    }
  };
  return (
    <aside class="record" aria-label="Record">
      <header>
        <h2>
          <span class="soft">partition</span> {partition} <span class="soft">offset</span> {offset}
        </h2>
        <button type="button" onClick={() => move("before")} aria-label="Previous record">
          ‹
        </button>
        <button type="button" onClick={() => move("after")} aria-label="Next record">
          ›
        </button>
        <a class="button" href={to(["topics", topic, "records"], query)} aria-label="Close the record">
          ✕
        </a>
      </header>
      {failure && <Trouble what="The neighbouring record could not be looked up" error={failure} />}
      <QueryResult of={known} what="The record">
        {({ record }) => (record ? <Opened place={place} record={record} /> : <Absent move={move} />)}
      </QueryResult>
    </aside>
  );
}

function Absent({ move }: { move: (step: "before" | "after") => void }) {
  return (
    <div class="absent">
      <p>
        There is no record at this offset. The record was deleted or compacted, or the offset holds a transaction marker
        or has not been written yet.
      </p>
      <button type="button" onClick={() => move("before")}>
        Previous record
      </button>{" "}
      <button type="button" onClick={() => move("after")}>
        Next record
      </button>
    </div>
  );
}

function downloadOf({ topic, partition, offset }: PartitionRef, part: "key" | "value"): string {
  return `api/record?${new URLSearchParams({ topic, partition: String(partition), offset, part })}`;
}

function Opened({ place, record }: { place: RecordRef; record: FetchedRecord }) {
  const isReadOnly = useSession().data?.access === "read";
  const mayResend = useMay()("WRITE", "topic") && record.outcome === "RECORD_OUTCOME_COMMITTED";
  const [isSending, send] = useState(false);
  const isInternal = place.topic.startsWith("__");
  const words = isInternal ? coordinatorRecord(place.topic, bytesOf(record.key), bytesOf(record.value)) : null;
  return (
    <>
      <div class="actions">
        <time>{time(record.timestampMs)}</time>
        <Outcome of={record} />
        <button
          type="button"
          onClick={() => copy(location.href).then((done) => say(done ? "Link copied" : "Could not copy the link"))}
        >
          Copy link
        </button>
        {mayResend && isDeadLetter(record) && <RedriveButton topic={place.topic} letter={place} />}
        {mayResend && !isInternal && (
          <button type="button" disabled={isReadOnly} onClick={() => send(true)}>
            Resend…
          </button>
        )}
      </div>
      <Value
        name="Key"
        base64={record.key}
        whole={record.keyBytes}
        decoded={record.decodedKey}
        format={record.display?.key}
        times={record.display?.keyTimes}
        download={downloadOf(place, "key")}
        words={words?.key}
      />
      <Value
        name="Value"
        base64={record.value}
        whole={record.valueBytes}
        decoded={record.decodedValue}
        format={record.display?.value}
        times={record.display?.valueTimes}
        download={downloadOf(place, "value")}
        words={words?.value}
      />
      <Headers record={record} />
      {isSending && <Resend place={place} record={record} close={() => send(false)} />}
    </>
  );
}

function Headers({ record }: { record: FetchedRecord }) {
  const { headers: of, headersLeftOut: leftOut } = record;
  if (of.length === 0 && !leftOut) return <p class="soft">No headers</p>;
  return (
    <section class="value">
      <h3>Headers</h3>
      <table class="headers">
        <tbody>
          {of.map((header, at) => (
            <tr key={at}>
              <th scope="row">
                <Text of={header.key} />
              </th>
              <td>
                <Brief of={decode(bytesOf(header.value), record.display?.headers[at])} />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {leftOut > 0 && <p class="words">Headers omitted because of their size: {leftOut}</p>}
    </section>
  );
}

function Resend({ place, record, close }: { place: RecordRef; record: FetchedRecord; close: () => void }) {
  const topics = useTopics().data?.topics ?? [];
  const [target, setTarget] = useState(isDeadLetter(record) ? "" : place.topic);
  const names = [...new Set(record.headers.map(({ key }) => key))];
  const [without, leave] = useState(names.filter(isFailureHeader));
  const run = async (): Promise<void> => {
    const request = { ...place, toTopic: target, withoutHeaders: without };
    const written = await call("Resend", request, { timeoutMs: 35_000 });
    say(`Produced to ${target}, partition ${written.partition}, offset ${written.offset}`);
    close();
  };
  return (
    <Dialog title="Resend this record" close={close}>
      <Form does="Send" waits={target ? "" : "Enter a destination topic"} run={run} close={close}>
        <p>The broker copies the key and value exactly. The copy gets the current time as its timestamp.</p>
        <Field name="Destination topic">
          <input
            type="text"
            list="topics"
            value={target}
            autocomplete="off"
            spellcheck={false}
            onInput={(event) => setTarget(event.currentTarget.value)}
          />
        </Field>
        <datalist id="topics">
          {topics
            .filter(({ name }) => !name.startsWith("__") && name.includes(target))
            .slice(0, 50)
            .map(({ name }) => (
              <option key={name} value={name} />
            ))}
        </datalist>
        {names.length > 0 && (
          <fieldset class="choice">
            <legend>Headers to include</legend>
            {names.map((name) => (
              <label key={name} class="check">
                <input
                  type="checkbox"
                  checked={!without.includes(name)}
                  onChange={(event) =>
                    leave(event.currentTarget.checked ? without.filter((each) => each !== name) : [...without, name])
                  }
                />
                <Text of={name} />
              </label>
            ))}
          </fieldset>
        )}
      </Form>
    </Dialog>
  );
}
