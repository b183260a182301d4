import type { DecodedPayload, FetchedRecord } from "../api/proto.ts";
import { fromBase64 } from "./bytes.ts";
import { type Decoded, decode } from "./decode.ts";
import { coordinatorRecord } from "./internal_topics.ts";

/** One record of a list. */
export interface Row {
  topic: string;
  partition: number;
  record: FetchedRecord;
}

export const rowId = ({ topic, partition, record }: Row): string => `${topic}/${partition}/${record.offset}`;

export interface DecodedRecord {
  key: Decoded;
  value: Decoded;
}

export const bytesOf = (base64: string | undefined): Uint8Array | null =>
  base64 === undefined ? null : fromBase64(base64);

/** The JSON that the broker has decoded with the schema registry, if any. */
const withSchema = (decoded: DecodedPayload | undefined): Decoded | undefined =>
  decoded?.json ? { reading: "json", text: decoded.json } : undefined;

const shown = new WeakMap<FetchedRecord, DecodedRecord>();

/** A record's decoded key and value. They are computed once, when the row first becomes visible. */
export function shownRecord(topic: string, record: FetchedRecord): DecodedRecord {
  const known = shown.get(record);
  if (known) return known;
  const [key, value] = [bytesOf(record.key), bytesOf(record.value)];
  const result: DecodedRecord = {
    key: withSchema(record.decodedKey) ?? decode(key, record.display?.key, record.keyBytes !== undefined),
    value: withSchema(record.decodedValue) ?? decode(value, record.display?.value, record.valueBytes !== undefined),
  };
  const words = topic.startsWith("__") ? coordinatorRecord(topic, key, value) : null;
  if (words) {
    result.key = { reading: "text", text: words.key };
    if (words.value !== null) result.value = { reading: "text", text: words.value };
  }
  shown.set(record, result);
  return result;
}

/** The full size of a key or value in bytes, even if it was truncated. */
export function sizeOf(base64: string | undefined, whole: number | undefined): number {
  if (whole !== undefined) return whole;
  if (!base64) return 0;
  const padding = base64.endsWith("==") ? 2 : base64.endsWith("=") ? 1 : 0;
  return (base64.length / 4) * 3 - padding;
}
