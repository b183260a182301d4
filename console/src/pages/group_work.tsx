// The tabs that only one group type has: a share group's records in flight, and a streams group's tasks.

import type {
  AssignedTasks,
  DescribeGroupResponse,
  GroupMember,
  GroupOffset,
  GroupSubtopology,
  ShareDelivery,
} from "../api/proto.ts";
import { count, counted, duration } from "../lib/format.ts";
import { toRecord } from "../lib/route.ts";
import { Empty } from "../parts/notice.tsx";
import { State } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Text } from "../parts/text.tsx";
import { SkipButton } from "./skip.tsx";

type Row = Pick<GroupOffset, "topic" | "partition"> & ShareDelivery & { groupId: string };

function Status({ of }: { of: Row }) {
  if (of.deadLetterError) {
    return (
      <>
        <State tone="bad">Dead letters fail</State> <Text of={of.deadLetterError} />
      </>
    );
  }
  return of.full ? <State tone="warn">Window full</State> : <State tone="ok">Delivering</State>;
}

const IN_FLIGHT_COLUMNS: Column<Row>[] = [
  { name: "partition", title: "Partition", cell: (row) => `${row.topic} ${row.partition}` },
  { name: "status", title: "Status", cell: (row) => <Status of={row} /> },
  {
    name: "oldest",
    title: "Oldest record",
    kind: "number",
    cell: (row) => <a href={toRecord(row.topic, row.partition, row.oldestOffset)}>{row.oldestOffset}</a>,
  },
  {
    name: "deliveries",
    title: "Its deliveries",
    kind: "number",
    from: "small",
    cell: (row) => row.oldestDeliveryCount,
  },
  {
    name: "holder",
    title: "Held by",
    from: "small",
    kind: "wide",
    cell: (row) =>
      row.oldestMemberId ? (
        <>
          <Text of={row.oldestMemberId} />{" "}
          <span class="soft">for up to {duration(Number(row.oldestLockRemainingMs) / 1000)}</span>
        </>
      ) : (
        <span class="soft">
          {row.oldestState === "waiting"
            ? `retry in ${duration(Number(row.oldestRetryInMs) / 1000)}`
            : `nobody (${row.oldestState})`}
        </span>
      ),
  },
  { name: "acquired", title: "Acquired", kind: "number", from: "middle", cell: (row) => count(row.acquired) },
  {
    name: "available",
    title: "To redeliver",
    kind: "number",
    from: "large",
    cell: (row) => count(BigInt(row.available) + BigInt(row.waiting)),
  },
  { name: "archiving", title: "To dead-letter", kind: "number", from: "large", cell: (row) => count(row.archiving) },
  {
    name: "skip",
    title: <span class="hidden">Actions</span>,
    cell: ({ groupId, topic, partition }) => <SkipButton at={{ groupId, topic, partition }} />,
  },
];

export function InFlight({ of }: { of: DescribeGroupResponse }) {
  const rows = of.offsets.flatMap(({ topic, partition, delivery }) =>
    delivery ? [{ groupId: of.groupId, topic, partition, ...delivery }] : [],
  );
  if (rows.length === 0) return <Empty title="No records are in flight" />;
  return (
    <Table
      caption={`${counted(rows.length, "partition")} with unfinished records`}
      columns={IN_FLIGHT_COLUMNS}
      stacks
      rows={rows}
      id={(row) => `${row.topic}/${row.partition}`}
    />
  );
}

const taskIds = (tasks: AssignedTasks[]): string =>
  tasks.flatMap(({ subtopology, partitions }) => partitions.map((each) => `${subtopology}_${each}`)).join(" ") ||
  "none";

const TASK_COLUMNS: Column<GroupMember>[] = [
  { name: "client", title: "Client", cell: (member) => <Text of={member.clientId || member.memberId} /> },
  { name: "active", title: "Active tasks", kind: "wide", cell: (member) => <Text of={taskIds(member.activeTasks)} /> },
  { name: "standby", title: "Standby tasks", cell: (member) => <Text of={taskIds(member.standbyTasks)} /> },
  { name: "process", title: "Process id", from: "large", cell: (member) => <Text of={member.processId} /> },
];

const topics = (names: string[]) => <Text of={names.join(", ") || "none"} />;

const TOPOLOGY_COLUMNS: Column<GroupSubtopology>[] = [
  { name: "id", title: "Subtopology", cell: (row) => <Text of={row.id} /> },
  {
    name: "inputs",
    title: "Reads",
    kind: "wide",
    cell: (row) => topics([...row.sourceTopics, ...row.repartitionSourceTopics]),
  },
  { name: "sinks", title: "Repartitions to", from: "middle", cell: (row) => topics(row.repartitionSinkTopics) },
  { name: "changelogs", title: "Changelogs", from: "middle", cell: (row) => topics(row.changelogTopics) },
];

export function Tasks({ of }: { of: DescribeGroupResponse }) {
  return (
    <>
      {of.members.length === 0 ? (
        <Empty title="The group has no members" />
      ) : (
        <Table
          caption={counted(of.members.length, "member")}
          columns={TASK_COLUMNS}
          rows={of.members}
          id={(member) => member.memberId}
        />
      )}
      {of.subtopologies.length > 0 && (
        <Table caption="Topology" columns={TOPOLOGY_COLUMNS} rows={of.subtopologies} id={(row) => row.id} />
      )}
    </>
  );
}
