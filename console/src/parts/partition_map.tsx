// A grid with one cell per partition that shows its leader, so that leader changes are visible.
import { call } from "../api/client.ts";
import { usePoll } from "../api/poll.ts";
import type { PartitionDescription, TopicSummary } from "../api/proto.ts";
import { count, counted, list, ranges } from "../lib/format.ts";
import { missingReplicas } from "../lib/replicas.ts";
import { to } from "../lib/route.ts";
import { QueryResult } from "./notice.tsx";

const MAX_PARTITIONS = 800;
const MAX_TOPICS = 80;

/** Selects the topics to show: those with problems first, up to a limit. Internal topics appear only with a problem. */
export function worthShowing(topics: TopicSummary[]): string[] {
  const rank = (topic: TopicSummary): number =>
    (topic.offline > 0 ? 0 : topic.underReplicated > 0 ? 2 : 4) + (topic.name.startsWith("__") ? 1 : 0);
  const shown = topics.filter((topic) => !topic.name.startsWith("__") || topic.offline + topic.underReplicated > 0);
  const chosen: string[] = [];
  let partitions = 0;
  for (const topic of shown.sort((one, other) => rank(one) - rank(other))) {
    partitions += topic.partitions;
    if (chosen.length > 0 && (partitions > MAX_PARTITIONS || chosen.length >= MAX_TOPICS)) break;
    chosen.push(topic.name);
  }
  return chosen;
}

function stateOf(partition: PartitionDescription): "offline" | "behind" | "" {
  if (partition.leader < 0) return "offline";
  return missingReplicas(partition).length > 0 ? "behind" : "";
}

/** A partition's tooltip text. */
export function inWords(partition: PartitionDescription): string {
  const missing = missingReplicas(partition);
  const leader = partition.leader < 0 ? "no leader" : `led by broker ${partition.leader}`;
  const behind = missing.length > 0 ? `; not in sync: ${list(missing)}` : `; in sync: ${list(partition.isr)}`;
  return `Partition ${partition.partition}: ${leader}${behind}`;
}

function Tile({ name, partitions }: { name: string; partitions: PartitionDescription[] }) {
  const inState = (state: string): number[] =>
    partitions.filter((each) => stateOf(each) === state).map(({ partition }) => partition);
  const offline = inState("offline");
  const behind = inState("behind");
  const label = [
    offline.length > 0 && `offline: ${ranges(offline)}`,
    behind.length > 0 && `under-replicated: ${ranges(behind)}`,
  ].filter(Boolean);
  return (
    <li>
      <a href={to(["topics", name, "partitions"])}>
        <span class="name">{name}</span>
        <span class="hidden">
          {counted(partitions.length, "partition")}: {label.join(", ") || "all in sync"}
        </span>
        <span class="cells" aria-hidden="true">
          {partitions.map((partition) => (
            <span
              key={partition.partition}
              class={`cell b${partition.leader < 0 ? "" : partition.leader % 8} ${stateOf(partition)}`}
              title={inWords(partition)}
            >
              {partition.leader < 0 ? "×" : partition.leader}
            </span>
          ))}
        </span>
      </a>
    </li>
  );
}

export function PartitionMap({ topics }: { topics: TopicSummary[] }) {
  const names = worthShowing(topics);
  // The key includes the names, so that a created or deleted topic starts a new query.
  const known = usePoll(`map/${names.join(" ")}`, (signal) => call("DescribeTopics", { names }, { signal }));
  const left = topics.filter(({ name }) => !name.startsWith("__") && !names.includes(name)).length;
  return (
    <section class="map">
      <h2>Partition leaders</h2>
      <QueryResult of={known} what="Partitions">
        {(data) => (
          <ul>
            {data.topics
              .filter((topic) => topic.partitions.length > 0)
              .map((topic) => (
                <Tile key={topic.name} name={topic.name} partitions={topic.partitions} />
              ))}
          </ul>
        )}
      </QueryResult>
      <p class="legend">
        Each cell is a partition and shows its leader's broker id. <span class="cell behind">1</span> under-replicated{" "}
        <span class="cell offline">×</span> offline
        {left > 0 && (
          <>
            . <a href={to(["topics"])}>{count(left)} more topics</a> are not shown
          </>
        )}
      </p>
    </section>
  );
}
