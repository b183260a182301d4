// What real providers and networks need, with the test provider: one sign-in for all tabs, an outage, and a proxy.
// It starts its own node, and needs openssl. The tests run in order.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { connect } from "node:net";
import { after, before, test } from "node:test";
import { TLSSocket } from "node:tls";
import { chromium } from "playwright-core";
import { CLI_CLIENT_ID, startProvider } from "./provider.mjs";
import {
  address,
  addTeams,
  button,
  cleanUp,
  consoleAddress,
  doctor,
  finish,
  openTab,
  ottla,
  port,
  showsTopic,
  startNode,
  stop,
  until,
  work,
} from "./sign_in_node.mjs";

const provider = await startProvider({ redirects: [consoleAddress] });
/** A listener whose keys are at a port where nothing listens. Only the proxy leads from there to the provider. */
const PROXIED = `127.0.0.1:${port + 1}`;
const UNREACHABLE = `127.0.0.1:${port + 2}`;
const tunnels = [];
const proxy = createServer();
let browser;
let node;
let token;

async function startProxy() {
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=provider";
  const options = "-keyout key.pem -out cert.pem -addext subjectAltName=IP:127.0.0.1";
  execFileSync("openssl", `${request} ${options} -addext basicConstraints=CA:FALSE`.split(" "), {
    cwd: work,
    stdio: "pipe",
  });
  const [key, cert] = ["key", "cert"].map((name) => readFileSync(`${work}/${name}.pem`));
  proxy.on("connect", ({ url }, socket) => {
    tunnels.push(url);
    socket.write("HTTP/1.1 200 OK\r\n\r\n", () => {
      const secure = new TLSSocket(socket, { isServer: true, key, cert });
      const upstream = connect(Number(new URL(provider.issuer).port), "127.0.0.1");
      for (const stream of [secure, upstream]) stream.on("error", () => socket.destroy());
      secure.pipe(upstream).pipe(secure);
    });
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
}

function start() {
  const settings = {
    "ottla.oidc.issuer": provider.issuer,
    "ottla.oidc.client.id": provider.clientId,
    "ottla.oidc.cli.client.id": CLI_CLIENT_ID,
    "ottla.oidc.audience": "urn:kafka",
    "listener.name.proxied.sasl.oauthbearer.jwks.endpoint.url": `https://${UNREACHABLE}/jwks`,
    "listener.name.proxied.sasl.oauthbearer.sub.claim.name": "client_id",
  };
  const url = `http://127.0.0.1:${proxy.address().port}`;
  const env = { HTTPS_PROXY: url, HTTP_PROXY: url, SSL_CERT_FILE: `${work}/cert.pem` };
  return startNode(settings, { env, listeners: { PROXIED } });
}

const session = (at) => fetch(`http://${at}/api/session`, { headers: { Authorization: `Bearer ${token}` } });

/** Logs in over the Kafka protocol, and returns the number of responses that arrive before the connection closes. */
async function kafkaResponses() {
  const sized = (bytes) => Buffer.concat([Buffer.from([0, 0, bytes.length >> 8, bytes.length & 255]), bytes]);
  const request = (api, version, body) => sized(Buffer.concat([Buffer.from([0, api, 0, version, 0, 0, 0, 1, 0, 0]), body]));
  const socket = connect(port, "127.0.0.1");
  socket.write(request(17, 1, Buffer.from("\0\x0bOAUTHBEARER")));
  socket.write(request(36, 0, sized(Buffer.from(`n,,\x01auth=Bearer ${token}\x01\x01`))));
  let received = Buffer.alloc(0);
  for await (const chunk of socket) {
    received = Buffer.concat([received, chunk]);
    if (received.length > 4 + received.readInt32BE()) return 2;
  }
  return received.length > 0 ? 1 : 0;
}

before(async () => {
  await startProxy();
  node = await start();
  await addTeams();
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--disable-gpu", "--no-proxy-server"] });
});

after(async () => {
  await browser?.close();
  await cleanUp();
  proxy.close();
  provider.close();
});

test("the command line signs in with its own client, and sends the audience", async () => {
  const login = ottla("login");
  const [, code] = await until("a user code", () => login.output.match(/the code (\S+)\n/));
  const { client_id, audience } = await provider.approve(code, "alice");
  assert.deepEqual([client_id, audience], [CLI_CLIENT_ID, "urn:kafka"]);
  assert.match(await finish(login), /User:alice/);
  token = provider.issued.at(-1).access_token;
});

test("keys come through the proxy only if there is no direct way", async () => {
  assert.equal((await session(PROXIED)).status, 200);
  assert.deepEqual([...new Set(tunnels)], [UNREACHABLE]);
});

test("the doctor has no note about a super user whose name no token can take", async () => {
  assert.deepEqual(await doctor(), []);
});

test("tabs share one sign-in and its renewals, and the tokens go with the last tab", async () => {
  provider.settings.seconds = 4;
  const context = await browser.newContext();
  const authorizations = [];
  context.on("request", (request) => request.url().includes("/auth?") && authorizations.push(new URL(request.url())));
  const tabs = [await openTab(context), await openTab(context)];
  await button(tabs[1], /^Sign in with/).waitFor();
  await button(tabs[0], /^Sign in with/).click();
  await tabs[0].getByLabel("User").fill("alice");
  await button(tabs[0], "Continue").click();
  await showsTopic(tabs[0], "payments-events");
  tabs.push(await openTab(context));
  for (const tab of tabs) await showsTopic(tab, "payments-events");

  // The provider would end the sign-in if two tabs renewed with the same refresh token.
  await tabs.shift().close();
  const issued = provider.issued.length;
  await until("two renewals", async () => {
    await Promise.all(tabs.map((tab) => tab.reload().then(() => showsTopic(tab, "payments-events"))));
    return provider.issued.length >= issued + 2;
  });
  assert.deepEqual(
    authorizations.map((url) => url.searchParams.get("audience")),
    ["urn:kafka"],
  );

  for (const tab of tabs) await tab.close();
  await context.clearCookies();
  await (await openTab(context)).getByLabel("User").waitFor();
  await context.close();
});

test("a sign-out also ends a tab that is still loading", async () => {
  provider.settings.seconds = 300;
  const context = await browser.newContext();
  const first = await openTab(context);
  await button(first, /^Sign in with/).click();
  await first.getByLabel("User").fill("alice");
  await button(first, "Continue").click();
  await showsTopic(first, "payments-events");

  const loading = await context.newPage();
  let held;
  await loading.route("**/api/session", async (route) => {
    if (held || !route.request().headers().authorization) await route.continue();
    else held = route;
  });
  await loading.goto(consoleAddress, { waitUntil: "commit" });
  await until("a request with the shared token", () => held);
  await button(first, "Sign out").click();
  await loading.waitForFunction(() => Object.values(localStorage).includes("sign-out"));
  await held.continue();
  await loading.getByRole("heading", { name: "You have signed out" }).waitFor();
  await context.close();
});

test("a broker that starts during an outage makes clients retry, and the doctor says why", async () => {
  provider.settings.isDown = true;
  await stop(node);
  node = await start();
  assert.equal((await session(address)).status, 503);
  assert.equal(await kafkaResponses(), 1, "only the handshake has a response");
  assert.equal((await session(PROXIED)).status, 503);
  const [direct, proxied] = await doctor();
  assert.equal(direct.level, "critical");
  assert.match(direct.problem, /openid-configuration: the response has HTTP status 503/);
  assert.match(proxied.problem, /the response has HTTP status 503/);
  const ownDoctor = ottla("doctor");
  await ownDoctor.closed;
  assert.match(ownDoctor.output, /could not load the signing keys.*503/s);

  provider.settings.isDown = false;
  await until("the keys", async () => (await session(address)).status === 200);
  assert.equal(await kafkaResponses(), 2);
});
