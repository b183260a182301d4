import { useCluster } from "../api/asked.ts";
import { useMay } from "../api/permissions.ts";
import { current } from "../api/poll.ts";
import type { AsideReplica, BrokerLogDirectory } from "../api/proto.ts";
import { bytes, count, counted, time } from "../lib/format.ts";
import type { Query } from "../lib/route.ts";
import { Configs } from "../parts/configs.tsx";
import { Figures } from "../parts/figures.tsx";
import { Title } from "../parts/frame.tsx";
import { QueryResult } from "../parts/notice.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Tabs } from "../parts/tabs.tsx";
import { Text } from "../parts/text.tsx";
import { Connections } from "./connections.tsx";
import { Disk, useBroker } from "./nodes.tsx";

const DIRECTORIES: Column<BrokerLogDirectory>[] = [
  { name: "path", title: "Log directory", kind: "wide", cell: (directory) => <Text of={directory.path} /> },
  { name: "used", title: "File system", cell: (directory) => <Disk of={directory} /> },
  {
    name: "replicas",
    title: "Replicas",
    kind: "number",
    from: "middle",
    cell: (directory) => count(directory.replicas),
  },
  {
    name: "size",
    title: "Replica size",
    kind: "number",
    from: "middle",
    cell: (directory) => bytes(directory.replicaBytes),
  },
];

const ASIDE: Column<AsideReplica>[] = [
  { name: "name", title: "Stray replica", kind: "wide", cell: (replica) => <Text of={replica.name} /> },
  { name: "since", title: "Since", from: "middle", cell: (replica) => time(replica.sinceMs) },
  { name: "size", title: "Size", kind: "number", cell: (replica) => bytes(replica.sizeBytes) },
  { name: "why", title: "Reason", from: "middle", cell: (replica) => <Text of={replica.explanation} /> },
];

function Directories({ id }: { id: number }) {
  return (
    <QueryResult of={useBroker(id)} what={`The log directories of broker ${id}`}>
      {(data) => (
        <>
          <Table
            caption={counted(data.logDirectories.length, "log directory", "log directories")}
            columns={DIRECTORIES}
            rows={data.logDirectories}
            id={(directory) => directory.path}
          />
          {data.aside.length > 0 && (
            <Table
              caption="Stray replicas. To delete one, run: ottla brokers remove-stray BROKER NAME"
              columns={ASIDE}
              rows={data.aside}
              id={(replica) => replica.name}
            />
          )}
        </>
      )}
    </QueryResult>
  );
}

export function Node({ path, query }: { path: string[]; query: Query }) {
  const [id = "", part = "disks"] = path;
  const seesSettings = useMay()("DESCRIBE_CONFIGS", "cluster") !== false;
  const broker = current(useCluster())?.brokers.find(({ brokerId }) => String(brokerId) === id);
  return (
    <>
      <Title of={`Broker ${id}`} up={{ name: "Nodes", path: ["nodes"] }} />
      {broker && (
        <Figures
          isCompact
          of={[
            ["State", broker.fenced ? "fenced" : broker.inControlledShutdown ? "shutting down" : "running"],
            ["Leaders", count(broker.leaders)],
            ["Replicas", count(broker.replicas)],
            ["Rack", broker.rack || undefined],
            ["Version", broker.version.split("+")[0]],
            ...Object.entries(broker.listeners),
          ]}
        />
      )}
      <Tabs
        names={{ disks: "Disks and clients", ...(seesSettings && { settings: "Settings" }) }}
        open={part === "settings" ? part : "disks"}
        path={["nodes", id]}
      />
      {part === "settings" ? (
        <Configs scope="ADMIN_CONFIG_SCOPE_BROKER" name={id} query={query} />
      ) : (
        <>
          <Directories id={Number(id)} />
          <Connections broker={Number(id)} query={query} />
        </>
      )}
    </>
  );
}
