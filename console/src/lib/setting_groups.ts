// Sorts configuration keys by subject.

/** The first pattern that matches a broker's key decides. */
const SUBJECTS: [string, RegExp][] = [
  ["Share groups", /^(group\.)?share\.|deadletterqueue/],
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

/** Whether a group's key concerns this type of group. A classic group can become a consumer group. */
export function appliesTo(groupType: string, key: string): boolean {
  const owner = key.startsWith("errors.deadletterqueue.") ? "share" : key.split(".")[0];
  return owner === (groupType === "classic" ? "consumer" : groupType);
}
