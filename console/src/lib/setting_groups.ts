// Sorts configuration keys by subject.

/** The first pattern that matches a broker's key decides. */
const SUBJECTS: [string, RegExp][] = [
  ["Share groups", /^(group\.|ottla\.)?share\.|deadletterqueue/],
  ["Streams groups", /^group\.streams\./],
  ["Consumer groups and offsets", /^(group|offsets?)\./],
  ["Transactions", /^transaction|^producer\.id|\.txn\./],
  ["Tiered storage", /\btier|\bremote\.|^log\.local\./],
  ["TLS", /\b(ssl|tls)\b/],
  ["Authentication and ACLs", /sasl|auth|\.acl\.|^(super|delegation|principal)\./],
  ["Listeners, connections and requests", /listener|connection|request|socket|fetch\.|^security\.|client\.memory/],
  ["Replication and balancing", /replica|leader|follower|balance|rack/],
  ["Retention and compaction", /^log\.(clean|retention)/],
  ["Topics and records", /topic|message|compression|batch|^num\.partitions/],
  ["Logs and disks", /\blog\.|disk|flush|journal|scrub|\.dir/],
  ["Monitoring and the console", /metric|telemetry|console/],
];

/** Groups a broker's settings, in the alphabetical order of the subjects. */
export function bySubject<Setting extends { name: string }>(settings: Setting[]): [string, Setting[]][] {
  const groups = new Map<string, Setting[]>();
  for (const setting of settings) {
    const subject = SUBJECTS.find(([, pattern]) => pattern.test(setting.name))?.[0] ?? "Node and quorum";
    groups.set(subject, [...(groups.get(subject) ?? []), setting]);
  }
  return [...groups].sort(([one], [other]) => one.localeCompare(other));
}

const MAIN_TOPIC_KEYS = [
  "retention.ms",
  "retention.bytes",
  "cleanup.policy",
  "min.insync.replicas",
  "max.message.bytes",
  "compression.type",
];

/** Splits a topic's settings into those that are commonly changed or overridden here, and the others. */
export function byImportance<Setting extends { name: string; source: string }>(
  settings: Setting[],
): [string, Setting[]][] {
  const main = new Set([
    ...MAIN_TOPIC_KEYS.flatMap((key) => settings.filter(({ name }) => name === key)),
    ...settings.filter(({ source }) => source === "DYNAMIC_TOPIC_CONFIG"),
  ]);
  const groups: [string, Setting[]][] = [
    ["Main settings and overrides", [...main]],
    ["Other settings", settings.filter((each) => !main.has(each))],
  ];
  return groups.filter(([, members]) => members.length > 0);
}

/** Whether a group's key concerns this type of group. A classic group can become a consumer group. */
export function appliesTo(groupType: string, key: string): boolean {
  const owner = key.startsWith("errors.deadletterqueue.") ? "share" : key.replace(/^ottla\./, "").split(".")[0];
  return owner === (groupType === "classic" ? "consumer" : groupType);
}
