// What a reset shows beforehand is what happens.
import assert from "node:assert/strict";
import { before, test } from "node:test";
import { picture, visit } from "./browser.mjs";
import { base64, call, createTopic, ottla } from "./cluster.mjs";

const GROUP = "ship\u202Eping";

before(async () => {
  await createTopic("parcels", 3);
  // A group has a cause only once its records are overdue.
  const timestampMs = String(Date.now() - 60_000);
  const records = [0, 1, 2].flatMap((partition) =>
    Array.from({ length: 20 }, (_, at) => ({ partition, timestampMs, value: base64(`parcel ${at}`) })),
  );
  await call("Produce", { topic: "parcels", records });
  const offsets = [0, 1, 2].map((partition) => ({ topic: "parcels", partition, offset: String(10 + partition) }));
  await call("Commit", { groupId: GROUP, offsets });
});

/** The cells of the table of this name, row by row. */
async function cells(page, name) {
  const table = page.getByRole("table", { name });
  await table.waitFor();
  return table
    .locator("tbody tr")
    .evaluateAll((rows) => rows.map((row) => [...row.children].map((cell) => cell.textContent)));
}

test("offsets are reset as the preview said", async () => {
  await visit("/groups", async (page) => {
    await page.getByRole("link", { name: "ship\\u202Eping" }).click();
    await page.getByRole("link", { name: "Reset offsets" }).click();
    await page.getByLabel("Shift by a number of records").check();
    await page.getByLabel("Records (negative to rewind)").fill("-4");
    await page.getByRole("button", { name: "Preview" }).click();
    const planned = await cells(page, "Planned offsets");
    assert.deepEqual(planned, [
      ["parcels 0", "10", "6", "replays 4"],
      ["parcels 1", "11", "7", "replays 4"],
      ["parcels 2", "12", "8", "replays 4"],
    ]);
    const told = ottla("groups", "reset-offsets", GROUP, "--shift-by", "-4");
    for (const [, before_, after] of planned) assert.match(told, new RegExp(`\\b${before_}\\b.*\\b${after}\\b`));
    await picture(page, "reset");
    await page.getByRole("button", { name: "Apply these offsets" }).click();
    assert.deepEqual(await cells(page, "Applied offsets"), planned);
  });
  const { offsets } = await call("Committed", { groupId: GROUP });
  assert.deepEqual(offsets.map(({ offset }) => offset).sort(), ["6", "7", "8"]);
});

test("a group's page names the cause of its lag, and skips one record", async () => {
  await call("Commit", { groupId: "sorting", offsets: [{ topic: "parcels", partition: 1, offset: "4" }] });
  await visit("/groups/sorting", async (page) => {
    await page.getByRole("heading", { name: "Likely cause: no member" }).waitFor();
    await page.getByRole("button", { name: "Skip a record of parcels 1" }).click();
    await page.getByRole("dialog").getByText("parcel 4").waitFor();
    await page.getByRole("button", { name: "Skip offset 4" }).click();
    await page.getByText("Skipped offset 4").waitFor();
  });
  const { offsets } = await call("Committed", { groupId: "sorting" });
  assert.equal(offsets[0].offset, "5");
});

test("a group's page counts expired records, and deletes the offsets in one topic", async () => {
  await createTopic("letters", 1);
  await call("Produce", { topic: "letters", records: ["a", "b", "c"].map((text) => ({ value: base64(text) })) });
  const offsets = ["letters", "parcels"].map((topic) => ({ topic, partition: 0, offset: "0" }));
  await call("Commit", { groupId: "post", offsets });
  ottla("topics", "delete-records", "letters", "--all", "--yes");
  await call("DescribeGroupLag", { groupId: "post", refresh: true });
  await visit("/groups/post", async (page) => {
    await page.getByText("deleted 3 records of letters").waitFor();
    await picture(page, "unprocessed");
    await page.getByRole("button", { name: "Delete offsets in letters" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Delete", exact: true }).click();
    await page.getByText("Deleted the offsets in letters").waitFor();
  });
  const left = await call("Committed", { groupId: "post" });
  assert.equal(left.offsets.map(({ topic }) => topic).join(), "parcels");
});
