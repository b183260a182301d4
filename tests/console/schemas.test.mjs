// Avro records are found by a field and exported; subjects show their differences; topics, users and quotas are changed.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { before, test } from "node:test";
import { picture, visit } from "./browser.mjs";
import { address, call, createTopic, ottla, produceLines } from "./cluster.mjs";

const FIELDS = [
  { name: "id", type: "long" },
  { name: "customer", type: { type: "record", name: "Customer", fields: [{ name: "city", type: "string" }] } },
  { name: "total", type: { type: "bytes", logicalType: "decimal", precision: 9, scale: 2 } },
];
const NOTE = { name: "note", type: ["null", "string"], default: null };
const CITIES = ["Lisbon", "Oslo", "Kyoto", "Lima", "Accra"];

const schema = (fields) => JSON.stringify({ type: "record", name: "Payment", namespace: "shop", fields }, null, 2);

function payment(id) {
  const value = { id, customer: { city: CITIES[id % CITIES.length] }, total: ((id * 731) % 20_000) / 100 };
  return `${JSON.stringify({ key: id === 37 ? "=1+1" : `payment-${id}`, value })}\n`;
}

const produce = (ids) => produceLines("payments", ids.map(payment), "--input", "json", "--value-schema", "latest");

async function exported(page, format) {
  const download = page.waitForEvent("download");
  await page.getByRole("button", { name: `Export as ${format}` }).click();
  return readFile(await (await download).path(), "utf8");
}

before(async () => {
  await createTopic("payments", 3);
  for (const fields of [FIELDS, [...FIELDS, NOTE]]) {
    const response = await fetch(`${address(2)}subjects/payments-value/versions`, {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify({ schema: schema(fields) }),
    });
    assert.equal(response.status, 200, await response.text());
  }
  await produce(Array.from({ length: 200 }, (_, id) => id));
  await call("Commit", { groupId: "ledger", offsets: [{ topic: "payments", partition: 0, offset: "1" }] });
});

test("an Avro record is found by a field, and exported", async () => {
  await visit("/topics/payments", async (page) => {
    const filter = page.getByRole("searchbox", { name: "Filter" });
    await filter.fill("json.customer.city = Kyoto and json.total > 100");
    await filter.press("Enter");
    await page.getByText(/, \d+ found/).waitFor();
    await page.getByRole("row").nth(2).getByRole("link").click();
    await page.getByRole("region", { name: "Value" }).getByText('"Kyoto"').waitFor();
    await page.getByRole("link", { name: "payments-value version 2" }).waitFor();
    await picture(page, "avro-search");

    await filter.fill("json.id = 37");
    await filter.press("Enter");
    await page.getByText(", 1 found").waitFor();
    const line = await exported(page, "JSON Lines");
    assert.deepEqual(JSON.parse(line).value, { id: 37, customer: { city: "Kyoto" }, total: 70.47, note: null });
    const consumed = ottla("consume", "payments", "-o", "beginning", "--exit", "--decode", "--output", "json");
    assert.ok(consumed.includes(line), "the export has the format of ottla consume");
    assert.match(await exported(page, "CSV"), /,"'=1\+1",text,"\{""id"":37,.*",json,"","payments",committed\r\n$/);
  });
});

test("Protobuf without a schema id is typed, and found by the values that are shown", async () => {
  const proto = 'syntax = "proto3"; message A {} message Trip { int64 start_time = 1; repeated string stops = 2; }';
  await fetch(`${address(2)}subjects/travel/versions`, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ schemaType: "PROTOBUF", schema: proto }),
  });
  ottla("topics", "create", "trips", "--config", "ottla.protobuf.value.schema=travel#Trip");
  await visit("/topics/trips/produce", async (page) => {
    await page.getByText("Encoded with travel version 1").waitFor();
    await page.getByRole("group", { name: "Key" }).getByLabel("int64").check();
    await page.getByRole("textbox", { name: "Key", exact: true }).fill("1019");
    const value = '{"start_time":1798106400000,"stops":["Bern","Oslo"]}';
    await page.getByRole("textbox", { name: "Value", exact: true }).fill(value);
    await page.getByRole("button", { name: "Produce the record" }).click();
    await page.getByRole("link", { name: /offset 0/ }).click();
    await page.getByText("named by the topic").waitFor();
    const filter = page.getByRole("searchbox", { name: "Filter" });
    await filter.fill("key = 1019 json.stops[*] = Oslo json.start_time = 1798106400000 or level=error");
    await filter.press("Enter");
    await page.getByText(", 1 found").waitFor();
    await page.getByRole("note").getByText("json.level").waitFor();
    await picture(page, "protobuf-search");
    const consumed = ottla("consume", "trips", "--until", "end", "--decode", "--output", "json");
    assert.equal((await exported(page, "JSON Lines")).trim(), consumed.trim());
  });
});

test("only a time that the schema declares is shown as one, and that text finds the record", async () => {
  const fields = [
    { name: "sent_at", type: "long" },
    { name: "due", type: { type: "long", logicalType: "timestamp-millis" } },
  ];
  await createTopic("invoices", 1);
  await fetch(`${address(2)}subjects/invoices-value/versions`, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ schema: schema(fields) }),
  });
  await produceLines("invoices", ['{"sent_at":1798106400000,"due":1798192800000}\n'], "--value-schema", "latest");
  await visit("/topics/invoices", async (page) => {
    await page.getByRole("row").nth(1).getByRole("link").click();
    const time = page.locator("[data-time]");
    assert.equal(await time.textContent(), "1798192800000");
    const filter = page.getByRole("searchbox", { name: "Filter" });
    await filter.fill(`json.due = "${await time.getAttribute("data-time")}"`);
    await filter.press("Enter");
    await page.getByText(", 1 found").waitFor();
  });
});

test("live mode applies the filter to decoded records", async () => {
  await visit("/topics/payments?from=live&q=json.customer.city%20%3D%20Oslo", async (page) => {
    await page.getByText("Waiting for the next matching record").waitFor();
    // The stream may start after the first of these.
    const match = page.getByRole("row").filter({ hasText: "Oslo" }).first();
    for (let id = 1_000; !(await match.isVisible()); id += 5) {
      assert.ok(id < 1_500, "a match appears");
      await produce([id, id + 1, id + 2]);
    }
    assert.equal(await page.getByRole("row").filter({ hasText: /Lisbon|Kyoto/ }).count(), 0);
  });
});

test("a produced value is encoded with the topic's schema, or refused", async () => {
  await visit(
    "/topics/payments/produce",
    async (page) => {
      await page.getByText("Encoded with payments-value version 2 (Avro)").waitFor();
      const send = async (text) => {
        await page.getByRole("textbox", { name: "Value", exact: true }).fill(text);
        await page.getByRole("button", { name: "Produce the record" }).click();
      };
      await send('{"id":"one"}');
      await page.getByRole("alert").getByText("does not fit schema").waitFor();
      await send('{"id":9007199254740993,"customer":{"city":"Bern"},"total":4.1}');
      await page.getByRole("heading", { name: "Produced records" }).waitFor();
      const consumed = ottla("consume", "payments", "-o", "beginning", "--exit", "--decode");
      assert.ok(consumed.includes('{"id":9007199254740993,"customer":{"city":"Bern"},"total":4.10,"note":null}'));
      await page.getByRole("group", { name: "Value" }).getByLabel("text", { exact: true }).check();
      await page.getByText("not encoded: consumers that expect payments-value").waitFor();
    },
    { faults: true },
  );
});

test("a subject shows its differences, and rejects an incompatible schema", async () => {
  await visit(
    "/schemas",
    async (page) => {
      await page.getByRole("link", { name: "payments-value" }).click();
      await page.getByLabel("Differences from").selectOption("1");
      await page.getByRole("region", { name: "Differences" }).locator("ins").getByText('"note"').waitFor();
      await picture(page, "subject");
      await page.getByRole("button", { name: "New version" }).click();
      const text = page.getByRole("textbox", { name: "Schema" });
      await text.fill(schema([...FIELDS, { name: "currency", type: "string" }]));
      await page.getByRole("button", { name: "Register" }).click();
      await page.getByRole("alert").getByText("READER_FIELD_MISSING_DEFAULT_VALUE at shop.Payment.currency").waitFor();
      await picture(page, "incompatible");
      await text.fill(schema([...FIELDS, { name: "currency", type: "string", default: "EUR" }]));
      await page.getByRole("button", { name: "Register" }).click();
      await page.getByText("3 versions").waitFor();
    },
    { faults: true },
  );
});

test("users and quotas are added and removed", async () => {
  await visit("/access/users", async (page) => {
    await page.getByRole("button", { name: "Add a user" }).click();
    await page.getByLabel("Name").fill("carol");
    await page.getByLabel("Password", { exact: true }).fill("secret");
    await page.getByLabel("Repeat the password").fill("secret");
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByRole("row", { name: /carol SCRAM-SHA-256, SCRAM-SHA-512/ }).waitFor();
    await page.getByRole("button", { name: "Remove carol" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Remove" }).click();
    await page.getByText("No user has SCRAM credentials").waitFor();

    await page.getByRole("link", { name: "Quotas" }).click();
    await page.getByRole("button", { name: "Set a quota" }).click();
    await page.getByLabel("User", { exact: true }).fill("carol");
    await page.getByLabel("producer_byte_rate").fill("1000");
    await picture(page, "quota");
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByRole("button", { name: "Edit the quotas of user carol" }).click();
    await page.getByLabel("producer_byte_rate").fill("");
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("No quotas are set").waitFor();
  });
});

test("a topic shows its groups and charts, and can be emptied", async () => {
  await visit("/topics/payments/groups", async (page) => {
    await page.getByRole("link", { name: "ledger" }).waitFor({ timeout: 60_000 });
    await page.getByRole("link", { name: "Activity" }).click();
    await page.getByRole("img", { name: /Lag of all groups.*now [1-9]/ }).waitFor({ timeout: 120_000 });
    await picture(page, "activity");
    await page.getByRole("link", { name: "Records" }).click();
    await page.getByRole("button", { name: "Empty" }).click();
    await page.getByLabel("Type payments to confirm").fill("payments");
    await page.getByRole("button", { name: "Delete all records" }).click();
    await page.getByText("There are no records yet").waitFor();
  });
});
