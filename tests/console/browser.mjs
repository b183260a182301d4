// A browser with one page, and what the page did that it must not.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { after, before } from "node:test";
import { chromium } from "playwright-core";
import { address } from "./cluster.mjs";

const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
let browser;
before(async () => {
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--disable-gpu"] });
});
after(() => browser?.close());

/** Opens a page of the console, does something with it, and sees that nothing foreign was asked for and nothing failed. */
export async function visit(hash, use, { width = 1280, height = 800, theme = "light", broker = 1, faults = false, user, zone } = {}) {
  const context = await browser.newContext({ viewport: { width, height }, colorScheme: theme, acceptDownloads: true, timezoneId: zone });
  if (process.env.CONSOLE_DIST) {
    await context.route(/^http:\/\/[^/]+\/(console\/[^/]+)?$/, (route) =>
      route.fulfill({ path: `${process.env.CONSOLE_DIST}/${route.request().url().split("/").at(-1) || "index.html"}` }),
    );
  }
  if (user) await context.setExtraHTTPHeaders({ authorization: user.authorization });
  const page = await context.newPage();
  const foreign = [];
  const errors = [];
  page.on("request", (request) => {
    if (!request.url().startsWith(address(broker))) foreign.push(request.url());
  });
  page.on("pageerror", (error) => errors.push(error.message));
  page.on("console", (message) => {
    // A topic's page may ask for its clients once more while the topic is being deleted.
    const isLatePoll = message.text().includes("404") && message.location().url.endsWith("/ListClients");
    if (message.type() === "error" && !isLatePoll) errors.push(message.text());
  });
  page.on("dialog", (dialog) => {
    errors.push(`a dialog: ${dialog.message()}`);
    return dialog.dismiss();
  });
  try {
    await page.goto(`${address(broker)}#${hash}`);
    await use(page);
  } catch (error) {
    await picture(page, "failed");
    throw error;
  } finally {
    await context.close();
  }
  assert.deepEqual(foreign, [], "nothing is asked of anybody else");
  if (!faults) assert.deepEqual(errors, [], "no script has failed");
}

/** Checks that the page is accessible and fits the window, and keeps a picture of it. */
export async function assertUsable(page, name) {
  await page.evaluate(axe);
  const { violations } = await page.evaluate(() =>
    globalThis.axe.run({ runOnly: ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"] }),
  );
  const found = violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`);
  await picture(page, name);
  assert.deepEqual(found, [], `${name} has faults`);
  const tooWide = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
  assert.ok(tooWide <= 0, `${name} is ${tooWide} px too wide`);
}

/** Keeps a picture where PICTURES names a folder. */
export async function picture(page, name) {
  if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/${name}.png` });
}
