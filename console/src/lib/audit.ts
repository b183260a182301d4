// Turns the Audit page's fields into a record search, and its records into events.
import type { ApiRequest } from "../api/client.ts";
import { AUDIT_TOPIC } from "./audit_topic.ts";
import { fromBase64 } from "./bytes.ts";
import { parseEnd, parseMoment } from "./moment.ts";
import type { Row } from "./record.ts";
import type { Query } from "./route.ts";

export const GAP = "audit gap";

export interface AuditEvent {
  offset: string;
  json: string;
  time: string;
  node: number;
  /** Absent in a gap. */
  principal?: string;
  displayName?: string;
  mechanism?: string;
  address?: string;
  operation: string;
  resources: string[];
  arguments?: unknown;
  result: string;
  error?: string;
}

/** A field of the page matches if one of its conditions does. */
const CONDITIONS = {
  user: ["json.principal :", "json.displayName :"],
  operation: ["json.operation :"],
  resource: ["json.resources[*] :", "json.arguments :"],
  result: ["json.result ="],
};

/** Gaps always match. A gap is written after the events that it stands for, so `until` does not exclude it either. */
export function auditSearch(query: Query): ApiRequest<"Find"> | { fault: string } {
  const request: ApiRequest<"Find"> = {
    topics: [AUDIT_TOPIC],
    newestFirst: true,
    limit: "100",
    cutToBytes: 262_144,
    raw: true,
  };
  const terms = Object.entries(CONDITIONS).flatMap(([name, conditions]) => {
    const text = query[name]?.trim();
    if (!text) return [];
    const quoted = `"${text.replace(/["\\]/g, "\\$&")}"`;
    return [`(${conditions.map((condition) => `${condition} ${quoted}`).join(" or ")})`];
  });
  for (const name of ["from", "until"]) {
    const typed = query[name];
    if (!typed) continue;
    const ms = name === "from" ? parseMoment(typed) : parseEnd(typed);
    if (typeof ms !== "number") return ms;
    // Events that were queued during an outage are out of order, so an offset range is not enough.
    terms.push(`time ${name === "from" ? ">=" : "<"} ${new Date(ms).toISOString()}`);
    if (name === "from") request.fromTimestampMs = String(ms);
  }
  if (terms.length > 0) request.filter = `(${terms.join(" and ")}) or json.operation = "${GAP}"`;
  return request;
}

/** A node that retries a write repeats the record's key. Such an event is listed once. */
export function auditEvents(rows: Row[]): AuditEvent[] {
  const records = new Map(rows.map(({ record }) => [record.key, record]));
  return [...records.values()].map(({ offset, value }) => {
    const json = new TextDecoder().decode(fromBase64(value ?? ""));
    return { ...JSON.parse(json), offset, json };
  });
}

/** The fields of arguments that name a setting or a principal, in the Kafka protocol and in the admin API. */
const NAMING_FIELDS = /^(name|key|principal|principal_filter|delete|remove|configuration_keys)$/;

function namesIn(value: unknown, field = ""): string[] {
  if (typeof value === "string") return NAMING_FIELDS.test(field) ? [value] : [];
  if (Array.isArray(value)) return value.flatMap((item) => namesIn(item, field));
  return Object.entries(value ?? {}).flatMap(([name, item]) => namesIn(item, name));
}

/** What an event concerns: its resources, and the settings and principals in its arguments. */
export const subjectsOf = (event: AuditEvent): string[] => [
  ...new Set([...event.resources, ...namesIn(event.arguments)]),
];
