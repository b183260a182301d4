// Recognizes numbers in records that are timestamps.
import { createContext } from "preact";
import { time } from "./format.ts";

/** The number of units in a millisecond, by field name. */
export type TimeFields = Map<string, number>;

/** The timestamp fields of the open topic's schema. */
export const SchemaTimes = createContext<TimeFields>(new Map());

const UNITS = new Map([
  ["timestamp-millis", 1],
  ["timestamp-micros", 1e3],
  ["timestamp-nanos", 1e6],
]);

export function avroTimeFields(schema: string): TimeFields {
  const fields: TimeFields = new Map();
  try {
    JSON.parse(schema, (_, node) => {
      const unit = [node?.type]
        .flat()
        .map((type) => UNITS.get(type?.logicalType))
        .find(Boolean);
      if (unit) fields.set(node.name, unit);
      return node;
    });
  } catch {
    // A Protobuf schema is not JSON.
  }
  return fields;
}

/** A field's value as a date, if the schema says so, or if both its name and its size suggest milliseconds since 1970. */
export function asTime(name: string, value: string, schema: TimeFields): string | undefined {
  const isLikely =
    /([Tt]ime|[Tt]imestamp|[Dd]ate|^ts|_ts|^at|_at|At)(_ms|Ms)?$/.test(name) && /^[12]\d{12}$/.test(value);
  const unit = schema.get(name) ?? (isLikely ? 1 : undefined);
  return unit && /^\d+$/.test(value) ? time(Math.floor(Number(value) / unit)) : undefined;
}
