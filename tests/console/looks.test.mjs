// How much comes, how soon it is seen, and whether everybody can use it.
import assert from "node:assert/strict";
import { before, test } from "node:test";
import { assertUsable, picture, visit } from "./browser.mjs";
import { address, base64, call, createTopic } from "./cluster.mjs";

before(async () => {
  await createTopic("orders", 6);
  const records = Array.from({ length: 200 }, (_, at) => ({
    key: base64(`order-${at}`),
    value: base64(JSON.stringify({ id: at, total: 4.1 })),
    headers: [{ key: "trace-id", value: base64("4bf92f") }],
  }));
  await call("Produce", { topic: "orders", records });
  const offsets = [0, 1, 2].map((partition) => ({ topic: "orders", partition, offset: "1" }));
  await call("Commit", { groupId: "billing", offsets });
  const body = JSON.stringify({ schema: '{"type":"array","items":"string"}' });
  const headers = { "Content-Type": "application/json" };
  assert.ok((await fetch(`${address()}subjects/notes-value/versions`, { method: "POST", headers, body })).ok);
});

/** Bytes that came over the network for the page's own files, without the charts, which load after the first paint. */
const weight = (page) =>
  page.evaluate(() =>
    [...performance.getEntriesByType("navigation"), ...performance.getEntriesByType("resource")]
      .filter(({ name }) => !name.includes("/api/") && !name.includes("lag_chart"))
      .reduce((sum, entry) => sum + entry.encodedBodySize, 0),
  );

test("it is light, and seen soon", async (t) => {
  await visit("/", async (page) => {
    await page.getByText("Partition leaders").waitFor();
    const paints = await page.evaluate(() => performance.getEntriesByType("paint").map((each) => each.startTime));
    const first = await weight(page);
    t.diagnostic(`${(first / 1000).toFixed(1)} kB at first, first paint after ${Math.round(Math.max(...paints))} ms`);
    assert.ok(first > 10_000 && first < 60_000, `${first} bytes`);
    await picture(page, "overview");
  });
});

test("a page whose files are of another version loads itself again", async () => {
  await visit(
    "/",
    async (page) => {
      let loads = 0;
      page.on("request", (request) => {
        if (request.isNavigationRequest()) loads++;
      });
      await page.route(/\/console\/app-/, (route) => (loads < 2 ? route.fulfill({ status: 404 }) : route.continue()));
      await page.reload();
      await page.getByText("Partition leaders").waitFor();
      assert.equal(loads, 2);
    },
    { faults: true },
  );
});

const PAGES = {
  overview: ["/", "Partition leaders"],
  topics: ["/topics", "orders"],
  records: ["/topics/orders", "order-1"],
  record: ["/topics/orders/records/0/0", "trace-id"],
  search: ["/search?topics=ord*&q=order-1", "order-199"],
  counts: ["/topics/orders?count=partition", "distinct values"],
  "topic-clients": ["/topics/orders/clients", "in the last"],
  partitions: ["/topics/orders/partitions", "Leader epoch"],
  settings: ["/topics/orders/settings", "retention.ms"],
  produce: ["/topics/orders/produce", "Add a header"],
  groups: ["/groups", "billing"],
  group: ["/groups/billing", "orders 0"],
  reset: ["/groups/billing/reset", "Preview"],
  clients: ["/clients", "No client has pushed metrics"],
  nodes: ["/nodes", "Is it safe to restart"],
  activity: ["/topics/orders/activity", "Last hour"],
  schemas: ["/schemas", "notes-value"],
  subject: ["/schemas/notes-value", "schema id"],
  transactions: ["/transactions", "no transactional producers"],
  copies: ["/copies", "No topic is tiered"],
  "cluster-settings": ["/settings", "Retention and compaction"],
  access: ["/access", "ACLs"],
  connect: ["/connect", "No Kafka Connect cluster is configured"],
  audit: ["/audit", "The audit topic is not enabled"],
  nowhere: ["/nowhere", "Page not found"],
};

for (const theme of ["light", "dark"]) {
  for (const width of [360, 1280]) {
    test(`axe finds nothing: ${theme}, ${width} px`, async () => {
      for (const [name, [hash, text]] of Object.entries(PAGES)) {
        await visit(
          hash,
          async (page) => {
            await page.getByText(text).first().waitFor({ state: "attached" });
            await assertUsable(page, `${name}-${width}-${theme}`);
          },
          { theme, width },
        );
      }
    });
  }
}
