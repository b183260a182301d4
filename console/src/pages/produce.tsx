import { useState } from "preact/hooks";
import { useSession } from "../api/asked.ts";
import { call, rejection } from "../api/client.ts";
import type { ProducedRecord, TopicDescription } from "../api/proto.ts";
import { fromHex, toBase64 } from "../lib/bytes.ts";
import { isJson } from "../lib/json.ts";
import { to } from "../lib/route.ts";
import { Field, Form } from "../parts/dialog.tsx";

type Kind = "text" | "hex" | "null";

/** A key or value as entered. No text means empty; null is a separate choice. */
interface TypedValue {
  kind: Kind;
  text: string;
}

interface Header extends TypedValue {
  key: string;
}

/** Converts input for the API: absent for null, or an error message if it is invalid. */
export function encoded({ kind, text }: TypedValue): { bytes?: string; fault?: string } {
  if (kind === "null") return {};
  const bytes = kind === "text" ? new TextEncoder().encode(text) : fromHex(text);
  return bytes ? { bytes: toBase64(bytes) } : { fault: "Enter pairs of hexadecimal digits (0–9, a–f)" };
}

function about(typed: TypedValue, ifNull: string): string {
  if (typed.kind === "null") return ifNull;
  const { bytes, fault } = encoded(typed);
  if (fault) return fault;
  const length = atob(bytes ?? "").length;
  if (length === 0) return "Empty (0 bytes), not null";
  return `${length} bytes${typed.kind === "text" && isJson(typed.text) ? ", valid JSON" : ""}`;
}

interface InputProps {
  name: string;
  typed: TypedValue;
  change: (typed: TypedValue) => void;
  rows: number;
  ifNull: string;
}

function BytesInput({ name, typed, change, rows, ifNull }: InputProps) {
  return (
    <fieldset class="bytes">
      <legend>{name}</legend>
      <div class="choice">
        {(["text", "hex", "null"] as const).map((kind) => (
          <label key={kind}>
            <input type="radio" name={name} checked={typed.kind === kind} onChange={() => change({ ...typed, kind })} />
            {kind === "hex" ? "hexadecimal" : kind}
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
      <small>{about(typed, ifNull)}</small>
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

export function Produce({ topic }: { topic: TopicDescription }) {
  const isReadOnly = useSession().data?.access === "read";
  const [key, setKey] = useState<TypedValue>({ kind: "null", text: "" });
  const [value, setValue] = useState<TypedValue>({ kind: "text", text: "" });
  const [headers, setHeaders] = useState<Header[]>([]);
  const [partition, setPartition] = useState("");
  const [written, note] = useState<ProducedRecord[]>([]);
  const fault = [key, value, ...headers].map((each) => encoded(each).fault).find(Boolean);
  const field = (name: string, typed: TypedValue) => {
    const { bytes } = encoded(typed);
    return bytes === undefined ? {} : { [name]: bytes };
  };
  const run = async (): Promise<void> => {
    const record = {
      ...field("key", key),
      ...field("value", value),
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
      <Form does="Produce the record" waits={isReadOnly ? "This console is read-only" : (fault ?? "")} run={run}>
        <BytesInput
          name="Key"
          typed={key}
          change={setKey}
          rows={1}
          ifNull="Records with a null key are distributed round-robin"
        />
        <BytesInput
          name="Value"
          typed={value}
          change={setValue}
          rows={8}
          ifNull="A null value is a tombstone: it deletes the key from a compacted topic"
        />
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
