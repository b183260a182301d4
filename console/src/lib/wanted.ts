// Turns the record selection in a page's URL into a request. The broker checks its partitions, offset and filter.

import type { ApiRequest } from "../api/client.ts";
import { parseMoment } from "./moment.ts";
import type { Query } from "./route.ts";

export type From = "newest" | "oldest" | "offset" | "time" | "live";

export interface RecordSelection {
  from: From;
  request: ApiRequest<"Find">;
}

/** The parameters of a URL that make up a selection. */
export const SELECTION = ["q", "from", "at", "p", "uncommitted", "count"] as const;

const PAGE = 50;

/** Returns the request, or an error message if the URL is invalid. */
export function wanted(topics: string[], query: Query): RecordSelection | { fault: string } {
  const from = (query.from ?? "newest") as From;
  const request: ApiRequest<"Find"> = {
    topics,
    newestFirst: from === "newest",
    limit: String(PAGE),
    ...(query.count && from !== "live" ? { countBy: query.count } : { cutToBytes: 4_096 }),
    ...(query.q && { filter: query.q }),
    ...(query.p && { partitionList: query.p }),
    ...(query.uncommitted && { includeUncommitted: true }),
  };
  if (from === "offset") {
    if (!query.at?.trim()) return { fault: "Enter an offset of 0 or more" };
    request.fromOffset = query.at;
  }
  if (from === "time") {
    const ms = parseMoment(query.at ?? "");
    if (typeof ms !== "number") return ms;
    request.fromTimestampMs = String(ms);
  }
  return { from, request };
}
