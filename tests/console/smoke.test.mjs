// The console loads in a browser, lists a topic and shows its record.
import { test } from "node:test";
import { visit } from "./browser.mjs";
import { createTopic, produceLines } from "./cluster.mjs";

test("the overview leads to a topic and its records", async () => {
  await createTopic("smoke");
  await produceLines("smoke", ["hello from the smoke test\n"]);
  await visit("/", async (page) => {
    await page.getByRole("link", { name: /^smoke / }).click();
    await page.getByRole("heading", { name: "smoke" }).waitFor();
  });
  await visit("/topics/smoke/records", (page) => page.getByText("hello from the smoke test").first().waitFor());
});
