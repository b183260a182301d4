import { useGroupLags, useHealth, useTopics } from "../api/asked.ts";
import { useAllConnectors } from "../api/connect.ts";
import { useMay } from "../api/permissions.ts";
import { current } from "../api/poll.ts";
import type { DescribeHealthResponse, GroupLagSummary, HealthProblem, TopicSummary } from "../api/proto.ts";
import { connectTrouble, workingHeadline } from "../lib/connectors.ts";
import { bytes, count, counted, perSecond } from "../lib/format.ts";
import { inOrder } from "../lib/health.ts";
import { to, useRoute } from "../lib/route.ts";
import { sizeOf } from "../lib/topic_summary.ts";
import { ConnectProblems } from "../parts/connect_problems.tsx";
import { NoTopics } from "../parts/empty.tsx";
import { type Figure, Figures } from "../parts/figures.tsx";
import { Title } from "../parts/frame.tsx";
import { isLoss, LAG_COLUMNS } from "../parts/lag.tsx";
import { Missing, QueryResult } from "../parts/notice.tsx";
import { PartitionMap } from "../parts/partition_map.tsx";
import { Icon, toneOf } from "../parts/state.tsx";
import { Table } from "../parts/table.tsx";
import { Prose } from "../parts/text.tsx";
import { Activity } from "./activity.tsx";
import { TopicTable } from "./topics.tsx";

const isOwn = ({ name }: TopicSummary): boolean => !name.startsWith("__");

/** The number of groups that the overview lists. */
const MAX_GROUPS = 7;

const hasCause = ({ diagnosis, unprocessed }: GroupLagSummary): boolean =>
  Boolean(diagnosis?.title) || unprocessed.length > 0;

/** As in `ottla doctor`, a group that may be unused is listed, but does not change the headline. */
const isBehind = ({ diagnosis }: GroupLagSummary): boolean =>
  diagnosis !== undefined && !["NO_MEMBER", "PAUSED", "CAUSE_UNKNOWN"].includes(diagnosis.cause);

/** The end of the headline of a healthy cluster, or an empty string. */
function groupTrouble(groups: GroupLagSummary[]): string {
  const say = (some: GroupLagSummary[], one: string, several: string): string => {
    if (some.length > 1) return `${count(some.length)} groups ${several}`;
    return some[0] ? `group ${some[0].groupId.slice(0, 80)} ${one}` : "";
  };
  const losing = groups.filter(({ unprocessed }) => unprocessed.some(isLoss));
  return (
    say(groups.filter(isBehind), "is behind", "are behind") ||
    say(losing, "has lost records", "have lost records") ||
    say(
      groups.filter(({ diagnosis }) => diagnosis?.cause === "PAUSED"),
      "is paused",
      "are paused",
    )
  );
}

export function Overview() {
  return useMay()("DESCRIBE", "cluster") === false ? <ApplicationOverview /> : <ClusterOverview />;
}

/** The overview of a user who may not describe the cluster. */
function ApplicationOverview() {
  const sort = useRoute().query.sort;
  const connect = useAllConnectors();
  const topics = useTopics();
  return (
    <>
      <Title of="Your groups and topics" />
      <ConnectProblems of={connect ?? []} />
      <GroupLags />
      {topics.data?.topics.some(isOwn) && <h2>Topics</h2>}
      <QueryResult of={topics} what="Topics">
        {({ topics }) => (topics.some(isOwn) ? <TopicTable rows={topics.filter(isOwn)} sort={sort} /> : <NoTopics />)}
      </QueryResult>
      <p class="soft">The cluster's health and nodes need the DESCRIBE permission on the cluster.</p>
    </>
  );
}

function GroupLags() {
  return (
    <QueryResult of={useGroupLags()} what="Consumer lag">
      {({ groups, unavailable }) => {
        const first = [...groups]
          .sort((one, other) => Number(hasCause(other)) - Number(hasCause(one)))
          .slice(0, MAX_GROUPS);
        return (
          groups.length > 0 && (
            <section class="lags">
              <h2>Consumer lag</h2>
              {groups.length > first.length && <a href={to(["groups"], { sort: "-time" })}>All groups</a>}
              <Missing of={unavailable} what="Lags" />
              <Table
                caption="The groups that are furthest behind"
                columns={LAG_COLUMNS.map(({ by, ...unsorted }) => unsorted)}
                rows={first.map((lag) => ({ groupId: lag.groupId, lag }))}
                id={(row) => row.groupId}
                stacks
              />
            </section>
          )
        );
      }}
    </QueryResult>
  );
}

function ClusterOverview() {
  const health = useHealth();
  const topics = useTopics();
  const trouble = groupTrouble(useGroupLags().data?.groups ?? []);
  const connect = useAllConnectors();
  const known = current(health);
  const hasApplicationTrouble = known?.level === "OK" && (trouble !== "" || connectTrouble(connect ?? []) !== "");
  // The broker's summary of a healthy cluster counts internal topics, which the figures below do not.
  const title = (data: DescribeHealthResponse): string =>
    data.level === "OK" ? workingHeadline(connect, trouble) : data.summary;
  const tone = known ? toneOf(known.level) : "none";
  return (
    <>
      <div class={`health ${tone}`}>
        <Icon tone={hasApplicationTrouble ? "warn" : tone} />
        <Title of={known ? title(known) : health.error ? "The cluster's health is unknown." : "Overview"} />
      </div>
      <QueryResult of={health} what="The cluster's health">
        {(data) => (
          <>
            <Problems of={[...data.problemsByCause, ...data.notes]} />
            <ConnectProblems of={connect ?? []} />
            <ClusterFigures of={data} />
            <Missing of={data.unavailable} what="Statistics" />
          </>
        )}
      </QueryResult>
      <GroupLags />
      <QueryResult of={topics} what="Topics">
        {({ topics: all }) => {
          const own = all.filter(isOwn);
          return own.length === 0 ? <NoTopics /> : <TopicsAtWork all={all} own={own} />;
        }}
      </QueryResult>
    </>
  );
}

function TopicsAtWork({ all, own }: { all: TopicSummary[]; own: TopicSummary[] }) {
  const isMeasured = own.some((topic) => topic.figures?.bytesInPerSecond !== undefined);
  const hasChoiceOfLeaders = useHealth().data?.brokers !== 1;
  return (
    <>
      <Activity topic="" />
      <div class="columns">
        <Ranking
          title="Busiest topics"
          topics={own}
          by={(topic) => (topic.figures?.bytesInPerSecond ?? 0) + (topic.figures?.bytesOutPerSecond ?? 0)}
          shown={(value) => perSecond(value, "bytes")}
          none={isMeasured ? "No topic has traffic at the moment." : "The traffic has not been measured yet."}
        />
        <Ranking title="Largest topics" topics={own} by={sizeOf} shown={bytes} none="No records are stored yet." />
      </div>
      {hasChoiceOfLeaders && <PartitionMap topics={all} />}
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

function ClusterFigures({ of }: { of: DescribeHealthResponse }) {
  const disk = of.fullestDisk;
  const used = disk && Number(disk.totalBytes) > 0 ? 1 - Number(disk.usableBytes) / Number(disk.totalBytes) : undefined;
  const figures: Figure[] = [
    ["Bytes in", perSecond(of.bytesInPerSecond, "bytes")],
    ["Bytes out", perSecond(of.bytesOutPerSecond, "bytes")],
    ["Size of all replicas", bytes(of.sizeBytes)],
    ["Topics", count(of.applicationTopics), to(["topics"])],
    ["Partitions", count(of.applicationPartitions)],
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
  return <Figures of={figures} />;
}
