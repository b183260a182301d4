// The replica moves that the balancer is making.
import { call } from "../api/client.ts";
import { current, usePoll } from "../api/poll.ts";
import type { Balance, BalanceMove, StuckReplica } from "../api/proto.ts";
import { counted, duration, list } from "../lib/format.ts";
import { to } from "../lib/route.ts";
import { State } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Prose, Text } from "../parts/text.tsx";

interface PartitionRef {
  topic: string;
  partition: number;
}

const where = ({ topic, partition }: PartitionRef) => (
  <a href={to(["topics", topic, "partitions"])}>
    {topic} {partition}
  </a>
);

const MOVES: Column<BalanceMove>[] = [
  { name: "partition", title: "Partition", cell: where },
  { name: "from", title: "From", cell: (move) => list(move.from) },
  { name: "to", title: "To", cell: (move) => list(move.to) },
  { name: "why", title: "Reason", kind: "wide", cell: (move) => <Text of={move.reason} /> },
];

const STUCK: Column<StuckReplica>[] = [
  { name: "partition", title: "Partition", cell: where },
  { name: "broker", title: "Broker", cell: (replica) => replica.brokerId },
  { name: "why", title: "Why it cannot move", kind: "wide", cell: (replica) => <Text of={replica.why} /> },
  { name: "next", title: "Next step", kind: "wide", cell: (replica) => <Prose of={replica.nextStep} /> },
];

const rebuilding = (inMs: number): string =>
  inMs > 0
    ? `in ${duration(inMs / 1_000)}, its replicas will be rebuilt on other brokers, if their partitions have a leader and a broker is available.`
    : "its replicas are due to be rebuilt on other brokers. The tables show which ones can move.";

function Absent({ of }: { of: Balance["absent"] }) {
  return (
    <>
      {of.map(({ brokerId, forMs, recoveryInMs }) => (
        <p key={brokerId}>
          <State tone="warn">
            Broker {brokerId} has been down for {duration(Number(forMs) / 1_000)};{" "}
            {recoveryInMs === undefined
              ? "its replicas will not be rebuilt automatically."
              : rebuilding(Number(recoveryInMs))}
          </State>
        </p>
      ))}
    </>
  );
}

export function Moves() {
  const known = usePoll("balance", (signal) => call("AdminDescribeBalance", {}, { signal }), 10_000);
  const balance = current(known)?.balance;
  if (!balance) return null;
  const { absent, drained, moves, stuck } = balance;
  if (absent.length + drained.length + moves.length + stuck.length === 0) return null;
  return (
    <section class="moves">
      <h2>Partition reassignments</h2>
      <Absent of={absent} />
      {drained.length > 0 && <p>Brokers marked for draining: {list(drained)}</p>}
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
