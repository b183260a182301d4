// The console in an incident, on three brokers with ACLs. The broker decides, what is confirmed is what happens, results are
// complete, old answers are marked, and no page is a dead end. The last tests kill brokers.
import * as cluster from "./team_cluster.mjs";

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, before, describe, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import kafkajs from "kafkajs";
import { assertUsable, picture, visit } from "./browser.mjs";
import { base64, kill } from "./cluster.mjs";

const { ADMIN, ottla } = cluster;
/** May look at the cluster and its settings, but at no topic, and may change nothing. */
const OPERATOR = cluster.person("operator", "Operator");

const kafka = (clientId) =>
  new kafkajs.Kafka({
    clientId,
    brokers: [`127.0.0.1:${cluster.port}`],
    sasl: { mechanism: "plain", username: "admin", password: "secret" },
    logLevel: kafkajs.logLevel.NOTHING,
    retry: { retries: 10 },
  });

async function call(method, request) {
  const response = await cluster.callAs(ADMIN, method, request);
  assert.ok(!response.error?.message, `${method}: ${JSON.stringify(response)}`);
  return response;
}

/** Opens a page as the administrator. The browser logs every refused request, so those are no failure here. */
const open = (hash, use, options) => visit(hash, use, { user: ADMIN, faults: true, ...options });
const button = (place, name) => place.getByRole("button", { name, exact: typeof name === "string" });
const createTopic = (name, partitions = 1, configs = {}, replicationFactor = 3) =>
  call("AdminCreateTopics", { topics: [{ name, partitions, replicationFactor, configs }] });
const produce = (topic, values, more = {}) =>
  call("Produce", { topic, records: values.map((value) => ({ value: base64(value), ...more })) });
const numbered = (count, text) => Array.from({ length: count }, (_, at) => text(at));
const commit = (groupId, topic, offset) => call("Commit", { groupId, offsets: [{ topic, partition: 0, offset }] });
const committed = async (groupId) => (await call("Committed", { groupId })).offsets.map(({ offset }) => offset);
const endOf = async (topic) => (await call("AdminListOffsets", { queries: [{ topic, latest: {} }] })).answers[0].offset;

async function until(condition) {
  const deadline = Date.now() + 60_000;
  while (!(await condition())) {
    assert.ok(Date.now() < deadline, `timed out: ${condition}`);
    await pause(100);
  }
}

async function search(page, filter) {
  await page.getByRole("searchbox", { name: "Filter" }).fill(filter);
  await page.keyboard.press("Enter");
}

async function exported(page, format) {
  const download = page.waitForEvent("download", { timeout: 120_000 });
  await button(page, `Export as ${format}`).click();
  return readFile(await (await download).path(), "utf8");
}

/** Checks and pictures the page at a desktop's width and at a phone's. */
async function look(page, name) {
  await assertUsable(page, `incident-${name}`);
  await page.setViewportSize({ width: 390, height: 844 });
  await assertUsable(page, `incident-${name}-390`);
  await page.setViewportSize({ width: 1280, height: 800 });
}

async function transactional(t, transactionalId) {
  const producer = kafka(transactionalId).producer({ transactionalId, createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  t.after(() => producer.disconnect());
  await producer.connect();
  return async (topic, ...values) => {
    const transaction = await producer.transaction();
    await transaction.send({ topic, messages: values.map((value) => ({ value })) });
    return transaction;
  };
}

/** Reads a topic in a group until the test ends. Returns the list to which the values are added. */
async function consume(t, clientId, groupId, topic, autoCommit = true) {
  let isWanted = true;
  const retry = { restartOnFailure: async () => isWanted };
  const consumer = kafka(clientId).consumer({ groupId, heartbeatInterval: 300, maxWaitTimeInMs: 200, retry });
  // KafkaJS may never finish a disconnect that begins while it reconnects. Its connections then end with the cluster.
  t.after(() => {
    isWanted = false;
    consumer.disconnect().catch(() => undefined);
  });
  const seen = [];
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  await consumer.run({ autoCommit, eachMessage: async ({ message }) => void seen.push(String(message.value)) });
  return seen;
}

/** Writes dead letters as Kafka Connect does. */
function deadLetters(topic, origin, values) {
  const headers = [
    { key: "__connect.errors.topic", value: base64(origin) },
    { key: "__connect.errors.partition", value: base64("0") },
  ];
  return produce(topic, values, { headers });
}

before(async () => {
  cluster.start({ "group.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3" }, 3);
  ottla("acls", "add", "--principal", "User:operator", "--operation", "describe", "--operation", "describe-configs", "--cluster");
});
after(() => cluster.stop());

describe("the broker decides", () => {
  test("a user who may see no topic gets the true answer on a restart, and no form", async () => {
    await call("AdminCreateTopics", { topics: [{ name: "lonely", assignments: { 0: { brokerIds: [3] } } }] });
    await open(
      "/",
      async (page) => {
        await page.locator(".figures div", { hasText: "Partitions" }).getByText("1", { exact: true }).waitFor();
        await page.goto(page.url().replace(/#.*/, "#/nodes"));
        await button(page, "Broker 3").click();
        await page.getByText("No. Without broker 3, 1 partition would be offline.").waitFor();
        assert.equal(await page.getByText("lonely").count(), 0);
        await look(page, "restart");
        await page.goto(page.url().replace(/#.*/, "#/access"));
        await page.getByRole("rowheader", { name: "User:operator" }).first().waitFor();
        assert.equal(await button(page, /Add an ACL|Remove/).count(), 0);
        await page.goto(page.url().replace(/#.*/, "#/settings?q=message.max.bytes"));
        await page.getByText("It needs the ALTER_CONFIGS permission.").first().waitFor();
        assert.equal(await button(page, /^Change/).count(), 0);
      },
      { user: OPERATOR, faults: false },
    );
    assert.throws(() => ottla("brokers", "check-restart", "3"), /No\. Without broker 3, 1 partition would be offline/);
    ottla("topics", "delete", "lonely");
  });

  test("a reset of all partitions includes those without a commit, and a wrong partition is refused", async () => {
    await createTopic("parcels", 3);
    await produce("parcels", ["a", "b"], { partition: 0 });
    await commit("sorting", "parcels", "2");
    await open("/groups/sorting/reset", async (page) => {
      await page.getByLabel("Partitions").fill("99");
      await button(page, "Preview").click();
      await page.getByText("This reset cannot be applied").waitFor();
      assert.equal(await button(page, "Apply these offsets").count(), 0);
      await look(page, "reset-refused");
      await page.getByLabel("Partitions").fill("");
      await button(page, "Preview").click();
      await button(page, "Apply these offsets").click();
      await page.getByText("The offsets were reset").waitFor();
    });
    assert.deepEqual(await committed("sorting"), ["0", "0", "0"]);
  });

  test("a skip passes one record, also an aborted one", async (t) => {
    await createTopic("ledger");
    const begin = await transactional(t, "ledger-writer");
    await (await begin("ledger", "x", "y", "z")).abort();
    await (await begin("ledger", "kept")).commit();
    await commit("reader", "ledger", "0");
    await open("/groups/reader", async (page) => {
      await button(page, "Skip a record of ledger 0").click();
      await button(page, "Skip offset 4 instead").waitFor();
      await look(page, "skip");
      await button(page, "Skip offset 0").click();
      await page.getByText("Skipped offset 0").waitFor();
      await page.getByText("5 records behind").waitFor({ timeout: 5_000 });
    });
    assert.deepEqual(await committed("reader"), ["1"]);
  });

  test("names that match nobody get the command line's warning before they are saved", async () => {
    await open("/access/quotas", async (page) => {
      const dialog = page.getByRole("dialog");
      const warns = async (submit, text) => {
        await button(dialog, submit).click();
        await dialog.getByText(text).waitFor();
        await button(dialog, `${submit} anyway`).waitFor();
        await picture(page, "incident-warning");
        await button(dialog, "Cancel").click();
      };
      await button(page, "Set a quota…").click();
      await dialog.getByLabel("User", { exact: true }).fill("User:pay");
      await dialog.getByLabel("producer_byte_rate").fill("1MiB");
      await warns("Save", 'quotas name a user without its type, as in "pay"');
      await page.getByRole("link", { name: "ACLs" }).click();
      for (const principal of ["User: nobody", "User:User:nobody"]) {
        await button(page, "Add an ACL…").click();
        await dialog.getByLabel("Principal").fill(principal);
        await dialog.getByLabel("Resource name").fill("orders");
        await warns("Add", "did you mean User:nobody?");
      }
      await page.getByRole("link", { name: "Users" }).click();
      await button(page, "Add a user…").click();
      await dialog.getByLabel("Name").fill("User:bob");
      for (const field of await dialog.getByLabel(/password/i).all()) await field.fill("a long password");
      await warns("Save", "did you mean bob?");
    });
    assert.deepEqual((await call("ListQuotas")).quotas, []);
    assert.deepEqual((await call("ListUsers")).users, []);
  });

  test("the cluster's default is shown, changed and removed on a broker that overrides it", async () => {
    ottla("configs", "alter", "--broker", "1", "--set", "message.max.bytes=5MiB");
    await open("/settings?q=message.max.bytes", async (page) => {
      const row = page.getByRole("row", { name: /^message\.max\.bytes/ });
      await row.getByText("Broker 1 has its own value").waitFor();
      await button(row, /^Change/).click();
      await page.getByRole("textbox", { name: "Value" }).fill("2MiB");
      await button(page, "Save").click();
      await page.getByText("Broker 1 keeps its own value").waitFor();
      await button(page, "Save anyway").click();
      await row.getByText("2MiB").waitFor();
      await look(page, "settings");
      await button(row, /^Change/).click();
      await button(page, "Remove the override").click();
      await row.getByText("2MiB").waitFor({ state: "detached" });
    });
  });

  test("several topics are searched as one timeline, and a count leads to the hot key", async () => {
    const now = Date.now();
    for (const [step, topic] of ["shop.placed", "shop.paid", "shop.sent"].entries()) {
      await createTopic(topic, 2);
      await produce(topic, [`{"order":17,"step":${step}}`], { key: base64("order-17"), timestampMs: String(now + step) });
    }
    await produce("shop.paid", numbered(40, (at) => `{"order":${100 + at}}`), { key: base64("hot") });
    await open("/search", async (page) => {
      await page.getByLabel("Topics", { exact: true }).fill("shop.*");
      await search(page, "json.order = 17");
      await page.getByText("in 3 topics, 3 found").waitFor();
      const topics = (await page.getByRole("rowheader").allInnerTexts()).map((text) => text.split(/\s/)[0]);
      assert.deepEqual(topics, ["shop.sent", "shop.paid", "shop.placed"]);
      await look(page, "search");
      await page.getByLabel("Count by").fill("key");
      await search(page, "");
      await page.getByText("43 records with 2 distinct values").waitFor();
      await look(page, "counts");
      await button(page, "hot").click();
      await page.getByText(", 40 found").waitFor();
    });
  });
});

describe("what is confirmed is carried out, or nothing", () => {
  test("a reset applies its preview, and a second person's preview is refused", async () => {
    await createTopic("clicks");
    await produce("clicks", numbered(300, String));
    await commit("stats", "clicks", "0");
    await open("/groups/stats/reset", async (page) => {
      await page.getByLabel("Latest offset").check();
      await button(page, "Preview").click();
      await page.getByText("skips 300").waitFor();
      await produce("clicks", numbered(45, String));
      await button(page, "Apply these offsets").click();
      await page.getByText("The offsets were reset").waitFor();
      assert.deepEqual(await committed("stats"), ["300"]);

      await page.getByLabel("Shift by a number of records").check();
      await page.getByLabel("Records (negative to rewind)").fill("-100");
      await button(page, "Preview").click();
      await page.getByText("replays 100").waitFor();
      ottla("groups", "reset-offsets", "stats", "--shift-by", "-100", "--execute");
      await button(page, "Apply these offsets").click();
      await page.getByText(/have changed since the preview, so nothing was changed/).waitFor();
      assert.deepEqual(await committed("stats"), ["200"]);

      const held = Promise.withResolvers();
      await page.route("**/ResetGroupOffsets", (route) => held.promise.then(() => route.continue()));
      await button(page, "Preview").click();
      await page.getByLabel("Partitions").fill("0");
      held.resolve();
      await button(page, "Preview").waitFor();
      assert.equal(await button(page, "Apply these offsets").count(), 0, "the plan of another form is dropped");
    });
  });

  test("an abort spares the transaction that has begun since its dialog was opened", async (t) => {
    await createTopic("payments");
    const begin = await transactional(t, "payer");
    const first = await begin("payments", "one");
    await open("/transactions?q=payments", async (page) => {
      await page.getByRole("row", { name: /^payer Ongoing \d+ m?s payments 0/ }).waitFor();
      await look(page, "transactions");
      await page.getByRole("link", { name: "payer" }).click();
      await button(page, "Abort…").click();
      await first.commit();
      const second = await begin("payments", "two");
      await button(page, "Abort").click();
      await page.getByText("has ended meanwhile, so nothing was aborted").waitFor();
      await second.commit();

      const third = await begin("payments", "three");
      await page.reload();
      await button(page, "Abort…").click();
      await button(page, "Abort").click();
      await page.getByText("Aborted the transaction").waitFor();
      await assert.rejects(third.commit());
    });
  });

  test("two people send matching dead letters back once, and the progress is not deleted unwarned", async () => {
    for (const topic of ["invoices", "invoices.dlq"]) await createTopic(topic);
    await deadLetters("invoices.dlq", "invoices", numbered(400, (at) => (at < 300 ? `wanted ${at}` : "other")));
    const ready = [Promise.withResolvers(), Promise.withResolvers()];
    const person = (mine, broker) =>
      open(
        "/topics/invoices.dlq?q=wanted",
        async (page) => {
          await button(page, "Send the matches back…").click();
          await page.getByText("300 dead letters will go back to invoices").waitFor();
          mine.resolve();
          await Promise.all(ready.map(({ promise }) => promise));
          await button(page, "Send back").click();
          await page.getByText(/^Sent \d+ dead letters? back/).waitFor({ timeout: 120_000 });
        },
        { broker },
      ).finally(mine.resolve);
    await Promise.all(ready.map((mine, at) => person(mine, at + 1)));
    assert.equal(await endOf("invoices"), "300");
    await open("/groups/ottla-redrive-invoices.dlq", async (page) => {
      await button(page, "Delete…").click();
      await page.getByRole("dialog").getByRole("status").getByText(/redrive/).waitFor();
      await button(page, "Delete anyway").waitFor();
    });
  });

  test("a shorter retention is named in words, needs the topic's name, and is refused if outdated", async () => {
    await open("/topics/clicks/settings", async (page) => {
      await button(page, "Change retention.ms").click();
      await page.getByRole("textbox", { name: "Value" }).fill("30");
      await page.getByText("That is 30 milliseconds").waitFor();
      await button(page, "Save").click();
      await page.getByText("deletes the records that are older than 30 milliseconds, in topic clicks").waitFor();
      assert.ok(await button(page, "Save and delete records").isDisabled());
      await look(page, "retention");
      ottla("configs", "alter", "--topic", "clicks", "--set", "retention.ms=30d");
      await page.getByLabel("Type clicks to confirm").fill("clicks");
      await button(page, "Save and delete records").click();
      await page.getByText("have changed since the review").waitFor();
    });
    assert.equal((await call("DescribeTopics", { names: ["clicks"] })).topics[0].configs["retention.ms"], "2592000000");
  });

  test("a double click produces one record, a resend creates no topic, and a deletion spares a successor", async () => {
    await createTopic("notes");
    await open("/topics/notes/produce", async (page) => {
      await page.getByRole("textbox", { name: "Value" }).fill("once");
      const submit = button(page, "Produce the record");
      await submit.click({ trial: true });
      await submit.dblclick({ delay: 90 });
      await page.getByRole("link", { name: "partition 0, offset 0" }).click();
      await button(page, "Resend…").click();
      await page.getByLabel("Destination topic").fill("ntoes");
      await button(page, "Send").click();
      await page.getByRole("dialog").getByRole("alert").getByText(/ntoes/).waitFor();
      await button(page, "Cancel").click();
      assert.equal(await endOf("notes"), "1");

      await button(page, "Delete…").click();
      await page.getByRole("dialog").getByText("Writers").waitFor();
      await look(page, "delete");
      ottla("topics", "delete", "notes");
      await createTopic("notes");
      await page.getByLabel("Type notes to confirm").fill("notes");
      await button(page, "Delete topic").click();
      await page.getByText("has been deleted or created again meanwhile").waitFor();
    });
    const names = (await call("ListTopics")).topics.map(({ name }) => name);
    assert.ok(names.includes("notes") && !names.includes("ntoes"), String(names));
  });

  test("a running consumer is seen, paused, rewound, resumed and disconnected", async (t) => {
    await createTopic("jobs");
    await produce("jobs", ["1", "2"]);
    const seen = await consume(t, "worker-1", "workers", "jobs");
    await until(async () => (await committed("workers"))[0] === "2");
    await open("/groups/workers/reset", async (page) => {
      await button(page, "Pause…").click();
      await button(page, "Pause").click();
      await page.getByText("The group is paused").first().waitFor();
      await until(async () => (await call("DescribeGroup", { groupId: "workers" })).pause.readingMembers === 0);
      await produce("jobs", ["3"]);
      await button(page, "Preview").click();
      await page.getByText("replays 2").waitFor();
      await look(page, "paused");
      await button(page, "Apply these offsets").click();
      await page.getByText("The offsets were reset").waitFor();
      assert.deepEqual(seen, ["1", "2"]);
      await button(page, "Resume…").click();
      await button(page, "Resume").click();
      await until(() => seen.length === 5);
      assert.deepEqual(seen, ["1", "2", "1", "2", "3"]);

      await page.goto(page.url().replace(/#.*/, "#/topics/jobs/clients"));
      await page.locator(".topic-users").getByText(/worker-1/).waitFor();
      await page.getByRole("rowheader", { name: "worker-1" }).waitFor();
      await look(page, "clients");
      await button(page, /^Disconnect worker-1/).click();
      await button(page, "Disconnect").click();
      await page.getByText(/^Closed [1-9]\d* connection/).waitFor();
    });
    await produce("jobs", ["4"]);
    await until(() => seen.includes("4"));
  });
});

describe("a result is complete, or says that it is not", () => {
  test("an export has all matches, unaltered, and no aborted record", async () => {
    await createTopic("places", 3);
    const indented = JSON.stringify({ name: "ACME", position: [-73.98, 40.75] }, null, 2);
    for (let at = 0; at < 10; at++) await produce("places", numbered(1_000, (next) => (next % 3 ? "other" : indented)));
    await open("/topics/places?q=ACME", async (page) => {
      await page.getByText(", 50 found").waitFor();
      const lines = (await exported(page, "JSON Lines")).trimEnd().split("\n");
      assert.equal(lines.length, 3_340);
      assert.ok(lines.every((line) => JSON.parse(line).value === indented));
      await page.getByText("Exported 3,340 records").waitFor();
      assert.equal((await exported(page, "CSV")).split(`"${indented.replaceAll('"', '""')}"`).length - 1, 3_340);
    });
    await open("/topics/ledger", async (page) => {
      await page.getByText("1 record of").waitFor();
      assert.equal(JSON.parse(await exported(page, "JSON Lines")).value, "kept");
      await page.getByLabel("Include aborted and open transactions").check();
      await page.getByRole("row", { name: /aborted x/ }).getByRole("link").click();
      await page.getByRole("complementary").getByText("aborted").waitFor();
      assert.equal(await button(page, "Resend…").count(), 0);
      await look(page, "aborted");
    });
  });

  test("wrong partitions and offsets are errors in plain words", async () => {
    for (const [query, text] of [
      ["p=1-0", "the range 1-0 is empty"],
      ["p=0,+2-1", "the range 2-1 is empty"],
      ["from=offset&at=9999999999999999999", "is not an offset"],
    ]) {
      await open(`/topics/places?${query}`, (page) => page.getByRole("alert").getByText(text).waitFor());
    }
    await open("/topics/places/records/0/abc", (page) => page.getByText("“abc” is not an offset").waitFor());
  });

  test("live mode ends with the newest record of a burst", async () => {
    await createTopic("burst");
    await open("/topics/burst?from=live", async (page) => {
      await until(async () => (await produce("burst", ["hello"])) && page.getByText("hello").first().isVisible());
      await produce("burst", numbered(30_000, (at) => `number ${at}`));
      await page.getByRole("row").nth(1).getByText("number 29999").waitFor();
    });
  });

  test("a lost response is an unknown outcome, and a failed lookup is no missing record", async () => {
    await open("/topics/notes/produce", async (page) => {
      await page.route("**/Produce", (route) => route.fetch().then(() => route.abort()));
      await button(page, "Produce the record").click();
      await page.getByText("The outcome is unknown").waitFor();
    });
    assert.equal(await endOf("notes"), "1");
    await open("/topics/clicks/records/0/5", async (page) => {
      await button(page, "Copy link").waitFor();
      await page.route("**/Search", (route) => route.abort());
      await button(page, "Previous record").click();
      await page.getByText("could not be looked up").waitFor();
    });
  });

  test("a link with a time finds the same records in every zone", async () => {
    await createTopic("timed");
    const hour = Math.floor(Date.now() / 3_600_000) * 3_600_000;
    for (const ago of [3, 1]) await produce("timed", [`${ago} h before`], { timestampMs: String(hour - ago * 3_600_000) });
    const at = new Date(hour - 2 * 3_600_000).toISOString().slice(0, 16);
    for (const zone of ["America/Los_Angeles", "Asia/Tokyo"]) {
      await open(
        `/topics/timed?from=time&at=${at}`,
        async (page) => {
          await page.getByText("There are no more records").waitFor();
          assert.deepEqual(await page.getByText(/h before/).allInnerTexts(), ["1 h before"]);
        },
        { zone },
      );
    }
  });
});

describe("no page is a dead end", () => {
  test("dead letters that cannot be sent back are discarded", async () => {
    await createTopic("orphans.dlq");
    await deadLetters("orphans.dlq", "long-gone", ["a", "b"]);
    await open("/topics/orphans.dlq", async (page) => {
      await button(page, "Send all back…").click();
      await page.getByText("2 records cannot be sent back").waitFor();
      await look(page, "discard");
      await button(page, "Discard 2 dead letters").click();
      await page.getByText("Discarded 2 dead letters").waitFor();
      await button(page, "Send all back…").click();
      await page.getByText("There is nothing to send").waitFor();
    });
  });

  test("a new group that is stuck on its first record does not keep up, and can skip it", async (t) => {
    await createTopic("tasks");
    await produce("tasks", ["poison", "fine"], { timestampMs: String(Date.now() - 600_000) });
    await consume(t, "stuck-1", "newcomer", "tasks", false);
    await open("/groups/newcomer", async (page) => {
      await page.getByText("its progress is unknown").waitFor();
      assert.equal(await page.getByText("keeping up").count(), 0);
      await picture(page, "incident-newcomer");
      await button(page, "Skip a record of tasks 0").click();
      await button(page, "Skip offset 0").click();
      await page.getByText("Skipped offset 0").waitFor();
    });
    assert.deepEqual(await committed("newcomer"), ["1"]);
  });

  test("a compacted topic offers no Empty, and a policy answers in the typed unit", async () => {
    await createTopic("state", 1, { "cleanup.policy": "compact" });
    await createTopic("kept.events");
    await call("AdminAlterConfigs", { scope: "ADMIN_CONFIG_SCOPE_TOPIC_POLICY", name: "kept.", set: { "max.retention.ms": "2592000000" } });
    await open("/topics/state", async (page) => {
      await button(page, "Delete…").waitFor();
      assert.equal(await button(page, "Empty…").count(), 0);
    });
    await open("/topics/kept.events/settings", async (page) => {
      await button(page, "Change retention.ms").click();
      await page.getByRole("textbox", { name: "Value" }).fill("90d");
      await page.getByRole("alert").getByText(/\(30d\).*\(90d\)/).waitFor();
    });
  });

  test("Back returns to the last search and to the Produce form, and a saved filter keeps its selection", async () => {
    await open("/topics/places/produce", async (page) => {
      await page.getByRole("textbox", { name: "Value" }).fill("a draft");
      await page.getByRole("link", { name: "Records" }).click();
      await page.getByLabel("Start position").selectOption("oldest");
      await page.getByLabel(/^Partitions from/).fill("1");
      await search(page, "ACME");
      await button(page, "Save this filter…").click();
      await button(page, "Save").click();
      await page.getByRole("dialog").waitFor({ state: "detached" });
      await search(page, "absent");
      await page.getByText("No matching records").waitFor();
      await page.goBack();
      await page.getByText(", 50 found").waitFor();
      for (let step = 0; step < 3; step++) await page.goBack();
      assert.equal(await page.getByRole("textbox", { name: "Value" }).inputValue(), "a draft");
      await page.getByRole("link", { name: "Records" }).click();
      await button(page, "ACME").click();
      await page.waitForURL(/from=oldest&p=1/);
    });
  });

  test("a phone shows every action, and Find knows the pages' tabs", async () => {
    await commit("billing-reconciliation-nightly", "clicks", "3");
    const phone = { width: 390, height: 844 };
    await open(
      "/groups",
      async (page) => {
        const name = page.getByRole("link", { name: "billing-reconciliation-nightly" });
        assert.equal(await name.evaluate((link) => link.getClientRects().length), 1, "the name is on one line");
        await assertUsable(page, "incident-groups-390");
        await name.click();
        for (const action of ["Delete offsets in clicks", "Skip a record of clicks 0"]) await button(page, action).waitFor();
        await assertUsable(page, "incident-group-390");
        await page.keyboard.press("Control+k");
        await page.getByRole("combobox").fill("quota");
        await page.getByRole("option", { name: "page Quotas" }).click();
        await page.getByRole("link", { name: "ACLs" }).click();
        await page.getByRole("searchbox").fill("allow describe_configs");
        await page.getByRole("cell", { name: "*", exact: true }).waitFor();
        await assertUsable(page, "incident-acls-390");
      },
      phone,
    );
  });
});

describe("an old answer is not shown as current", () => {
  test("a search, a record and a topic's page follow the topic", async () => {
    await createTopic("fleeting");
    await produce("fleeting", ["first life"]);
    await open("/topics/fleeting?q=late", async (page) => {
      await page.getByText("No matching records").waitFor();
      await page.getByRole("link", { name: "Partitions" }).click();
      await produce("fleeting", ["late"]);
      await page.goBack();
      await page.getByText(", 1 found").waitFor();

      await page.goto(page.url().replace(/#.*/, "#/topics/fleeting/records/0/0"));
      const panel = page.getByRole("complementary");
      await panel.getByText("first life").waitFor();
      ottla("topics", "delete", "fleeting");
      await createTopic("fleeting");
      await produce("fleeting", ["second life"]);
      await panel.getByText("second life").waitFor();
      await call("EmptyTopic", { topic: "fleeting" });
      await panel.getByText("There is no record at this offset").waitFor();
      ottla("topics", "delete", "fleeting");
      await page.getByText("Topic not found").waitFor();
      assert.equal(await page.getByRole("main").getByRole("button").count(), 0);
    });
    await open("/groups/no-such-group", async (page) => {
      await page.locator(".empty").waitFor();
      assert.equal(await page.getByRole("main").getByRole("button").count(), 0);
    });
  });

  test("a deleted subject loses its page", async () => {
    const subject = `http://127.0.0.1:${cluster.port}/subjects/memo-value`;
    const headers = { ...ADMIN, "Content-Type": "application/json" };
    await fetch(`${subject}/versions`, { method: "POST", headers, body: JSON.stringify({ schema: '"string"' }) });
    await open("/schemas/memo-value", async (page) => {
      await button(page, "Delete…").waitFor();
      await fetch(subject, { method: "DELETE", headers });
      await page.getByText("The subject could not be loaded").waitFor();
      assert.equal(await button(page, /Delete|New version/).count(), 0);
    });
  });

  test("the answer on a restart changes when another broker dies, and that broker's disks are marked", async () => {
    await open(
      "/nodes",
      async (page) => {
        await button(page, "Broker 2").click();
        await page.getByText("Yes. Without broker 2").waitFor();
        kill(3);
        await page.getByText(/No\. Without broker 2, \d+ partitions would reject writes/).waitFor();
        await page.getByRole("row", { name: /^3 / }).getByText("not responding").waitFor();
        await look(page, "restart-after-death");
      },
      { user: OPERATOR },
    );
  });

  test("an overview whose broker has died says once that it knows nothing", async () => {
    await open(
      "/",
      async (page) => {
        await page.getByText("Partition leaders").waitFor();
        kill(2);
        await page.getByRole("heading", { name: "The cluster's health is unknown." }).waitFor();
        await page.getByText("This page is no longer updated").waitFor();
        assert.equal(await page.getByText("Last updated").filter({ visible: true }).count(), 0);
        await look(page, "dead-broker");
      },
      { broker: 2 },
    );
  });
});
