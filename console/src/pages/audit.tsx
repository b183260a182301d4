// Searches the audit topic. A search is itself audited, so it runs only when the user asks for it.
import { useMemo, useState } from "preact/hooks";
import { call } from "../api/client.ts";
import { useMay } from "../api/permissions.ts";
import { usePoll } from "../api/poll.ts";
import { type AuditEvent, auditEvents, auditSearch, GAP, subjectsOf } from "../lib/audit.ts";
import { AUDIT_TOPIC } from "../lib/audit_topic.ts";
import { counted, time } from "../lib/format.ts";
import { type Query, refine } from "../lib/route.ts";
import { plain } from "../lib/text.ts";
import { useSearch } from "../lib/use_search.ts";
import { Dialog } from "../parts/dialog.tsx";
import { AskForAccess } from "../parts/empty.tsx";
import { Title } from "../parts/frame.tsx";
import { SelectField, TextField } from "../parts/inputs.tsx";
import { Json } from "../parts/json.tsx";
import { Command, Empty, Missing, QueryResult, Trouble } from "../parts/notice.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Text } from "../parts/text.tsx";

const RESULTS = { "": "any", ok: "ok", partial: "partial", denied: "denied", failed: "failed", unknown: "unknown" };

export function Audit({ query }: { query: Query }) {
  const mayRead = useMay({ topic: AUDIT_TOPIC })("READ", "topic");
  return (
    <>
      <Title of="Audit" />
      {mayRead === false && (
        <Empty title={`This page needs the READ permission on the topic ${AUDIT_TOPIC}`}>
          <AskForAccess />
        </Empty>
      )}
      {mayRead && <Trail query={query} />}
    </>
  );
}

function Trail({ query }: { query: Query }) {
  const described = usePoll("audit", (signal) => call("DescribeTopics", { names: [AUDIT_TOPIC] }, { signal }));
  return (
    <QueryResult of={described} what="The audit topic">
      {({ topics: [topic] }) => (
        <>
          {!topic?.auditEnabled && (
            <Empty title="The audit topic is not enabled">
              <p>New events go only to the nodes' logs. To search them here, run:</p>
              <Command>ottla configs alter --cluster --set ottla.audit.topic.enable=true</Command>
            </Empty>
          )}
          {topic?.auditEnabled !== undefined && <Events query={query} />}
        </>
      )}
    </QueryResult>
  );
}

function Filters({ query, repeat }: { query: Query; repeat: () => void }) {
  const [typed, type] = useState(query);
  const [source, setSource] = useState(query);
  if (source !== query) {
    setSource(query);
    type(query);
  }
  const field = (name: string) => ({
    value: typed[name] ?? "",
    set: (value: string) => type((before) => ({ ...before, [name]: value })),
  });
  const submit = (event: Event): void => {
    event.preventDefault();
    refine(typed);
    repeat();
  };
  return (
    <form class="audit-filters" onSubmit={submit}>
      <TextField name="User" {...field("user")} />
      <TextField name="Operation" {...field("operation")} />
      <TextField name="Resource" hint="Also a setting or a principal" {...field("resource")} />
      <SelectField name="Result" options={RESULTS} {...field("result")} />
      <TextField name="From" hint="2026-12-24 18:30 UTC, or 2h ago" {...field("from")} />
      <TextField name="Until" hint="A day such as 2026-12-24 is included" {...field("until")} />
      <button type="submit" class="primary">
        Search
      </button>
    </form>
  );
}

/** The principal is always shown, because people may choose their own display names. */
function Actor({ of: { displayName: name, principal, mechanism, node } }: { of: AuditEvent }) {
  return (
    <div class="actor" title={plain([name, principal, mechanism].filter(Boolean).join(", "))}>
      <Text of={name || (principal ?? `node ${node}`)} />
      <small>
        {name && principal && <Text of={principal} />}
        {mechanism && <Text class="mechanism" of={mechanism} />}
      </small>
    </div>
  );
}

function Events({ query }: { query: Query }) {
  const [askedAt, ask] = useState(Date.now());
  const [shown, show] = useState<AuditEvent>();
  const key = `audit/${askedAt}/${JSON.stringify(query)}`;
  const request = useMemo(() => auditSearch(query), [key]);
  const search = useSearch(key, "fault" in request ? null : request);
  const events = useMemo(() => auditEvents(search.rows), [search.rows]);
  const gapNodes = new Set(events.filter(({ operation }) => operation === GAP).map(({ node }) => node));
  const omissions = search.progress?.omissions ?? [];
  const hasMore = Boolean(search.progress?.remaining.length);
  const columns: Column<AuditEvent>[] = [
    { name: "Time", cell: (event) => time(Date.parse(event.time)) },
    { name: "User", kind: "name", cell: (event) => <Actor of={event} /> },
    { name: "Address", from: "large", cell: (event) => <Text of={event.address ?? ""} /> },
    {
      name: "Operation",
      cell: (event) => (
        <button type="button" class="quiet audit-operation" onClick={() => show(event)}>
          {event.operation}
        </button>
      ),
    },
    {
      name: "Resources",
      kind: "wide",
      cell: (event) => <Text of={event.operation === GAP ? (event.error ?? "") : subjectsOf(event).join(", ")} />,
    },
    { name: "Result", cell: (event) => event.result },
  ];
  return (
    <>
      <Filters query={query} repeat={() => ask(Date.now())} />
      {"fault" in request && <p role="alert">{request.fault}</p>}
      {search.error && <Trouble what="The search failed" error={search.error} again={search.goOn} />}
      <Missing
        what="The events"
        of={[...omissions, ...[...gapNodes].map((node) => `node ${node} reported a gap, so check its log`)]}
      />
      {events.length > 0 && (
        <Table
          caption={counted(events.length, "audit event")}
          columns={columns}
          stacks
          rows={events}
          id={(row) => row.offset}
        />
      )}
      {search.isRunning && <p class="loading">Searching…</p>}
      {!search.isRunning && hasMore && (
        <button type="button" onClick={search.goOn}>
          Search older events
        </button>
      )}
      {search.progress?.end === "ALL_SEARCHED" && omissions.length === 0 && events.length === 0 && (
        <Empty title="No events match">The fields are case-sensitive, and a time without a zone is UTC.</Empty>
      )}
      {shown && (
        <Dialog title={shown.operation} close={() => show(undefined)}>
          <pre class="audit-event">
            <Json text={shown.json} />
          </pre>
        </Dialog>
      )}
    </>
  );
}
