// The dialogs that change ACLs, users and quotas.

import { useState } from "preact/hooks";
import { useSession } from "../api/asked.ts";
import { call, rejection } from "../api/client.ts";
import { refresh } from "../api/poll.ts";
import type { AdminAcl, AdminQuotas, KafkaError, QuotaEntity } from "../api/proto.ts";
import { useReview } from "../api/review.ts";
import { canDeriveKeys, scramKeys } from "../lib/scram.ts";
import { toKafka, unitHint, withUnit } from "../lib/units.ts";
import { Dialog, Form } from "../parts/dialog.tsx";
import { Confirm, SelectField, TextField } from "../parts/inputs.tsx";
import { Command, Warnings } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { Icon } from "../parts/state.tsx";
import { Text } from "../parts/text.tsx";

const TIMEOUT = { timeoutMs: 35_000 };

/** Throws the first error, or else reloads the list and announces the change. */
function finish(errors: (KafkaError | undefined)[], list: string, done: string): void {
  const error = errors.map(rejection).find(Boolean);
  if (error) throw error;
  refresh(list);
  say(done);
}

/** The operations that apply to each type of resource. */
const OPERATIONS: Record<string, string[]> = {
  TOPIC: ["READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "ALL"],
  // ALTER on a group concerns only the connector of that name.
  GROUP: ["READ", "DELETE", "ALTER", "DESCRIBE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "ALL"],
  CLUSTER: [
    "DESCRIBE",
    "ALTER",
    "CREATE",
    "DESCRIBE_CONFIGS",
    "ALTER_CONFIGS",
    "IDEMPOTENT_WRITE",
    "CLUSTER_ACTION",
    "ALL",
  ],
  TRANSACTIONAL_ID: ["WRITE", "DESCRIBE", "ALL"],
};

/** What an ACL still lacks, or else the empty string. The broker's review tells whether it would match anything. */
function missingPart({ principal, resourceName }: AdminAcl): string {
  if (!/^[^:]+:./.test(principal)) return "Write the principal as User:name or Group:name";
  return resourceName ? "" : "Enter a resource name";
}

export const isForGroup = (acl: AdminAcl): boolean => acl.principal.startsWith("Group:");

export function IgnoredGroups() {
  return (
    <div class="stale" role="status">
      <Icon tone="warn" />
      <span>
        An ALLOW or DENY for a group matches no client until the cluster setting <code>ottla.acl.groups.claim</code>{" "}
        names the claim of an OAuth token that lists the groups.
      </span>
    </div>
  );
}

export function AddAcl({ close }: { close: () => void }) {
  const [acl, set] = useState<AdminAcl>({
    principal: "User:",
    permission: "ALLOW",
    operation: "READ",
    resourceType: "TOPIC",
    patternType: "LITERAL",
    resourceName: "",
    host: "*",
  });
  const field = (key: keyof AdminAcl) => ({ value: acl[key], set: (value: string) => set({ ...acl, [key]: value }) });
  const isCluster = acl.resourceType === "CLUSTER";
  // A pasted space would be invisible in the list, and the ACL would match nobody.
  const trimmed = {
    ...acl,
    principal: acl.principal.trim(),
    host: acl.host.trim(),
    resourceName: acl.resourceName.trim(),
  };
  const added = isCluster ? { ...trimmed, patternType: "LITERAL", resourceName: "kafka-cluster" } : trimmed;
  const { shown, submit } = useReview(added);
  const add = async (): Promise<void> => {
    const { error, results } = await call("AddAcls", { acls: [added] }, TIMEOUT);
    finish([error, ...results], "acls", `Added an ACL for ${acl.principal}`);
    close();
  };
  const chooseType = (resourceType: string): void =>
    set({ ...acl, resourceType, operation: OPERATIONS[resourceType]?.[0] ?? "ALL" });
  return (
    <Dialog title="Add an ACL" close={close}>
      <Form
        does={shown ? "Add anyway" : "Add"}
        waits={missingPart(added)}
        run={() => submit({ acls: { acls: [added] } }, add)}
        close={close}
      >
        <div class="fields">
          <TextField name="Principal" hint="User:name, Group:name, or User:* for everybody" {...field("principal")} />
          <TextField name="Host" hint="An address, a network or *" {...field("host")} />
        </div>
        <div class="fields">
          <SelectField
            name="Resource type"
            options={Object.keys(OPERATIONS)}
            value={acl.resourceType}
            set={chooseType}
          />
          <SelectField name="Permission" options={["ALLOW", "DENY"]} {...field("permission")} />
          <SelectField name="Operation" options={OPERATIONS[acl.resourceType] ?? []} {...field("operation")} />
        </div>
        {!isCluster && (
          <div class="fields">
            <TextField name="Resource name" {...field("resourceName")} />
            <SelectField
              name="Match"
              options={{ LITERAL: "Whole name", PREFIXED: "Prefix" }}
              {...field("patternType")}
            />
          </div>
        )}
        <Warnings of={shown?.warnings ?? []} />
        <p class="soft">Once a resource has an ACL, principals without a matching ALLOW are denied.</p>
      </Form>
    </Dialog>
  );
}

export const describeAcl = (acl: AdminAcl): string =>
  `${acl.permission} ${acl.principal} ${acl.operation} on ${acl.patternType} ${acl.resourceType} ${acl.resourceName}`;

export function RemoveAcl({ acl, close }: { acl: AdminAcl; close: () => void }) {
  const run = async (): Promise<void> => {
    const { error } = await call("RemoveAcls", { filter: acl }, TIMEOUT);
    finish([error], "acls", `Removed an ACL of ${acl.principal}`);
  };
  return (
    <Confirm title="Remove this ACL" does="Remove" run={run} close={close}>
      <Text of={`${describeAcl(acl)}, from host ${acl.host}`} />
    </Confirm>
  );
}

/** Sets the password of an existing user, or of a new one if `user` is empty. */
export function SetPassword({ user, known, close }: { user: string; known: string[]; close: () => void }) {
  const [typed, setName] = useState("");
  const name = user || typed.trim();
  const [password, setPassword] = useState("");
  const [repeated, repeat] = useState("");
  const { shown, submit } = useReview(name);
  const save = async (): Promise<void> => {
    const keys = await Promise.all([scramKeys("SHA-256", password), scramKeys("SHA-512", password)]);
    const { error } = await call("SetPassword", { user: name, keys }, TIMEOUT);
    finish([error], "users", `Set the password of ${name}`);
    close();
  };
  const problem = (): string => {
    if (!name) return "Enter a name";
    if (!user && known.includes(name)) return "This user exists already";
    if (!password) return "Enter a password";
    return password === repeated ? "" : "The passwords do not match yet";
  };
  return (
    <Dialog title={user ? "Set a new password" : "Add a user"} close={close}>
      {canDeriveKeys() ? (
        <Form
          does={shown ? "Save anyway" : "Save"}
          waits={problem()}
          run={() => (user ? save() : submit({ user: name }, save))}
          close={close}
        >
          {user ? <Text of={user} /> : <TextField name="Name" value={typed} set={setName} />}
          <TextField name="Password" isSecret value={password} set={setPassword} />
          <TextField name="Repeat the password" isSecret value={repeated} set={repeat} />
          <Warnings of={shown?.warnings ?? []} />
        </Form>
      ) : (
        <>
          <p>A browser can hash a password only over HTTPS or on localhost. Open the console that way, or run:</p>
          <Command>ottla users set-password --help</Command>
        </>
      )}
    </Dialog>
  );
}

export function RemoveUser({ user, close }: { user: string; close: () => void }) {
  const isOwn = useSession().data?.user === `User:${user}`;
  const run = async (): Promise<void> => {
    const { error } = await call("RemoveUser", { user }, TIMEOUT);
    finish([error], "users", `Removed user ${user}`);
  };
  return (
    <Confirm title="Remove this user" does="Remove" run={run} close={close}>
      <Text of={user} /> can no longer log in. The user's ACLs and quotas stay.{" "}
      {isOwn && <b>You are logged in as this user.</b>}
    </Confirm>
  );
}

const CLIENT_QUOTAS = ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
const ENTITIES = { user: "A user", clientId: "A client id", both: "A user with a client id", ip: "An IP address" };

/** Edits the quotas of one entity, or of a new one if `quotas` is absent. An emptied field removes its quota. */
export function EditQuotas({ quotas, title, close }: { quotas?: AdminQuotas; title: string; close: () => void }) {
  const [kind, setKind] = useState("user");
  const [names, setNames] = useState({ user: "", clientId: "", ip: "" });
  const old = quotas?.values ?? {};
  const [texts, setTexts] = useState(
    Object.fromEntries(Object.entries(old).map(([key, value]) => [key, withUnit(key, `${value}`)])),
  );
  const parts = (kind === "both" ? ["user", "clientId"] : [kind]) as (keyof typeof names)[];
  const entity: QuotaEntity = quotas?.entity ?? Object.fromEntries(parts.map((part) => [part, names[part].trim()]));
  const keys = entity.ip === undefined ? CLIENT_QUOTAS : ["connection_creation_rate"];
  const given = keys.filter((key) => texts[key]?.trim());
  const amount = (key: string): number => {
    const value = Number(toKafka(key, texts[key] ?? ""));
    if (!(value > 0 && Number.isFinite(value))) throw new Error(`${key} must be a positive number`);
    return value;
  };
  const { shown, submit } = useReview(entity);
  const save = async (): Promise<void> => {
    const set = Object.fromEntries(given.map((key) => [key, amount(key)]));
    const remove = keys.filter((key) => key in old && !given.includes(key));
    const { error } = await call("AlterQuotas", { entity, set, remove }, TIMEOUT);
    finish([error], "quotas", "Saved the quotas");
    close();
  };
  const waits = !quotas && given.length === 0 ? "Enter a quota" : "";
  const labels = { user: "User", clientId: "Client id", ip: "IP address" };
  return (
    <Dialog title={title} close={close}>
      <Form
        does={shown ? "Save anyway" : "Save"}
        waits={waits}
        run={() => (given.length > 0 ? submit({ quotaEntity: entity }, save) : save())}
        close={close}
      >
        {!quotas && (
          <div class="fields">
            <SelectField name="Applies to" options={ENTITIES} value={kind} set={setKind} />
            {parts.map((part) => (
              <TextField
                key={part}
                name={labels[part]}
                hint="Empty sets the default"
                value={names[part]}
                set={(name) => setNames({ ...names, [part]: name })}
              />
            ))}
          </div>
        )}
        {keys.map((key) => (
          <TextField
            key={key}
            name={key}
            hint={unitHint(key) && `Per second: bytes, or ${unitHint(key)}`}
            value={texts[key] ?? ""}
            set={(text) => setTexts({ ...texts, [key]: text })}
          />
        ))}
        <Warnings of={shown?.warnings ?? []} />
        <p class="soft">Each quota applies per broker. An empty field means no quota.</p>
      </Form>
    </Dialog>
  );
}
