// Writes keys, values and headers in the format that the broker has detected, which is also what its filters match.
import type { DisplayFormat } from "../api/proto.ts";
import { fromUtf8, toHex } from "./bytes.ts";
import { time } from "./format.ts";

export type Reading = "null" | "empty" | "json" | "text" | "integer" | "bytes";

export interface Decoded {
  reading: Reading;
  text: string;
}

/** The dates and times in JSON text, by their index among its numbers. */
export type Times = Record<string, string>;

/** `isCut` means that the bytes are truncated. */
export function decode(bytes: Uint8Array | null, format: DisplayFormat | undefined, isCut = false): Decoded {
  if (bytes === null) return { reading: "null", text: "null" };
  if (bytes.length === 0) return { reading: "empty", text: "" };
  if (format === "DISPLAY_FORMAT_INTEGER" && !isCut) {
    const unsigned = BigInt(`0x${toHex(bytes).replaceAll(" ", "")}`);
    return { reading: "integer", text: String(BigInt.asIntN(bytes.length * 8, unsigned)) };
  }
  const text = format === "DISPLAY_FORMAT_BYTES" ? null : fromUtf8(bytes, isCut);
  if (text === null) return { reading: "bytes", text: toHex(bytes) };
  return { reading: format === "DISPLAY_FORMAT_JSON" ? "json" : "text", text };
}

/** Converts a time in UTC to the chosen zone, and keeps all of its digits. */
export function inChosenZone(iso: string | undefined): string | undefined {
  const [, millis, finer = ""] = /^(.{19}(?:\.\d{3})?)(\d*)Z$/.exec(iso ?? "") ?? [];
  const ms = Date.parse(`${millis}Z`);
  const shown = ms >= 0 ? time(ms) : "";
  return shown.includes(" UTC") ? shown.replace(" UTC", `${finer} UTC`) : iso;
}
