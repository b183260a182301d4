import { useState } from "preact/hooks";
import { useCluster } from "../api/asked.ts";
import { asFailure, call, type Failure } from "../api/client.ts";
import { usePoll } from "../api/poll.ts";
import type { BrokerLogDirectory, BrokerNode, ControllerNode } from "../api/proto.ts";
import { bytes, count, counted, ranges } from "../lib/format.ts";
import { type AvailabilityLoss, afterStopOf } from "../lib/restart.ts";
import { to } from "../lib/route.ts";
import { clientAddress, Title } from "../parts/frame.tsx";
import { QueryResult, Trouble } from "../parts/notice.tsx";
import { State } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Text } from "../parts/text.tsx";
import { Moves } from "./balance.tsx";
import { Integrity } from "./integrity.tsx";

function Condition({ of }: { of: BrokerNode }) {
  if (of.fenced) return <State tone="bad">fenced</State>;
  return of.inControlledShutdown ? <State tone="warn">shutting down</State> : <State tone="ok">up</State>;
}

export const useBroker = (id: number) =>
  usePoll(`broker/${id}`, (signal) => call("DescribeBroker", { brokerId: id }, { signal }), 10_000);

/** How full a directory's file system is. */
export function Disk({ of }: { of: BrokerLogDirectory }) {
  if (of.offline) {
    return (
      <State tone="bad">
        <Text of={of.offline} />
      </State>
    );
  }
  const total = Number(of.totalBytes);
  const used = total > 0 ? 1 - Number(of.usableBytes) / total : 0;
  const percent = Math.round(used * 100);
  return (
    <span class="disk">
      <meter min={0} max={1} high={0.85} optimum={0} value={used} aria-label="Used" /> {percent} % of {bytes(total)}
    </span>
  );
}

function Disks({ broker }: { broker: BrokerNode }) {
  const { data, error } = useBroker(broker.brokerId);
  if (error && !data) return <span class="soft">not responding</span>;
  return <>{data ? data.logDirectories.map((directory) => <Disk key={directory.path} of={directory} />) : "…"}</>;
}

const BROKERS: Column<BrokerNode>[] = [
  {
    name: "broker",
    title: "Broker",
    kind: "wide",
    cell: (broker) => (
      <a href={to(["nodes", broker.brokerId])}>
        {broker.brokerId} <span class="soft">{clientAddress(broker.listeners)}</span>
      </a>
    ),
  },
  { name: "state", title: "State", cell: (broker) => <Condition of={broker} /> },
  { name: "rack", title: "Rack", from: "large", cell: (broker) => <Text of={broker.rack || "–"} /> },
  { name: "leaders", title: "Leaders", kind: "number", cell: (broker) => count(broker.leaders) },
  { name: "replicas", title: "Replicas", kind: "number", from: "middle", cell: (broker) => count(broker.replicas) },
  { name: "disks", title: "Disks", from: "middle", cell: (broker) => <Disks broker={broker} /> },
  { name: "version", title: "Version", from: "large", cell: (broker) => broker.version.split("+")[0] },
];

const CONTROLLERS: Column<ControllerNode>[] = [
  {
    name: "controller",
    title: "Controller",
    kind: "wide",
    cell: (node) => (
      <>
        {node.nodeId} <span class="soft">{node.address}</span>
      </>
    ),
  },
  {
    name: "role",
    title: "Role",
    cell: (node) => {
      if (node.unreachable) return <State tone="bad">unreachable</State>;
      return node.active ? <State tone="ok">active</State> : <State tone="none">standby</State>;
    },
  },
  { name: "lag", title: "Lag", kind: "number", cell: (node) => count(node.lag) },
  { name: "end", title: "Log end offset", kind: "number", from: "middle", cell: (node) => node.logEndOffset },
];

export function Nodes() {
  const known = useCluster();
  return (
    <>
      <Title of="Nodes" />
      <QueryResult of={known} what="Nodes">
        {(data) => (
          <>
            <Table
              caption={counted(data.brokers.length, "broker")}
              columns={BROKERS}
              rows={data.brokers}
              id={(broker) => String(broker.brokerId)}
            />
            <Moves />
            <MayRestart brokers={data.brokers} />
            <Table
              caption={counted(data.controllers.length, "controller")}
              columns={CONTROLLERS}
              rows={data.controllers}
              id={(node) => String(node.nodeId)}
            />
            <Integrity />
          </>
        )}
      </QueryResult>
    </>
  );
}

/** Loaded on request, because it needs every partition of the cluster. */
function MayRestart({ brokers }: { brokers: BrokerNode[] }) {
  const [asked, ask] = useState<{ id: number; losses?: AvailabilityLoss[]; error?: Failure }>();
  const find = async (id: number): Promise<void> => {
    ask({ id });
    try {
      const { topics } = await call("DescribeTopics", {}, { timeoutMs: 30_000 });
      ask({ id, losses: afterStopOf(id, topics) });
    } catch (error) {
      ask({ id, error: asFailure(error) });
    }
  };
  return (
    <section class="restart">
      <h2>Is it safe to restart a broker?</h2>
      <p class="buttons">
        {brokers.map(({ brokerId, fenced }) => (
          <button key={brokerId} type="button" disabled={fenced} onClick={() => find(brokerId)}>
            Broker {brokerId}
          </button>
        ))}
      </p>
      {asked?.error && <Trouble what="The check failed" error={asked.error} />}
      {asked?.losses && <Verdict id={asked.id} losses={asked.losses} />}
    </section>
  );
}

function Verdict({ id, losses }: { id: number; losses: AvailabilityLoss[] }) {
  if (losses.length === 0) {
    return (
      <p role="status">
        <State tone="ok">Yes. Without broker {id}, every partition still has enough in-sync replicas.</State>
      </p>
    );
  }
  const partitions = losses.reduce((sum, loss) => sum + loss.partitions.length, 0);
  return (
    <div role="status">
      <p>
        <State tone="bad">
          No. Without broker {id}, {counted(partitions, "partition")} would reject produce requests with acks=all.
        </State>
      </p>
      <ul>
        {losses.slice(0, 20).map(({ topic, partitions: numbers, isOffline }) => (
          <li key={`${topic} ${isOffline}`}>
            <a href={to(["topics", topic, "partitions"])}>{topic}</a> {ranges(numbers)}:{" "}
            {isOffline ? "would be offline" : "would fall below min.insync.replicas"}
          </li>
        ))}
      </ul>
      {losses.length > 20 && <p>and {counted(losses.length - 20, "more topic")}</p>}
    </div>
  );
}
