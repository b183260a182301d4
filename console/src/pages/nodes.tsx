import { useState } from "preact/hooks";
import { useCluster } from "../api/asked.ts";
import { call } from "../api/client.ts";
import { current, useOnce, usePoll } from "../api/poll.ts";
import type { BrokerLogDirectory, BrokerNode, ControllerNode } from "../api/proto.ts";
import { bytes, clock, count, counted, ranges } from "../lib/format.ts";
import { to } from "../lib/route.ts";
import { clientAddress, Title } from "../parts/frame.tsx";
import { QueryResult, Trouble } from "../parts/notice.tsx";
import { State } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Text } from "../parts/text.tsx";
import { Moves } from "./balance.tsx";
import { Integrity } from "./integrity.tsx";

function Condition({ of }: { of: BrokerNode }) {
  const directories = current(useBroker(of.brokerId))?.logDirectories ?? [];
  if (of.fenced) return <State tone="bad">fenced</State>;
  // A narrow table has no column for the disks.
  if (directories.some(({ offline }) => offline)) return <State tone="bad">disk failed</State>;
  if (directories.some(({ full }) => full)) return <State tone="bad">disk full</State>;
  return of.inControlledShutdown ? <State tone="warn">shutting down</State> : <State tone="ok">up</State>;
}

export const useBroker = (id: number) =>
  usePoll(`broker/${id}`, (signal) => call("DescribeBroker", { brokerId: id }, { signal }), 5_000);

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
  if (error || broker.fenced) return <span class="soft">not responding</span>;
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

function MayRestart({ brokers }: { brokers: BrokerNode[] }) {
  const [asked, ask] = useState<number>();
  return (
    <section class="restart">
      <h2>Is it safe to restart a broker?</h2>
      <p class="buttons">
        {brokers.map(({ brokerId, fenced }) => (
          <button
            key={brokerId}
            type="button"
            disabled={fenced}
            aria-pressed={brokerId === asked}
            onClick={() => ask(brokerId)}
          >
            Broker {brokerId}
          </button>
        ))}
      </p>
      {asked !== undefined && <Verdict key={asked} brokerId={asked} />}
    </section>
  );
}

/** The broker's answer, which is asked for again while it is shown. An old one is never shown after a failure. */
function Verdict({ brokerId }: { brokerId: number }) {
  const { data, error, at } = useOnce((signal) => call("CheckRestart", { brokerId }, { signal }), 2_000);
  if (error) return <Trouble what="There is no answer" error={error} />;
  if (!data) return <p class="loading">Checking…</p>;
  return (
    <>
      <div role="status">
        <p>
          <State tone={data.safe ? "ok" : "bad"}>{data.summary}</State>
        </p>
        {data.obstacles.length > 0 && (
          <ul>
            {data.obstacles.map(({ topic, partitions, effect }) => (
              <li key={`${topic} ${effect}`}>
                <a href={to(["topics", topic, "partitions"])}>{topic}</a> {ranges(partitions)}: {effect}
              </li>
            ))}
          </ul>
        )}
      </div>
      <p class="soft">Checked at {clock(new Date(at))}.</p>
    </>
  );
}
