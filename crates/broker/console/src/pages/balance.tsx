// What the cluster moves by itself, where it does.
import { call } from "../api/client.ts";
import { usePoll } from "../api/poll.ts";
import type { Balance, BalanceMove, StuckReplica } from "../api/proto.ts";
import { counted, duration, list } from "../lib/format.ts";
import { to } from "../lib/route.ts";
import { State } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Prose, Text } from "../parts/text.tsx";

interface Place {
  topic: string;
  partition: number;
}

const where = ({ topic, partition }: Place) => (
  <a href={to(["topics", topic, "partitions"])}>
    {topic} {partition}
  </a>
);

const MOVES: Column<BalanceMove>[] = [
  { name: "partition", title: "Partition", cell: where },
  { name: "from", title: "From", cell: (move) => list(move.from) },
  { name: "to", title: "To", cell: (move) => list(move.to) },
  { name: "why", title: "Why", kind: "wide", cell: (move) => <Text of={move.reason} /> },
];

const STUCK: Column<StuckReplica>[] = [
  { name: "partition", title: "Partition", cell: where },
  { name: "broker", title: "Broker", cell: (replica) => replica.brokerId },
  { name: "why", title: "Why it cannot leave", kind: "wide", cell: (replica) => <Text of={replica.why} /> },
  { name: "next", title: "Next step", kind: "wide", cell: (replica) => <Prose of={replica.nextStep} /> },
];

const rebuilding = (inMs: number): string =>
  inMs > 0
    ? `in ${duration(inMs / 1_000)}, replicas that have a leader and a free broker start moving.`
    : "its replicas are due to move; the tables show which can.";

function Absent({ of }: { of: Balance["absent"] }) {
  return (
    <>
      {of.map(({ brokerId, forMs, recoveryInMs }) => (
        <p key={brokerId}>
          <State tone="warn">
            Broker {brokerId} has been down for {duration(Number(forMs) / 1_000)};{" "}
            {recoveryInMs === undefined ? "its replicas stay where they are." : rebuilding(Number(recoveryInMs))}
          </State>
        </p>
      ))}
    </>
  );
}

export function Moves() {
  const known = usePoll("balance", (signal) => call("AdminDescribeBalance", {}, { signal }), 10_000);
  const balance = known.data?.balance;
  if (!balance) return null;
  const { absent, drained, moves, stuck } = balance;
  if (absent.length + drained.length + moves.length + stuck.length === 0) return null;
  return (
    <section class="moves">
      <h2>Replicas that move</h2>
      <Absent of={absent} />
      {drained.length > 0 && <p>To hold nothing: broker {list(drained)}</p>}
      {moves.length > 0 && (
        <Table
          caption={counted(moves.length, "partition")}
          columns={MOVES}
          rows={moves}
          id={(move) => `${move.topic}/${move.partition}`}
        />
      )}
      {stuck.length > 0 && (
        <Table
          caption={counted(stuck.length, "replica")}
          columns={STUCK}
          rows={stuck}
          id={(replica) => `${replica.topic}/${replica.partition}/${replica.brokerId}`}
        />
      )}
    </section>
  );
}
