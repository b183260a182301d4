import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { useDeletedTopics, useMirror, useTopic } from "../api/asked.ts";
import { call, Failure, rejection } from "../api/client.ts";
import { useMay } from "../api/permissions.ts";
import { refresh } from "../api/poll.ts";
import type { TopicDescription, TopicSummary } from "../api/proto.ts";
import { counted, duration, ranges } from "../lib/format.ts";
import { go, type Query, to } from "../lib/route.ts";
import { conditionOf } from "../lib/topic_summary.ts";
import { forgetLastSearch } from "../lib/use_search.ts";
import { Configs } from "../parts/configs.tsx";
import { Dialog, Field, Form } from "../parts/dialog.tsx";
import { Title } from "../parts/frame.tsx";
import { ChangeButton, Confirm } from "../parts/inputs.tsx";
import { Empty, QueryResult } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { State } from "../parts/state.tsx";
import { Tabs } from "../parts/tabs.tsx";
import { Activity, TopicGroups } from "./activity.tsx";
import { Produce } from "./produce.tsx";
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
  const tabs = {
    ...(may("READ", "topic") !== false && { records: "Records" }),
    activity: "Activity",
    groups: "Groups",
    partitions: "Partitions",
    ...(may("DESCRIBE_CONFIGS", "topic") !== false && { settings: "Settings" }),
    ...(may("WRITE", "topic") !== false && !mirror && { produce: "Produce" }),
  };
  const tab = asked in tabs ? asked : "records" in tabs ? "records" : "activity";
  const exists = known.data !== undefined && !rejection(known.data.error);
  const [isDeleting, startDeleting] = useState(false);
  const [isEmptying, startEmptying] = useState(false);
  // Counts the attempts to empty the topic, after each of which the records are loaded again.
  const [emptied, setEmptied] = useState(0);
  const empty = async (): Promise<void> => {
    const { partitions } = await call("EmptyTopic", { topic: name }, { timeoutMs: 65_000 }).finally(() => {
      forgetLastSearch();
      refresh();
      setEmptied((times) => times + 1);
    });
    const failed = partitions.filter(({ error }) => rejection(error));
    if (failed.length > 0) {
      const numbers = ranges(failed.map(({ partition }) => partition));
      throw new Failure("KAFKA", `Partitions not emptied: ${numbers}. Reason: ${rejection(failed[0]?.error)?.message}`);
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
    if (tab === "settings") return <Configs scope="ADMIN_CONFIG_SCOPE_TOPIC" name={name} query={query} />;
    if (tab === "produce") return <Produce topic={topic} />;
    return <Records key={emptied} topic={topic} path={path.slice(2)} query={query} />;
  };
  return (
    <>
      <Title of={name} up={{ name: "Topics", path: ["topics"] }}>
        {may("DELETE", "topic") && (
          <>
            {!mirror && (
              <ChangeButton isQuiet run={() => startEmptying(true)}>
                Empty…
              </ChangeButton>
            )}
            <ChangeButton isQuiet run={() => startDeleting(true)}>
              Delete…
            </ChangeButton>
          </>
        )}
      </Title>
      {exists && known.data && <Summary topic={known.data} />}
      {may("READ", "topic") === false && exists && (
        <p class="buttons soft">To see the records, you need the READ permission on this topic.</p>
      )}
      {mirror && <MirrorNotice of={mirror} />}
      {exists && <IcebergTable topic={name} />}
      <Tabs names={tabs} open={tab} path={["topics", name]} />
      <QueryResult of={known} what={`Topic ${name}`}>
        {(topic) => {
          const error = rejection(topic?.error);
          if (!topic || error?.kafka?.code === 3) return <Gone name={name} />;
          return error ? <Empty title={error.message} /> : page(topic);
        }}
      </QueryResult>
      {isEmptying && (
        <Confirm
          title={`Empty ${name}`}
          does="Delete all records"
          name={name}
          run={empty}
          close={() => startEmptying(false)}
        >
          All records will be deleted permanently. The topic, its settings and the groups' offsets stay.
        </Confirm>
      )}
      {isDeleting && (
        <Delete topic={name} partitions={known.data?.partitions.length} close={() => startDeleting(false)} />
      )}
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

function Delete({ topic, partitions, close }: { topic: string; partitions: number | undefined; close: () => void }) {
  const [typed, type] = useState("");
  const periodMs = Number(useDeletedTopics().data?.undeletePeriodMs ?? 0);
  const isRestorable = periodMs > 0 && !["__consumer_offsets", "__transaction_state"].includes(topic);
  const run = async (): Promise<void> => {
    const { topics } = await call("AdminDeleteTopics", { names: [topic] }, { timeoutMs: 35_000 });
    const error = rejection(topics[0]?.error);
    if (error) throw error;
    if (topics.length === 0) throw new Failure("UNKNOWN", "The broker's response has no result for this topic");
    refresh("topics");
    say(`Deleted topic ${topic}`);
    go(to(["topics"]));
  };
  return (
    <Dialog title={`Delete ${topic}`} close={close}>
      <Form
        does={isRestorable ? "Delete topic" : "Delete permanently"}
        kind="danger"
        waits={typed === topic ? "" : "The name does not match yet"}
        run={run}
        close={close}
      >
        <p>
          All records {partitions !== undefined && `in ${counted(partitions, "partition")} `}will be deleted from every
          broker.
          {isRestorable &&
            ` You can restore the topic on the Topics page within ${duration(periodMs / 1000)}, unless a disk runs low.`}
        </p>
        <Field name={`Type ${topic} to confirm`}>
          <input
            type="text"
            value={typed}
            autocomplete="off"
            spellcheck={false}
            onInput={(event) => type(event.currentTarget.value)}
          />
        </Field>
      </Form>
    </Dialog>
  );
}
