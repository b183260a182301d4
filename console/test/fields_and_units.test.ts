import assert from "node:assert/strict";
import { test } from "node:test";
import { joinColumns, jsonFields, splitColumns, suggestedFields } from "../src/lib/fields.ts";
import { time } from "../src/lib/format.ts";
import { parseEnd, parseMoment } from "../src/lib/moment.ts";
import { retentionOf } from "../src/lib/topic_summary.ts";
import { toKafka, withUnit } from "../src/lib/units.ts";

process.env.TZ = "Europe/Berlin";

test("fields keep their numbers, and a value that is cut off gives only complete ones", () => {
  const fields = (text: string) => Object.fromEntries(jsonFields(text));
  assert.deepEqual(fields('{"id":9007199254740993,"e":{},"a":[{"b":"x,\\"y"},4.10],"n":null}'), {
    "json.id": "9007199254740993",
    "json.a.0.b": 'x,"y',
    "json.a.1": "4.10",
    "json.n": "null",
  });
  assert.deepEqual(fields('{"a":1,"b":12'), { "json.a": "1" });
  assert.deepEqual(fields('{"a":1,"b":"lo'), { "json.a": "1" });
  assert.deepEqual(fields('"text"'), {});
});

test("suggested columns tell records apart, and any name survives a URL", () => {
  const records = ["PAID", "OPEN"].map((status) =>
    jsonFields(JSON.stringify({ version: 3, id: status.repeat(9), status })),
  );
  assert.deepEqual(suggestedFields(records), ["json.status"]);
  for (const names of [[], ["json.a,b", "header.%2C"]]) assert.deepEqual(splitColumns(joinColumns(names)), names);
});

test("settings take and show units without changing their value", () => {
  for (const [key, typed, value] of [
    ["retention.ms", "7d", "604800000"],
    ["retention.bytes", "10GiB", "10737418240"],
    ["consumer_byte_rate", "5MB", "5000000"],
    ["log.retention.hours", "7d", "168"],
    ["retention.ms", "-1", "-1"],
    ["flush.ms", "9223372036854775807", "9223372036854775807"],
    ["broker.rack", "1d", "1d"],
  ] as const) {
    assert.deepEqual([toKafka(key, typed), withUnit(key, value)], [value, typed]);
  }
  assert.equal(toKafka("retention.ms", " 1.5 hours 30m"), "7200000");
  assert.throws(() => toKafka("retention.ms", "1M"), /such as 30s/);
  assert.throws(() => toKafka("retention.bytes", "1.000GB"), /not valid/);
  assert.throws(() => toKafka("retention.bytes", "10G"), /10GiB/);
  assert.throws(() => toKafka("log.retention.hours", "90m"), /whole number of hours/);
  const retention = (policy: string, ms: string) =>
    retentionOf({ "cleanup.policy": policy, "retention.ms": ms, "retention.bytes": "-1" });
  assert.deepEqual(
    [retention("delete", "-1"), retention("compact", "5"), retention("compact,delete", "5")],
    ["forever", "compacted", "compacted, 5ms"],
  );
});

test("times name their zone, and are read as they are shown", () => {
  const noon = Date.UTC(2026, 6, 1, 12);
  assert.equal(time(noon), "2026-07-01 14:00:00.000 UTC+02:00");
  for (const text of [time(noon), "2026-07-01 12:00", "2026-07-01T12:00:00Z", "2026-07-01 6:30 -0530", `${noon}`])
    assert.equal(parseMoment(text), noon, text);
  assert.equal(parseMoment("2026-12-30"), Date.UTC(2026, 11, 30));
  assert.equal(parseEnd("2026-12-30"), Date.UTC(2026, 11, 31));
  assert.equal(parseEnd("2026-12-30 00:00"), Date.UTC(2026, 11, 30));
  assert.equal(Math.round((Date.now() - Number(parseMoment("2h ago"))) / 3_600_000), 2);
  assert.match(JSON.stringify(parseMoment(`${noon / 1000}`)), /looks like seconds/);
  for (const text of ["2026-02-30", "1/2/2026", "5", "long ago", ""])
    assert.equal(typeof parseMoment(text), "object", text);
  const fields = jsonFields('{"a":-1,"b":"2","c":3,"d":[4]}', { 1: "2026-07-01T12:00:00.000001Z", 2: "2026-07-01" });
  assert.deepEqual([...fields.values()], ["-1", "2", "2026-07-01 14:00:00.000001 UTC+02:00", "2026-07-01"]);
});
