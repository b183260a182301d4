import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { useSession } from "../api/asked.ts";
import { call, rejection } from "../api/client.ts";
import { refresh, usePoll } from "../api/poll.ts";
import type {
  AssignedTopic,
  DescribeGroupLagResponse,
  DescribeGroupResponse,
  GroupMember,
  GroupOffset,
  LagSample,
  PartitionLag,
} from "../api/proto.ts";
import { clock, count, counted, duration, ranges } from "../lib/format.ts";
import { go, type Query, to } from "../lib/route.ts";
import { Configs } from "../parts/configs.tsx";
import { Dialog, Form } from "../parts/dialog.tsx";
import { Title } from "../parts/frame.tsx";
import { Empty, QueryResult } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { Trend } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Tabs } from "../parts/tabs.tsx";
import { Text } from "../parts/text.tsx";
import { InFlight, Tasks } from "./group_work.tsx";
import { GroupState, useLag } from "./groups.tsx";
import { Reset } from "./reset.tsx";

const tabsOf = (type: string | undefined): Record<string, string> => ({
  lag: "Lag",
  ...(type === "share" && { "in-flight": "In flight" }),
  members: "Members",
  ...(type === "streams" && { tasks: "Tasks" }),
  reset: "Reset offsets",
  settings: "Settings",
});

export function Group({ path, query }: { path: string[]; query: Query }) {
  const [id = "", part = "lag"] = path;
  const isReadOnly = useSession().data?.access === "read";
  const [isDeleting, startDeleting] = useState(false);
  const known = usePoll(`group/${id}`, (signal) => call("DescribeGroup", { groupId: id }, { signal }));
  const tabs = tabsOf(known.data?.groupType);
  const page = (group: DescribeGroupResponse) => {
    if (part === "in-flight" && part in tabs) return <InFlight of={group} />;
    if (part === "tasks" && part in tabs) return <Tasks of={group} />;
    if (part === "members") return <Members of={group} />;
    if (part === "reset") return <Reset group={group} />;
    if (part === "settings")
      return <Configs scope="ADMIN_CONFIG_SCOPE_GROUP" groupType={group.groupType} name={id} query={query} />;
    return <Lag group={group} query={query} />;
  };
  return (
    <>
      <Title of={id} up={{ name: "Groups", path: ["groups"] }}>
        {known.data && !rejection(known.data.error) && <GroupState of={known.data.state} />}
        <button type="button" disabled={isReadOnly} onClick={() => startDeleting(true)}>
          Delete…
        </button>
      </Title>
      <Tabs names={tabs} open={part in tabs ? part : "lag"} path={["groups", id]} />
      <QueryResult of={known} what="The group">
        {(group) => {
          const error = rejection(group.error);
          return error ? <Empty title={error.message} /> : page(group);
        }}
      </QueryResult>
      {isDeleting && <Delete group={id} members={known.data?.members.length ?? 0} close={() => startDeleting(false)} />}
    </>
  );
}

function Delete({ group, members, close }: { group: string; members: number; close: () => void }) {
  const run = async (): Promise<void> => {
    const { groups } = await call("AdminDeleteGroups", { groupIds: [group] }, { timeoutMs: 35_000 });
    const error = rejection(groups[0]?.error);
    if (error) throw error;
    refresh("group");
    say(`Deleted group ${group}`);
    go(to(["groups"]));
  };
  return (
    <Dialog title="Delete this group" close={close}>
      <Form
        does="Delete"
        kind="danger"
        waits={members > 0 ? `The group still has ${counted(members, "member")}` : ""}
        run={run}
        close={close}
      >
        <p>
          This deletes the committed offsets of <Text of={group} />. Consumers that rejoin start at the position that
          auto.offset.reset (in a share group, share.auto.offset.reset) selects.
        </p>
      </Form>
    </Dialog>
  );
}

interface Row extends GroupOffset {
  measured?: PartitionLag | undefined;
}

const COLUMNS: Column<Row>[] = [
  {
    name: "partition",
    title: "Partition",
    kind: "wide",
    by: (row) => `${row.topic} ${row.partition}`,
    cell: (row) => (
      <a href={to(["topics", row.topic, "records"], { p: String(row.partition) })}>
        {row.topic} {row.partition}
      </a>
    ),
  },
  {
    name: "behind",
    title: "Time lag",
    kind: "number",
    by: (row) => row.measured?.seconds ?? 0,
    cell: (row) => (row.measured ? duration(row.measured.seconds) : "…"),
  },
  {
    name: "records",
    title: "Lag",
    kind: "number",
    by: (row) => Number(row.lag ?? -1),
    cell: (row) => (row.lag === undefined ? "?" : count(row.lag)),
  },
  {
    name: "committed",
    title: "Committed",
    kind: "number",
    from: "middle",
    cell: (row) =>
      row.committedOffset === undefined ? (
        "none"
      ) : (
        <a
          href={to(["topics", row.topic, "records", row.partition, row.committedOffset], {
            from: "offset",
            at: row.committedOffset,
            p: String(row.partition),
          })}
        >
          {row.committedOffset}
        </a>
      ),
  },
  { name: "end", title: "End offset", kind: "number", from: "middle", cell: (row) => row.endOffset ?? "?" },
  {
    name: "member",
    title: "Member",
    from: "large",
    by: (row) => row.memberId,
    cell: (row) => (row.memberId ? <Text of={row.memberId} /> : <span class="soft">unassigned</span>),
  },
];

/** A share group has start offsets instead of commits, and its members share partitions. */
const SHARE_COLUMNS = COLUMNS.filter(({ name }) => name !== "member").map((column) =>
  column.name === "committed" ? { ...column, title: "Start offset" } : column,
);

function Lag({ group, query }: { group: DescribeGroupResponse; query: Query }) {
  const lag = useLag(group.groupId);
  const isShare = group.groupType === "share";
  const measured = new Map(lag.data?.partitions.map((each) => [`${each.topic}/${each.partition}`, each]));
  const rows: Row[] = group.offsets.map((offset) => ({
    ...offset,
    measured: measured.get(`${offset.topic}/${offset.partition}`),
  }));
  return (
    <>
      <QueryResult of={lag} what="The lag history">
        {(data) => <Hour of={data} />}
      </QueryResult>
      {rows.length === 0 ? (
        <Empty title={isShare ? "The group has not fetched yet" : "The group has no committed offsets"} />
      ) : (
        <Table
          caption={counted(rows.length, "partition")}
          columns={isShare ? SHARE_COLUMNS : COLUMNS}
          rows={rows}
          id={(row) => `${row.topic}/${row.partition}`}
          sort={query.sort}
        />
      )}
    </>
  );
}

function Hour({ of }: { of: DescribeGroupLagResponse }) {
  const now = of.samples.at(-1);
  if (!now)
    return (
      <p class="soft">The coordinator has not measured this group's lag yet. It measures lag every few seconds.</p>
    );
  const isUpToDate = now.caughtUp || now.records === "0";
  return (
    <section class="hour">
      <p class="sentence">
        {isUpToDate ? "No lag" : `Lag: ${duration(now.seconds)}, ${counted(now.records, "record")}`}
        {(!isUpToDate || of.trend !== "STEADY") && (
          <>
            {" "}
            <Trend of={of.trend} />
          </>
        )}
      </p>
      {of.samples.length > 1 && <Chart samples={of.samples} />}
      {of.samples.length > 1 && (
        <details>
          <summary>Show as a table</summary>
          <Samples of={of.samples} />
        </details>
      )}
    </section>
  );
}

/** The chart library is loaded when the first chart is shown. */
function Chart({ samples }: { samples: LagSample[] }) {
  const [Drawn, set] = useState<(props: { samples: LagSample[] }) => JSX.Element>();
  useEffect(() => {
    import("../parts/lag_chart.tsx").then(
      ({ LagChart }) => set(() => LagChart),
      () => undefined, // The table below says the same.
    );
  }, []);
  return <div class="chart">{Drawn && <Drawn samples={samples} />}</div>;
}

function Samples({ of }: { of: LagSample[] }) {
  return (
    <div class="table">
      <table>
        <thead>
          <tr>
            <th scope="col">Time</th>
            <th scope="col" class="number">
              Time lag
            </th>
            <th scope="col" class="number">
              Lag in records
            </th>
          </tr>
        </thead>
        <tbody>
          {[...of].reverse().map((sample) => (
            <tr key={sample.timestampMs}>
              <th scope="row">{clock(new Date(Number(sample.timestampMs)))}</th>
              <td class="number">{duration(sample.seconds)}</td>
              <td class="number">{count(sample.records)}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

const assigned = (topics: AssignedTopic[]): string =>
  topics.map(({ topic, partitions }) => `${topic} ${ranges(partitions)}`).join("; ") || "none";

const MEMBER_COLUMNS: Column<GroupMember>[] = [
  { name: "client", title: "Client", cell: (member) => <Text of={member.clientId || member.memberId} /> },
  { name: "host", title: "Host", cell: (member) => <Text of={member.clientHost} /> },
  { name: "reads", title: "Assignment", kind: "wide", cell: (member) => assigned(member.assignment) },
  { name: "instance", title: "Instance id", from: "large", cell: (member) => <Text of={member.instanceId || "–"} /> },
  { name: "member", title: "Member id", from: "large", cell: (member) => <Text of={member.memberId} /> },
];

function Members({ of }: { of: DescribeGroupResponse }) {
  if (of.members.length === 0) {
    return (
      <Empty title="The group has no members">
        <p>
          {of.groupType === "share"
            ? "Its progress is kept until the group is deleted."
            : "Its committed offsets are retained for offsets.retention.minutes."}
        </p>
      </Empty>
    );
  }
  return (
    <>
      {of.protocol && (
        <p class="soft">
          Partition assignor: <Text of={of.protocol} />
        </p>
      )}
      <Table
        caption={counted(of.members.length, "member")}
        columns={MEMBER_COLUMNS}
        rows={of.members}
        id={(member) => member.memberId}
      />
    </>
  );
}
