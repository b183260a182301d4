// Points in time as people type them.
import { time } from "./format.ts";
import { durationMs } from "./units.ts";

const DATE = /^(\d{4}-\d\d-\d\d)(?:[T ]+(\d\d?):(\d\d(?::\d\d(?:\.\d+)?)?))? *(?:Z|UTC)?(?:([+-])(\d\d?):?(\d\d)?)?$/i;

/** Reads a date, a time ago or milliseconds since 1970. A date without a zone is UTC, as in filters and commands. */
export function parseMoment(typed: string): number | { fault: string } {
  const text = typed.trim().replaceAll("/", "-");
  if (/^\d{9,11}$/.test(text)) {
    return { fault: `${text} looks like seconds. For ${time(`${text}000`)}, enter ${text}000` };
  }
  const ms = /^\d{12,14}$/.test(text)
    ? Number(text)
    : text.endsWith(" ago")
      ? Date.now() - durationMs(text.slice(0, -4))
      : dateMs(text);
  return ms >= 0 ? ms : { fault: "Enter a time such as 2026-12-24, 2026-12-24 18:30 UTC or 2h ago" };
}

function dateMs(text: string): number {
  const [, day = "", hour = "0", rest = "00", sign, hours = "", minutes = "00"] = DATE.exec(text) ?? [];
  // Browsers take 30 February for a day in March.
  if (!new Date(day).toJSON()?.startsWith(day)) return Number.NaN;
  const zone = sign ? `${sign}${hours.padStart(2, "0")}:${minutes}` : "Z";
  return Date.parse(`${day}T${hour.padStart(2, "0")}:${rest}${zone}`);
}

/** Like `parseMoment`, for the exclusive end of a period. A day without a time is included. */
export function parseEnd(typed: string): number | { fault: string } {
  const ms = parseMoment(typed);
  const [, day, hour] = DATE.exec(typed.trim().replaceAll("/", "-")) ?? [];
  return typeof ms === "number" && day && !hour ? ms + 86_400_000 : ms;
}

/** The initial text of a time field, in the zone that the console shows. */
export const anHourAgo = (): string => time(Date.now() - 3_600_000).replace(/:\d\d\.\d+/, "");
