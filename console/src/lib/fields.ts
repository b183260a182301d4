// The fields of records, named as in filters: `json.customer.city` and `header.trace-id`.
import type { FetchedRecord } from "../api/proto.ts";
import { decode, inChosenZone, type Times } from "./decode.ts";
import { tokens } from "./json.ts";
import { bytesOf, shownRecord } from "./record.ts";
import { preferences } from "./settings.ts";

export type Fields = Map<string, string>;

const MAX_FIELDS = 200;
const SUGGESTED = 4;

/** The scalar fields of a JSON object or array, with numbers as written. Text that is cut off gives its complete fields. */
export function jsonFields(text: string, times: Times = {}): Fields {
  const fields: Fields = new Map();
  // An array's index, an object's key, or null before that key.
  const path: (number | string | null)[] = [];
  const all = /^\s*[[{]/.test(text) ? tokens(text) : [];
  let numbers = 0;
  // The last token is a bracket, or may be a part of a number.
  for (const token of all.slice(0, -1)) {
    const last = path.at(-1);
    if (token === "{" || token === "[") path.push(token === "[" ? 0 : null);
    else if (token === "}" || token === "]") path.pop();
    else if (token === ",") path.splice(-1, 1, typeof last === "number" ? last + 1 : null);
    else if (last === null) path.splice(-1, 1, unquoted(token));
    else if (token !== ":") {
      const date = /^[-\d]/.test(token) ? inChosenZone(times[numbers++]) : undefined;
      fields.set(`json.${path.join(".")}`, date ?? unquoted(token));
    }
    if (path.length === 0 || fields.size === MAX_FIELDS) break;
  }
  return fields;
}

function unquoted(token: string): string {
  try {
    return token.startsWith('"') ? JSON.parse(token) : token;
  } catch {
    return token;
  }
}

const known = new WeakMap<FetchedRecord, { zone: string; fields: Fields }>();

export function fieldsOf(topic: string, record: FetchedRecord): Fields {
  const [cached, { zone }] = [known.get(record), preferences()];
  if (cached?.zone === zone) return cached.fields;
  const { reading, text } = shownRecord(topic, record).value;
  const fields = jsonFields(reading === "json" ? text : "", record.display?.valueTimes);
  for (const [at, { key, value }] of record.headers.entries()) {
    fields.set(`header.${key}`, decode(bytesOf(value), record.display?.headers[at]).text);
  }
  known.set(record, { zone, fields });
  return fields;
}

/** The record that a dead letter stands for. By default, a dead letter has no key or value of its own. */
export function originalOf(
  fields: Fields,
): { topic: string; partition: number; offset: string; group: string } | undefined {
  const [topic, partition, offset = "", group = ""] = ["topic", "partition", "offset", "group"].map((name) =>
    fields.get(`header.__dlq.errors.${name}`),
  );
  return topic && /^\d+ \d+$/.test(`${partition} ${offset}`)
    ? { topic, partition: Number(partition), offset, group }
    : undefined;
}

export const fieldNames = (records: Fields[]): string[] =>
  [...new Set(records.flatMap((fields) => [...fields.keys()]))].slice(0, MAX_FIELDS);

export const fieldTitle = (name: string): string => name.replace(/^json\./, "");

/** The first short fields that most records have and that tell them apart. */
export function suggestedFields(records: Fields[]): string[] {
  const isUseful = (name: string): boolean => {
    const values = records.flatMap((fields) => fields.get(name) ?? []);
    const isReadable = values.every((value) => value.length <= 22 && !/^\d{13,}$/.test(value));
    return values.length >= records.length * 0.8 && isReadable && new Set(values).size > 1;
  };
  return fieldNames(records)
    .filter((name) => name.startsWith("json.") && isUseful(name))
    .slice(0, SUGGESTED);
}

/** Writes columns for a URL. `none` differs from an absent parameter, which selects the saved or suggested columns. */
export const joinColumns = (names: string[]): string =>
  names.map((name) => name.replace(/[%,]/g, encodeURIComponent)).join(",") || "none";

export const splitColumns = (text: string): string[] =>
  [...new Set(text.split(","))]
    .filter((name) => /^(json|header)\./.test(name))
    .map((name) => name.replace(/%25|%2C/g, decodeURIComponent));
