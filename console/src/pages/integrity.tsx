import { useHealth } from "../api/asked.ts";
import type { BrokerIntegrity } from "../api/proto.ts";
import { count, duration } from "../lib/format.ts";
import { State } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";

function Damage({ of }: { of: BrokerIntegrity }) {
  if (of.damagedRanges === 0) return <State tone="ok">none</State>;
  const isLost = of.damaged.some(({ state }) => state === "DAMAGE_STATE_NO_INTACT_COPY");
  return <State tone={isLost ? "bad" : "warn"}>{count(of.damagedRanges)}</State>;
}

function progress({ scrubberEnabled, replicasScrubbed, replicasToScrub }: BrokerIntegrity): string {
  if (!scrubberEnabled) return "disabled";
  return replicasScrubbed < replicasToScrub
    ? `${count(replicasScrubbed)} of ${count(replicasToScrub)} replicas`
    : "idle";
}

const COLUMNS: Column<BrokerIntegrity>[] = [
  { name: "broker", title: "Broker", cell: (row) => String(row.brokerId) },
  { name: "damage", title: "Damaged ranges", cell: (row) => <Damage of={row} /> },
  { name: "repairs", title: "Repairs", kind: "number", cell: (row) => count(row.repairs) },
  {
    name: "pass",
    title: "Last scrubber pass",
    from: "middle",
    cell: ({ lastPassAgeMs }) =>
      lastPassAgeMs === undefined ? "none yet" : `${duration(Number(lastPassAgeMs) / 1000)} ago`,
  },
  { name: "scrubber", title: "Scrubber", kind: "wide", from: "large", cell: progress },
];

/** The overview lists each damaged range among the problems. */
export function Integrity() {
  const rows = useHealth().data?.integrity ?? [];
  if (rows.length === 0) return null;
  return (
    <section class="moves">
      <h2>Damage and repairs</h2>
      <Table
        caption="Repairs are counted since each start"
        columns={COLUMNS}
        rows={rows}
        id={(row) => String(row.brokerId)}
      />
    </section>
  );
}
