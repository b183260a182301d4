import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { call, rejection } from "../api/client.ts";
import { type May, useMay } from "../api/permissions.ts";
import { refresh, usePoll } from "../api/poll.ts";
import type {
  AssignedTopic,
  DescribeGroupLagResponse,
  DescribeGroupResponse,
  GroupMember,
  GroupOffset,
  LagDiagnosis,
  LagSample,
  PartitionLag,
  UnprocessedRecords,
} from "../api/proto.ts";
import { clock, count, counted, duration, ranges, zone } from "../lib/format.ts";
import { go, type Query, to, toRecord } from "../lib/route.ts";
import { Configs } from "../parts/configs.tsx";
import { Dialog, Form } from "../parts/dialog.tsx";
import { Title } from "../parts/frame.tsx";
import { ChangeButton } from "../parts/inputs.tsx";
import { causeTone, Headline, isLoss, unprocessedTitle } from "../parts/lag.tsx";
import { Empty, QueryResult, Warnings } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { Icon, Trend } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Tabs } from "../parts/tabs.tsx";
import { Prose, Text } from "../parts/text.tsx";
import { DeleteOffsetsButton } from "./delete_offsets.tsx";
import { InFlight, Tasks } from "./group_work.tsx";
import { GroupState } from "./groups.tsx";
import { PauseButtons, PauseNotice } from "./pause.tsx";
import { Reset } from "./reset.tsx";
import { SkipButton } from "./skip.tsx";

const tabsOf = (type: string | undefined, may: May): Record<string, string> => ({
  lag: "Lag",
  ...(type === "share" && { "in-flight": "In flight" }),
  members: "Members",
  ...(type === "streams" && { tasks: "Tasks" }),
  ...(may("READ", "group") !== false && { reset: "Reset offsets" }),
  ...(may("DESCRIBE_CONFIGS", "group") !== false && { settings: "Settings" }),
});

export function Group({ path, query }: { path: string[]; query: Query }) {
  const [id = "", part = "lag"] = path;
  const may = useMay({ group: id });
  const [isDeleting, startDeleting] = useState(false);
  const known = usePoll(`group/${id}`, (signal) => call("DescribeGroup", { groupId: id }, { signal }));
  const tabs = tabsOf(known.data?.groupType, may);
  const page = (group: DescribeGroupResponse) => {
    if (part === "in-flight" && part in tabs) return <InFlight of={group} />;
    if (part === "tasks" && part in tabs) return <Tasks of={group} />;
    if (part === "members") return <Members of={group} />;
    if (part === "reset" && part in tabs) return <Reset group={group} />;
    if (part === "settings")
      return <Configs scope="ADMIN_CONFIG_SCOPE_GROUP" groupType={group.groupType} name={id} query={query} />;
    return <Lag group={group} query={query} />;
  };
  const found = known.data && !rejection(known.data.error) ? known.data : undefined;
  return (
    <>
      <Title of={id} up={{ name: "Groups", path: ["groups"] }}>
        {found && <GroupState of={found.state} />}
        {found && may("ALTER_CONFIGS", "group") && <PauseButtons group={found} />}
        {found && may("DELETE", "group") && (
          <ChangeButton isQuiet run={() => startDeleting(true)}>
            Delete…
          </ChangeButton>
        )}
      </Title>
      {found?.pause && <PauseNotice of={found.pause} />}
      {found && <Tabs names={tabs} open={part in tabs ? part : "lag"} path={["groups", id]} />}
      <QueryResult of={known} what="The group">
        {(group) => {
          const error = rejection(group.error);
          return error ? <Empty title={error.message} /> : page(group);
        }}
      </QueryResult>
      {isDeleting && found && <Delete group={found} close={() => startDeleting(false)} />}
    </>
  );
}

function Delete({ group, close }: { group: DescribeGroupResponse; close: () => void }) {
  const { groupId, members, deletionWarning } = group;
  const run = async (): Promise<void> => {
    const { groups } = await call("AdminDeleteGroups", { groupIds: [groupId] }, { timeoutMs: 35_000 });
    const error = rejection(groups[0]?.error);
    if (error) throw error;
    refresh("group");
    say(`Deleted group ${groupId}`);
    go(to(["groups"]));
  };
  return (
    <Dialog title="Delete this group" close={close}>
      <Form
        does={deletionWarning ? "Delete anyway" : "Delete"}
        kind="danger"
        waits={members.length > 0 ? `The group still has ${counted(members.length, "member")}` : ""}
        run={run}
        close={close}
      >
        <p>
          This deletes the committed offsets of <Text of={groupId} />. Consumers that rejoin start at the position that
          auto.offset.reset (in a share group, share.auto.offset.reset) selects.
        </p>
        <Warnings of={deletionWarning ? [deletionWarning] : []} />
      </Form>
    </Dialog>
  );
}

interface Row extends GroupOffset {
  measured?: PartitionLag | undefined;
  groupId: string;
  member?: GroupMember | undefined;
  /** Whether it is the first row of a topic whose offsets can be deleted. */
  offersDeletion: boolean;
}

const hostOf = (member: GroupMember | undefined): string => member?.clientHost.replace(/^\//, "") ?? "–";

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
    cell: ({ measured, lag }) => {
      if (measured?.leftOver) return <span class="soft">left over</span>;
      return measured ? duration(lag === "0" ? 0 : Math.round(measured.seconds)) : "…";
    },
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
        <a href={toRecord(row.topic, row.partition, row.committedOffset)}>{row.committedOffset}</a>
      ),
  },
  { name: "end", title: "End offset", kind: "number", from: "middle", cell: (row) => row.endOffset ?? "?" },
  {
    name: "client",
    title: "Client",
    from: "small",
    by: (row) => row.member?.clientId ?? "",
    cell: ({ member }) =>
      member ? <Text of={member.clientId || member.memberId} /> : <span class="soft">unassigned</span>,
  },
  {
    name: "host",
    title: "Host",
    from: "middle",
    by: (row) => hostOf(row.member),
    cell: (row) => <Text of={hostOf(row.member)} />,
  },
  {
    name: "skip",
    title: <span class="hidden">Actions</span>,
    cell: ({ groupId, topic, partition, lag, measured }) =>
      lag !== "0" && !measured?.leftOver && <SkipButton at={{ groupId, topic, partition }} />,
  },
  {
    name: "delete",
    title: <span class="hidden">Delete offsets</span>,
    cell: ({ groupId, topic, offersDeletion }) =>
      offersDeletion && <DeleteOffsetsButton groupId={groupId} topic={topic} />,
  },
];

/** A share group has start offsets instead of commits, and its members share partitions. */
const SHARE_COLUMNS = COLUMNS.filter(({ name }) => name !== "client" && name !== "host").map((column) =>
  column.name === "committed" ? { ...column, title: "Start offset" } : column,
);

function Lag({ group, query }: { group: DescribeGroupResponse; query: Query }) {
  const { groupId } = group;
  // Without a new measurement, the sentence could be ten seconds older than the rows.
  const lag = usePoll(`group/${groupId}/lag`, (signal) =>
    call("DescribeGroupLag", { groupId, refresh: true }, { signal }),
  );
  const members = new Map(group.members.map((member) => [member.memberId, member]));
  const isShare = group.groupType === "share";
  const measured = new Map(lag.data?.partitions.map((each) => [`${each.topic}/${each.partition}`, each]));
  const leftOver = new Set(lag.data?.partitions.filter((each) => each.leftOver).map((each) => each.topic));
  const isDeletable = (topic: string): boolean => members.size === 0 || (!isShare && leftOver.has(topic));
  const rows: Row[] = group.offsets.map((offset, at) => ({
    ...offset,
    offersDeletion: group.offsets[at - 1]?.topic !== offset.topic && isDeletable(offset.topic),
    groupId,
    member: members.get(offset.memberId),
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
          stacks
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
        {isUpToDate
          ? now.records === "0"
            ? "No lag"
            : "No record is known to be overdue"
          : `${counted(now.records, "record")} behind; the oldest has waited ${duration(now.seconds)}`}
        {!isUpToDate && !of.diagnosis?.title && (
          <>
            {" "}
            <Headline of={of} />
          </>
        )}
        {(!isUpToDate || of.trend !== "STEADY") && (
          <>
            {" "}
            <Trend of={of.trend} />
          </>
        )}
      </p>
      {of.usualWaitSeconds > 0 && (
        <p class="soft">The group usually catches up after {duration(of.usualWaitSeconds)}.</p>
      )}
      {of.unprocessed.map((records) => (
        <Unprocessed key={`${records.reason}/${records.topic}`} of={records} />
      ))}
      {of.diagnosis && <Diagnosis groupId={of.groupId} of={of.diagnosis} />}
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

function Unprocessed({ of }: { of: UnprocessedRecords }) {
  const tone = isLoss(of) ? "bad" : "warn";
  return (
    <div class={`diagnosis ${tone}`}>
      <Icon tone={tone} />
      <div>
        <h2>Not processed: {unprocessedTitle(of)}</h2>
        <p>{of.explanation}</p>
        <p>
          <Prose of={of.nextStep} />
        </p>
        <div class="buttons">
          <a class="button" href={to(["topics", of.topic, "records"])}>
            Show the topic
          </a>
        </div>
      </div>
    </div>
  );
}

function Diagnosis({ groupId, of }: { groupId: string; of: LagDiagnosis }) {
  const { cause, topic, partition, offset } = of;
  const maySeeTransactions = useMay()("DESCRIBE", "cluster");
  return (
    <div class={`diagnosis ${causeTone(of)}`}>
      <Icon tone={causeTone(of)} />
      <div>
        {of.title && <h2>Likely cause: {of.title}</h2>}
        <p>
          <Text of={of.explanation} />
        </p>
        <p>
          <Prose of={of.nextStep} />
        </p>
        <div class="buttons">
          {cause === "OPEN_TRANSACTION" && maySeeTransactions ? (
            <a class="button" href={to(["transactions"], { q: topic })}>
              Show transactions
            </a>
          ) : (
            topic && (
              <a class="button" href={toRecord(topic, partition, offset)}>
                Show offset {offset}
              </a>
            )
          )}
          {of.suggestsSkip && <SkipButton at={{ groupId, topic, partition }}>Skip this record…</SkipButton>}
        </div>
      </div>
    </div>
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
            <th scope="col">Time ({zone(Date.now())})</th>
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
  { name: "host", title: "Host", cell: (member) => <Text of={hostOf(member)} /> },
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
