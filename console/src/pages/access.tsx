// Read-only lists of users, ACLs and quotas. `ottla` and Kafka's tools change them.
import { call, rejection } from "../api/client.ts";
import { usePoll } from "../api/poll.ts";
import type { AdminAcl, AdminQuotas, QuotaEntity, ScramUser } from "../api/proto.ts";
import { count, counted } from "../lib/format.ts";
import { type Query, refine } from "../lib/route.ts";
import { Title } from "../parts/frame.tsx";
import { Command, DecodedRecord, Empty } from "../parts/notice.tsx";
import { State } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Tabs } from "../parts/tabs.tsx";
import { Text } from "../parts/text.tsx";

const TABS = { acls: "ACLs", users: "Users", quotas: "Quotas" };

const ACLS: Column<AdminAcl>[] = [
  { name: "who", title: "Principal", by: (acl) => acl.principal, cell: (acl) => <Text of={acl.principal} /> },
  {
    name: "may",
    title: "Permission",
    by: (acl) => acl.permission,
    cell: (acl) =>
      acl.permission === "DENY" ? (
        <State tone="bad">deny {acl.operation}</State>
      ) : (
        <State tone="ok">allow {acl.operation}</State>
      ),
  },
  {
    name: "what",
    title: "Resource",
    kind: "wide",
    by: (acl) => `${acl.resourceType} ${acl.resourceName}`,
    cell: (acl) => (
      <>
        <span class="soft">{acl.resourceType.toLowerCase()}</span> <Text of={acl.resourceName} />
        {acl.patternType === "PREFIXED" && <span class="soft">… (prefixed)</span>}
      </>
    ),
  },
  { name: "host", title: "Host", from: "middle", by: (acl) => acl.host, cell: (acl) => <Text of={acl.host} /> },
];

const SECURITY_DISABLED = 54;

function Unjudged() {
  return (
    <Empty title="No authorizer is configured">
      <p>All requests are allowed. To enforce ACLs, add this to every node's configuration file:</p>
      <Command>authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer</Command>
    </Empty>
  );
}

function Acls({ query }: { query: Query }) {
  const known = usePoll("acls", (signal) => call("ListAcls", {}, { signal }), 15_000);
  const wanted = (query.q ?? "").toLowerCase();
  return (
    <DecodedRecord of={known} what="ACLs">
      {(data) => {
        const error = rejection(data.error);
        if (error?.kafka?.code === SECURITY_DISABLED) return <Unjudged />;
        if (error) return <Empty title={error.message} />;
        const rows = data.acls.filter((acl) => Object.values(acl).join(" ").toLowerCase().includes(wanted));
        return (
          <>
            <div class="tools">
              <input
                type="search"
                aria-label="Filter ACLs"
                placeholder="Principal, resource or operation"
                value={query.q ?? ""}
                onInput={(event) => refine({ q: event.currentTarget.value })}
              />
            </div>
            {rows.length > 0 ? (
              <Table
                caption={counted(rows.length, "ACL")}
                columns={ACLS}
                rows={rows}
                id={(acl) => Object.values(acl).join(" ")}
                sort={query.sort}
              />
            ) : (
              <Empty title="No ACLs found">
                <Command>ottla acls add --help</Command>
              </Empty>
            )}
          </>
        );
      }}
    </DecodedRecord>
  );
}

const USERS: Column<ScramUser>[] = [
  { name: "user", title: "User", kind: "wide", cell: (user) => <Text of={user.name} /> },
  {
    name: "logins",
    title: "SASL mechanisms",
    cell: (user) => user.logins.map(({ mechanism }) => mechanism).join(", "),
  },
];

function Users() {
  const known = usePoll("users", (signal) => call("ListUsers", {}, { signal }), 15_000);
  return (
    <DecodedRecord of={known} what="Users">
      {({ users }) =>
        users.length > 0 ? (
          <Table caption={counted(users.length, "user")} columns={USERS} rows={users} id={(user) => user.name} />
        ) : (
          <Empty title="No user has SCRAM credentials">
            <Command>ottla users --help</Command>
          </Empty>
        )
      }
    </DecodedRecord>
  );
}

/** The quota's entity. An empty name means the default entity. */
function entity({ user, clientId, ip }: QuotaEntity): string {
  const parts: [string, string | undefined][] = [
    ["user", user],
    ["client id", clientId],
    ["IP address", ip],
  ];
  return parts
    .filter(([, name]) => name !== undefined)
    .map(([kind, name]) => (name ? `${kind} ${name}` : `default ${kind}`))
    .join(", ");
}

const QUOTAS: Column<AdminQuotas>[] = [
  { name: "who", title: "Entity", kind: "wide", cell: (quota) => <Text of={entity(quota.entity ?? {})} /> },
  {
    name: "limits",
    title: "Quota per broker",
    cell: (quota) =>
      Object.entries(quota.values).map(([name, value]) => (
        <div key={name}>
          {name} <b>{count(value)}</b>
        </div>
      )),
  },
];

function Quotas() {
  const known = usePoll("quotas", (signal) => call("ListQuotas", {}, { signal }), 15_000);
  return (
    <DecodedRecord of={known} what="Quotas">
      {({ quotas }) =>
        quotas.length > 0 ? (
          <Table
            caption={counted(quotas.length, "quota")}
            columns={QUOTAS}
            rows={quotas}
            id={(quota) => JSON.stringify(quota.entity)}
          />
        ) : (
          <Empty title="No quotas are set">
            <Command>ottla quotas --help</Command>
          </Empty>
        )
      }
    </DecodedRecord>
  );
}

export function Access({ path, query }: { path: string[]; query: Query }) {
  const part = path[0] ?? "acls";
  return (
    <>
      <Title of="Access" />
      <Tabs names={TABS} open={part in TABS ? part : "acls"} path={["access"]} />
      {part === "users" ? <Users /> : part === "quotas" ? <Quotas /> : <Acls query={query} />}
    </>
  );
}
