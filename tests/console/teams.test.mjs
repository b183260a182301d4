// The console of a shared cluster, for its administrator and for people with few rights and long names.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import * as cluster from "./team_cluster.mjs";

const { assertUsable, picture, visit } = await import("./browser.mjs");

const { ADMIN } = cluster;
const PREFIX = "payments.card-authorizations.eu-central.";
const TOPIC = `${PREFIX}declined-by-the-issuing-bank.v2`;
const ALICE = cluster.person(
  "AAAAAAAAAAAAAAAAAAAAAIkzqFVrSaSaFHy782bbtaQ-7c9e6679-7425-40de-944b-e07fc1f90ae7",
  "Alice Wolfeschlegelsteinhausen-Bergerdorff",
);
const NEWCOMER = cluster.person("0f8fad5b-d9cb-469f-a165-70867728950e", "Noor");
const WIDTHS = [1280, 800, 360];

before(async () => {
  cluster.start();
  cluster.ottla("configs", "alter", "--cluster", "--set", "ottla.audit.topic.enable=true");
  cluster.allow(ALICE, ["all"], "topic", PREFIX);
  cluster.allow(ALICE, ["read"], "group", PREFIX);
  await cluster.createTopic(TOPIC, "declined");
  await cluster.createTopic("shipping.labels");
});
after(cluster.stop);

const links = (page, name) => page.getByRole("navigation", { name, exact: true }).getByRole("link").allInnerTexts();
const link = (page, name) => page.getByRole("link", { name, exact: true });
const isCut = (locator) => locator.evaluate((element) => element.scrollWidth > element.clientWidth);

test("the header names the cluster, and groups the operators' pages", async () => {
  for (const width of WIDTHS) {
    const check = async (page) => {
      await page.getByRole("banner").getByText(cluster.CLUSTER_NAME).waitFor();
      await link(page, "Security").waitFor();
      await link(page, "Cluster").click();
      await link(page, "Transactions").click();
      await page.getByText("There are no transactional producers").waitFor();
      assert.equal(String(await links(page, "Pages")), "Overview,Topics,Search,Groups,Schemas,Connect,Cluster,Security");
      assert.equal(String(await links(page, "Cluster")), "Nodes,Clients,Transactions,Mirrors & tiering,Settings");
      await page.waitForFunction((title) => document.title === title, `Transactions · ${cluster.CLUSTER_NAME} · Ottla`);
      await assertUsable(page, `teams-sections-${width}`);
    };
    await visit("/", check, { user: ADMIN, width });
  }
});

test("empty pages neither claim that nothing exists nor suggest what is denied", async () => {
  const check = async (page) => {
    await page.getByText("Your ACLs cover no existing topic").waitFor();
    for (const kind of ["Topic", "Group", "Schema"]) {
      await link(page, `${kind}s`).click();
      await page.getByRole("heading", { name: `${kind}s`, exact: true }).waitFor();
      await page.getByText(`Your ACLs cover no existing ${kind.toLowerCase()}`).waitFor();
      assert.doesNotMatch(await page.getByRole("main").innerText(), /Create (a|one)|Register|kcat/);
      await assertUsable(page, `teams-empty-${kind}`);
    }
    assert.equal(String(await links(page, "Pages")), "Overview,Topics,Search,Groups,Schemas");
    await link(page, "Your account").click();
    await page.getByText("No ACL gives you a right").waitFor();
  };
  await visit("/", check, { user: NEWCOMER });
});

test("a long principal hides no resource, and long names are complete", async () => {
  for (const width of WIDTHS) {
    const acls = async (page) => {
      const resource = page.getByRole("cell", { name: `topic ${PREFIX}` }).first();
      assert.equal(await isCut(resource), false);
      assert.ok((await resource.boundingBox()).width > 150);
      await assertUsable(page, `teams-access-${width}`);
    };
    await visit("/access", acls, { user: ADMIN, width });
    const topics = async (page) => {
      assert.equal(await isCut(page.getByRole("rowheader", { name: TOPIC })), false);
      await assertUsable(page, `teams-overview-${width}`);
      await link(page, TOPIC).click();
      await page.getByText("declined", { exact: true }).waitFor();
      await assertUsable(page, `teams-topic-${width}`);
    };
    await visit("/", topics, { user: ALICE, width });
  }
});

test("a list of ACLs that is too long to wrap shares its width, and has cut names in tooltips", async () => {
  const topics = Array.from({ length: 180 }, (_, team) => ["--topic", `team-${team}.card-authorizations`]);
  cluster.ottla("acls", "add", "--principal", `User:${ALICE.sub}`, "--operation", "read", ...topics.flat());
  for (const width of [1280, 360]) {
    const check = async (page) => {
      assert.equal(await isCut(page.getByRole("cell", { name: /^topic team-0\./ })), false);
      const principal = page.getByRole("rowheader").first();
      await principal.hover();
      assert.equal(await principal.getAttribute("title"), `User:${ALICE.sub}`);
      await picture(page, `teams-many-acls-${width}`);
    };
    await visit("/access?q=team-", check, { user: ADMIN, width });
  }
});

test("the header, the account and the audit events have the name and the mechanism beside the principal", async () => {
  await cluster.callAs(ALICE, "AdminCreateTopics", { topics: [{ name: `${PREFIX}audited`, replicationFactor: 1 }] });
  const showsAlice = async (place) => {
    for (const text of [ALICE.name, ALICE.sub, "OAUTHBEARER"]) await place.getByText(text).first().waitFor();
  };
  for (const width of WIDTHS) {
    const account = async (page) => {
      await showsAlice(page.getByRole("banner"));
      await showsAlice(page.getByRole("main"));
      await assertUsable(page, `teams-account-${width}`);
    };
    await visit("/account", account, { user: ALICE, width });
    const audit = async (page) => {
      const row = page.getByRole("row", { name: `${PREFIX}audited` });
      // Events reach the topic in the background.
      for (let attempt = 0; attempt < 30 && !(await row.isVisible()); attempt++) {
        await page.getByRole("button", { name: "Search", exact: true }).click();
        await row.waitFor({ timeout: 1_000 }).catch(() => undefined);
      }
      await showsAlice(row);
      await assertUsable(page, `teams-audit-${width}`);
    };
    await visit("/audit?user=Wolfeschlegel", audit, { user: ADMIN, width });
  }
});

test("a policy's rejection appears in the form that caused it, which keeps its input", async () => {
  const config = { "partitions.max": 10, "max.retention.ms": 30 * 86_400_000 };
  writeFileSync(`${cluster.work}/policy.yaml`, JSON.stringify({ policies: [{ prefix: PREFIX, config }] }));
  cluster.ottla("apply", "-f", `${cluster.work}/policy.yaml`);
  const check = async (page) => {
    const dialog = page.getByRole("dialog");
    const press = (name) => dialog.getByRole("button", { name, exact: true }).click();
    /** Enters a value that the policy rejects, and then one that it allows. */
    const correct = async (label, [rejected, allowed], button, key) => {
      const field = dialog.getByLabel(label, { exact: true });
      await field.fill(rejected);
      // A setting is checked while it is typed.
      if (button !== "Save") await press(button);
      const message = await dialog.getByRole("alert").innerText();
      for (const text of ["would violate a topic policy", PREFIX, key]) assert.ok(message.includes(text), message);
      assert.equal(await field.inputValue(), rejected);
      await picture(page, `teams-policy-${button}`);
      await field.fill(allowed);
      await press(button);
      await dialog.waitFor({ state: "detached" });
    };
    await dialog.getByLabel("Name", { exact: true }).fill(`${PREFIX}refunds`);
    await correct("Partitions", ["3000", "2"], "Create", "partitions");
    await link(page, "Partitions").click();
    await page.getByRole("button", { name: "Add partitions…" }).click();
    await correct("Total number of partitions", ["50", "3"], "Add", "partitions");
    await link(page, "Settings").click();
    await page.getByRole("button", { name: "Change retention.ms" }).click();
    await correct("Value", ["90d", "14d"], "Save", "retention.ms");
  };
  await visit("/topics?new=1", check, { user: ALICE, faults: true });
});
