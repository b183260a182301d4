// Parses the record selection from a page's URL.

import type { ApiRequest } from "../api/client.ts";
import { parseRanges } from "./format.ts";
import { parseMoment } from "./moment.ts";
import type { Query } from "./route.ts";

export type From = "newest" | "oldest" | "offset" | "time" | "live";

export interface RecordSelection {
  from: From;
  request: ApiRequest<"Search">;
}

const PAGE = 50;

/** Returns the request, or an error message if the URL is invalid. */
export function wanted(topic: string, partitions: number[], query: Query): RecordSelection | { fault: string } {
  const from = (query.from ?? "newest") as From;
  const chosen = query.p ? parseRanges(query.p) : partitions;
  if (chosen === null) return { fault: `“${query.p}” is not a list of partitions. Use a format such as 0, 2-4` };
  const unknown = chosen.filter((partition) => !partitions.includes(partition));
  if (unknown.length > 0) {
    return { fault: `There is no partition ${unknown[0]}: ${topic} has partitions 0 to ${partitions.length - 1}` };
  }
  const request: ApiRequest<"Search"> = {
    topic,
    order: from === "newest" || from === "live" ? "NEWEST_FIRST" : "OLDEST_FIRST",
    limit: PAGE,
    decode: true,
    ...(query.q && { filter: query.q }),
    ...(query.p && { ranges: chosen.map((partition) => ({ partition })) }),
  };
  if (from === "offset") {
    if (!/^\d{1,19}$/.test(query.at ?? "")) return { fault: "Enter an offset of 0 or more" };
    request.ranges = chosen.map((partition) => ({ partition, fromOffset: query.at ?? "0" }));
  }
  if (from === "time") {
    const ms = parseMoment(query.at ?? "");
    if (typeof ms !== "number") return ms;
    request.fromTimestampMs = String(ms);
  }
  return { from, request };
}
