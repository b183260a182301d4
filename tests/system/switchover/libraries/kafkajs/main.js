// The KafkaJS program of default_clients.py.
const { readFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { Kafka } = require("kafkajs");

const given = Object.fromEntries(process.argv.slice(2).map((word) => word.split(/=(.*)/, 2)));
const login = given.ca && {
  ssl: { ca: [readFileSync(given.ca, "utf8")] },
  sasl: { mechanism: given.mechanism.toLowerCase(), username: given.user, password: given.secret },
};
// The library logs to standard output by default.
const logCreator = () => (entry) => console.error(JSON.stringify(entry.log));
const kafka = new Kafka({ brokers: [given.bootstrap], logCreator, ...login });

async function consume(topic) {
  const consumer = kafka.consumer({ groupId: topic });
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    if (!payload.restart) console.log("failed", topic, "consumer:", payload.error.message);
  });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => console.log("read", topic, String(message.value)) });
}

async function connectProducer() {
  const producer = kafka.producer();
  await producer.connect();
  return producer;
}

const producers = new Map();

async function send(topic, number) {
  if (!producers.has(topic)) producers.set(topic, connectProducer());
  const producer = await producers.get(topic);
  await producer.send({ topic, messages: [{ key: number, value: number }] });
  console.log("acked", topic, number);
}

for (const topic of given.read.split(",")) {
  consume(topic).catch((error) => console.log("failed", topic, "consumer:", error.message));
}
createInterface({ input: process.stdin }).on("line", (line) => {
  const [topic, number] = line.split(" ");
  send(topic, number).catch((error) => console.log("failed", topic, error.message));
});
