import { useGroups } from "../api/asked.ts";
import { call } from "../api/client.ts";
import { usePoll } from "../api/poll.ts";
import type { GroupSummary } from "../api/proto.ts";
import { count, counted, duration } from "../lib/format.ts";
import { type Query, refine, to } from "../lib/route.ts";
import { plain } from "../lib/text.ts";
import { Title } from "../parts/frame.tsx";
import { Command, Empty, Missing, QueryResult } from "../parts/notice.tsx";
import { State, type Tone, Trend } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Text } from "../parts/text.tsx";

const TONES: Record<string, Tone> = { stable: "ok", empty: "none", dead: "bad" };

export function GroupState({ of }: { of: string }) {
  return <State tone={TONES[of.toLowerCase()] ?? "warn"}>{of}</State>;
}

export const useLag = (group: string) =>
  usePoll(`lag/${group}`, (signal) => call("DescribeGroupLag", { groupId: group }, { signal }), 10_000);

/** Loaded when the row becomes visible, because there may be thousands of groups. */
function Lag({ group }: { group: string }) {
  const { data, error } = useLag(group);
  const now = data?.samples.at(-1);
  if (error && !data) return <span class="soft">unknown</span>;
  if (!data) return <span class="soft">…</span>;
  if (!now) return <span class="soft">not measured</span>;
  return (
    <span class="lag">
      {now.caughtUp || now.records === "0" ? "none" : `${duration(now.seconds)}, ${count(now.records)}`}{" "}
      <Trend of={data.trend} />
    </span>
  );
}

const COLUMNS: Column<GroupSummary>[] = [
  {
    name: "group",
    title: "Group",
    kind: "wide",
    by: (group) => group.groupId,
    cell: (group) => (
      <a href={to(["groups", group.groupId])}>
        <Text of={group.groupId} />
      </a>
    ),
  },
  {
    name: "state",
    title: "State",
    from: "small",
    by: (group) => group.state,
    cell: (group) => <GroupState of={group.state} />,
  },
  { name: "lag", title: "Lag (time, records)", cell: (group) => <Lag group={group.groupId} /> },
  {
    name: "protocol",
    title: "Protocol",
    from: "middle",
    by: (group) => group.groupType,
    cell: (group) => [...new Set([group.groupType, group.protocolType])].filter(Boolean).join(", "),
  },
  {
    name: "coordinator",
    title: "Coordinator",
    from: "large",
    kind: "number",
    by: (group) => group.coordinator,
    cell: (group) => <a href={to(["nodes", group.coordinator])}>{group.coordinator}</a>,
  },
];

export function Groups({ query }: { query: Query }) {
  const known = useGroups();
  const wanted = (query.q ?? "").toLowerCase();
  return (
    <>
      <Title of="Groups" />
      <div class="tools">
        <input
          type="search"
          aria-label="Filter groups by name"
          placeholder="Filter by name"
          value={query.q ?? ""}
          onInput={(event) => refine({ q: event.currentTarget.value })}
        />
      </div>
      <QueryResult of={known} what="Groups">
        {(data) => {
          const rows = data.groups.filter(({ groupId }) => groupId.toLowerCase().includes(wanted));
          return (
            <>
              <Missing of={data.unavailable} what="Groups" />
              {rows.length > 0 ? (
                <Table
                  caption={counted(rows.length, "group")}
                  columns={COLUMNS}
                  rows={rows}
                  id={(group) => group.groupId}
                  sort={query.sort}
                />
              ) : (
                <None typed={query.q} />
              )}
            </>
          );
        }}
      </QueryResult>
    </>
  );
}

function None({ typed }: { typed: string | undefined }) {
  if (typed) return <Empty title={`No group has “${plain(typed)}” in its name`} />;
  return (
    <Empty title="There are no groups yet">
      <p>A group is created when its first consumer joins:</p>
      <Command>{`kcat -b ${location.host} -G my-group my-topic`}</Command>
    </Empty>
  );
}
