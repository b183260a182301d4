// Single sign-on with a real provider and three brokers behind a round-robin proxy. It starts its own cluster.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, before, test } from "node:test";
import { chromium } from "playwright-core";
import { startProvider } from "./provider.mjs";
import { startProxy } from "./proxy.mjs";
import * as cluster from "./sign_in_cluster.mjs";

const SHORT_LIFETIME = 5;
const proxy = await startProxy(cluster.ports);
const provider = await startProvider({ redirects: [proxy.address] });
const defaults = { ...provider.settings };
/** Every address that the browser requested or displayed. */
const addresses = [];
let browser;

before(async () => {
  await cluster.start(provider);
  const args = ["--disable-gpu", "--no-proxy-server", "--host-resolver-rules=MAP console.example 127.0.0.1"];
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
});

after(async () => {
  await browser?.close();
  proxy.close();
  provider.close();
  await cluster.stop();
});

async function picture(page, name) {
  if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/sign-in-${name}.png` });
}

/** Opens a page in a new browser profile, and gives the provider these settings. */
async function newPage(t, settings = {}, options = {}) {
  Object.assign(provider.settings, defaults, settings);
  const context = await browser.newContext(options);
  const errors = [];
  context.on("weberror", (error) => errors.push(error.error().message));
  context.on("request", (request) => addresses.push(request.url()));
  context.on("page", (page) => page.on("framenavigated", (frame) => addresses.push(frame.url())));
  t.after(async () => {
    await context.close();
    assert.deepEqual(errors, []);
  });
  return context.newPage();
}

const button = (page, name) => page.getByRole("button", { name, exact: true });
const link = (page, name) => page.getByRole("link", { name, exact: true });
const showsUser = (page, user) => page.getByRole("banner").getByText(user, { exact: true }).waitFor();
const showsError = (page, text) => page.getByRole("alert").getByText(text).waitFor();
const authorizations = () => addresses.filter((address) => address.startsWith(`${provider.issuer}/auth?`));

async function begin(page, address = proxy.address) {
  await page.goto(address);
  await button(page, /^Sign in with/).click();
}

async function logIn(page, user) {
  await page.getByLabel("User").fill(user);
  await button(page, "Continue").click();
}

async function signIn(page, user, hash = "#/topics") {
  await begin(page, proxy.address + hash);
  await logIn(page, user);
  await showsUser(page, user);
}

/** Waits until the brokers reject an access token, and returns their reason. */
async function rejectionOf(token) {
  const signal = AbortSignal.timeout(60_000);
  for (;;) {
    const headers = { Authorization: `Bearer ${token}` };
    const response = await fetch(`${proxy.address}api/session`, { headers, signal });
    const text = await response.text();
    if (response.status === 401) return text;
    await new Promise((resolve) => setTimeout(resolve, 200));
  }
}

function postToProvider(path, fields) {
  const body = new URLSearchParams({ client_id: provider.clientId, ...fields });
  return fetch(provider.issuer + path, { method: "POST", body });
}

test("two users see the topics of their own groups, through every broker", async (t) => {
  for (const [user, own, other] of [
    ["alice", "payments", "shipping"],
    ["bob", "shipping", "payments"],
  ]) {
    const page = await newPage(t);
    await signIn(page, user);
    await link(page, `${own}-events`).waitFor();
    assert.equal(await link(page, `${other}-events`).count(), 0);
    await picture(page, user);
  }
  assert.equal(proxy.used.size, 3);
});

test("the account page shows the user's groups and rights, or that the groups are unknown", async (t) => {
  const page = await newPage(t, { claims: { groups: ["payments", "<b>staff</b>"] } });
  await signIn(page, "alice");
  await link(page, "alice").click();
  for (const text of ["<b>staff</b>", "Group:payments"]) await page.getByText(text, { exact: true }).waitFor();
  assert.equal(await page.getByText("shipping").count(), 0);
  await picture(page, "account");

  const withoutClaim = await newPage(t, { claims: { groups: undefined } });
  await signIn(withoutClaim, "alice", "#/account");
  await withoutClaim.getByText("Your groups are unknown").waitFor();
  await withoutClaim.getByText("No ACL gives you a right").waitFor();
  await picture(withoutClaim, "unknown-groups");
});

test("the top bar has one row at 1280 px, with every page and a long user name", async (t) => {
  const page = await newPage(t, { claims: { sub: "admin" } }, { viewport: { width: 1280, height: 720 } });
  await begin(page, `${proxy.address}#/topics`);
  await logIn(page, "admin");
  await showsUser(page, "admin");
  await link(page, "Security").waitFor();
  await link(page, "admin").evaluate((name) => name.append(".with.a.long.name@subsidiary.example.com"));
  await picture(page, "bar");
  assert.equal((await page.getByRole("banner").boundingBox()).height, 48);
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= 1280));
});

test("a deep link survives the sign-in and a reload, and downloads and the registry get the token", async (t) => {
  const page = await newPage(t);
  const hash = "#/topics/payments-events/records/0/0?from=oldest";
  await signIn(page, "alice", hash);
  assert.equal(page.url(), proxy.address + hash);
  const earlier = authorizations().length;
  await page.reload();
  const [file] = await Promise.all([page.waitForEvent("download"), link(page, "Download").click()]);
  assert.match(file.suggestedFilename(), /^payments-events-0-0/);
  assert.equal(await readFile(await file.path(), "utf8"), "first of payments");
  assert.equal(authorizations().length, earlier);
  const stored = await page.evaluate(() => JSON.stringify([localStorage, sessionStorage]));
  assert.ok(!stored.includes(provider.issued.at(-1).refresh_token), "an open page keeps tokens only in memory");
  const [response] = await Promise.all([page.waitForResponse(/\/(subjects|schemas)/), link(page, "Schemas").click()]);
  assert.equal(response.status(), 200);
});

test("renewals keep a half-filled form, in two tabs", async (t) => {
  const page = await newPage(t, { seconds: SHORT_LIFETIME });
  await signIn(page, "alice", "#/topics?new=1");
  await page.getByLabel("Name", { exact: true }).fill("payments-renewed");
  const second = await page.context().newPage();
  await second.goto(`${proxy.address}#/topics`, { waitUntil: "commit" });
  await showsUser(second, "alice");
  assert.match(await rejectionOf(provider.issued.at(-1).access_token), /expired/);
  provider.settings.seconds = defaults.seconds;
  await rejectionOf(provider.issued.findLast((tokens) => tokens.expires_in === SHORT_LIFETIME).access_token);
  await picture(page, "renewed");
  await button(page, "Create").click();
  await link(second, "payments-renewed").waitFor();
});

for (const cause of ["missing", "revoked"]) {
  test(`with a ${cause} refresh token, a second window signs in and the form stays`, async (t) => {
    const page = await newPage(t, { seconds: SHORT_LIFETIME, refreshTokens: cause !== "missing" });
    await signIn(page, "alice", "#/topics?new=1");
    await page.getByLabel("Name", { exact: true }).fill(`payments-${cause}`);
    if (cause === "revoked") await postToProvider("/token/revocation", { token: provider.issued.at(-1).refresh_token });
    await button(page, "Sign in again").waitFor();
    await picture(page, "again");
    const dialog = page.getByRole("dialog", { name: "Your sign-in has expired" });
    await button(dialog, "Close").click();
    await button(page, "Create").click();
    await dialog.waitFor();
    provider.settings.seconds = defaults.seconds;
    await page.context().clearCookies();
    const [popup] = await Promise.all([page.context().waitForEvent("page"), button(page, "Sign in again").click()]);
    await logIn(popup, "alice");
    await button(page, "Sign in again").waitFor({ state: "detached" });
    await button(page, "Create").click();
    await page.getByText(`Created topic payments-${cause}`).waitFor();
  });
}

test("the live view misses and repeats no record when its token expires", async (t) => {
  const page = await newPage(t, { seconds: SHORT_LIFETIME });
  const opened = page.waitForResponse((response) => response.url().endsWith("/Fetch") && response.ok());
  await signIn(page, "alice", "#/topics/payments-events?from=live");
  await opened;
  await cluster.produce("payments-events", 0, "before the expiry");
  await page.getByText("before the expiry").waitFor();
  const writeFirst = async (route) => {
    await cluster.produce("payments-events", 1, "between two streams");
    await route.continue();
  };
  await page.route("**/Fetch", writeFirst, { times: 1 });
  await page.getByText("between two streams").waitFor();
  await page.getByText("2 records since this page opened").waitFor();
});

test("a search continues with its remaining ranges when its token expires", async (t) => {
  const page = await newPage(t);
  const remaining = [{ topic: "shipping-events", ranges: [{ partition: 0, fromOffset: "0", untilOffset: "1" }] }];
  const counts = { scanned: "0", total: "1", scannedBytes: "0", found: "0", omissions: [], notes: [], topics: 1 };
  const body = [
    { records: [], progress: { ...counts, remaining, end: "SEARCHING" } },
    { error: { status: "UNAUTHENTICATED" } },
  ]
    .map((line) => JSON.stringify(line))
    .join("\n");
  // A real search of this topic ends too soon, so the first response is made here.
  await page.route("**/Find", (route) =>
    route.request().postDataJSON().ranges ? route.continue() : route.fulfill({ body }),
  );
  await signIn(page, "bob", "#/topics/shipping-events/records");
  await page.getByText("first of shipping").waitFor();
});

test("a sign-out ends every tab, revokes the refresh token, and lets another user sign in", async (t) => {
  const page = await newPage(t);
  await signIn(page, "alice");
  const second = await page.context().newPage();
  await second.goto(proxy.address, { waitUntil: "commit" });
  await showsUser(second, "alice");
  const revocations = [page, second].map((tab) => tab.waitForResponse(/revocation/));
  await Promise.all([...revocations, button(page, "Sign out").click()]);
  for (const tab of [page, second]) await tab.getByRole("heading", { name: "You have signed out" }).waitFor();
  await picture(page, "signed-out");
  const { refresh_token } = provider.issued.at(-1);
  const response = await postToProvider("/token", { grant_type: "refresh_token", refresh_token });
  assert.equal((await response.json()).error, "invalid_grant");
  await page.reload();
  await button(page, /^Sign in with/).click();
  await logIn(page, "bob");
  await link(page, "shipping-events").waitFor();
});

for (const [cause, settings] of Object.entries({
  audience: { audience: "another-application" },
  issuer: { claims: { iss: "https://another.example" } },
  expired: { claims: { iat: 1_000, exp: 2_000 } },
})) {
  test(`a refused token names its cause, and does not redirect again: ${cause}`, async (t) => {
    const page = await newPage(t, settings);
    const earlier = authorizations().length;
    await begin(page);
    await logIn(page, "alice");
    await showsError(page, cause);
    await picture(page, cause);
    assert.equal(page.url(), proxy.address);
    assert.equal(authorizations().length, earlier + 1);
  });
}

for (const [name, parameters, message] of [
  ["a wrong state", { code: "any", state: "another" }, "state does not belong"],
  ["a wrong issuer", { code: "any", iss: "https://another.example" }, '"iss" (issuer)'],
  ["an error", { error: "access_denied", error_description: "<b>Not assigned</b>" }, "<b>Not assigned</b>"],
]) {
  test(`a response with ${name} is refused`, async (t) => {
    const page = await newPage(t);
    await begin(page);
    await page.getByLabel("User").waitFor();
    const state = new URL(authorizations().at(-1)).searchParams.get("state");
    const earlier = addresses.length;
    await page.goto(`${proxy.address}?${new URLSearchParams({ state, iss: provider.issuer, ...parameters })}`);
    await showsError(page, message);
    assert.ok(!addresses.slice(earlier).includes(`${provider.issuer}/token`));
  });
}

test("an unregistered redirect address is refused, and the console names the address to register", async (t) => {
  const page = await newPage(t);
  const address = `http://127.0.0.1:${cluster.ports[0]}/`;
  await begin(page, address);
  await page.getByText("invalid_redirect_uri").waitFor();
  await page.goBack();
  await showsError(page, `redirect address ${address}`);
  await picture(page, "redirect-address");
});

test("a link cannot choose another site as its return address", async (t) => {
  const page = await newPage(t);
  const other = provider.issuer.replace("http:", "");
  await signIn(page, "alice", `?redirect_uri=${other}#${other}`);
  assert.equal(page.url(), `${proxy.address}#${other}`);
});

test("a provider that does not allow the console's origin is named", async (t) => {
  const page = await newPage(t, { cors: false });
  await begin(page);
  await logIn(page, "alice");
  await showsError(page, "(CORS)");
});

test("an insecure origin is named", async (t) => {
  const page = await newPage(t);
  await begin(page, proxy.address.replace("127.0.0.1", "console.example"));
  await showsError(page, "not a secure origin");
});

test("a password still works", async (t) => {
  const page = await newPage(t, {}, { httpCredentials: cluster.ADMIN });
  await page.goto(`${proxy.address}#/topics`);
  await button(page, "Use a password").click();
  await showsUser(page, "admin");
  await link(page, "shipping-events").waitFor();
});

test("behind a proxy that adds a token, no sign-in is offered", async (t) => {
  await signIn(await newPage(t), "bob");
  const adding = await startProxy(cluster.ports, { authorization: `Bearer ${provider.issued.at(-1).access_token}` });
  t.after(adding.close);
  const page = await newPage(t);
  await page.goto(adding.address);
  await showsUser(page, "bob");
  assert.equal(await button(page, "Sign out").count(), 0);
});

test("a killed broker signs nobody out", async (t) => {
  const page = await newPage(t);
  await signIn(page, "alice");
  await link(page, "payments-events").waitFor();
  const earlier = authorizations().length;
  cluster.kill(2);
  await link(page, "payments-events").click();
  await page.getByText("first of payments").waitFor();
  await picture(page, "broker-killed");
  assert.equal(authorizations().length, earlier);
});

test("no token is in an address or in a node's log", () => {
  const tokens = provider.issued.flatMap((each) => [each.access_token, each.refresh_token, each.id_token]);
  const places = { addresses: addresses.join("\n"), logs: cluster.logs() };
  assert.ok(tokens.length > 0 && places.addresses.includes("code=") && places.logs.includes("alice"));
  for (const part of tokens.filter(Boolean).flatMap((token) => token.split("."))) {
    for (const [name, text] of Object.entries(places)) assert.ok(!text.includes(part), `a token is in the ${name}`);
  }
});
