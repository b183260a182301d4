// Formats records as JSON Lines, which `ottla produce --input json` reads back, and as CSV for spreadsheets.
import type { DecodedPayload, FetchedRecord } from "../api/proto.ts";
import { fromBase64 } from "./bytes.ts";
import type { Row } from "./record.ts";

/** Unlike a default decoder, it keeps a byte order mark. */
const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

function textOf(base64: string): string | null {
  try {
    return UTF8.decode(fromBase64(base64));
  } catch {
    return null;
  }
}

const wholeJson = (decoded: DecodedPayload | undefined): string | undefined =>
  decoded?.json && decoded.jsonBytes === undefined ? decoded.json : undefined;

/** Whether the broker has cut off a part of the record, or of its decoded form. */
export function isTruncated(record: FetchedRecord): boolean {
  const sizes = [record.keyBytes, record.valueBytes, record.decodedKey?.jsonBytes, record.decodedValue?.jsonBytes];
  return record.headersLeftOut > 0 || sizes.some((size) => size !== undefined);
}

/** The JSON members of a key or a value. Decoded JSON is copied as text, so that no number is rounded. */
function members(name: string, base64: string | undefined, decoded?: DecodedPayload): string {
  const json = wholeJson(decoded);
  if (decoded && json) {
    const message = decoded.messageName && `"${name}_message":${JSON.stringify(decoded.messageName)},`;
    const unframed = decoded.unframed ? `"${name}_unframed":true,` : "";
    return `"${name}_schema_id":${decoded.schemaId},${message}${unframed}"${name}":${json}`;
  }
  if (base64 === undefined) return `"${name}":null`;
  const text = textOf(base64);
  return text === null ? `"${name}_base64":"${base64}"` : `"${name}":${JSON.stringify(text)}`;
}

const headersOf = (record: FetchedRecord): string =>
  `[${record.headers.map(({ key, value }) => `{"key":${JSON.stringify(key)},${members("value", value)}}`).join(",")}]`;

/** The rows by partition and offset, so that producing them again keeps each key's history. */
export const inLogOrder = (rows: Row[]): Row[] =>
  [...rows].sort((a, b) => a.partition - b.partition || Number(BigInt(a.record.offset) - BigInt(b.record.offset)));

/** Escapes invisible characters in JSON, so that printing the file cannot control a terminal. */
const escaped = (json: string): string =>
  json.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (found) =>
    found
      .split("")
      .map((unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`)
      .join(""),
  );

export function jsonLine(topic: string, { partition, record }: Row): string {
  const parts = [
    `"topic":${JSON.stringify(topic)}`,
    `"partition":${partition}`,
    `"offset":${record.offset}`,
    `"timestamp":${record.timestampMs.startsWith("-") ? null : record.timestampMs}`,
    members("key", record.key, record.decodedKey),
    `"headers":${headersOf(record)}`,
    members("value", record.value, record.decodedValue),
    // `ottla produce` rejects this member, so a part of a record is never copied by accident.
    ...(isTruncated(record) ? ['"truncated":true'] : []),
  ];
  return `{${escaped(parts.join(","))}}\n`;
}

/** Text that a spreadsheet would run as a formula, or convert to a number, a date or a boolean. */
const CONVERTED =
  /^[\s\p{Cc}\p{Cf}]*([=+\-@＝＋－＠'#\d.(\p{Sc}]|(true|false)\s*$|(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[\s./-]*\d)|^[\t\r\n]/iu;
/** The start of a formula after a separator. Excel ignores our quotes in locales that separate cells with a semicolon. */
const INNER_FORMULA = /([;\t\r\n][ "]{0,20})(?=[=+\-@])/g;

/** Quotes a cell, and marks it as text with an apostrophe if a spreadsheet would otherwise change it. */
export function textCell(text: string): string {
  return `"${CONVERTED.test(text) ? "'" : ""}${text.replace(INNER_FORMULA, "$1'").replaceAll('"', '""')}"`;
}

/** The cells for a key or a value, and for its format. */
function cells(base64: string | undefined, decoded: DecodedPayload | undefined): string[] {
  if (decoded?.json) return [textCell(decoded.json), decoded.schemaType.toLowerCase()];
  if (base64 === undefined) return ["", "null"];
  const text = textOf(base64);
  return text === null || text.includes("\0") ? [textCell(base64), "base64"] : [textCell(text), "text"];
}

/** The byte order mark makes Excel read the file as UTF-8. */
export const CSV_HEAD = "\uFEFFpartition,offset,time,key,key_format,value,value_format,headers,truncated\r\n";

export function csvLine({ partition, record }: Row): string {
  const time = record.timestampMs.startsWith("-") ? null : new Date(Number(record.timestampMs)).toJSON();
  const row = [
    partition,
    record.offset,
    textCell(time ?? ""),
    ...cells(record.key, record.decodedKey),
    ...cells(record.value, record.decodedValue),
    textCell(record.headers.length > 0 ? headersOf(record) : ""),
    isTruncated(record) ? "yes" : "no",
  ];
  return `${row.join(",")}\r\n`;
}
