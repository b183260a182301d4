// Points in time as people type them.
import { time } from "./format.ts";
import { preferences } from "./settings.ts";
import { durationMs } from "./units.ts";

const DATE = /^(\d{4}-\d\d-\d\d)(?:[T ]+(\d\d?):(\d\d(?::\d\d(?:\.\d+)?)?))? *(Z|UTC)?(?:([+-])(\d\d?):?(\d\d)?)?$/i;

/** Reads a date, a time ago or milliseconds since 1970. A date without a zone is in the zone that the console shows. */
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
  const [, day = "", hour = "0", rest = "00", utc, sign, hours = "", minutes = "00"] = DATE.exec(text) ?? [];
  // Browsers take 30 February for a day in March.
  if (!new Date(day).toJSON()?.startsWith(day)) return Number.NaN;
  const zone = sign ? `${sign}${hours.padStart(2, "0")}:${minutes}` : utc || preferences().zone === "utc" ? "Z" : "";
  return Date.parse(`${day}T${hour.padStart(2, "0")}:${rest}${zone}`);
}

/** The initial text of a time field. It names its zone, so that a link means the same to everybody. */
export const anHourAgo = (): string => time(Date.now() - 3_600_000).replace(/:\d\d\.\d+/, "");
