import assert from "node:assert/strict";
import { test } from "node:test";
import { Failure, lines } from "../src/api/client.ts";
import type {
  FetchedRecord,
  FindProgress,
  HealthProblem,
  PartitionDescription,
  TopicSummary,
} from "../src/api/proto.ts";
import * as format from "../src/lib/format.ts";
import { inOrder } from "../src/lib/health.ts";
import { missingReplicas } from "../src/lib/replicas.ts";
import { parse, to } from "../src/lib/route.ts";
import { appliesTo, bySubject } from "../src/lib/setting_groups.ts";
import { conditionOf, sizeOf } from "../src/lib/topic_summary.ts";
import { joined } from "../src/lib/use_search.ts";
import { withNewest } from "../src/lib/use_tail.ts";
import { wanted } from "../src/lib/wanted.ts";
import { encoded } from "../src/pages/produce.tsx";
import { lettersOf } from "../src/pages/redrive.tsx";
import { whereTo } from "../src/pages/reset.tsx";
import { topicPatterns } from "../src/pages/search.tsx";
import { parseSettings } from "../src/pages/topics.tsx";
import { rank } from "../src/parts/palette.tsx";
import { worthShowing } from "../src/parts/partition_map.tsx";
import { sorted } from "../src/parts/table.tsx";

test("figures are exact where they are counts and short where they are sizes", () => {
  assert.equal(format.count("9007199254740993"), "9,007,199,254,740,993");
  assert.equal(format.counted("1", "record"), "1 record");
  assert.equal(format.bytes(1023), "1023 B");
  assert.equal(format.bytes(1024 * 1024 - 1), "1.0 MiB");
  assert.equal(format.bytes("148503240192"), "138 GiB");
  assert.equal(format.perSecond(undefined, "bytes"), "…");
  assert.equal(format.perSecond(0.2, "records"), "0.2/s");
  assert.equal(format.duration(0.25), "250 ms");
  assert.equal(format.duration(7200), "2 h");
  assert.equal(format.time("-1"), "no timestamp");
  assert.equal(format.time("9007199254740993"), "9007199254740993 ms");
  assert.equal(format.ranges([4, 0, 1, 2, 7, 8]), "0–2, 4, 7, 8");
  assert.deepEqual(format.parseRanges("0, 2-4"), [0, 2, 3, 4]);
  for (const text of ["one", "1-0", "0, 2-1", ",", "0-9999999"]) assert.equal(format.parseRanges(text), null, text);
});

test("an address keeps names of every kind", () => {
  const group = "a/b?c=d&e#f %41 \u202E";
  const address = to(["groups", group, "lag"], { q: "x=1&y", from: "" });
  assert.deepEqual(parse(address), { path: ["groups", group, "lag"], query: { q: "x=1&y" } });
  assert.deepEqual(parse("#/topics/100%"), { path: ["topics", "100%"], query: {} });
  assert.deepEqual(parse(""), { path: [], query: {} });
});

test("an address asks for records, or says what is wrong in it", () => {
  const page = { topics: ["t"], limit: "50", cutToBytes: 4_096 };
  assert.deepEqual(wanted(["t"], {}), { from: "newest", request: { ...page, newestFirst: true } });
  assert.deepEqual(wanted(["t"], { from: "offset", at: "9007199254740993", p: "1" }), {
    from: "offset",
    request: { ...page, newestFirst: false, partitionList: "1", fromOffset: "9007199254740993" },
  });
  assert.ok("fault" in wanted(["t"], { from: "offset" }));
  assert.ok("fault" in wanted(["t"], { from: "time", at: "soon" }));
  assert.deepEqual(topicPatterns("orders,pay.*  ^a{1,2}$ b"), ["orders", "pay.*", "^a{1,2}$", "b"]);
});

test("a redrive gets the whole selection of its search", () => {
  assert.deepEqual(lettersOf({}), { filter: "", ranges: [] });
  assert.deepEqual(lettersOf({ filter: "a or b", partitionList: "1-2", fromOffset: "7", fromTimestampMs: "1000" }), {
    filter: "(a or b) and offset >= 7 and time >= 1970-01-01T00:00:01.000Z",
    ranges: [{ partition: 1 }, { partition: 2 }],
  });
});

const progress = (scanned: string, total: string, found: string, omissions: string[]): FindProgress => ({
  scanned,
  total,
  scannedBytes: "0",
  found,
  omissions,
  notes: [],
  remaining: [],
  end: "SEARCHING",
  topics: 1,
  waiting: "0",
});

test("a continued search counts on, and remembers what it has left out", () => {
  const sum = joined(progress("100", "1000", "3", ["t-1 is offline"]), progress("50", "900", "1", []));
  assert.deepEqual(sum, progress("150", "1000", "4", ["t-1 is offline"]));
});

test("live keeps the newest thousand records", () => {
  const response = (from: number) => ({
    partition: 0,
    records: Array.from({ length: 600 }, (_, at) => ({ offset: String(from + at) }) as FetchedRecord),
  });
  const rows = withNewest(withNewest([], "t", response(0)), "t", response(600));
  assert.equal(rows.length, 1000);
  assert.equal(rows[0]?.record.offset, "1199");
});

test("null, empty and text are sent as three different things", () => {
  assert.deepEqual(encoded({ kind: "null", text: "x" }), {});
  assert.deepEqual(encoded({ kind: "text", text: "" }), { bytes: "" });
  assert.deepEqual(encoded({ kind: "text", text: "null" }), { bytes: "bnVsbA==" });
  assert.deepEqual(encoded({ kind: "hex", text: "ff" }), { bytes: "/w==" });
  assert.ok(encoded({ kind: "hex", text: "f" }).fault);
});

test("a reset goes where it is told, or nowhere", () => {
  assert.deepEqual(whereTo("shift", "-100"), { shiftBy: "-100" });
  assert.deepEqual(whereTo("offset", "9007199254740993"), { offset: "9007199254740993" });
  assert.deepEqual(whereTo("shift", "+5"), { shiftBy: "5" });
  for (const text of ["-1", "abc", "9999999999999999999"]) assert.ok("fault" in whereTo("offset", text), text);
  assert.ok("fault" in whereTo("shift", ""));
  assert.ok("fault" in whereTo("time", ""));
});

const partition = (index: number, isr: number[], replicas = [1, 2, 3]): PartitionDescription => ({
  partition: index,
  leader: isr[0] ?? -1,
  leaderEpoch: 0,
  replicas,
  isr,
  elr: [],
  partitionEpoch: 0,
  addingReplicas: [],
  removingReplicas: [],
  minInsyncReplicas: Math.min(2, replicas.length),
});

test("a replica that a reassignment is adding is not missing", () => {
  assert.deepEqual(missingReplicas({ ...partition(0, [2], [4, 2, 3]), addingReplicas: [4] }), [3]);
});

test("a cause is listed before its effects", () => {
  const problem = (kind: string) => ({ level: "WARNING", kind }) as HealthProblem;
  assert.equal(inOrder([problem("under-replicated"), problem("fenced-broker")])[0]?.kind, "fenced-broker");
});

test("topics with faults are on the map before all others", () => {
  const topic = (name: string, partitions: number, underReplicated = 0): TopicSummary => ({
    name,
    topicId: "",
    hasDefaultReplicationFactor: false,
    mirrorState: "",
    partitions,
    replicationFactor: 3,
    underReplicated,
    offline: 0,
  });
  const many = Array.from({ length: 10_000 }, (_, at) => topic(`t${at}`, 3));
  const names = worthShowing([topic("__consumer_offsets", 50), ...many, topic("broken", 700, 1)]);
  assert.equal(names[0], "broken");
  assert.ok(names.length < 60);
  assert.deepEqual(worthShowing([topic("huge", 5_000)]), ["huge"]);
});

test("tables, settings and names to go to", () => {
  const columns = [{ name: "n", by: (row: string) => row, cell: (row: string) => row }];
  assert.deepEqual(sorted(["a10", "a9"], columns, "n"), ["a9", "a10"]);
  assert.deepEqual(sorted(["a9", "a10"], columns, "-n"), ["a10", "a9"]);
  assert.deepEqual(parseSettings("a = b=c\n\n"), { a: "b=c" });
  assert.equal(parseSettings("a"), null);
  assert.ok(rank("orders", "ord") > rank("my-orders", "ord") && rank("my-orders", "ord") > rank("reorders", "ord"));
  assert.equal(rank("orders", "x"), 0);
});

test("lines come out whole, however they were cut", async () => {
  const bytes = new TextEncoder().encode('{"a":"grün"}\n{"b":2}\n\n{"c":3}');
  for (const size of [1, 5, 100]) {
    const body = new ReadableStream<Uint8Array>({
      start(controller) {
        for (let at = 0; at < bytes.length; at += size) controller.enqueue(bytes.subarray(at, at + size));
        controller.close();
      },
    });
    const found: string[] = [];
    for await (const line of lines(body)) found.push(line);
    assert.deepEqual(found, ['{"a":"grün"}', '{"b":2}', '{"c":3}']);
  }
});

test("a tiered topic is not empty, and a stalled mirror is not in sync", () => {
  const tiered = { figures: { sizeBytes: "0", remoteBytes: "900" } } as TopicSummary;
  assert.equal(sizeOf(tiered), 900);
  assert.deepEqual(conditionOf(tiered), ["ok", 0, "in sync, tiered"]);
  assert.deepEqual(conditionOf({ ...tiered, mirrorState: "stalled" }), ["bad", 0, "mirror stalled"]);
});

test("settings are grouped by subject, and a group sees the keys of its type", () => {
  const groups = bySubject(["ssl.client.auth", "node.id", "group.share.max.size"].map((name) => ({ name })));
  assert.deepEqual(
    groups.map(([subject]) => subject),
    ["Node and quorum", "Share groups", "TLS"],
  );
  const keys = ["share.isolation.level", "errors.deadletterqueue.topic.name", "consumer.session.timeout.ms"];
  assert.deepEqual(
    keys.map((key) => appliesTo("share", key)),
    [true, true, false],
  );
});

test("a write that too few replicas have confirmed has an unknown outcome", () => {
  const isUncertain = (code: number): boolean => new Failure("KAFKA", "", { code, message: "" }).isUncertain;
  assert.deepEqual([7, 19, 20].map(isUncertain), [true, false, true]);
});
