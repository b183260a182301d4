// Three brokers that accept the test provider's tokens and one administrator's password.
// Programs run asynchronously, because the brokers call the provider in this process.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const run = promisify(execFile);
const file = (path) => fileURLToPath(new URL(path, import.meta.url));
const LOGIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const data = mkdtempSync(`${tmpdir()}/ottla-sign-in-`);
const base = Number((await run(process.execPath, [file("free_ports.mjs")])).stdout);

export const ADMIN = { username: "admin", password: "admin-secret" };
export const ports = [base, base + 1, base + 2];

async function call(method, request) {
  const response = await fetch(`http://127.0.0.1:${base}/api/ottla.v1.${method}`, {
    method: "POST",
    headers: {
      Authorization: `Basic ${btoa(`${ADMIN.username}:${ADMIN.password}`)}`,
      "Content-Type": "application/json",
      "Ottla-Console": "1",
    },
    body: JSON.stringify(request),
  });
  const text = await response.text();
  assert.ok(response.ok && !/"code":-?[1-9]/.test(text), `${method}: ${text}`);
}

export const produce = (topic, partition, value) =>
  call("Records/Produce", { topic, records: [{ partition, value: btoa(value) }] });

/** Each group may use the topics that begin with its name, and has one with two partitions and a record. */
export async function start(provider) {
  const settings = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "listener.name.plaintext.plain.sasl.jaas.config": `${LOGIN_MODULE} user_${ADMIN.username}="${ADMIN.password}";`,
    "sasl.enabled.mechanisms": "OAUTHBEARER,PLAIN",
    "sasl.oauthbearer.clock.skew.seconds": 0,
    "ottla.sasl.oauthbearer.allowed.urls": "*",
    "ottla.oidc.issuer": provider.issuer,
    "ottla.oidc.client.id": provider.clientId,
    "ottla.console.hosts": "console.example",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin;User:ANONYMOUS",
    "ottla.sasl.oauthbearer.allowed.super.users": "admin",
  };
  const sets = Object.entries(settings).flatMap(([key, value]) => ["--set", `${key}=${value}`]);
  const shape = ["--data", data, "--base-port", String(base), "--controllers", "1"];
  await run(file("../../scripts/start-cluster.sh"), [...shape, ...sets]);
  const login = `${LOGIN_MODULE} username="${ADMIN.username}" password="${ADMIN.password}";`;
  const config = `${data}/admin.properties`;
  writeFileSync(config, `security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=${login}\n`);
  const connection = ["--bootstrap-server", `127.0.0.1:${base}`, "--command-config", config];
  const set = { "ottla.acl.groups.claim": "groups" };
  await call("Admin/AdminAlterConfigs", { scope: "ADMIN_CONFIG_SCOPE_CLUSTER", set });
  for (const group of ["payments", "shipping"]) {
    const rule = ["--principal", `Group:${group}`, "--operation", "all", "--topic", `${group}-`, "--prefixed"];
    await run(process.env.OTTLA_BIN, ["acls", "add", ...rule, ...connection]);
    await call("Admin/AdminCreateTopics", { topics: [{ name: `${group}-events`, partitions: 2 }] });
    await produce(`${group}-events`, 0, `first of ${group}`);
  }
}

export function kill(broker) {
  process.kill(Number(readFileSync(`${data}/pids/broker-${broker}.pid`, "utf8")), "SIGKILL");
}

export const logs = () =>
  readdirSync(`${data}/logs`)
    .map((name) => readFileSync(`${data}/logs/${name}`, "utf8"))
    .join("\n");

export async function stop() {
  await run(file("../../scripts/stop-cluster.sh"), ["--data", data]);
  rmSync(data, { recursive: true });
}
