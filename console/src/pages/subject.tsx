// One subject: its versions, the differences between them, and its compatibility level.

import { diffArrays } from "diff";
import { useMemo, useState } from "preact/hooks";
import { useMay } from "../api/permissions.ts";
import { refresh } from "../api/poll.ts";
import { registry, type SchemaVersion, subjectPath, TYPE_NAMES, useRegistry } from "../api/registry.ts";
import { counted } from "../lib/format.ts";
import { isJson } from "../lib/json.ts";
import { go, type Query, refine, to } from "../lib/route.ts";
import { Dialog, Form } from "../parts/dialog.tsx";
import { Title } from "../parts/frame.tsx";
import { ChangeButton, Confirm, SelectField } from "../parts/inputs.tsx";
import { Json, Protobuf } from "../parts/json.tsx";
import { QueryResult } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { Text } from "../parts/text.tsx";
import { Register, readable } from "./schemas.tsx";

const LEVELS = ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];

const useVersion = (subject: string, version: number | string) =>
  useRegistry<SchemaVersion>(`${subjectPath(subject)}/versions/${version}`);

/** The text of a version, with its references, so that a change in those counts as a difference. */
function comparable(version: SchemaVersion): string {
  const references = (version.references ?? []).map((each) => `reference ${each.name}=${each.subject}@${each.version}`);
  return [...references, readable(version)].join("\n");
}

/** Unchanged lines that are shown on each side of a change. */
const CONTEXT = 4;

function folded(lines: string[]): string[] {
  const hidden = lines.length - 2 * CONTEXT;
  if (hidden < 2) return lines;
  return [...lines.slice(0, CONTEXT), `  ⋯ ${hidden} unchanged lines\n`, ...lines.slice(-CONTEXT)];
}

/** A comparison blocks the page. One that takes longer than this shows the whole text as replaced. */
const MAX_COMPARISON_MS = 500;

/** The runs of unchanged, removed and added lines that turn one text into the other. */
export function changes(beforeText: string, afterText: string) {
  const [before, after] = [beforeText.split("\n"), afterText.split("\n")];
  return (
    diffArrays(before, after, { timeout: MAX_COMPARISON_MS }) ?? [
      { added: false, removed: true, value: before },
      { added: true, removed: false, value: after },
    ]
  );
}

function Differences({ before, after }: { before: SchemaVersion; after: SchemaVersion }) {
  const runs = useMemo(() => changes(comparable(before), comparable(after)), [before.id, after.id]);
  return (
    <>
      {runs.map(({ added, removed, value }, at) => {
        const Run = added ? "ins" : removed ? "del" : "span";
        const lines = value.map((line) => `${added ? "+" : removed ? "-" : " "} ${line}\n`);
        return (
          <Run key={at}>
            <Text of={(added || removed ? lines : folded(lines)).join("")} />
          </Run>
        );
      })}
    </>
  );
}

function Compared({ base, after }: { base: number; after: SchemaVersion }) {
  return (
    <QueryResult of={useVersion(after.subject, base)} what={`Version ${base}`}>
      {(before) => (
        <pre>
          <Differences before={before} after={after} />
        </pre>
      )}
    </QueryResult>
  );
}

function Version({ subject, number, base }: { subject: string; number: number; base: number | undefined }) {
  return (
    <QueryResult of={useVersion(subject, number)} what={`Version ${number}`}>
      {(version) => (
        <>
          <p class="soft">
            {TYPE_NAMES[version.schemaType ?? "AVRO"]}, schema id {version.id}
            {version.references?.map((each, at) => (
              <>
                {at === 0 ? ". It refers to " : ", "}
                <a href={to(["schemas", referenced(subject, each.subject)], { version: String(each.version) })}>
                  <Text of={`${each.subject} version ${each.version}`} />
                </a>
              </>
            ))}
          </p>
          {/* biome-ignore lint/a11y/noNoninteractiveTabindex: what scrolls has to be reached by keys */}
          <section class="schema" aria-label={base === undefined ? "Schema text" : "Differences"} tabIndex={0}>
            {base === undefined ? (
              <pre>
                {isJson(version.schema) ? (
                  <Json key={version.id} text={version.schema} />
                ) : (
                  <Protobuf text={readable(version)} />
                )}
              </pre>
            ) : (
              <Compared base={base} after={version} />
            )}
          </section>
        </>
      )}
    </QueryResult>
  );
}

/** A reference that names no context is in the context of its schema. */
const referenced = (subject: string, reference: string): string =>
  reference.startsWith(":.") ? reference : `${/^:\.[^:]*:/.exec(subject)?.[0] ?? ""}${reference}`;

function Level({ subject, current, close }: { subject: string; current: string; close: () => void }) {
  const [compatibility, set] = useState(current);
  const run = async (): Promise<void> => {
    await registry("PUT", `config/${encodeURIComponent(subject)}`, { body: { compatibility } });
    refresh("schemas");
    say(`The compatibility level of ${subject} is ${compatibility}`);
    close();
  };
  const hint =
    "BACKWARD: a new schema must read the latest version's data. FORWARD is the reverse, and FULL is both. TRANSITIVE checks all versions.";
  return (
    <Dialog title="Change the compatibility level" close={close}>
      <Form does="Save" run={run} close={close}>
        <SelectField name="Level" hint={hint} options={LEVELS} value={compatibility} set={set} />
      </Form>
    </Dialog>
  );
}

export function Subject({ subject, query }: { subject: string; query: Query }) {
  const versions = useRegistry<number[]>(`${subjectPath(subject)}/versions`);
  const latest = useVersion(subject, "latest").data;
  const config = useRegistry<{ compatibilityLevel: string }>(
    `config/${encodeURIComponent(subject)}?defaultToGlobal=true`,
  );
  const level = config.data?.compatibilityLevel;
  const [dialog, open] = useState<"register" | "level" | "delete">();
  const close = (): void => open(undefined);
  const remove = async (): Promise<void> => {
    await registry("DELETE", subjectPath(subject));
    refresh("schemas/subjects");
    say(`Deleted subject ${subject}`);
    go(to(["schemas"]));
  };
  const page = (numbers: number[]) => {
    const shown = Number(query.version) || (numbers.at(-1) ?? 1);
    const base = Number(query.base) || undefined;
    const newestFirst = [...numbers].reverse().map(String);
    return (
      <>
        <div class="tools versions">
          <SelectField name="Version" options={newestFirst} value={`${shown}`} set={(version) => refine({ version })} />
          <SelectField
            name="Differences from"
            options={["none", ...newestFirst.filter((number) => number !== `${shown}`)]}
            value={base && base !== shown ? `${base}` : "none"}
            set={(chosen) => refine({ base: chosen === "none" ? "" : chosen })}
          />
          <span class="soft">
            {counted(numbers.length, "version")}
            {level && `, compatibility level ${level}`}
          </span>
        </div>
        <Version subject={subject} number={shown} base={base === shown ? undefined : base} />
      </>
    );
  };
  const may = useMay({ topic: subject.replace(/-(key|value)$/, "") });
  return (
    <>
      <Title of={subject} up={{ name: "Schemas", path: ["schemas"] }}>
        {latest && versions.data && (
          <>
            {may("WRITE", "topic") && <ChangeButton run={() => open("register")}>New version…</ChangeButton>}
            {may("ALTER_CONFIGS", "topic") && <ChangeButton run={() => open("level")}>Compatibility…</ChangeButton>}
            {may("DELETE", "topic") && <ChangeButton run={() => open("delete")}>Delete…</ChangeButton>}
          </>
        )}
      </Title>
      <QueryResult of={versions} what="The subject">
        {page}
      </QueryResult>
      {dialog === "register" && latest && <Register latest={latest} close={close} />}
      {dialog === "level" && level && <Level subject={subject} current={level} close={close} />}
      {dialog === "delete" && (
        <Confirm title="Delete this subject" does="Delete" run={remove} close={close}>
          All versions of <Text of={subject} /> will be soft-deleted. Records that use them remain readable.
        </Confirm>
      )}
    </>
  );
}
