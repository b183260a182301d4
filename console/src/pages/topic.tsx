import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { useDeletedTopics, useMirror, useTopic } from "../api/asked.ts";
import { call, Failure, rejection } from "../api/client.ts";
import { useMay } from "../api/permissions.ts";
import { refresh } from "../api/poll.ts";
import type { TopicDescription, TopicSummary } from "../api/proto.ts";
import { asSentence, counted, duration, ranges } from "../lib/format.ts";
import { go, type Query, to } from "../lib/route.ts";
import { conditionOf } from "../lib/topic_summary.ts";
import { Title } from "../parts/frame.tsx";
import { ChangeButton, Confirm } from "../parts/inputs.tsx";
import { Lazy } from "../parts/lazy.tsx";
import { Empty, QueryResult } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { State } from "../parts/state.tsx";
import { Tabs } from "../parts/tabs.tsx";
import { Activity, TopicGroups } from "./activity.tsx";
import { Connections, TopicUsers, useMayListClients } from "./connections.tsx";
import { Records } from "./records.tsx";
import { TieredPartitions } from "./tiered_topics.tsx";
import { Partitions } from "./topic_partitions.tsx";
import { Summary } from "./topic_summary.tsx";
import { IcebergTable } from "./topic_table.tsx";

export function Topic({ path, query }: { path: string[]; query: Query }) {
  const [name = "", asked = ""] = path;
  const known = useTopic(name);
  const mirror = useMirror(name);
  const may = useMay({ topic: name });
  const seesClients = useMayListClients(name) !== false;
  const tabs = {
    ...(may("READ", "topic") !== false && { records: "Records" }),
    activity: "Activity",
    groups: "Groups",
    ...(seesClients && { clients: "Clients" }),
    partitions: "Partitions",
    ...(may("DESCRIBE_CONFIGS", "topic") !== false && { settings: "Settings" }),
    ...(may("WRITE", "topic") !== false && !mirror && { produce: "Produce" }),
  };
  const tab = asked in tabs ? asked : "records" in tabs ? "records" : "activity";
  const found = known.data && !rejection(known.data.error) ? known.data : undefined;
  // A dialog keeps the topic that it was opened for. The broker refuses if another one has taken its name.
  const [toDelete, startDeleting] = useState<TopicDescription>();
  const [toEmpty, startEmptying] = useState<TopicDescription>();
  // Counts the attempts to empty the topic, after each of which the records are loaded again.
  const [emptied, setEmptied] = useState(0);
  const empty = async (topicId: string): Promise<void> => {
    const { partitions } = await call("EmptyTopic", { topic: name, topicId }, { timeoutMs: 65_000 }).finally(() => {
      refresh();
      setEmptied((times) => times + 1);
    });
    const failed = partitions.filter(({ error }) => rejection(error));
    const [first] = failed;
    if (first) {
      const numbers = ranges(failed.map(({ partition }) => partition));
      const which = failed.length === 1 ? `partition ${numbers} was` : `partitions ${numbers} were`;
      throw new Failure("KAFKA", asSentence(`${which} not emptied: ${first.error?.message}`), first.error);
    }
    say(`Deleted all records of ${name}`);
  };
  const page = (topic: TopicDescription): ComponentChildren => {
    if (tab === "partitions") {
      const isTiered = topic.configs["remote.storage.enable"]?.trim().toLowerCase() === "true";
      return (
        <>
          <Partitions topic={topic} query={query} />
          {isTiered && <TieredPartitions topic={name} />}
        </>
      );
    }
    if (tab === "activity") return <Activity topic={name} />;
    if (tab === "groups") return <TopicGroups topic={name} query={query} />;
    if (tab === "clients") return <Connections topic={name} query={query} />;
    if (tab === "settings")
      return <Lazy>{({ Configs }) => <Configs scope="ADMIN_CONFIG_SCOPE_TOPIC" name={name} query={query} />}</Lazy>;
    if (tab === "produce") return <Lazy>{({ Produce }) => <Produce topic={topic} />}</Lazy>;
    return <Records key={`${topic.topicId}/${emptied}`} topic={topic} path={path.slice(2)} query={query} />;
  };
  return (
    <>
      <Title of={name} up={{ name: "Topics", path: ["topics"] }}>
        {found && may("DELETE", "topic") && (
          <>
            {!found.cannotEmpty && (
              <ChangeButton isQuiet run={() => startEmptying(found)}>
                Empty…
              </ChangeButton>
            )}
            <ChangeButton isQuiet run={() => startDeleting(found)}>
              Delete…
            </ChangeButton>
          </>
        )}
      </Title>
      {found && <Summary topic={found} />}
      {found && <TopicUsers topic={name} />}
      {may("READ", "topic") === false && found && (
        <p class="buttons soft">To see the records, you need the READ permission on this topic.</p>
      )}
      {mirror && <MirrorNotice of={mirror} />}
      {found && <IcebergTable topic={name} />}
      {found && <Tabs names={tabs} open={tab} path={["topics", name]} />}
      <QueryResult of={known} what={`Topic ${name}`}>
        {(topic) => {
          const error = rejection(topic?.error);
          if (!topic || error?.kafka?.code === 3) return <Gone name={name} />;
          return error ? <Empty title={error.message} /> : page(topic);
        }}
      </QueryResult>
      {toEmpty && (
        <Confirm
          title={`Empty ${name}`}
          does="Delete all records"
          name={name}
          details={<TopicUsers topic={name} />}
          run={() => empty(toEmpty.topicId)}
          close={() => startEmptying(undefined)}
        >
          All records will be deleted permanently. The topic, its settings and the groups' offsets stay.
        </Confirm>
      )}
      {toDelete && <Delete of={toDelete} close={() => startDeleting(undefined)} />}
    </>
  );
}

function MirrorNotice({ of }: { of: TopicSummary }) {
  const [tone, , words] = conditionOf(of);
  return (
    <p class="buttons">
      <State tone={tone}>{words}</State>{" "}
      <span class="soft">
        · This topic is a read-only copy that a <a href={to(["copies"])}>mirror link</a> fills.
      </span>
    </p>
  );
}

function Gone({ name }: { name: string }) {
  return (
    <Empty title="Topic not found">
      <p>
        It may have been deleted. <a href={to(["topics"], { q: name })}>Search for similar names</a>
      </p>
    </Empty>
  );
}

function Delete({ of: { name, topicId, partitions }, close }: { of: TopicDescription; close: () => void }) {
  const periodMs = Number(useDeletedTopics().data?.undeletePeriodMs ?? 0);
  const isRestorable = periodMs > 0 && !["__consumer_offsets", "__transaction_state"].includes(name);
  const run = async (): Promise<void> => {
    const { topics } = await call("AdminDeleteTopics", { names: [name], topicIds: [topicId] }, { timeoutMs: 35_000 });
    const error = rejection(topics[0]?.error);
    if (error) throw error;
    if (topics.length === 0) throw new Failure("UNKNOWN", "The broker's response has no result for this topic");
    refresh("topic");
    say(`Deleted topic ${name}`);
    go(to(["topics"]));
  };
  return (
    <Confirm
      title={`Delete ${name}`}
      does={isRestorable ? "Delete topic" : "Delete permanently"}
      name={name}
      details={<TopicUsers topic={name} />}
      run={run}
      close={close}
    >
      All records in {counted(partitions.length, "partition")} will be deleted from every broker.
      {isRestorable &&
        ` You can restore the topic on the Topics page within ${duration(periodMs / 1000)}, unless a disk runs low.`}
    </Confirm>
  );
}
