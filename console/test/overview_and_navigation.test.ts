import assert from "node:assert/strict";
import { test } from "node:test";
import type { ConnectorSummary } from "../src/api/proto.ts";
import { workingHeadline } from "../src/lib/connectors.ts";
import { PLACES, sectionsOf } from "../src/lib/places.ts";

const connector = (state: string, ...tasks: string[]) =>
  ({ state, tasks: tasks.map((state) => ({ state })) }) as ConnectorSummary;

test("the overview says healthy only if no connector has failed or is unknown", () => {
  const fine = { name: "main", connectors: [connector("RUNNING", "RUNNING"), connector("PAUSED", "PAUSED")] };
  const failed = { name: "test", connectors: [connector("RUNNING", "RUNNING", "FAILED"), connector("FAILED")] };
  assert.equal(workingHeadline([], ""), "The cluster is healthy.");
  assert.equal(workingHeadline([fine], "group a is behind"), "The cluster is healthy, but group a is behind.");
  assert.equal(workingHeadline(undefined, ""), "The brokers are working.");
  assert.equal(workingHeadline([fine, { name: "slow" }], ""), "The brokers are working.");
  assert.equal(
    workingHeadline([fine, { name: "down", error: "refused" }], ""),
    "The brokers are working, but Kafka Connect could not be checked.",
  );
  assert.equal(
    workingHeadline([fine, failed], "group a is behind"),
    "The brokers are working, but 2 of 4 connectors have failed, and group a is behind.",
  );
});

test("a section with one page is named after that page", () => {
  const names = (places: typeof PLACES): string => String(sectionsOf(places).map(({ name }) => name));
  assert.equal(names(PLACES), "Overview,Topics,Search,Groups,Schemas,Connect,Cluster,Security");
  assert.equal(names(PLACES.filter(({ needs }) => !needs)), "Overview,Topics,Search,Groups,Schemas,Connect,Audit");
});
