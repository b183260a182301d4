import assert from "node:assert/strict";
import { createHash, createHmac, pbkdf2Sync } from "node:crypto";
import { test } from "node:test";
import type { AdminAcl } from "../src/api/proto.ts";
import { type AuditEvent, subjectsOf } from "../src/lib/audit.ts";
import { scramKeys } from "../src/lib/scram.ts";
import { matchesAcl } from "../src/pages/access.tsx";
import { parseReferences } from "../src/pages/schemas.tsx";
import { changes } from "../src/pages/subject.tsx";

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

test("SCRAM keys follow RFC 5802", async () => {
  const salt = new Uint8Array(16).fill(7);
  const keys = await scramKeys("SHA-512", "pässword", salt);
  const hmac = (text: string) =>
    createHmac("sha512", pbkdf2Sync("pässword", salt, keys.iterations, 64, "sha512")).update(text);
  assert.equal(keys.storedKey, createHash("sha512").update(hmac("Client Key").digest()).digest("base64"));
  assert.equal(keys.serverKey, hmac("Server Key").digest("base64"));
});

test("references are checked before they are sent", () => {
  assert.deepEqual(parseReferences("a.proto = a@2\n\nB=b@x"), [
    { name: "a.proto", subject: "a", version: 2 },
    { name: "B", subject: "b@x", version: -1 },
  ]);
  assert.equal(parseReferences("a"), null);
});

test("an ACL is found by the words of its row", () => {
  const acl = {
    principal: "User:bob",
    permission: "ALLOW",
    operation: "READ",
    resourceType: "TOPIC",
    patternType: "PREFIXED",
    resourceName: "pay",
    host: "*",
  } satisfies AdminAcl;
  for (const text of ["", "allow READ", "topic pay (prefixed)", "bob read"]) assert.ok(matchesAcl(acl, text), text);
  assert.ok(!matchesAcl(acl, "deny READ"));
});

test("an audit event's row names its settings and principals", () => {
  const subjects = (resources: string[], fields: unknown) => subjectsOf({ resources, arguments: fields } as AuditEvent);
  assert.deepEqual(subjects([], { scope: "CLUSTER", set: [{ name: "log.retention.ms", value: "5" }] }), [
    "log.retention.ms",
  ]);
  assert.deepEqual(subjects(["pay"], { acls: [{ resource_name: "pay", principal: "User:bob" }] }), ["pay", "User:bob"]);
});
