// The sizes and the upload lag of tiered topics.

import { call } from "../api/client.ts";
import { usePoll } from "../api/poll.ts";
import type { TieredPartitionStatus, TieredTopicStatus, TierUsage } from "../api/proto.ts";
import { bytes, count, counted, duration } from "../lib/format.ts";
import { to } from "../lib/route.ts";
import { QueryResult } from "../parts/notice.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Text } from "../parts/text.tsx";

function usageColumns<Row extends { usage?: TierUsage }>(): Column<Row>[] {
  return [
    { name: "local", title: "Local", cell: (row) => bytes(row.usage?.localBytes ?? 0) },
    { name: "remote", title: "Remote", cell: (row) => bytes(row.usage?.remoteBytes ?? 0) },
    { name: "pending", title: "Not uploaded", from: "middle", cell: (row) => bytes(row.usage?.uploadLagBytes ?? 0) },
    {
      name: "lag",
      title: "Upload lag",
      from: "middle",
      cell: (row) => duration(Number(row.usage?.uploadLagMs ?? 0) / 1000),
    },
    { name: "problem", title: "Problem", kind: "wide", cell: (row) => <Text of={row.usage?.error ?? ""} /> },
  ];
}

const TOPICS: Column<TieredTopicStatus>[] = [
  {
    name: "topic",
    title: "Topic",
    cell: (topic) => (
      <a href={to(["topics", topic.name, "partitions"])}>
        <Text of={topic.name} />
      </a>
    ),
  },
  ...usageColumns<TieredTopicStatus>(),
];

const PARTITIONS: Column<TieredPartitionStatus>[] = [
  { name: "partition", title: "Partition", cell: (row) => String(row.partition) },
  { name: "localStart", title: "Local start", cell: (row) => count(row.localStartOffset) },
  { name: "tieredEnd", title: "Tiered end", cell: (row) => count(row.tieredEndOffset) },
  ...usageColumns<TieredPartitionStatus>(),
];

function useTiering(topic: string) {
  return usePoll(`tiering/${topic}`, (signal) => call("DescribeTiering", { topic }, { signal }), 5_000);
}

export function TieredTopics() {
  const known = useTiering("");
  return (
    <section class="moves">
      <h2>Tiered storage</h2>
      <QueryResult of={known} what="Tiered topics">
        {({ topics }) =>
          topics.length === 0 ? (
            <p class="soft">No topic is tiered.</p>
          ) : (
            <Table
              caption={counted(topics.length, "tiered topic")}
              columns={TOPICS}
              rows={topics}
              id={(row) => row.name}
            />
          )
        }
      </QueryResult>
    </section>
  );
}

export function TieredPartitions({ topic }: { topic: string }) {
  const rows = useTiering(topic).data?.topics[0]?.partitions ?? [];
  if (rows.length === 0) return null;
  const caption = counted(rows.length, "tiered partition");
  return (
    <section class="moves">
      <h2>Tiered storage</h2>
      <Table caption={caption} columns={PARTITIONS} rows={rows} id={(row) => String(row.partition)} />
    </section>
  );
}
