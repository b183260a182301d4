import { useGroupLags, useGroups } from "../api/asked.ts";
import { useMay, useMayWithEvery } from "../api/permissions.ts";
import { current } from "../api/poll.ts";
import type { GroupSummary } from "../api/proto.ts";
import { counted } from "../lib/format.ts";
import { type Query, refine, to } from "../lib/route.ts";
import { plain } from "../lib/text.ts";
import { AskForAccess } from "../parts/empty.tsx";
import { Title } from "../parts/frame.tsx";
import { type GroupWithLag, LAG_COLUMNS } from "../parts/lag.tsx";
import { Command, Empty, Missing, QueryResult } from "../parts/notice.tsx";
import { State } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Text } from "../parts/text.tsx";

/** Kafka's state describes only the membership. A stuck group is Stable too, so that state is not shown as good. */
export function GroupState({ of }: { of: string }) {
  return of === "Stable" || of === "Empty" ? <span class="badge">{of}</span> : <State tone="warn">{of}</State>;
}

/** A classic group may belong to something other than consumers, such as Kafka Connect. */
const typeOf = ({ groupType, protocolType }: GroupSummary): string =>
  ["", "consumer", groupType].includes(protocolType) ? groupType : `${groupType} (${protocolType})`;

function Coordinator({ id }: { id: number }) {
  return useMay()("DESCRIBE", "cluster") ? <a href={to(["nodes", id])}>{id}</a> : <span>{id}</span>;
}

const COLUMNS: Column<GroupSummary & GroupWithLag>[] = [
  ...LAG_COLUMNS,
  {
    name: "state",
    title: "State",
    from: "middle",
    by: (group) => group.state,
    cell: (group) => <GroupState of={group.state} />,
  },
  { name: "type", title: "Type", from: "large", by: typeOf, cell: (group) => <Text of={typeOf(group)} /> },
  {
    name: "coordinator",
    title: "Coordinator",
    from: "large",
    kind: "number",
    by: (group) => group.coordinator,
    cell: (group) => <Coordinator id={group.coordinator} />,
  },
];

export function Groups({ query }: { query: Query }) {
  const known = useGroups();
  const measured = useGroupLags();
  const lags = new Map(current(measured)?.groups.map((lag) => [lag.groupId, lag]));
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
          const rows = data.groups
            .filter(({ groupId }) => groupId.toLowerCase().includes(wanted))
            .map((group) => ({ ...group, lag: lags.get(group.groupId) }));
          return (
            <>
              <Missing of={data.unavailable} what="Groups" />
              <Missing
                of={measured.error ? [measured.error.message] : (measured.data?.unavailable ?? [])}
                what="Lags"
              />
              {rows.length > 0 ? (
                <Table
                  caption={counted(rows.length, "group")}
                  columns={COLUMNS}
                  rows={rows}
                  id={(group) => group.groupId}
                  sort={query.sort}
                  stacks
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
  const may = useMayWithEvery();
  const seesAll = may("DESCRIBE", "cluster") || may("DESCRIBE", "group");
  if (typed) return <Empty title={`No group has “${plain(typed)}” in its name`} />;
  if (seesAll === undefined) return null;
  if (!seesAll) {
    return (
      <Empty title="Your ACLs cover no existing group">
        <p>A group is created when its first consumer joins.</p>
        <AskForAccess />
      </Empty>
    );
  }
  return (
    <Empty title="There are no groups yet">
      <p>A group is created when its first consumer joins:</p>
      <Command>{`kcat -b ${location.host} -G my-group my-topic`}</Command>
    </Empty>
  );
}
