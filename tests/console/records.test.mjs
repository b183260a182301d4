// Bytes of strangers stay text, exactly; one record is found among many.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { before, test } from "node:test";
import { picture, visit } from "./browser.mjs";
import { base64, call, createTopic, produceLines } from "./cluster.mjs";

const HOSTILE = "<img src=x onerror=alert(1)><script>alert(2)</script>";
const NUMBER = '{"id":9007199254740993,"price":4.10}';
const LARGE = 60 * 1024 * 1024;

before(async () => {
  await createTopic("strange", 1, { "max.message.bytes": String(LARGE + 1024) });
  await call("Produce", {
    topic: "strange",
    records: [
      { key: base64("markup"), value: base64(HOSTILE), headers: [{ key: HOSTILE, value: base64(HOSTILE) }] },
      { key: base64("number"), value: base64(NUMBER) },
      { key: base64("tombstone") },
      { key: base64("nothing"), value: "" },
      { key: base64("byte"), value: base64([0xff]) },
      { key: base64("direction\u202Egnp.exe"), value: base64("null") },
    ],
  });
});

test("markup, numbers, null, empty and bytes are shown as what they are", async () => {
  await visit("/topics/strange", async (page) => {
    const row = (key) => page.getByRole("row").filter({ hasText: key });
    await row("markup").getByText(HOSTILE).waitFor();
    assert.equal(await page.locator("main img, main script").count(), 0);
    assert.match(await row("number").innerText(), /9007199254740993/);
    assert.equal(await row("tombstone").locator(".badge").innerText(), "null");
    assert.equal(await row("nothing").locator(".badge").innerText(), "empty");
    assert.match(await row("byte").innerText(), /hex\s*ff/);
    assert.match(await row("direction").innerText(), /\\u202Egnp\.exe/);
    assert.equal(await row("direction").locator(".badge").count(), 0, "the text null is no null");
    await picture(page, "strange");

    await row("number").getByRole("link").click();
    await page.getByRole("complementary", { name: "Record" }).getByText('"price"').waitFor();
    const shown = await page.getByRole("region", { name: "Value" }).innerText();
    assert.equal(shown, '{\n  "id": 9007199254740993,\n  "price": 4.10\n}');
  });
});

test("a record has an address of its own", async () => {
  await visit("/topics/strange/records/0/0", async (page) => {
    await page.getByRole("region", { name: "Value" }).getByText(HOSTILE).waitFor();
    await page.getByRole("rowheader", { name: HOSTILE }).waitFor();
    assert.equal(await page.locator("main img, main script").count(), 0);
  });
});

test("a record of 60 MiB is shown in part, and had whole", async () => {
  const chunk = "x".repeat(1024 * 1024);
  const lines = Array.from({ length: LARGE / chunk.length }, () => chunk);
  await produceLines("strange", [...lines, "\n"], "--property", `message.max.bytes=${LARGE + 4096}`);
  await visit("/topics/strange/records/0/6", async (page) => {
    await page.getByText("The first 1.0 MiB are shown").waitFor();
    const download = page.waitForEvent("download");
    await page.getByRole("link", { name: "Download" }).click();
    const file = await download;
    assert.match(file.suggestedFilename(), /^strange-0-6/);
    assert.equal((await readFile(await file.path())).length, LARGE);
  });
});

test("one record is found among many", async (t) => {
  const count = Number(process.env.CONSOLE_RECORDS);
  await createTopic("many", 3);
  function* lines() {
    for (let at = 0; at < count; at += 1000) {
      yield Array.from({ length: 1000 }, (_, next) => `record ${at + next} of many\n`).join("");
    }
  }
  await produceLines("many", lines());
  const wanted = Math.floor(count / 3);
  await visit("/topics/many", async (page) => {
    await page.getByText("50 records of").waitFor();
    await page.getByRole("searchbox", { name: "Filter" }).fill(`"record ${wanted} of"`);
    const start = performance.now();
    await page.keyboard.press("Enter");
    await page.getByRole("row").filter({ hasText: `record ${wanted} of many` }).waitFor({ timeout: 120_000 });
    t.diagnostic(`found among ${count} after ${Math.round(performance.now() - start)} ms`);
    await page.getByText(", 1 found").waitFor({ timeout: 120_000 });
    await picture(page, "search");
  });
});

test("live shows what is written now", async () => {
  await visit("/topics/strange?from=live", async (page) => {
    await page.getByText("Waiting for the next record").waitFor();
    // The stream may begin behind the first of these.
    const writing = setInterval(() => {
      call("Produce", { topic: "strange", records: [{ value: base64("just now") }] }).catch(() => undefined);
    }, 200);
    await page.getByText("just now").first().waitFor().finally(() => clearInterval(writing));
  });
});

test("fields become columns, and a saved filter brings them back", async () => {
  await createTopic("events");
  const event = (status, at) => `${JSON.stringify({ version: 3, status, buyer: { id: at } })}\n`;
  await produceLines("events", ["PAID", "OPEN", "PAID"].map(event));
  await visit("/topics/events", async (page) => {
    await page.getByRole("columnheader", { name: "buyer.id" }).waitFor();
    await page.getByRole("button", { name: "Columns" }).click();
    await page.getByLabel("version").check();
    await page.getByRole("button", { name: "Done" }).click();
    await page.getByRole("searchbox").fill('json.status == "PAID"');
    await page.keyboard.press("Enter");
    await page.getByRole("button", { name: "Save this filter" }).click();
    await page.getByLabel("Name").fill("Paid");
    await page.keyboard.press("Enter");
    await page.getByRole("link", { name: "Records" }).click();
    await page.reload();
    await page.getByRole("button", { name: "Paid", exact: true }).click();
    await page.getByText(", 2 found").waitFor();
    await page.getByRole("columnheader", { name: "version" }).waitFor();
    await page.getByRole("row").nth(1).getByRole("link").click();
    await page.getByRole("button", { name: "Contents of buyer" }).click();
    assert.match(await page.getByRole("region", { name: "Value" }).innerText(), /"buyer": \{\}/);
  });
});

test("a retention is typed and shown with its unit", async () => {
  await visit("/topics/strange/settings", async (page) => {
    await page.getByRole("button", { name: "Change retention.ms" }).click();
    await page.getByRole("textbox", { name: "Value" }).fill("3d");
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByLabel("Type strange to confirm").fill("strange");
    await page.getByRole("button", { name: "Save and delete records" }).click();
    await page.getByRole("link", { name: "3d" }).waitFor();
    await page.getByText("(259200000)").waitFor();
  });
});
