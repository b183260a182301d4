// Everything without a mouse: a topic is found, made, written to, read, deleted and restored.
import assert from "node:assert/strict";
import { test } from "node:test";
import { visit } from "./browser.mjs";

/** Presses Tab, or another key, until something with this name has the focus. */
async function tabTo(page, name, key = "Tab") {
  for (let step = 0; step < 60; step++) {
    await page.keyboard.press(key);
    const focused = await page.evaluate(() => {
      const element = document.activeElement;
      return element?.getAttribute("aria-label") ?? element?.labels?.[0]?.textContent ?? element?.textContent ?? "";
    });
    if (focused.includes(name)) return;
  }
  assert.fail(`no way to "${name}" by ${key}`);
}

test("a topic's whole life by keys alone", async () => {
  await visit("/", async (page) => {
    const heading = page.getByRole("heading", { level: 1 });
    await heading.waitFor();
    await page.keyboard.press("g");
    await page.keyboard.press("t");
    await heading.getByText("Topics").waitFor();

    await tabTo(page, "Create a topic");
    await page.keyboard.press("Enter");
    await page.getByRole("dialog").waitFor();
    await page.keyboard.type("by-keys");
    await page.keyboard.press("Enter");
    await heading.getByText("by-keys").waitFor();

    await tabTo(page, "Produce");
    await page.keyboard.press("Enter");
    await page.getByText("Add a header").waitFor();
    await tabTo(page, "Value");
    await page.keyboard.type("written by keys");
    await tabTo(page, "Produce the record");
    await page.keyboard.press("Enter");
    await page.getByText(/partition 0, offset 0/).waitFor();

    await page.keyboard.press("Control+k");
    await page.getByRole("combobox", { name: "A topic, a group or a page" }).waitFor();
    await page.keyboard.type("by-k");
    await page.getByRole("option", { name: "topic by-keys" }).waitFor();
    await page.keyboard.press("Enter");
    await page.getByText("written by keys").waitFor();
    await page.keyboard.press("/");
    await page.keyboard.type('"nothing like this"');
    await page.keyboard.press("Enter");
    await page.getByText("No matching records").waitFor();

    await tabTo(page, "Delete…", "Shift+Tab");
    await page.keyboard.press("Enter");
    await page.getByRole("dialog").waitFor();
    await page.keyboard.type("by-keys");
    await page.keyboard.press("Enter");
    await heading.getByText("Topics").waitFor();
    await page.getByText("Deleted topic by-keys").waitFor();

    await page.getByRole("row", { name: "by-keys" }).getByRole("button", { name: "Restore…" }).press("Enter");
    await page.getByRole("dialog").getByRole("button", { name: "Restore", exact: true }).press("Enter");
    await page.getByRole("link", { name: "by-keys" }).waitFor();
  });
});

test("single keys can be switched off", async () => {
  await visit("/", async (page) => {
    await page.getByRole("heading", { level: 1 }).waitFor();
    await page.keyboard.press("?");
    await page.getByLabel("Enable single-key shortcuts").waitFor();
    await page.keyboard.press("Space");
    await page.keyboard.press("Escape");
    await page.getByRole("dialog").waitFor({ state: "detached" });
    await page.keyboard.press("?");
    await page.keyboard.press("Control+k");
    await page.getByRole("combobox", { name: "A topic, a group or a page" }).waitFor();
    assert.equal(await page.getByRole("dialog").count(), 1, "? does nothing any more");
  });
});
