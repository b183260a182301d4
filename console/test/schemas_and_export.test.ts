import assert from "node:assert/strict";
import { createHash, createHmac, pbkdf2Sync } from "node:crypto";
import { test } from "node:test";
import type { AdminAcl, DecodedPayload, FetchedRecord } from "../src/api/proto.ts";
import { csvLine, jsonLine, textCell } from "../src/lib/export.ts";
import { scramKeys } from "../src/lib/scram.ts";
import { aclProblem } from "../src/pages/access_changes.tsx";
import { parseReferences } from "../src/pages/schemas.tsx";
import { changes } from "../src/pages/subject.tsx";

const base64 = (bytes: string | number[]): string => Buffer.from(bytes as string).toString("base64");

const row = (fields: Partial<FetchedRecord>) => ({
  partition: 1,
  record: { offset: "7", timestampMs: "0", headers: [], headersLeftOut: 0, ...fields },
});

test("a diff turns one text into the other with few changes", () => {
  const shown = (before: string, after: string): string =>
    changes(before.replaceAll(" ", "\n"), after.replaceAll(" ", "\n"))
      .flatMap(({ added, removed, value }) => value.map((line) => (added ? "+" : removed ? "-" : "") + line))
      .join(" ");
  assert.equal(shown("a b c d", "a c x d"), "a -b c +x d");
  assert.equal(shown("a a", "a a a"), "a a +a");
  assert.equal(shown("a b c", "a x c"), "a -b +x c");
});

test("a diff that would block the page shows the text as replaced", () => {
  const lines = Array.from({ length: 100_000 }, (_, at) => `line ${at}`);
  const reversed = lines.toReversed();
  assert.deepEqual(changes(lines.join("\n"), reversed.join("\n")), [
    { added: false, removed: true, value: lines },
    { added: true, removed: false, value: reversed },
  ]);
});

test("JSON Lines keep numbers, bytes, tombstones and byte order marks", () => {
  const decodedValue = { schemaId: 3, messageName: "", json: '{"id":9007199254740993}' } as DecodedPayload;
  assert.equal(
    jsonLine("t", row({ key: base64([255]), value: "AA==", decodedValue })),
    '{"topic":"t","partition":1,"offset":7,"timestamp":0,"key_base64":"/w==","headers":[],"value_schema_id":3,"value":{"id":9007199254740993}}\n',
  );
  const { key, value, truncated } = JSON.parse(jsonLine("t", row({ key: base64("\uFEFFa"), keyBytes: 9 })));
  assert.deepEqual([key, value, truncated], ["\uFEFFa", null, true]);
});

test("CSV cells stay text in a spreadsheet", () => {
  for (const text of [
    "=1+1",
    " =1",
    "\u200B+1",
    "-1",
    "@a",
    "\ta",
    "007",
    "1e5",
    "2026-01-02",
    "TRUE",
    "'a",
    "Jan 5",
    "€5",
  ]) {
    assert.equal(textCell(text), `"'${text}"`);
  }
  assert.equal(textCell('say "a",\nb'), '"say ""a"",\nb"');
  assert.equal(textCell("x;=1+1"), `"x;'=1+1"`);
  assert.equal(csvLine(row({ key: "" })), '1,7,"\'1970-01-01T00:00:00.000Z","",text,,null,"",no\r\n');
});

test("SCRAM keys follow RFC 5802", async () => {
  const salt = new Uint8Array(16).fill(7);
  const keys = await scramKeys("SHA-512", "pässword", salt);
  const hmac = (text: string) =>
    createHmac("sha512", pbkdf2Sync("pässword", salt, keys.iterations, 64, "sha512")).update(text);
  assert.equal(keys.storedKey, createHash("sha512").update(hmac("Client Key").digest()).digest("base64"));
  assert.equal(keys.serverKey, hmac("Server Key").digest("base64"));
});

test("references and ACLs are checked before they are sent", () => {
  assert.deepEqual(parseReferences("a.proto = a@2\n\nB=b@x"), [
    { name: "a.proto", subject: "a", version: 2 },
    { name: "B", subject: "b@x", version: -1 },
  ]);
  assert.equal(parseReferences("a"), null);
  const problem = (principal: string, resourceName: string): string =>
    aclProblem({ principal, resourceName, patternType: "LITERAL" } as AdminAcl);
  assert.match(problem("user:alice", "orders"), /User:name/);
  assert.match(problem("User:alice", "orders-*"), /Prefix/);
  assert.equal(problem("User:alice", "*"), "");
  assert.equal(problem("Group:payments", "*"), "");
  assert.match(problem("Group:*", "*"), /not a wildcard/);
});
