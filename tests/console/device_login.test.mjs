// `ottla login` against a real provider. It starts its own node, and needs OTTLA_BIN and openssl. The tests run in order.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { after, before, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { startProvider } from "./provider.mjs";

const home = mkdtempSync(`${tmpdir()}/ottla-login-`);
const logins = `${home}/ottla/logins`;
const port = Number(execFileSync(process.execPath, [fileURLToPath(new URL("free_ports.mjs", import.meta.url))]));
const address = `127.0.0.1:${port}`;
const tlsAddress = `127.0.0.1:${port + 1}`;
/** A listener that already had Kafka's OAuth settings before single sign-on was added. */
const appsAddress = `127.0.0.1:${port + 2}`;
const processes = [];
let provider;
let tlsProvider;
let broker;

async function until(what, condition) {
  for (const deadline = Date.now() + 60_000; Date.now() < deadline; await pause(50)) {
    const result = await condition();
    if (result) return result;
  }
  throw new Error(`timed out waiting for ${what}:\n${processes.at(-1).output}`);
}

function start(command, env = { XDG_CONFIG_HOME: home, OTTLA_BOOTSTRAP_SERVER: address }) {
  const child = spawn(process.env.OTTLA_BIN, command.split(" "), { env, timeout: 300_000, killSignal: "SIGKILL" });
  const running = { child, output: "", closed: once(child, "close") };
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (chunk) => {
      running.output += chunk;
    });
  }
  processes.push(running);
  return running;
}

async function finish(running, expectedCode = 0) {
  const [code] = await running.closed;
  assert.equal(code, expectedCode, running.output);
  return running.output;
}

const ottla = (command, expectedCode = 0) => finish(start(command), expectedCode);
const post = (path, fields) => fetch(provider.issuer + path, { method: "POST", body: new URLSearchParams(fields) });
const files = () => readdirSync(logins).filter((name) => name.endsWith(".json"));
const stored = () => JSON.parse(readFileSync(`${logins}/${files()[0]}`, "utf8")).tokens;

async function login(user, expectedCode = 0, running = start("login"), at = provider) {
  const [, code] = await until("a user code", () => running.output.match(/the code (\S+)\n/));
  await at.approve(code, user);
  return finish(running, expectedCode);
}

/** Waits until the broker rejects the current token, and returns its response. */
function expiry() {
  const headers = { Authorization: `Bearer ${stored().access}`, "X-Ottla-Login": "oidc" };
  return until("the token to expire", async () => {
    const response = await fetch(`http://${address}/api/session`, { headers });
    const body = await response.text();
    return response.headers.has("www-authenticate") && { headers: response.headers, body: JSON.parse(body) };
  });
}

/** Creates a CA, and one certificate for both the provider and the broker. */
function createCertificate() {
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1";
  const extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
  for (const options of [
    "-subj /CN=ca -keyout ca.key -out ca.pem",
    `-subj /CN=server -keyout key.pem -out cert.pem -CA ca.pem -CAkey ca.key ${extensions}`,
  ]) {
    execFileSync("openssl", `${request} ${options}`.split(" "), { cwd: home, stdio: "pipe" });
  }
  const [key, cert] = ["key", "cert"].map((name) => readFileSync(`${home}/${name}.pem`, "utf8"));
  writeFileSync(`${home}/keystore.pem`, key + cert);
  return { key, cert };
}

async function startBroker() {
  const controller = `127.0.0.1:${port + 10_100}`;
  const listeners = `USERS://${address},SECURE://${tlsAddress},APPS://${appsAddress},INTERNAL://127.0.0.1:${port + 10_000}`;
  const settings = [
    `ottla.oidc.issuer=${provider.issuer}`,
    `ottla.oidc.client.id=${provider.clientId}`,
    `ottla.sasl.oauthbearer.allowed.urls=${provider.issuer},${provider.jwks}`,
    `listener.name.secure.ottla.oidc.issuer=${tlsProvider.issuer}`,
    "listener.name.secure.ssl.keystore.type=PEM",
    `listener.name.secure.ssl.keystore.location=${home}/keystore.pem`,
    `listener.name.apps.sasl.oauthbearer.jwks.endpoint.url=${provider.jwks}`,
    "listener.name.apps.sasl.oauthbearer.expected.audience=kafka",
    "listener.name.apps.sasl.oauthbearer.allow.unverified.issuer=true",
  ];
  broker = start(`server --set ${settings.join(" --set ")}`, {
    SSL_CERT_FILE: `${home}/ca.pem`,
    KAFKA_NODE_ID: "1",
    KAFKA_PROCESS_ROLES: "broker,controller",
    KAFKA_LOG_DIRS: `${home}/data`,
    KAFKA_LISTENERS: `${listeners},CONTROLLER://${controller}`,
    KAFKA_ADVERTISED_LISTENERS: listeners,
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP:
      "USERS:SASL_PLAINTEXT,SECURE:SASL_SSL,APPS:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
    KAFKA_INTER_BROKER_LISTENER_NAME: "INTERNAL",
    KAFKA_CONTROLLER_LISTENER_NAMES: "CONTROLLER",
    KAFKA_CONTROLLER_QUORUM_VOTERS: `1@${controller}`,
    KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "1",
    KAFKA_SASL_ENABLED_MECHANISMS: "OAUTHBEARER,SCRAM-SHA-256",
    KAFKA_SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS: "0",
    KAFKA_CONNECTION_FAILED_AUTHENTICATION_DELAY_MS: "0",
  });
  await until("the broker", async () => (await fetch(`http://${address}/readyz`).catch(() => undefined))?.ok);
}

before(async () => {
  provider = await startProvider({ seconds: 10 });
  // A renewal that asks for the whole scope is refused.
  provider.settings.grantedScope = "openid offline_access";
  tlsProvider = await startProvider({ seconds: 10, tls: createCertificate() });
  tlsProvider.settings.strict = true;
  await startBroker();
});

after(async () => {
  for (const { child } of processes) child.kill("SIGKILL");
  await Promise.all(processes.map(({ closed }) => closed));
  provider.close();
  tlsProvider.close();
  rmSync(home, { recursive: true });
});

test("the console's first request is not logged as a failed login", async () => {
  const first = await fetch(`http://${address}/api/session`, { headers: { "X-Ottla-Login": "oidc" } });
  assert.equal(first.status, 401);
  await fetch(`http://${address}/subjects`);
  const [line] = await until("a warning", () => broker.output.match(/.*rejected an unauthenticated.*\n/));
  assert.match(line, /subjects/);
});

test("a listener with Kafka's OAuth settings still accepts the tokens of its applications", async () => {
  provider.settings.claims = { iss: "other", aud: "kafka", client_id: "billing" };
  assert.match(await login("billing", 0, start(`login -b ${appsAddress}`)), /User:billing/);
  await ottla(`client-metrics list -b ${appsAddress}`);
  await ottla(`logout -b ${appsAddress}`);
});

test("a refused sign-in names its cause, and stores nothing", async () => {
  assert.match(await login("", 1), /access_denied/);
  for (const [claims, cause] of [
    [{ aud: "wiki" }, /audience \["wiki"\]/],
    [{ client_id: "wiki" }, /issued to the client "wiki"/],
    [{ iss: "other" }, /issuer "other"/],
  ]) {
    provider.settings.claims = claims;
    assert.match(await login("alice", 1), cause);
  }
  assert.match(await ottla("topics list", 1), /no login is configured.*ottla login/);
});

test("a login is private, and serves gRPC, HTTP and Kafka requests to its own address", async () => {
  provider.settings.claims = {};
  assert.match(await login("alice"), /User:alice/);
  assert.equal(statSync(`${logins}/${files()[0]}`).mode & 0o777, 0o600);
  for (const command of ["topics create orders --partitions 1 --replication-factor 1", "schemas list", "client-metrics list"]) {
    await ottla(command);
  }
  assert.match(await ottla(`topics list -b localhost:${port}`, 1), /no login is configured/);
});

test("a login is not sent to another cluster that now has its address", async () => {
  const path = `${logins}/${files()[0]}`;
  const setClient = (fields) => {
    const record = JSON.parse(readFileSync(path, "utf8"));
    writeFileSync(path, JSON.stringify({ ...record, client: { ...record.client, ...fields } }));
  };
  for (const other of [{ issuer: tlsProvider.issuer }, { issuer: provider.issuer, id: "staging" }]) {
    setClient(other);
    assert.match(await ottla("topics list", 1), /is for another cluster.*no login is configured/s);
  }
  // 0.6.0 stored no issuer.
  setClient({ issuer: undefined, id: provider.clientId });
  assert.match(await ottla("topics list"), /orders/);
});

test("concurrent commands renew an expired token without reusing a refresh token", async () => {
  const { headers, body } = await expiry();
  assert.match(body.message, /expired/);
  assert.doesNotMatch(headers.get("www-authenticate"), /Basic/);
  const outputs = await Promise.all(Array.from({ length: 6 }, () => ottla("topics list")));
  for (const output of outputs) assert.match(output, /orders/);
});

test("produce and consume outlast their first token", async () => {
  const consumer = start("consume orders --from-beginning --count 2");
  const producer = start("produce orders");
  producer.child.stdin.write("first record\n");
  await until("the first record", () => consumer.output.includes("first record"));
  await expiry();
  producer.child.stdin.end("second record\n");
  await finish(producer);
  assert.match(await finish(consumer), /second record/);
});

test("consume continues after it was suspended for longer than its token lasts", async () => {
  const consumer = start("consume orders --from-beginning --count 3");
  await until("the second record", () => consumer.output.includes("second record"));
  consumer.child.kill("SIGSTOP");
  await expiry();
  const producer = start("produce orders");
  producer.child.stdin.end("third record\n");
  await finish(producer);
  consumer.child.kill("SIGCONT");
  assert.match(await finish(consumer), /third record/);
});

test("a login with 400 groups works over TLS, with a provider that needs PKCE and the scope of a renewal", async () => {
  const config = `${home}/tls.properties`;
  writeFileSync(config, `security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location=${home}/ca.pem\n`);
  const options = `-b ${tlsAddress} --command-config ${config}`;
  assert.match(await ottla(`login ${options}`, 1), /certificate/);
  const secure = (command) => start(`${command} ${options}`, { XDG_CONFIG_HOME: home, SSL_CERT_FILE: `${home}/ca.pem` });
  assert.match(await finish(secure("consume orders"), 1), /ottla login/);
  tlsProvider.settings.claims = { groups: Array.from({ length: 400 }, () => crypto.randomUUID()) };
  assert.match(await login("bob", 0, secure("login"), tlsProvider), /User:bob/);
  const contents = () => files().map((name) => readFileSync(`${logins}/${name}`, "utf8"));
  await until("a renewal", async () => {
    assert.match(await finish(secure("topics list")), /orders/);
    return !contents().join().includes(tlsProvider.issued[0].access_token);
  });
  await finish(secure("client-metrics list"));
  assert.match(await finish(secure("consume orders --from-beginning --count 1")), /first record/);
  await finish(secure("logout"));
});

test("logout deletes the tokens, and revokes the refresh token", async () => {
  const { refresh } = stored();
  await ottla("logout");
  assert.deepEqual(files(), []);
  const response = await post("/token", { grant_type: "refresh_token", refresh_token: refresh, client_id: provider.clientId });
  assert.equal((await response.json()).error, "invalid_grant");
  assert.match(await ottla("logout"), /no login is stored/);
});

test("a broker starts and serves the console's page while the provider is down", async () => {
  provider.close();
  broker.child.kill();
  await broker.closed;
  await startBroker();
  const page = await fetch(`http://${address}/?code=authorization-code`);
  assert.equal(page.status, 200);
  assert.ok(page.headers.get("content-security-policy").endsWith(`connect-src 'self' ${provider.issuer}`));
  const headers = { Authorization: `Bearer ${provider.issued.at(-1).access_token}` };
  const response = await fetch(`http://${address}/api/session`, { headers });
  assert.equal(response.status, 503);
  assert.match((await response.json()).error.message, /could not load the signing keys/);
});

test("no log or output has a token or an authorization code", () => {
  const tokens = provider.issued.flatMap((response) => [response.access_token, response.refresh_token]);
  assert.ok(tokens.length > 0);
  for (const secret of [...tokens, "authorization-code"]) {
    assert.ok(processes.every(({ output }) => !output.includes(secret)));
  }
});
