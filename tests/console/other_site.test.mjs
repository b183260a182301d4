// A page of another site tries every route of every port. It must change nothing and read nothing.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { after, before, test } from "node:test";
import { chromium } from "playwright-core";
import { call, createTopic } from "./cluster.mjs";

const TOPIC = "must-survive";
/** A name that the browser resolves to this machine, as it would after DNS rebinding. */
const REBOUND = "pages.example";
const base = Number(process.env.CLUSTER_PORT);
/** One client port, one broker's internal port and one controller's port. The other nodes serve the same routes. */
const PORTS = [base, base + 10_000, base + 10_100];
const PAGES = [
  "/",
  "/metrics",
  "/livez",
  "/readyz",
  "/api/session",
  `/api/record?topic=${TOPIC}&partition=0&offset=0`,
  "/console/start.js",
  "/subjects",
  "/config",
];

/** The path of every gRPC method, and its JSON form. */
function methodPaths() {
  const folder = new URL("../../proto/ottla/v1/", import.meta.url);
  const paths = ["/grpc.health.v1.Health/Check", "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"];
  for (const file of readdirSync(folder)) {
    let service;
    for (const [, kind, name] of readFileSync(new URL(file, folder), "utf8").matchAll(/^\s*(service|rpc) (\w+)/gm)) {
      if (kind === "service") service = name;
      else paths.push(`/ottla.v1.${service}/${name}`);
    }
  }
  return paths.flatMap((path) => [path, `/api${path}`]);
}

/** Runs in the browser. Returns the numbers of requests and responses, and each successful response that it could read. */
async function tryRoutes({ origin, paths, pages, topic }) {
  // Field 1 is the topic or the list of topics in the requests that delete and describe.
  const message = [0x0a, topic.length, ...new TextEncoder().encode(topic)];
  const frame = new Uint8Array([0, 0, 0, 0, message.length, ...message]);
  const json = JSON.stringify({ names: [topic] });
  const requests = pages.map((path) => [path, {}]);
  for (const path of paths) {
    const isJson = path.startsWith("/api/");
    const body = isJson ? json : frame;
    const headers = isJson
      ? { "Content-Type": "application/json", "Ottla-Console": "1" }
      : { "Content-Type": "application/grpc" };
    requests.push(
      [path, { method: "POST", mode: "no-cors", headers: { "Content-Type": "text/plain" }, body }],
      [path, { method: "POST", headers, body }],
    );
  }
  const read = [];
  let responses = 0;
  for (const [path, options] of requests) {
    try {
      const response = await fetch(origin + path, { ...options, signal: AbortSignal.timeout(30_000) });
      responses += 1;
      const text = await response.text();
      const isUnimplemented = response.headers.get("grpc-status") === "12";
      if (response.ok && !isUnimplemented && (text !== "" || options.method)) read.push(`${path}: ${text.slice(0, 80)}`);
    } catch (error) {
      // Any other error means that the browser withheld the response. A rejection never takes this long.
      if (error.name === "TimeoutError") return { sent: requests.length, read: [...read, `${path} opened a stream`] };
    }
  }
  return { sent: requests.length, responses, read };
}

/** Runs `tryRoutes` in a shared worker of the page. Playwright does not trace its requests, which is most of their cost. */
function tryRoutesInWorker(page, routes) {
  const run = `(${tryRoutes})(${JSON.stringify(routes)}).catch((error) => ({ read: [String(error)] }))`;
  return page.evaluate(
    (source) =>
      new Promise((resolve, reject) => {
        const worker = new SharedWorker(URL.createObjectURL(new Blob([source], { type: "text/javascript" })));
        worker.port.onmessage = ({ data }) => resolve(data);
        worker.onerror = () => reject(new Error("the worker did not start"));
      }),
    `onconnect = async ({ ports: [port] }) => port.postMessage(await ${run});`,
  );
}

async function clusterState() {
  const { topics } = await call("ListTopics");
  const { brokers } = await call("ListBrokers");
  const { groups } = await call("ListGroups");
  return { topics: (topics ?? []).map(({ name }) => name), brokers: brokers.map(({ id }) => id), groups };
}

let browser;
let site;
before(async () => {
  await createTopic(TOPIC);
  site = createServer((_, response) => response.setHeader("Content-Type", "text/html").end("<title>Another site</title>"));
  await new Promise((resolve) => site.listen(0, "127.0.0.1", resolve));
  // The browser's own protection of local ports is off, so that the requests reach the server under test.
  const args = [`--host-resolver-rules=MAP ${REBOUND} 127.0.0.1`, "--disable-features=LocalNetworkAccessChecks"];
  browser = await chromium.launch({
    executablePath: process.env.CHROMIUM,
    args: ["--disable-gpu", "--no-proxy-server", ...args],
  });
});
after(async () => {
  await browser?.close();
  site?.close();
});

/** Tries all routes of each port from the page that `open` shows. `open` returns the origin to call. */
async function expectNoEffect(t, open) {
  const state = await clusterState();
  assert.ok(state.topics.includes(TOPIC));
  const paths = methodPaths();
  assert.ok(paths.includes("/ottla.v1.Admin/AdminDeleteTopics"));
  let total = 0;
  for (const port of PORTS) {
    const page = await browser.newPage();
    const origin = await open(page, port);
    const statuses = new Set();
    page.on("response", (response) => statuses.add(response.status()));
    const deletions = paths.filter((path) => path.endsWith("DeleteTopics"));
    const traced = await page.evaluate(tryRoutes, { origin, paths: deletions, pages: PAGES, topic: TOPIC });
    const { sent, responses, read } = await tryRoutesInWorker(page, { origin, paths, pages: [], topic: TOPIC });
    await page.close();
    assert.deepEqual([...traced.read, ...read], [], `port ${port}`);
    assert.ok(responses > 0, `port ${port} responded to the worker`);
    assert.ok(statuses.has(415), `port ${port} received and rejected requests: ${[...statuses]}`);
    total += traced.sent + sent;
  }
  assert.deepEqual(await clusterState(), state);
  t.diagnostic(`${total} requests to ${PORTS.length} ports; nothing changed and nothing was read`);
}

test("a page from another loopback origin", (t) =>
  expectNoEffect(t, async (page, port) => {
    await page.goto(`http://localhost:${site.address().port}/`);
    return `http://127.0.0.1:${port}`;
  }));

test("a page whose own name leads to the node", (t) =>
  expectNoEffect(t, async (page, port) => {
    const origin = `http://${REBOUND}:${port}`;
    await page.route(`${origin}/page`, (route) => route.fulfill({ contentType: "text/html", body: "<title>x</title>" }));
    await page.goto(`${origin}/page`);
    await page.unrouteAll();
    return origin;
  }));
