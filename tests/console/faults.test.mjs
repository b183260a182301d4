// A leader dies while one looks: the page names it, and goes on.
import assert from "node:assert/strict";
import { before, test } from "node:test";
import { picture, visit } from "./browser.mjs";
import { address, call, createTopic, kill } from "./cluster.mjs";

const SOON_MS = 5_000;
let victim;

before(async () => {
  await createTopic("watched", 6);
  const { topics } = await call("DescribeTopics", { names: ["watched"] });
  victim = topics[0].partitions.map(({ leader }) => leader).find((leader) => leader !== 1);
});

test("a leader that dies is named within five seconds", async (t) => {
  await visit("/", async (page) => {
    await page.getByRole("link", { name: "watched 6 partitions: all in sync" }).waitFor();
    const start = performance.now();
    kill(victim);
    const mentions = page.getByRole("main").getByText(new RegExp(`broker ${victim}\\b`, "i"));
    // A machine with little free space has a warning for each broker already.
    await mentions.filter({ hasNotText: /% free|Largest topic/ }).first().waitFor();
    const took = performance.now() - start;
    t.diagnostic(`broker ${victim} was named after ${Math.round(took)} ms`);
    assert.ok(took < SOON_MS, `${took} ms`);
    await page.getByRole("link", { name: /^watched 6 partitions: under-replicated/ }).waitFor();
    await picture(page, "leader-killed");
  });
});

test("a page whose own broker dies says so, and where to go on", async () => {
  const own = [2, 3].find((broker) => broker !== victim);
  await visit(
    "/topics/watched/partitions",
    async (page) => {
      await page.getByRole("table").waitFor();
      kill(own);
      const other = page.getByRole("alert").getByRole("link", { name: "broker 1" });
      assert.equal(await other.getAttribute("href"), `${address(1)}#/topics/watched/partitions`);
      await page.getByRole("table").waitFor();
    },
    { broker: own, faults: true },
  );
});
