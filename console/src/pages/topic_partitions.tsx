import { useState } from "preact/hooks";
import { useSession } from "../api/asked.ts";
import { call, rejection } from "../api/client.ts";
import { useMay, usePollIf } from "../api/permissions.ts";
import { type PollState, refresh, usePoll } from "../api/poll.ts";
import type { OffsetAnswer, PartitionDescription, TopicDescription } from "../api/proto.ts";
import { bytes, counted } from "../lib/format.ts";
import { missingReplicas } from "../lib/replicas.ts";
import { type Query, to } from "../lib/route.ts";
import { Dialog, Field, Form } from "../parts/dialog.tsx";
import { Command, QueryResult } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { State } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";

interface Row extends PartitionDescription {
  first?: string;
  end?: string;
  size?: string | undefined;
}

const brokers = (ids: number[]) =>
  ids.map((id, at) => (
    <>
      {at > 0 && ", "}
      <a href={to(["nodes", id])}>{id}</a>
    </>
  ));

function Condition({ of }: { of: Row }) {
  if (of.leader < 0) return <State tone="bad">offline</State>;
  const missing = missingReplicas(of);
  return missing.length > 0 ? (
    <State tone="warn">out of sync: {missing.join(", ")}</State>
  ) : (
    <State tone="ok">in sync</State>
  );
}

const SIZE: Column<Row> = {
  name: "size",
  title: "Size",
  kind: "number",
  from: "small",
  by: (row) => Number(row.size ?? -1),
  cell: (row) => (row.size === undefined ? "?" : bytes(row.size)),
};

const columns = (topic: string, hasSizes: boolean): Column<Row>[] => [
  {
    name: "partition",
    title: "Partition",
    by: (row) => row.partition,
    cell: (row) => <a href={to(["topics", topic, "records"], { p: String(row.partition) })}>{row.partition}</a>,
  },
  {
    name: "state",
    title: "State",
    by: (row) => -missingReplicas(row).length,
    cell: (row) => <Condition of={row} />,
  },
  {
    name: "leader",
    title: "Leader",
    kind: "number",
    by: (row) => row.leader,
    cell: (row) => (row.leader < 0 ? "none" : brokers([row.leader])),
  },
  { name: "replicas", title: "Replicas", from: "middle", cell: (row) => brokers(row.replicas) },
  { name: "isr", title: "In sync", from: "middle", cell: (row) => brokers(row.isr) },
  {
    name: "elr",
    title: "Eligible leaders",
    from: "large",
    cell: (row) => (row.elr.length > 0 ? brokers(row.elr) : "–"),
  },
  { name: "first", title: "Start offset", kind: "number", from: "middle", cell: (row) => row.first ?? "…" },
  {
    name: "end",
    title: "End offset",
    kind: "number",
    by: (row) => Number(row.end ?? 0),
    cell: (row) => row.end ?? "…",
  },
  ...(hasSizes ? [SIZE] : []),
  {
    name: "epoch",
    title: "Leader epoch",
    kind: "number",
    from: "large",
    by: (row) => row.leaderEpoch,
    cell: (row) => row.leaderEpoch,
  },
];

type Offsets = Map<number, { first: string; end: string }>;

function offsetsOf(answers: OffsetAnswer[]): Offsets {
  const found: Offsets = new Map();
  // There are two results per partition, in the order of the queries.
  for (let at = 0; at + 1 < answers.length; at += 2) {
    const [first, end] = [answers[at], answers[at + 1]];
    if (first) found.set(first.partition, { first: first.offset ?? "?", end: end?.offset ?? "?" });
  }
  return found;
}

export function useOffsets(topic: TopicDescription): PollState<Offsets> {
  const queries = topic.partitions.flatMap(({ partition }) => [
    { topic: topic.name, partition, earliest: {} },
    { topic: topic.name, partition, latest: {} },
  ]);
  return usePoll(`offsets/${topic.topicId}/${queries.length}`, async (signal) =>
    offsetsOf((await call("AdminListOffsets", { queries }, { signal })).answers),
  );
}

/** The size of each partition on its leader's disk. A leader that does not respond is left out. */
async function leaderSizes(topic: TopicDescription, signal: AbortSignal): Promise<Map<number, string>> {
  const leaders = new Set(topic.partitions.map(({ leader }) => leader).filter((leader) => leader >= 0));
  const calls = [...leaders].map((brokerId) => {
    const partitions = topic.partitions.filter(({ leader }) => leader === brokerId).map(({ partition }) => partition);
    return call("DescribeBroker", { brokerId, sizesOf: [{ topic: topic.name, partitions }] }, { signal });
  });
  const sizes = (await Promise.allSettled(calls)).flatMap((result) =>
    result.status === "fulfilled" ? result.value.sizes : [],
  );
  return new Map(sizes.map(({ partition, sizeBytes }) => [partition, sizeBytes]));
}

export function Partitions({ topic, query }: { topic: TopicDescription; query: Query }) {
  const isReadOnly = useSession().data?.access === "read";
  const [isAdding, add] = useState(false);
  const offsets = useOffsets(topic);
  const may = useMay({ topic: topic.name });
  const sizes = usePollIf(
    may("DESCRIBE", "cluster"),
    `sizes/${topic.name}`,
    (signal) => leaderSizes(topic, signal),
    15_000,
  ).data;
  const rows: Row[] = topic.partitions.map((partition) => ({
    ...partition,
    size: sizes?.get(partition.partition),
    ...offsets.data?.get(partition.partition),
  }));
  return (
    <>
      {may("ALTER", "topic") && (
        <div class="tools">
          <button type="button" disabled={isReadOnly} onClick={() => add(true)}>
            Add partitions…
          </button>
        </div>
      )}
      {offsets.error && (
        <QueryResult of={offsets} what="Offsets">
          {() => null}
        </QueryResult>
      )}
      <Table
        caption={counted(rows.length, "partition")}
        columns={columns(topic.name, sizes !== undefined)}
        rows={rows}
        id={(row) => String(row.partition)}
        sort={query.sort}
      />
      {isAdding && <Add topic={topic} close={() => add(false)} />}
    </>
  );
}

/** Compacted topics and transactions have offsets without a record. */
export function retainedOffsets(partitions: Offsets | undefined): bigint | undefined {
  if (!partitions) return undefined;
  let offsets = 0n;
  for (const { first, end } of partitions.values()) {
    if (first === "?" || end === "?") return undefined;
    offsets += BigInt(end) - BigInt(first);
  }
  return offsets;
}

function Add({ topic, close }: { topic: TopicDescription; close: () => void }) {
  const now = topic.partitions.length;
  const [total, set] = useState(String(now + 1));
  const run = async (): Promise<void> => {
    const response = await call(
      "AddPartitions",
      { topic: topic.name, totalCount: Number(total) },
      { timeoutMs: 35_000 },
    );
    const error = rejection(response.error);
    if (error) throw error;
    refresh("topic");
    say(`${topic.name} now has ${total} partitions`);
    close();
  };
  return (
    <Dialog title={`Add partitions to ${topic.name}`} close={close}>
      <Form does="Add" waits={Number(total) > now ? "" : `Enter a number greater than ${now}`} run={run} close={close}>
        <p>
          New records may go to a different partition than earlier records with the same key. You cannot reduce the
          number of partitions later. To keep the order of each key, copy the topic instead:
        </p>
        <Command>{`ottla topics copy ${topic.name} NEW --partitions ${total}`}</Command>
        <Field name="Total number of partitions">
          <input type="number" min={now + 1} value={total} onInput={(event) => set(event.currentTarget.value)} />
        </Field>
      </Form>
    </Dialog>
  );
}
