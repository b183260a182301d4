import { useHealth, useTopics } from "../api/asked.ts";
import type { DescribeHealthResponse, HealthProblem, TopicSummary } from "../api/proto.ts";
import { bytes, count, counted, perSecond } from "../lib/format.ts";
import { headline, inOrder } from "../lib/health.ts";
import { to } from "../lib/route.ts";
import { sizeOf } from "../lib/topic_summary.ts";
import { Title } from "../parts/frame.tsx";
import { Command, Empty, Missing, QueryResult } from "../parts/notice.tsx";
import { PartitionMap } from "../parts/partition_map.tsx";
import { Icon, toneOf } from "../parts/state.tsx";
import { Prose } from "../parts/text.tsx";
import { Activity } from "./activity.tsx";

export function Overview() {
  const health = useHealth();
  const topics = useTopics();
  const tone = health.data ? toneOf(health.data.level) : "none";
  return (
    <>
      <div class={`health ${tone}`}>
        <Icon tone={tone} />
        <Title of={health.data ? headline(health.data) : "Overview"} />
      </div>
      <QueryResult of={health} what="The cluster's health">
        {(data) => (
          <>
            <Problems of={[...data.problemsByCause, ...data.notes]} />
            <Figures of={data} />
            <Missing of={data.unavailable} what="Statistics" />
          </>
        )}
      </QueryResult>
      <QueryResult of={topics} what="Topics">
        {({ topics: all }) => {
          const own = all.filter(({ name }) => !name.startsWith("__"));
          return own.length === 0 ? <FirstTopic /> : <TopicsAtWork all={all} own={own} />;
        }}
      </QueryResult>
    </>
  );
}

function FirstTopic() {
  return (
    <Empty title="There are no topics yet">
      <p>
        <a href={to(["topics"], { new: "1" })}>Create one here</a>, or produce to a new topic with any Kafka client:
      </p>
      <Command>{`echo hello | kcat -P -b ${location.host} -t greetings`}</Command>
    </Empty>
  );
}

function TopicsAtWork({ all, own }: { all: TopicSummary[]; own: TopicSummary[] }) {
  return (
    <>
      <PartitionMap topics={all} />
      <Activity topic="" />
      <div class="columns">
        <Ranking
          title="Busiest topics"
          topics={own}
          by={(topic) => (topic.figures?.bytesInPerSecond ?? 0) + (topic.figures?.bytesOutPerSecond ?? 0)}
          shown={(value) => perSecond(value, "bytes")}
          none="No topic has traffic at the moment."
        />
        <Ranking title="Largest topics" topics={own} by={sizeOf} shown={bytes} none="No records are stored yet." />
      </div>
    </>
  );
}

interface RankingProps {
  title: string;
  topics: TopicSummary[];
  by: (topic: TopicSummary) => number;
  shown: (value: number) => string;
  none: string;
}

function Ranking({ title, topics, by, shown, none }: RankingProps) {
  const first = topics
    .map((topic) => ({ name: topic.name, value: by(topic) }))
    .filter(({ value }) => value >= 0.5)
    .sort((one, other) => other.value - one.value)
    .slice(0, 6);
  const most = first[0]?.value ?? 1;
  return (
    <section>
      <h2>{title}</h2>
      {first.length === 0 && <p class="soft">{none}</p>}
      <ol class="ranking">
        {first.map(({ name, value }) => (
          <li key={name}>
            <a href={to(["topics", name])}>{name}</a>
            <span>{shown(value)}</span>
            <meter min={0} max={most} value={value} aria-hidden="true" />
          </li>
        ))}
      </ol>
    </section>
  );
}

function about(problem: HealthProblem): { address: string; words: string } | undefined {
  if (problem.topic) {
    return { address: to(["topics", problem.topic, "partitions"]), words: `Partitions of ${problem.topic}` };
  }
  if (problem.brokerId !== undefined) {
    return { address: to(["nodes", problem.brokerId]), words: `Broker ${problem.brokerId}` };
  }
  return problem.kind === "mirror-link" ? { address: to(["copies"]), words: "Mirror links" } : undefined;
}

/** The number of problems shown at first. */
const MAX_PROBLEMS = 5;

function Problems({ of }: { of: HealthProblem[] }) {
  if (of.length === 0) return null;
  const ordered = inOrder(of);
  const others = ordered.slice(MAX_PROBLEMS);
  return (
    <div class="problems">
      <ProblemList of={ordered.slice(0, MAX_PROBLEMS)} />
      {others.length > 0 && (
        <details>
          <summary>{counted(others.length, "more problem")}</summary>
          <ProblemList of={others} />
        </details>
      )}
    </div>
  );
}

function ProblemList({ of }: { of: HealthProblem[] }) {
  return (
    <ul>
      {of.map((problem) => {
        const subject = about(problem);
        return (
          <li key={problem.sentence}>
            <Icon tone={problem.level === "OK" ? "none" : toneOf(problem.level)} />
            <p>
              <b>
                <Prose of={problem.sentence} />
              </b>{" "}
              <Prose of={problem.advice} />
            </p>
            {subject && <a href={subject.address}>{subject.words}</a>}
          </li>
        );
      })}
    </ul>
  );
}

function Figures({ of }: { of: DescribeHealthResponse }) {
  const disk = of.fullestDisk;
  const used = disk && Number(disk.totalBytes) > 0 ? 1 - Number(disk.usableBytes) / Number(disk.totalBytes) : undefined;
  const figures: [string, string, string?][] = [
    ["Bytes in", perSecond(of.bytesInPerSecond, "bytes")],
    ["Bytes out", perSecond(of.bytesOutPerSecond, "bytes")],
    ["Size of all replicas", bytes(of.sizeBytes)],
    ["Topics", count(of.topics), to(["topics"])],
    ["Partitions", count(of.partitions)],
    ["Brokers", `${of.brokers - of.fencedBrokers.length} of ${of.brokers}`, to(["nodes"])],
    ["Active controller", of.activeController < 0 ? "none" : String(of.activeController), to(["nodes"])],
  ];
  if (disk && used !== undefined) {
    figures.push([
      "Fullest disk",
      `${Math.round(used * 100)} %, broker ${disk.brokerId}`,
      to(["nodes", disk.brokerId]),
    ]);
  }
  return (
    <dl class="figures">
      {figures.map(([name, value, address]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{address ? <a href={address}>{value}</a> : value}</dd>
        </div>
      ))}
    </dl>
  );
}
