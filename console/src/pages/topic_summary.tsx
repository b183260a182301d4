// The figures at the top of a topic's page. Those that the user may not see are left out.
import { useTopics } from "../api/asked.ts";
import { call } from "../api/client.ts";
import { useMay, usePollIf } from "../api/permissions.ts";
import { current } from "../api/poll.ts";
import type { TopicDescription } from "../api/proto.ts";
import { TYPE_NAMES, useLatestVersion } from "../api/registry.ts";
import { bytes, count, perSecond } from "../lib/format.ts";
import { to } from "../lib/route.ts";
import { retentionOf, sizeOf } from "../lib/topic_summary.ts";
import { withUnit } from "../lib/units.ts";
import { type Figure, Figures } from "../parts/figures.tsx";
import { useActivity } from "./activity.tsx";
import { retainedOffsets, useOffsets } from "./topic_partitions.tsx";

export function Summary({ topic }: { topic: TopicDescription }) {
  const { name } = topic;
  const scope = "ADMIN_CONFIG_SCOPE_TOPIC";
  const maySeeSettings = useMay({ topic: name })("DESCRIBE_CONFIGS", "topic");
  const described = usePollIf(
    maySeeSettings,
    `configs/${scope}/${name}`,
    (signal) => call("DescribeConfigs", { scope, name }, { signal }),
    15_000,
  );
  const settings = Object.fromEntries(described.data?.configs.map((each) => [each.name, each.value]) ?? []);
  const listed = current(useTopics())?.topics.find((each) => each.name === name);
  const records = retainedOffsets(current(useOffsets(topic)));
  const schema = useLatestVersion(topic.valueSchema?.subject ?? `${name}-value`).data;
  const groups = current(useActivity(name))?.groups;
  const lag = groups?.reduce((sum, group) => sum + BigInt(group.lagRecords), 0n);
  const delay = settings["ottla.delivery.delay.ms"] ?? "0";
  const bound = settings["cleanup.policy"]?.includes("compact") ? "at most " : "";
  const tab = (part: string): string => to(["topics", name, part]);
  const figures: Figure[] = [
    ["Size", listed?.figures ? bytes(sizeOf(listed)) : "…"],
    ["Records", records === undefined ? "…" : `${bound}${count(records)}`],
    ["Records in", perSecond(listed?.figures?.recordsInPerSecond, "records")],
    ["Partitions", count(topic.partitions.length)],
    ["Replicas", listed && count(listed.replicationFactor)],
    ["Retention", retentionOf(settings), tab("settings")],
    ["Delivery delay", delay === "0" ? undefined : withUnit("ottla.delivery.delay.ms", delay), tab("settings")],
    schema
      ? [
          "Schema",
          `${TYPE_NAMES[schema.schemaType ?? "AVRO"]}, version ${schema.version}`,
          to(["schemas", schema.subject]),
        ]
      : ["Schema", schema === null ? "none" : undefined],
    groups?.length
      ? ["Groups", `${count(groups.length)}, ${lag ? `lag ${count(lag)}` : "no lag"}`, tab("groups")]
      : ["Groups", groups && "none"],
  ];
  return <Figures of={figures} isCompact />;
}
