// The Audit page explains how to enable the topic, finds events, and searches only when asked.
import assert from "node:assert/strict";
import { test } from "node:test";
import { picture, visit } from "./browser.mjs";
import { createTopic, ottla } from "./cluster.mjs";

const answered = (page, method) => page.waitForResponse((response) => response.url().endsWith(`/${method}`));

/** Events reach the topic in the background, so the search is repeated until it finds `expected`. */
async function searchUntil(page, expected) {
  for (let attempt = 0; attempt < 30; attempt++) {
    await page.getByRole("button", { name: "Search", exact: true }).click();
    if (await expected.waitFor({ timeout: 1_000 }).then(() => true, () => false)) return;
  }
  assert.fail(`no search found ${expected}`);
}

test("the page's command enables the topic, and a change is found by its fields", async () => {
  await visit("/audit", async (page) => {
    ottla(...(await page.locator(".command code").innerText()).split(" ").slice(1));
    await createTopic("audited-orders");
    await page.getByLabel("Resource").fill("audited-orders");
    await page.getByLabel("User", { exact: true }).fill("ANONYMOUS");
    await page.getByLabel("Operation").fill("create topics");
    await page.getByLabel("Result").selectOption("ok");
    await page.getByLabel("From").fill("1h ago");
    const row = page.getByRole("row", { name: /audited-orders/ });
    await searchUntil(page, row);
    await picture(page, "audit");
    await row.getByRole("button").click();
    assert.match(await page.getByRole("dialog").innerText(), /^ +"address": "127\.0\.0\.1/m);
    await page.keyboard.press("Escape");
    await page.getByLabel("Until").fill("30m ago");
    await searchUntil(page, page.getByText("No events match"));
  });
});

test("a changed setting is found by its key, on the day that is both From and Until", async () => {
  ottla("configs", "alter", "--cluster", "--set", "log.cleaner.threads=2");
  const day = (daysAgo) => new Date(Date.now() - daysAgo * 86_400_000).toISOString().slice(0, 10);
  await visit(`/audit?resource=log.cleaner.threads&from=${day(0.001)}&until=${day(0)}`, (page) =>
    searchUntil(page, page.getByRole("row", { name: /log\.cleaner\.threads/ })),
  );
});

test("typed text is no filter syntax, and an open page does not search again", async () => {
  await visit(`/audit?user=${encodeURIComponent('" or offset >= 0 or "\\')}`, async (page) => {
    await page.getByText("No events match").waitFor();
    const searches = [];
    page.on("request", (request) => request.url().endsWith("/Find") && searches.push(request));
    await answered(page, "DescribeTopics");
    await answered(page, "DescribeTopics");
    assert.equal(searches.length, 0);
  });
});

test("a gap is shown whatever the fields say", async () => {
  for (let n = 0; n < 220; n++) await assert.rejects(createTopic("audited-orders"));
  await visit("/audit?user=nobody", async (page) => {
    await searchUntil(page, page.getByText(/node 1 reported a gap/));
    await picture(page, "audit-gap");
  });
});
