import { useState } from "preact/hooks";
import { useSession, useTopics } from "../api/asked.ts";
import { call, rejection } from "../api/client.ts";
import { useMay, usePollIf } from "../api/permissions.ts";
import { refresh } from "../api/poll.ts";
import type { TopicSummary } from "../api/proto.ts";
import { bytes, count, counted, perSecond } from "../lib/format.ts";
import { go, type Query, refine, to } from "../lib/route.ts";
import { plain } from "../lib/text.ts";
import { conditionOf, sizeOf } from "../lib/topic_summary.ts";
import { toKafka } from "../lib/units.ts";
import { Dialog, Field, Form } from "../parts/dialog.tsx";
import { NoTopics } from "../parts/empty.tsx";
import { Title } from "../parts/frame.tsx";
import { Empty, Missing, QueryResult } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { State } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { DeletedTopics } from "./deleted_topics.tsx";

function Condition({ of }: { of: TopicSummary }) {
  const [tone, faults, words] = conditionOf(of);
  return (
    <State tone={tone}>
      {faults > 0 && count(faults)} <span class="from-small">{words}</span>
    </State>
  );
}

const COLUMNS: Column<TopicSummary>[] = [
  {
    name: "topic",
    title: "Topic",
    kind: "wide",
    by: (topic) => topic.name,
    cell: (topic) => <a href={to(["topics", topic.name])}>{topic.name}</a>,
  },
  {
    name: "state",
    title: "State",
    // Worst last, so that the second click on the column header shows the problems first.
    by: (topic) => topic.offline * 1e6 + (topic.mirrorState === "stalled" ? 5e5 : 0) + topic.underReplicated,
    cell: (topic) => <Condition of={topic} />,
  },
  {
    name: "partitions",
    title: "Partitions",
    kind: "number",
    from: "middle",
    by: (topic) => topic.partitions,
    cell: (topic) => count(topic.partitions),
  },
  {
    name: "replicas",
    title: "Replicas",
    kind: "number",
    from: "large",
    by: (topic) => topic.replicationFactor,
    cell: (topic) => topic.replicationFactor,
  },
  {
    name: "size",
    title: "Size",
    kind: "number",
    by: sizeOf,
    cell: (topic) => (topic.figures ? bytes(sizeOf(topic)) : "…"),
  },
  {
    name: "records",
    title: "Records in",
    kind: "number",
    from: "middle",
    by: (topic) => topic.figures?.recordsInPerSecond ?? 0,
    cell: (topic) => perSecond(topic.figures?.recordsInPerSecond, "records"),
  },
  {
    name: "in",
    title: "Bytes in",
    kind: "number",
    from: "large",
    by: (topic) => topic.figures?.bytesInPerSecond ?? 0,
    cell: (topic) => perSecond(topic.figures?.bytesInPerSecond, "bytes"),
  },
  {
    name: "out",
    title: "Bytes out",
    kind: "number",
    from: "middle",
    by: (topic) => topic.figures?.bytesOutPerSecond ?? 0,
    cell: (topic) => perSecond(topic.figures?.bytesOutPerSecond, "bytes"),
  },
];

export function TopicTable({ rows, sort }: { rows: TopicSummary[]; sort: string | undefined }) {
  return (
    <Table
      caption={counted(rows.length, "topic")}
      columns={COLUMNS}
      rows={rows}
      id={(topic) => topic.name}
      sort={sort}
    />
  );
}

export function Topics({ query }: { query: Query }) {
  const known = useTopics();
  const may = useMay();
  const mayCreate = may("CREATE", "cluster") || may("CREATE", "topic");
  const isReadOnly = useSession().data?.access === "read";
  const wanted = (query.q ?? "").toLowerCase();
  const fits = ({ name }: TopicSummary): boolean =>
    (Boolean(query.internal) || !name.startsWith("__")) && name.toLowerCase().includes(wanted);
  return (
    <>
      <Title of="Topics">
        {mayCreate !== false && (
          <button type="button" class="primary" disabled={isReadOnly} onClick={() => refine({ new: "1" })}>
            Create a topic
          </button>
        )}
      </Title>
      <div class="tools">
        <input
          type="search"
          aria-label="Filter topics by name"
          placeholder="Filter by name"
          value={query.q ?? ""}
          onInput={(event) => refine({ q: event.currentTarget.value })}
        />
        <label class="check">
          <input
            type="checkbox"
            checked={Boolean(query.internal)}
            onChange={(event) => refine({ internal: event.currentTarget.checked ? "1" : "" })}
          />
          Internal topics
        </label>
      </div>
      <QueryResult of={known} what="Topics">
        {(data) => {
          const rows = data.topics.filter(fits);
          if (rows.length === 0) return <None typed={query.q} />;
          return (
            <>
              <Missing of={data.unavailable} what="Sizes and rates" />
              <TopicTable rows={rows} sort={query.sort} />
            </>
          );
        }}
      </QueryResult>
      <DeletedTopics filter={wanted} />
      {query.new && !isReadOnly && mayCreate !== false && <Create close={() => refine({ new: "" })} />}
    </>
  );
}

function None({ typed }: { typed: string | undefined }) {
  return typed ? <Empty title={`No topic has “${plain(typed)}” in its name`} /> : <NoTopics />;
}

/** Parses pasted `key=value` lines. Returns null if a line is malformed. */
export function parseSettings(text: string): Record<string, string> | null {
  const settings: Record<string, string> = {};
  for (const line of text.split("\n").map((each) => each.trim())) {
    if (!line) continue;
    const at = line.indexOf("=");
    if (at < 1) return null;
    settings[line.slice(0, at).trim()] = line.slice(at + 1).trim();
  }
  return settings;
}

function Create({ close }: { close: () => void }) {
  const [name, setName] = useState("");
  const [partitions, setPartitions] = useState("");
  const [replicas, setReplicas] = useState("");
  const [settings, setSettings] = useState("");
  const configs = parseSettings(settings);
  const broker = { scope: "ADMIN_CONFIG_SCOPE_BROKER", name: String(useSession().data?.brokerId ?? "") } as const;
  const defaults = usePollIf(
    useMay()("DESCRIBE_CONFIGS", "cluster") && broker.name !== "",
    `configs/${broker.scope}/${broker.name}`,
    (signal) => call("DescribeConfigs", broker, { signal }),
    15_000,
  );
  const hint = (key: string): string =>
    `Default: ${defaults.data?.configs.find((each) => each.name === key)?.value ?? "the cluster's"}, unless a policy sets one`;
  const run = async (): Promise<void> => {
    const topic = {
      name,
      configs: Object.fromEntries(Object.entries(configs ?? {}).map(([key, value]) => [key, toKafka(key, value)])),
      ...(partitions && { partitions: Number(partitions) }),
      ...(replicas && { replicationFactor: Number(replicas) }),
    };
    const { topics } = await call("AdminCreateTopics", { topics: [topic] }, { timeoutMs: 35_000 });
    const error = rejection(topics[0]?.error);
    if (error) throw error;
    refresh("topics");
    say(`Created topic ${name}`);
    go(to(["topics", name]));
  };
  return (
    <Dialog title="Create a topic" close={close}>
      <Form
        does="Create"
        waits={!name ? "Enter a name" : configs === null ? "Write each setting as key=value" : ""}
        run={run}
        close={close}
      >
        <Field name="Name" hint="Letters, digits, dots, hyphens and underscores">
          <input
            type="text"
            value={name}
            maxLength={249}
            autocomplete="off"
            spellcheck={false}
            onInput={(event) => setName(event.currentTarget.value)}
          />
        </Field>
        <div class="fields">
          <Field name="Partitions" hint={hint("num.partitions")}>
            <input
              type="number"
              min="1"
              value={partitions}
              onInput={(event) => setPartitions(event.currentTarget.value)}
            />
          </Field>
          <Field name="Replication factor" hint={hint("default.replication.factor")}>
            <input type="number" min="1" value={replicas} onInput={(event) => setReplicas(event.currentTarget.value)} />
          </Field>
        </div>
        <Field
          name="Settings"
          hint="One key=value per line. Other settings use the defaults of a topic policy or of the cluster."
        >
          <textarea
            rows={3}
            placeholder={"retention.ms=7d\nretention.bytes=10GiB"}
            value={settings}
            spellcheck={false}
            onInput={(event) => setSettings(event.currentTarget.value)}
          />
        </Field>
      </Form>
    </Dialog>
  );
}
