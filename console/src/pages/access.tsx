// The lists of ACLs, users and quotas.

import { useState } from "preact/hooks";
import { useSession } from "../api/asked.ts";
import { call, rejection } from "../api/client.ts";
import { type Permission, useMay } from "../api/permissions.ts";
import { usePoll } from "../api/poll.ts";
import type { AdminAcl, AdminQuotas, QuotaEntity, ScramUser } from "../api/proto.ts";
import { counted } from "../lib/format.ts";
import { type Query, refine } from "../lib/route.ts";
import { plain } from "../lib/text.ts";
import { withUnit } from "../lib/units.ts";
import { Title } from "../parts/frame.tsx";
import { ChangeButton } from "../parts/inputs.tsx";
import { Command, Empty, QueryResult } from "../parts/notice.tsx";
import { State } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Tabs } from "../parts/tabs.tsx";
import { Text } from "../parts/text.tsx";
import {
  AddAcl,
  describeAcl,
  EditQuotas,
  IgnoredGroups,
  isForGroup,
  RemoveAcl,
  RemoveUser,
  SetPassword,
} from "./access_changes.tsx";

const ALTER: Permission[] = [["ALTER", "cluster"]];
const ALTER_CONFIGS: Permission[] = [["ALTER_CONFIGS", "cluster"]];

export const ACLS: Column<AdminAcl>[] = [
  {
    name: "who",
    title: "Principal",
    kind: "name",
    by: (acl) => acl.principal,
    cell: (acl) => <Text of={acl.principal} />,
  },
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
    kind: "name",
    by: (acl) => `${acl.resourceType} ${acl.resourceName}`,
    cell: (acl) => (
      <>
        <span class="soft">{acl.resourceType.toLowerCase()}</span> <Text of={acl.resourceName} />
        {acl.patternType === "PREFIXED" && <span class="soft"> (prefixed)</span>}
      </>
    ),
  },
  { name: "host", title: "Host", by: (acl) => acl.host, cell: (acl) => <Text of={acl.host} /> },
];

/** Whether every typed word is in the ACL's row, in any order. */
export function matchesAcl(acl: AdminAcl, typed: string): boolean {
  const row = `${Object.values(acl).join(" ")}${acl.patternType === "PREFIXED" ? " (prefixed)" : ""}`.toLowerCase();
  return typed
    .toLowerCase()
    .split(/\s+/)
    .every((word) => row.includes(word));
}

const SECURITY_DISABLED = 54;

function Unjudged() {
  const user = useSession().data?.user ?? "ANONYMOUS";
  return (
    <Empty title="No authorizer is configured">
      <p>All requests are allowed. To enforce ACLs, add these lines to every node's configuration file:</p>
      <Command>authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer</Command>
      <Command>{`super.users=User:${user.replace(/^User:/, "").replaceAll("\\", "\\\\")}`}</Command>
      <p>
        The second line keeps you an administrator. After the restart, other users can do only what an ACL allows.
        {user.endsWith("ANONYMOUS") &&
          " Every client without a login is ANONYMOUS, so name a real user once you have set up SASL or mutual TLS."}
      </p>
    </Empty>
  );
}

function Acls({ query }: { query: Query }) {
  const known = usePoll("acls", (signal) => call("ListAcls", {}, { signal }), 15_000);
  const [changed, change] = useState<AdminAcl | "new">();
  const close = (): void => change(undefined);
  const removal: Column<AdminAcl> = {
    name: "Change",
    cell: (acl) => (
      <ChangeButton needs={ALTER} label={`Remove: ${describeAcl(acl)}`} run={() => change(acl)}>
        Remove
      </ChangeButton>
    ),
  };
  return (
    <QueryResult of={known} what="ACLs">
      {(data) => {
        const error = rejection(data.error);
        if (error?.kafka?.code === SECURITY_DISABLED) return <Unjudged />;
        if (error) return <Empty title={error.message} />;
        const rows = data.acls.filter((acl) => matchesAcl(acl, query.q ?? ""));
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
              <ChangeButton needs={ALTER} run={() => change("new")}>
                Add an ACL…
              </ChangeButton>
            </div>
            {changed === "new" ? <AddAcl close={close} /> : changed && <RemoveAcl acl={changed} close={close} />}
            {!data.groupAclsApply && data.acls.some(isForGroup) && <IgnoredGroups />}
            {rows.length > 0 ? (
              <Table
                caption={counted(rows.length, "ACL")}
                columns={[...ACLS, removal]}
                stacks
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
    </QueryResult>
  );
}

const USERS: Column<ScramUser>[] = [
  { name: "user", title: "User", kind: "wide", cell: (user) => <Text of={user.name} /> },
  {
    name: "logins",
    title: "SASL mechanisms",
    from: "middle",
    cell: (user) => user.logins.map(({ mechanism }) => mechanism).join(", "),
  },
];

function Users() {
  const known = usePoll("users", (signal) => call("ListUsers", {}, { signal }), 15_000);
  const [changed, change] = useState<{ user: string; isRemoval?: boolean }>();
  const close = (): void => change(undefined);
  const changes: Column<ScramUser> = {
    name: "Change",
    cell: ({ name: user }) => (
      <>
        <ChangeButton needs={ALTER} label={`Set password of ${user}`} run={() => change({ user })}>
          Set password
        </ChangeButton>{" "}
        <ChangeButton needs={ALTER} label={`Remove ${user}`} run={() => change({ user, isRemoval: true })}>
          Remove
        </ChangeButton>
      </>
    ),
  };
  const names = known.data?.users.map(({ name }) => name) ?? [];
  return (
    <>
      <div class="tools">
        <ChangeButton needs={ALTER} run={() => change({ user: "" })}>
          Add a user…
        </ChangeButton>
      </div>
      {changed?.isRemoval && <RemoveUser user={changed.user} close={close} />}
      {changed && !changed.isRemoval && <SetPassword user={changed.user} known={names} close={close} />}
      <QueryResult of={known} what="Users">
        {({ users }) =>
          users.length > 0 ? (
            <Table
              caption={counted(users.length, "user")}
              columns={[...USERS, changes]}
              rows={users}
              id={(user) => user.name}
            />
          ) : (
            <Empty title="No user has SCRAM credentials">
              <Command>ottla users --help</Command>
            </Empty>
          )
        }
      </QueryResult>
    </>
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
          {name} <b>{withUnit(name, String(value))}</b>
        </div>
      )),
  },
];

function Quotas() {
  const known = usePoll("quotas", (signal) => call("ListQuotas", {}, { signal }), 15_000);
  const [changed, change] = useState<AdminQuotas | "new">();
  const close = (): void => change(undefined);
  const edit: Column<AdminQuotas> = {
    name: "Change",
    cell: (quotas) => (
      <ChangeButton
        needs={ALTER_CONFIGS}
        label={`Edit the quotas of ${entity(quotas.entity ?? {})}`}
        run={() => change(quotas)}
      >
        Edit
      </ChangeButton>
    ),
  };
  return (
    <>
      <div class="tools">
        <ChangeButton needs={ALTER_CONFIGS} run={() => change("new")}>
          Set a quota…
        </ChangeButton>
      </div>
      {changed === "new" && <EditQuotas title="Set a quota" close={close} />}
      {typeof changed === "object" && (
        <EditQuotas title={`Quotas of ${plain(entity(changed.entity ?? {}))}`} quotas={changed} close={close} />
      )}
      <QueryResult of={known} what="Quotas">
        {({ quotas }) =>
          quotas.length > 0 ? (
            <Table
              caption={counted(quotas.length, "quota")}
              columns={[...QUOTAS, edit]}
              rows={quotas}
              id={(quota) => JSON.stringify(quota.entity)}
            />
          ) : (
            <Empty title="No quotas are set">
              <Command>ottla quotas --help</Command>
            </Empty>
          )
        }
      </QueryResult>
    </>
  );
}

export function Access({ path, query }: { path: string[]; query: Query }) {
  const part = path[0] ?? "acls";
  const seesQuotas = useMay()("DESCRIBE_CONFIGS", "cluster") !== false;
  const tabs = { acls: "ACLs", users: "Users", ...(seesQuotas && { quotas: "Quotas" }) };
  return (
    <>
      <Title of="Access" />
      <Tabs names={tabs} open={part in tabs ? part : "acls"} path={["access"]} />
      {part === "users" ? <Users /> : part === "quotas" ? <Quotas /> : <Acls query={query} />}
    </>
  );
}
