// Detects the format of a record's key or value.
import { fromUtf8, toHex } from "./bytes.ts";
import { isJson } from "./json.ts";

export type Reading = "null" | "empty" | "json" | "text" | "integer" | "bytes";

export interface Decoded {
  reading: Reading;
  text: string;
}

export interface NumericReadings {
  name: string;
  value: string;
}

// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is counted
const CONTROLS = /[\u0000-\u0008\u000e-\u001f\u007f]/g;

/** Whether the text looks readable, as opposed to a binary number that happens to be valid UTF-8. */
function isWritten(text: string): boolean {
  const controls = text.match(CONTROLS)?.length ?? 0;
  return controls === 0 || (!text.includes("\0") && controls * 4 <= text.length);
}

/** Returns the most likely format. `isCut` means that the bytes are truncated. */
export function decode(bytes: Uint8Array | null, isCut = false): Decoded {
  if (bytes === null) return { reading: "null", text: "null" };
  if (bytes.length === 0) return { reading: "empty", text: "" };
  const text = fromUtf8(bytes, isCut);
  if (text !== null && isWritten(text)) return { reading: !isCut && isJson(text) ? "json" : "text", text };
  if (!isCut && (bytes.length === 4 || bytes.length === 8)) {
    return { reading: "integer", text: numbers(bytes)[0]?.value ?? "" };
  }
  return { reading: "bytes", text: toHex(bytes) };
}

/** Interprets 1, 2, 4 or 8 bytes as numbers, without rounding. */
export function numbers(bytes: Uint8Array): NumericReadings[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  switch (bytes.length) {
    case 1:
      return [{ name: "integer, 8 bits", value: String(view.getInt8(0)) }];
    case 2:
      return [{ name: "integer, 16 bits", value: String(view.getInt16(0)) }];
    case 4:
      return [
        { name: "integer, 32 bits", value: String(view.getInt32(0)) },
        { name: "little-endian", value: String(view.getInt32(0, true)) },
        { name: "float", value: String(view.getFloat32(0)) },
      ];
    case 8:
      return [
        { name: "integer, 64 bits", value: String(view.getBigInt64(0)) },
        { name: "little-endian", value: String(view.getBigInt64(0, true)) },
        { name: "double", value: String(view.getFloat64(0)) },
      ];
    default:
      return [];
  }
}

/** The schema id that Confluent's serializers put before a value. */
export function schemaId(bytes: Uint8Array): number | null {
  if (bytes.length < 6 || bytes[0] !== 0) return null;
  const id = new DataView(bytes.buffer, bytes.byteOffset).getInt32(1);
  return id > 0 && id < 10_000_000 ? id : null;
}
