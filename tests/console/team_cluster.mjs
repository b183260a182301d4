// A cluster that teams share. The administrator has a password, and other people have tokens with long names.
// Import it before browser.mjs, because cluster.mjs reads the port when it is imported.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { generateKeyPairSync, sign } from "node:crypto";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";

const run = (program, ...args) => execFileSync(program, args, { encoding: "utf8" });
export const work = mkdtempSync(`${tmpdir()}/ottla-teams-`);
export const port = Number(run("node", "tests/console/free_ports.mjs"));
process.env.CLUSTER_PORT = String(port);
process.env.CLUSTER_DATA = `${work}/data`;

const PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const ISSUER = "https://provider.invalid";
const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });

export const CLUSTER_NAME = "production-eu-central";
/** The administrator's login, as the settings of a Kafka client. */
export const ADMIN_SETTINGS = [
  "security.protocol=SASL_PLAINTEXT",
  "sasl.mechanism=PLAIN",
  `sasl.jaas.config=${PLAIN} username="admin" password="secret";`,
];
export const ADMIN = { authorization: `Basic ${btoa("admin:secret")}` };

/** A person with a token, whose `sub` is the principal's name. */
export function person(sub, name) {
  const encode = (part) => Buffer.from(JSON.stringify(part)).toString("base64url");
  const now = Math.floor(Date.now() / 1000);
  const claims = { iss: ISSUER, aud: "ottla", sub, name, preferred_username: name, iat: now, exp: now + 3_600 };
  const text = `${encode({ alg: "RS256", typ: "at+jwt", kid: "only" })}.${encode(claims)}`;
  const signature = sign("sha256", Buffer.from(text), privateKey).toString("base64url");
  return { sub, name, authorization: `Bearer ${text}.${signature}` };
}

/** Makes a call as `user`. The result has an `error` if it failed. */
export async function callAs({ authorization }, method, request = {}) {
  const service = /^(Produce|Commit|Committed)$/.test(method) ? "Records" : "Admin";
  const response = await fetch(`http://127.0.0.1:${port}/api/ottla.v1.${service}/${method}`, {
    method: "POST",
    headers: { authorization, "Content-Type": "application/json", "Ottla-Console": "1" },
    body: JSON.stringify(request),
  });
  return response.json();
}

/** Runs `ottla` as the administrator. */
export const ottla = (...args) =>
  run(process.env.OTTLA_BIN, ...args, "--bootstrap-server", `127.0.0.1:${port}`, "--command-config", `${work}/admin`);

/** Allows operations on the topics or groups whose names begin with `prefix`. */
export function allow({ sub }, operations, type, prefix) {
  const flags = operations.flatMap((operation) => ["--operation", operation]);
  ottla("acls", "add", "--principal", `User:${sub}`, ...flags, `--${type}`, prefix, "--prefixed");
}

export async function createTopic(name, ...values) {
  const created = await callAs(ADMIN, "AdminCreateTopics", { topics: [{ name, partitions: 1, replicationFactor: 1 }] });
  assert.ok(!created.topics[0].error?.code, JSON.stringify(created));
  for (const value of values) await callAs(ADMIN, "Produce", { topic: name, records: [{ value: btoa(value) }] });
}

export function start(more = {}, brokers = 1) {
  const key = { ...publicKey.export({ format: "jwk" }), kid: "only", alg: "RS256", use: "sig" };
  writeFileSync(`${work}/keys.json`, JSON.stringify({ keys: [key] }));
  writeFileSync(`${work}/admin`, ADMIN_SETTINGS.join("\n"));
  const settings = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "listener.name.plaintext.plain.sasl.jaas.config": `${PLAIN} user_admin="secret";`,
    "sasl.enabled.mechanisms": "OAUTHBEARER,PLAIN",
    "sasl.oauthbearer.jwks.endpoint.url": `file://${work}/keys.json`,
    "sasl.oauthbearer.expected.issuer": ISSUER,
    "sasl.oauthbearer.expected.audience": "ottla",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin;User:ANONYMOUS",
    "ottla.console.cluster.name": CLUSTER_NAME,
    ...more,
  };
  const sets = Object.entries(settings).flatMap(([name, value]) => ["--set", `${name}=${value}`]);
  const nodes = ["--brokers", String(brokers), "--controllers", "1", "--base-port", String(port)];
  run("scripts/start-cluster.sh", "--data", `${work}/data`, ...nodes, ...sets);
}

export function stop() {
  if (existsSync(`${work}/data/pids`)) run("scripts/stop-cluster.sh", "--data", `${work}/data`);
  rmSync(work, { recursive: true, force: true });
}
