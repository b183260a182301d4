// The configuration of a topic, group, broker or the cluster, with each key's value, source and description.

import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { useSession } from "../api/asked.ts";
import { type ApiRequest, asFailure, call, type Failure, isAbort, rejection } from "../api/client.ts";
import { refresh, usePoll } from "../api/poll.ts";
import type { AdminConfigScope, ConfigDescription } from "../api/proto.ts";
import { useReview } from "../api/review.ts";
import { asSentence, counted } from "../lib/format.ts";
import { type Query, refine, to } from "../lib/route.ts";
import { appliesTo, byImportance, bySubject } from "../lib/setting_groups.ts";
import { bareNumberInWords, toKafka, unitHint, withUnit } from "../lib/units.ts";
import { Dialog, Field, Form, Rejection } from "./dialog.tsx";
import { TextField } from "./inputs.tsx";
import { Empty, QueryResult, Warnings } from "./notice.tsx";
import { say } from "./said.tsx";
import { Prose, Text } from "./text.tsx";

const SOURCES: Record<string, string> = {
  DYNAMIC_TOPIC_CONFIG: "topic override",
  DYNAMIC_BROKER_CONFIG: "broker override",
  DYNAMIC_DEFAULT_BROKER_CONFIG: "cluster-wide default",
  GROUP_CONFIG: "group override",
  STATIC_BROKER_CONFIG: "broker configuration file",
  DEFAULT_CONFIG: "default",
};

const OWN: Record<AdminConfigScope, string> = {
  ADMIN_CONFIG_SCOPE_UNSPECIFIED: "",
  ADMIN_CONFIG_SCOPE_TOPIC: "DYNAMIC_TOPIC_CONFIG",
  ADMIN_CONFIG_SCOPE_BROKER: "DYNAMIC_BROKER_CONFIG",
  ADMIN_CONFIG_SCOPE_CLUSTER: "DYNAMIC_DEFAULT_BROKER_CONFIG",
  ADMIN_CONFIG_SCOPE_GROUP: "GROUP_CONFIG",
  ADMIN_CONFIG_SCOPE_TOPIC_POLICY: "",
};

interface ConfigResource {
  scope: AdminConfigScope;
  /** A topic's or a group's name, or a broker's id; empty for the cluster. */
  name: string;
}

interface ConfigsProps extends ConfigResource {
  query: Query;
  /** Hides the keys for other types of groups, unless this group overrides them. */
  groupType?: string;
}

export function Configs({ scope, name, query, groupType }: ConfigsProps) {
  const isReadOnly = useSession().data?.access === "read";
  const resource =
    scope === "ADMIN_CONFIG_SCOPE_TOPIC" ? "topic" : scope === "ADMIN_CONFIG_SCOPE_GROUP" ? "group" : "cluster";
  const load = (signal: AbortSignal) =>
    scope === "ADMIN_CONFIG_SCOPE_CLUSTER"
      ? call("DescribeClusterDefaults", {}, { signal })
      : call("DescribeConfigs", { scope, name }, { signal });
  const known = usePoll(`configs/${scope}/${name}`, load, 15_000);
  const [edited, edit] = useState<ConfigDescription>();
  const wanted = (query.q ?? "").toLowerCase();
  const fits = (config: ConfigDescription): boolean =>
    (!groupType || appliesTo(groupType, config.name) || config.source === OWN[scope]) &&
    (!query.changed || config.source !== "DEFAULT_CONFIG") &&
    `${config.name} ${config.documentation}`.toLowerCase().includes(wanted);
  return (
    <>
      <div class="tools">
        <input
          type="search"
          aria-label="Filter settings by name or description"
          placeholder="Name or description"
          value={query.q ?? ""}
          onInput={(event) => refine({ q: event.currentTarget.value })}
        />
        <label class="check">
          <input
            type="checkbox"
            checked={Boolean(query.changed)}
            onChange={(event) => refine({ changed: event.currentTarget.checked ? "1" : "" })}
          />
          Hide defaults
        </label>
      </div>
      <QueryResult of={known} what="Settings">
        {(data) => {
          const error = rejection(data.error);
          if (error) return <Empty title={error.message} />;
          const rows = data.configs.filter(fits);
          if (rows.length === 0) return <Empty title="No matching settings" />;
          const change = isReadOnly ? undefined : edit;
          if (resource === "group") return <List rows={rows} edit={change} />;
          return (resource === "topic" ? byImportance(rows) : bySubject(rows)).map(([subject, settings], at) => {
            const changed = settings.filter(({ source }) => source !== "DEFAULT_CONFIG").length;
            return (
              <details
                key={subject}
                class="setting-group"
                open={Boolean(wanted || query.changed) || (resource === "topic" && at === 0)}
              >
                <summary>
                  <b>{subject}</b>{" "}
                  <span class="soft">
                    {counted(settings.length, "setting")}
                    {changed > 0 && `, ${changed} set`}
                  </span>
                </summary>
                <List rows={settings} edit={change} />
              </details>
            );
          });
        }}
      </QueryResult>
      {edited && <Edit scope={scope} name={name} config={edited} close={() => edit(undefined)} />}
    </>
  );
}

function ShownValue({ of: { name, value } }: { of: ConfigDescription }) {
  if (value === "") return <span class="soft">empty</span>;
  const isUnlimited = value === "9223372036854775807" || (value === "-1" && /retention\.(ms|bytes)$/.test(name));
  const shown = isUnlimited ? "no limit" : withUnit(name, value);
  return (
    <>
      <Text class="code" of={shown} /> {shown !== value && <small>({value})</small>}
    </>
  );
}

function List({ rows, edit }: { rows: ConfigDescription[]; edit: ((config: ConfigDescription) => void) | undefined }) {
  return (
    <div class="table">
      <table class="configs">
        <caption>{counted(rows.length, "setting")}</caption>
        <thead>
          <tr>
            <th scope="col">Setting</th>
            <th scope="col">Value</th>
            <th scope="col" class="from-middle">
              Source
            </th>
          </tr>
        </thead>
        <tbody>
          {rows.map((config) => (
            <tr key={config.name} class={config.source === "DEFAULT_CONFIG" ? undefined : "changed"}>
              <th scope="row">
                <code>{config.name}</code>
                <small>
                  <Prose of={config.documentation} /> {edit && config.cannotChange}
                </small>
              </th>
              <td>
                <ShownValue of={config} />
                {edit && !config.cannotChange && (
                  <button type="button" onClick={() => edit(config)} aria-label={`Change ${config.name}`}>
                    Change
                  </button>
                )}
                {config.overridingBrokers.map((id) => (
                  <small key={id}>
                    <a href={to(["nodes", id, "settings"], { q: config.name })}>Broker {id} has its own value</a>
                  </small>
                ))}
              </td>
              <td class="from-middle">{SOURCES[config.source] ?? config.source}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** The broker's validation error for a value as it is typed, if the value has been changed and is not valid. */
function useValidation(
  { scope, name }: ConfigResource,
  key: string,
  value: string,
  isChanged: boolean,
): Failure | undefined {
  const [failure, setFailure] = useState<Failure>();
  useEffect(() => {
    if (!isChanged) {
      setFailure(undefined);
      return;
    }
    const asking = new AbortController();
    const timer = setTimeout(async () => {
      try {
        const request = { scope, name, set: { [key]: toKafka(key, value) }, validateOnly: true };
        setFailure(rejection((await call("AdminAlterConfigs", request, { signal: asking.signal })).error));
      } catch (error) {
        if (!isAbort(error)) setFailure(asFailure(error));
      }
    }, 250);
    return () => {
      clearTimeout(timer);
      asking.abort();
    };
  }, [value, isChanged]);
  return failure;
}

interface ChangeProps {
  change: () => ApiRequest<"AdminAlterConfigs">;
  /** What the user has entered. */
  contents: string;
  does: string;
  kind?: "plain";
  waits?: string;
  /** What the user types to accept a loss of records. */
  confirmation: string;
  done: string;
  close: () => void;
  children: ComponentChildren;
}

/** A form for one change. It shows the broker's review first, if that has a warning or a loss of records. */
function ChangeForm({ change, contents, does, kind, waits, confirmation, done, close, children }: ChangeProps) {
  const { shown, submit } = useReview(contents);
  const [typed, type] = useState("");
  const apply = async (plannedOn: string): Promise<void> => {
    type("");
    const error = rejection((await call("AdminAlterConfigs", { ...change(), plannedOn }, { timeoutMs: 35_000 })).error);
    if (error) throw error;
    refresh("configs/");
    say(done);
    close();
  };
  const loss = shown?.dataLoss;
  return (
    <Form
      does={loss ? `${does} and delete records` : shown ? `${does} anyway` : does}
      kind={loss ? "danger" : (kind ?? "primary")}
      waits={waits || (loss && typed !== confirmation ? "The name does not match yet" : "")}
      run={() => submit({ configs: change() }, apply)}
      {...(!kind && { close })}
    >
      {children}
      <Warnings of={shown?.warnings ?? []} />
      {loss && (
        <>
          <p class="fault" role="alert">
            <Text of={asSentence(loss)} />
          </p>
          <TextField name={`Type ${confirmation} to confirm`} value={typed} set={type} />
        </>
      )}
    </Form>
  );
}

function Edit({ scope, name, config, close }: ConfigResource & { config: ConfigDescription; close: () => void }) {
  const key = config.name;
  const initial = withUnit(key, config.value);
  const example = unitHint(key);
  const [value, type] = useState(initial);
  const validation = useValidation({ scope, name }, key, value, value !== initial);
  const invalid = validation?.isPolicyViolation ? "Enter a value that is allowed" : validation?.message;
  const meaning = bareNumberInWords(key, value);
  const common = { confirmation: scope === "ADMIN_CONFIG_SCOPE_TOPIC" ? name : key, close };
  return (
    <Dialog title={key} close={close}>
      <p>
        <Prose of={config.documentation} />
      </p>
      <ChangeForm
        {...common}
        does="Save"
        contents={value}
        waits={value === initial ? "The value is unchanged" : (invalid ?? "")}
        change={() => ({ scope, name, set: { [key]: toKafka(key, value) } })}
        done={`Set ${key} to ${meaning || value}`}
      >
        <Field
          name="Value"
          hint={`${meaning && `That is ${meaning}. `}${example && `Enter ${example}. `}Current source: ${SOURCES[config.source] ?? config.source}`}
        >
          <input type="text" value={value} spellcheck={false} onInput={(event) => type(event.currentTarget.value)} />
        </Field>
        {validation?.isPolicyViolation && <Rejection of={validation} />}
      </ChangeForm>
      {config.source === OWN[scope] && (
        <ChangeForm
          {...common}
          does="Remove the override"
          kind="plain"
          contents=""
          change={() => ({ scope, name, delete: [key] })}
          done={`Removed the override of ${key}`}
        >
          <p class="soft">
            Without this override, the setting inherits its value from the next level or uses its default.
          </p>
        </ChangeForm>
      )}
    </Dialog>
  );
}
