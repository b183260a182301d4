import { useState } from "preact/hooks";
import { useSession } from "../api/asked.ts";
import { call, rejection } from "../api/client.ts";
import type { ProducedRecord, TopicDescription } from "../api/proto.ts";
import { encodeWith, type SchemaVersion, TYPE_NAMES, useLatestVersion } from "../api/registry.ts";
import { fromHex, fromInteger, toBase64 } from "../lib/bytes.ts";
import { isJson } from "../lib/json.ts";
import { to } from "../lib/route.ts";
import { Field, Form } from "../parts/dialog.tsx";

type Kind = "schema" | "text" | "int32" | "int64" | "hex" | "null";

const KIND_NAMES: Record<Kind, string> = {
  schema: "JSON with schema",
  text: "text",
  int32: "int32",
  int64: "int64",
  hex: "hexadecimal",
  null: "null",
};

/** A key or value as entered. No text means empty; null is a separate choice. */
interface TypedValue {
  kind: Kind;
  text: string;
  /** A Protobuf message other than the first. */
  message?: string;
}

interface Header extends TypedValue {
  key: string;
}

/** Converts input for the API: absent for null and for JSON that the broker encodes, or an error message if it is invalid. */
export function encoded({ kind, text }: TypedValue): { bytes?: string; fault?: string } {
  if (kind === "null" || kind === "schema") return {};
  if (kind === "int32" || kind === "int64") {
    const integer = fromInteger(text, kind === "int32" ? 32 : 64);
    return integer ? { bytes: toBase64(integer) } : { fault: `Enter a whole number that fits ${kind}` };
  }
  const bytes = kind === "text" ? new TextEncoder().encode(text) : fromHex(text);
  return bytes ? { bytes: toBase64(bytes) } : { fault: "Enter pairs of hexadecimal digits (0–9, a–f)" };
}

function about(typed: TypedValue, ifNull: string, schema?: SchemaVersion): string {
  if (typed.kind === "null") return ifNull;
  if (typed.kind === "schema" && schema) {
    return `Encoded with ${schema.subject} version ${schema.version} (${TYPE_NAMES[schema.schemaType ?? "AVRO"]})`;
  }
  const { bytes, fault } = encoded(typed);
  if (fault) return fault;
  const length = atob(bytes ?? "").length;
  if (schema) return `${length} bytes, not encoded: consumers that expect ${schema.subject} may fail on this record`;
  if (length === 0) return "Empty (0 bytes), not null";
  return `${length} bytes${typed.kind === "text" && isJson(typed.text) ? ", valid JSON" : ""}`;
}

interface InputProps {
  name: string;
  typed: TypedValue;
  change: (typed: TypedValue) => void;
  rows: number;
  ifNull: string;
  schema: SchemaVersion | undefined;
  /** Whether the topic names the schema and its message. */
  isNamed: boolean;
}

function BytesInput({ name, typed, change, rows, ifNull, schema, isNamed }: InputProps) {
  const kinds = (Object.keys(KIND_NAMES) as Kind[]).filter((kind) => kind !== "schema" || schema);
  return (
    <fieldset class="bytes">
      <legend>{name}</legend>
      <div class="choice">
        {kinds.map((kind) => (
          <label key={kind}>
            <input type="radio" name={name} checked={typed.kind === kind} onChange={() => change({ ...typed, kind })} />
            {KIND_NAMES[kind]}
          </label>
        ))}
      </div>
      {typed.kind !== "null" && (
        <textarea
          aria-label={name}
          rows={rows}
          value={typed.text}
          spellcheck={false}
          onInput={(event) => change({ ...typed, text: event.currentTarget.value })}
        />
      )}
      {typed.kind === "schema" && schema?.schemaType === "PROTOBUF" && !isNamed && (
        <input
          type="text"
          aria-label={`Protobuf message of the ${name.toLowerCase()}`}
          placeholder="Message (default: the first)"
          value={typed.message ?? ""}
          onInput={(event) => change({ ...typed, message: event.currentTarget.value })}
        />
      )}
      <small>{about(typed, ifNull, schema)}</small>
    </fieldset>
  );
}

function Headers({ all, change }: { all: Header[]; change: (all: Header[]) => void }) {
  const put = (at: number, header: Partial<Header>): void =>
    change(all.map((each, place) => (place === at ? { ...each, ...header } : each)));
  return (
    <fieldset class="headers">
      <legend>Headers</legend>
      {all.map((header, at) => (
        <div class="fields" key={at}>
          <input
            type="text"
            aria-label={`Name of header ${at + 1}`}
            placeholder="name"
            value={header.key}
            onInput={(event) => put(at, { key: event.currentTarget.value })}
          />
          <select
            aria-label={`Format of header ${at + 1}`}
            value={header.kind}
            onChange={(event) => put(at, { kind: event.currentTarget.value as Kind })}
          >
            <option value="text">text</option>
            <option value="int32">int32</option>
            <option value="int64">int64</option>
            <option value="hex">hexadecimal</option>
            <option value="null">null</option>
          </select>
          <input
            type="text"
            aria-label={`Value of header ${at + 1}`}
            placeholder={header.kind === "null" ? "null" : "value"}
            disabled={header.kind === "null"}
            value={header.kind === "null" ? "" : header.text}
            onInput={(event) => put(at, { text: event.currentTarget.value })}
          />
          <button
            type="button"
            onClick={() => change(all.filter((_, place) => place !== at))}
            aria-label={`Remove header ${at + 1}`}
          >
            ✕
          </button>
        </div>
      ))}
      <button type="button" onClick={() => change([...all, { key: "", kind: "text", text: "" }])}>
        Add a header
      </button>
    </fieldset>
  );
}

/** What has been entered for each topic, until the browser's tab is closed or reloaded. */
const drafts = new Map<string, unknown>();

/** Like `useState`, but the value is still there when the user comes back to the form. */
function useDraft<T>(topic: TopicDescription, part: string, initial: T): [T, (value: T) => void] {
  const key = `${topic.name}/${part}`;
  const [value, set] = useState(drafts.has(key) ? (drafts.get(key) as T) : initial);
  return [
    value,
    (next) => {
      drafts.set(key, next);
      set(next);
    },
  ];
}

export function Produce({ topic }: { topic: TopicDescription }) {
  const isReadOnly = useSession().data?.access === "read";
  const [key, setKey] = useDraft<TypedValue>(topic, "key", { kind: "null", text: "" });
  const named = { key: topic.keySchema, value: topic.valueSchema };
  const subject = (name: "key" | "value"): string => named[name]?.subject ?? `${topic.name}-${name}`;
  const schemas = { key: useLatestVersion(subject("key")), value: useLatestVersion(subject("value")) };
  // Until the user chooses a kind, it follows the schema, which may arrive after the first keystroke.
  const [entered, setEntered] = useDraft<Omit<TypedValue, "kind">>(topic, "value", { text: "" });
  const [chosenKind, chooseKind] = useDraft<Kind | undefined>(topic, "kind", undefined);
  const value: TypedValue = { ...entered, kind: chosenKind ?? (schemas.value.data ? "schema" : "text") };
  const setValue = ({ kind, ...rest }: TypedValue): void => {
    if (kind !== value.kind) chooseKind(kind);
    setEntered(rest);
  };
  const isSchemaUnknown = !chosenKind && schemas.value.data === undefined;
  const loading = isSchemaUnknown && !schemas.value.error ? "Looking for the topic's schema" : "";
  const [headers, setHeaders] = useDraft<Header[]>(topic, "headers", []);
  const [partition, setPartition] = useDraft(topic, "partition", "");
  const [written, note] = useDraft<ProducedRecord[]>(topic, `written/${topic.topicId}`, []);
  const fault = [key, value, ...headers].map((each) => encoded(each).fault).find(Boolean);
  const field = (name: string, typed: TypedValue) => {
    const { bytes } = encoded(typed);
    return bytes === undefined ? {} : { [name]: bytes };
  };
  const part = async (name: "key" | "value", typed: TypedValue): Promise<Record<string, string>> => {
    if (typed.kind !== "schema") return field(name, typed);
    const version = schemas[name].data?.version ?? "latest";
    const message = named[name] ? named[name].messageName : typed.message;
    return { [name]: await encodeWith(subject(name), version, typed.text, message, Boolean(named[name])) };
  };
  const run = async (): Promise<void> => {
    const record = {
      ...(await part("key", key)),
      ...(await part("value", value)),
      headers: headers.map((header) => ({ key: header.key, ...field("value", header) })),
      ...(partition && { partition: Number(partition) }),
    };
    const { records } = await call("Produce", { topic: topic.name, records: [record] }, { timeoutMs: 35_000 });
    const error = rejection(records[0]?.error);
    if (error) throw error;
    note([...records, ...written].slice(0, 10));
  };
  return (
    <div class="produce">
      <Form does="Produce the record" waits={isReadOnly ? "This console is read-only" : (fault ?? loading)} run={run}>
        <BytesInput
          name="Key"
          typed={key}
          change={setKey}
          rows={1}
          schema={schemas.key.data ?? undefined}
          isNamed={Boolean(named.key)}
          ifNull="Records with a null key are distributed round-robin"
        />
        <BytesInput
          name="Value"
          typed={value}
          change={setValue}
          rows={8}
          schema={schemas.value.data ?? undefined}
          isNamed={Boolean(named.value)}
          ifNull="A null value is a tombstone: it deletes the key from a compacted topic"
        />
        {isSchemaUnknown && schemas.value.error && (
          <p role="alert">
            The value will not be encoded, because the schema registry did not respond: {schemas.value.error.message}
          </p>
        )}
        <Headers all={headers} change={setHeaders} />
        <Field name="Partition">
          <select value={partition} onChange={(event) => setPartition(event.currentTarget.value)}>
            <option value="">Automatic (hash of the key)</option>
            {topic.partitions.map((each) => (
              <option key={each.partition} value={each.partition}>
                {each.partition}
              </option>
            ))}
          </select>
        </Field>
      </Form>
      {written.length > 0 && (
        <section role="status">
          <h2>Produced records</h2>
          <ul class="written">
            {written.map((record) => (
              <li key={`${record.partition} ${record.offset}`}>
                <a href={to(["topics", topic.name, "records", record.partition, record.offset])}>
                  partition {record.partition}, offset {record.offset}
                </a>
              </li>
            ))}
          </ul>
        </section>
      )}
    </div>
  );
}
