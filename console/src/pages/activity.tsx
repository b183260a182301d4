// The throughput and lag of a topic or of the cluster over the last hour, and the groups of a topic.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { call } from "../api/client.ts";
import { type PollState, usePoll } from "../api/poll.ts";
import type { ActivitySample, DescribeActivityResponse, TopicConsumerGroup } from "../api/proto.ts";
import { count, counted, duration } from "../lib/format.ts";
import { type Query, to } from "../lib/route.ts";
import { Empty, Missing, QueryResult } from "../parts/notice.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Text } from "../parts/text.tsx";

export const useActivity = (topic: string): PollState<DescribeActivityResponse> =>
  usePoll(`activity/${topic}`, (signal) => call("DescribeActivity", { topic }, { signal }), 10_000);

function Charts({ samples }: { samples: ActivitySample[] }) {
  const [Drawn, set] = useState<(props: { samples: ActivitySample[] }) => JSX.Element>();
  const [hasFailed, fail] = useState(false);
  useEffect(() => {
    import("../parts/lag_chart.tsx").then(
      ({ ActivityCharts }) => set(() => ActivityCharts),
      () => fail(true),
    );
  }, []);
  if (hasFailed) return <p class="soft">The charts could not be loaded. Reload the page.</p>;
  return <div class="chart">{Drawn && <Drawn samples={samples} />}</div>;
}

/** The charts of a topic, or of the cluster if `topic` is empty. */
export function Activity({ topic }: { topic: string }) {
  return (
    <section class="activity">
      <h2>Last hour</h2>
      <QueryResult of={useActivity(topic)} what="Throughput and lag">
        {({ samples, unavailable }) => (
          <>
            <Missing of={unavailable} what="The charts" />
            {samples.length < 2 ? (
              <p class="soft">Brokers take a sample every 30 seconds. The charts appear after the second one.</p>
            ) : (
              <Charts samples={samples} />
            )}
          </>
        )}
      </QueryResult>
    </section>
  );
}

const GROUPS: Column<TopicConsumerGroup>[] = [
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
  { name: "partitions", title: "Partitions", kind: "number", from: "small", cell: (group) => count(group.partitions) },
  {
    name: "lag",
    title: "Lag in records",
    kind: "number",
    by: (group) => Number(group.lagRecords),
    cell: (group) => count(group.lagRecords),
  },
  {
    name: "time",
    title: "Time lag",
    kind: "number",
    by: (group) => group.lagSeconds,
    cell: (group) => duration(group.lagSeconds),
  },
];

export function TopicGroups({ topic, query }: { topic: string; query: Query }) {
  return (
    <QueryResult of={useActivity(topic)} what="Groups">
      {({ groups, unavailable }) => (
        <>
          <Missing of={unavailable} what="The groups" />
          {groups.length > 0 ? (
            <Table
              caption={counted(groups.length, "group")}
              columns={GROUPS}
              rows={groups}
              id={(group) => group.groupId}
              sort={query.sort}
            />
          ) : (
            <Empty title="No group reads this topic">
              <p>A new group appears here within 20 seconds.</p>
            </Empty>
          )}
        </>
      )}
    </QueryResult>
  );
}
