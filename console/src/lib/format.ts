import { preferences } from "./settings.ts";

const grouped = new Intl.NumberFormat("en");

export type Integer = number | string | bigint;

/** Formats an integer of any size exactly, with separators. */
export function count(value: Integer): string {
  return grouped.format(typeof value === "string" ? BigInt(value) : value);
}

export function counted(value: Integer, one: string, many = `${one}s`): string {
  return `${count(value)} ${String(value) === "1" ? one : many}`;
}

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

export function bytes(value: number | string): string {
  let left = Number(value);
  let unit = 0;
  while (left >= 1023.5 && unit < UNITS.length - 1) {
    left /= 1024;
    unit++;
  }
  return `${unit > 0 && left < 9.95 ? left.toFixed(1) : Math.round(left)} ${UNITS[unit]}`;
}

/** Formats a rate per second. It is absent until two samples exist. */
export function perSecond(value: number | undefined, unit: "bytes" | "records"): string {
  if (value === undefined) return "…";
  if (unit === "bytes") return value < 0.5 ? "0" : `${bytes(value)}/s`;
  return value > 0 && value < 9.95 ? `${value.toFixed(1)}/s` : value === 0 ? "0" : `${count(Math.round(value))}/s`;
}

export function duration(seconds: number): string {
  if (seconds < 1) return seconds < 0.001 ? "0 s" : `${Math.round(seconds * 1000)} ms`;
  if (seconds < 100) return `${Math.round(seconds)} s`;
  if (seconds < 100 * 60) return `${Math.round(seconds / 60)} min`;
  if (seconds < 48 * 3600) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86_400)} days`;
}

const two = (value: number): string => String(value).padStart(2, "0");

/** How many minutes the chosen time zone is ahead of UTC at this time. */
const zoneMinutes = (ms: number): number => (preferences().zone === "utc" ? 0 : -new Date(ms).getTimezoneOffset());

/** The chosen time zone at this time, such as `UTC` or `UTC+05:30`. */
export function zone(ms: number): string {
  const ahead = zoneMinutes(ms);
  const minutes = Math.abs(ahead);
  return ahead === 0 ? "UTC" : `UTC${ahead < 0 ? "-" : "+"}${two(Math.floor(minutes / 60))}:${two(minutes % 60)}`;
}

/** Formats a time as `2026-12-24 18:30:00.125 UTC+01:00`. A timestamp out of range is shown as a number. */
export function time(timestamp: number | string): string {
  const ms = Number(timestamp);
  if (ms < 0) return "no timestamp";
  const shifted = new Date(ms + zoneMinutes(ms) * 60_000);
  if (!(shifted.getUTCFullYear() <= 9999)) return `${timestamp} ms`;
  return `${shifted.toISOString().slice(0, -1).replace("T", " ")} ${zone(ms)}`;
}

export const clock = (date: Date): string => time(date.getTime()).slice(11, 19);

/** Gives a message a full stop, and a capital unless it begins with a key or another name. */
export const asSentence = (text: string): string =>
  `${text.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase()).replace(/\.$/, "")}.`;

export function list(items: (string | number)[]): string {
  return items.length < 2 ? items.join("") : `${items.slice(0, -1).join(", ")} and ${items.at(-1)}`;
}

/** Formats partitions as ranges, such as `0–3, 7`. */
export function ranges(numbers: number[]): string {
  const sorted = [...numbers].sort((a, b) => a - b);
  const parts: string[] = [];
  for (let at = 0; at < sorted.length; at++) {
    const first = sorted[at] ?? 0;
    let last = first;
    while (sorted[at + 1] === last + 1) last = sorted[++at] ?? last;
    parts.push(last === first ? `${first}` : last === first + 1 ? `${first}, ${last}` : `${first}–${last}`);
  }
  return parts.join(", ");
}

/** Parses a list of partitions and ranges. Returns null if the text is invalid. */
export function parseRanges(text: string): number[] | null {
  const found = new Set<number>();
  for (const part of text
    .replace(/ *([-–]) */g, "$1")
    .split(/[\s,]+/)
    .filter(Boolean)) {
    const match = /^(\d{1,7})(?:[-–](\d{1,7}))?$/.exec(part);
    if (!match) return null;
    const last = Number(match[2] ?? match[1]);
    if (last < Number(match[1]) || found.size + last - Number(match[1]) > 100_000) return null;
    for (let number = Number(match[1]); number <= last; number++) found.add(number);
  }
  return found.size > 0 ? [...found] : null;
}

/** Parses a whole number that fits an offset. Returns null for any other text. */
export function parseInt64(text: string): bigint | null {
  if (!/^[+-]?\d+$/.test(text.trim())) return null;
  const number = BigInt(text);
  return BigInt.asIntN(64, number) === number ? number : null;
}
