import assert from "node:assert/strict";
import { test } from "node:test";
import { coordinatorRecord } from "../src/lib/internal_topics.ts";

const int16 = (value: number): number[] => [(value >> 8) & 255, value & 255];
const int32 = (value: number): number[] => [...int16(value >> 16), ...int16(value)];
const int64 = (value: number): number[] => [...int32(0), ...int32(value)];
const text = (value: string): number[] => [...int16(value.length), ...new TextEncoder().encode(value)];
const bytes = (...parts: number[][]): Uint8Array => Uint8Array.from(parts.flat());

test("committed offsets are read as Kafka writes them", () => {
  const key = bytes(int16(1), text("billing"), text("orders"), int32(3));
  const value = bytes(int16(3), int64(41), int32(2), text("note"), int64(0));
  assert.deepEqual(coordinatorRecord("__consumer_offsets", key, value), {
    key: "offset of billing in orders-3",
    value: "offset 41, leader epoch 2, metadata note",
  });
  assert.equal(coordinatorRecord("__consumer_offsets", key, null)?.value, null);
});

test("a transaction's state has Kafka's name", () => {
  const key = bytes(int16(0), text("payments"));
  const value = bytes(int16(0), int64(7), int16(1), int32(60000), [1]);
  assert.deepEqual(coordinatorRecord("__transaction_state", key, value), {
    key: "transactional id payments",
    value: "Ongoing, producer 7, epoch 1, timeout 60000 ms",
  });
});

test("what is no coordinator's record is left as it is", () => {
  assert.equal(coordinatorRecord("orders", bytes(int16(1)), null), null);
  assert.equal(coordinatorRecord("__consumer_offsets", bytes(int16(1), int16(400)), null), null);
  assert.equal(coordinatorRecord("__consumer_offsets", bytes(int16(99), text("x")), null), null);
  assert.equal(coordinatorRecord("__consumer_offsets", new Uint8Array(), null), null);
});
