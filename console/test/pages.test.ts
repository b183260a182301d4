import assert from "node:assert/strict";
import { test } from "node:test";
import { lines } from "../src/api/client.ts";
import type { PartitionDescription, SearchProgress, TopicSummary } from "../src/api/proto.ts";
import * as format from "../src/lib/format.ts";
import { headline, inOrder, withControllers } from "../src/lib/health.ts";
import { missingReplicas } from "../src/lib/replicas.ts";
import { afterStopOf } from "../src/lib/restart.ts";
import { parse, to } from "../src/lib/route.ts";
import { appliesTo, bySubject } from "../src/lib/setting_groups.ts";
import { conditionOf, sizeOf } from "../src/lib/topic_summary.ts";
import { joined } from "../src/lib/use_search.ts";
import { withNewest } from "../src/lib/use_tail.ts";
import { wanted } from "../src/lib/wanted.ts";
import { encoded } from "../src/pages/produce.tsx";
import { whereTo } from "../src/pages/reset.tsx";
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
  assert.equal(format.parseRanges("one"), null);
});

test("an address keeps names of every kind", () => {
  const group = "a/b?c=d&e#f %41 \u202E";
  const address = to(["groups", group, "lag"], { q: "x=1&y", from: "" });
  assert.deepEqual(parse(address), { path: ["groups", group, "lag"], query: { q: "x=1&y" } });
  assert.deepEqual(parse("#/topics/100%"), { path: ["topics", "100%"], query: {} });
  assert.deepEqual(parse(""), { path: [], query: {} });
});

test("an address asks for records, or says what is wrong in it", () => {
  assert.deepEqual(wanted("t", [0, 1], {}), {
    from: "newest",
    request: { topic: "t", order: "NEWEST_FIRST", limit: 50, decode: true },
  });
  assert.deepEqual(wanted("t", [0, 1], { from: "offset", at: "9007199254740993", p: "1" }), {
    from: "offset",
    request: {
      topic: "t",
      order: "OLDEST_FIRST",
      limit: 50,
      decode: true,
      ranges: [{ partition: 1, fromOffset: "9007199254740993" }],
    },
  });
  assert.deepEqual(wanted("t", [0, 1], { p: "7" }), { fault: "There is no partition 7: t has partitions 0 to 1" });
  assert.ok("fault" in wanted("t", [0], { from: "offset", at: "-1" }));
  assert.ok("fault" in wanted("t", [0], { from: "time", at: "soon" }));
});

const progress = (scanned: string, total: string, found: string): SearchProgress => ({
  scanned,
  total,
  scannedBytes: "0",
  unreadableBatches: "0",
  found,
  remaining: [],
  end: "SEARCHING",
});

test("a search that is gone on with counts on", () => {
  const first = joined({ rows: [], isRunning: true }, progress("100", "1000", "3"), []);
  const second = joined(first, progress("50", "900", "1"), []);
  assert.deepEqual(second.progress, progress("150", "1000", "4"));
});

test("live keeps the newest thousand records", () => {
  const record = (offset: number) => ({ offset: String(offset), timestampMs: "0", headers: [], headersLeftOut: 0 });
  const response = (from: number) => ({
    partition: 0,
    records: Array.from({ length: 600 }, (_, at) => record(from + at)),
    nextOffset: "",
    leaderEpoch: 0,
    highWatermark: "",
    filterHints: [],
  });
  const rows = withNewest(withNewest([], response(0)), response(600));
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
  assert.ok("fault" in whereTo("offset", "-1"));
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

test("a broker may be restarted where enough replicas stay in sync", () => {
  const topic = {
    name: "t",
    topicId: "",
    configs: {},
    partitions: [partition(0, [1, 2, 3]), partition(1, [1, 2]), partition(2, [1], [1])],
  };
  assert.deepEqual(afterStopOf(1, [topic]), [
    { topic: "t", partitions: [2], isOffline: true },
    { topic: "t", partitions: [1], isOffline: false },
  ]);
  assert.deepEqual(afterStopOf(3, [topic]), []);
  const strict = { ...topic, partitions: [{ ...partition(0, [1, 2, 3]), minInsyncReplicas: 3 }] };
  assert.deepEqual(afterStopOf(3, [strict])[0]?.partitions, [0]);
});

test("a broker that is down is blamed only for what it causes", () => {
  const health = {
    level: "WARNING" as const,
    summary: "Not all replicas of orders are in sync. And 7 other problems.",
    problems: [],
    problemsByCause: [],
    offlinePartitions: 0,
    underMinIsrPartitions: 0,
    underReplicatedPartitions: 14,
    fencedBrokers: [2, 3],
    blamedBrokers: [2],
    notes: [],
    integrity: [],
    activeController: 101,
    brokers: 3,
    topics: 1,
    partitions: 14,
    sizeBytes: "0",
    unavailable: [],
  };
  assert.equal(headline(health), "Broker 2 is down: 14 under-replicated partitions.");
  assert.equal(headline({ ...health, blamedBrokers: [] }), health.summary);
  const problem = (kind: string) => ({
    level: "WARNING" as const,
    kind,
    sentence: "",
    advice: "",
    topic: "",
    partitions: [],
    rack: "",
  });
  const ordered = inOrder([problem("under-replicated"), problem("fenced-broker")]);
  assert.equal(ordered[0]?.kind, "fenced-broker");

  const voter = (nodeId: number, active: boolean, unreachable: boolean) => ({
    nodeId,
    active,
    unreachable,
    address: `n${nodeId}:19192`,
    lag: "0",
    logEndOffset: "0",
  });
  const voters = [voter(101, true, false), voter(102, false, false), voter(103, false, true)];
  const calm = { ...health, level: "OK" as const, blamedBrokers: [], problemsByCause: [] };
  const warned = withControllers(calm, voters);
  assert.equal(warned.level, "WARNING");
  assert.match(headline(warned), /^Controller 103 does not follow/);
  assert.match(warned.problemsByCause[0]?.advice ?? "", /`ottla quorum replace 103 n103:19192`/);
  assert.equal(withControllers({ ...calm, level: "CRITICAL" }, voters).level, "CRITICAL");
  assert.equal(withControllers(calm, voters.slice(0, 2)), calm);
  assert.equal(withControllers(calm, voters.slice(1)), calm, "without an active controller, the others are unknown");

  const behind = [voter(101, true, false), { ...voter(102, false, false), logEndOffset: "9", lag: "5" }];
  assert.match(headline(withControllers(calm, behind, "10")), /^Controller 102 lags/);
  assert.equal(withControllers(calm, behind, "9"), calm, "it has all that existed at the previous poll");
  assert.equal(withControllers(calm, behind), calm, "one poll does not show a lasting lag");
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
