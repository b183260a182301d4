import type { DescribeHealthResponse, HealthProblem } from "../api/proto.ts";
import { counted, list } from "./format.ts";

/** The most severe partition problem. */
function harm(health: DescribeHealthResponse): string {
  const { offlinePartitions, underMinIsrPartitions, underReplicatedPartitions } = health;
  if (offlinePartitions > 0) return `no leader for ${counted(offlinePartitions, "partition")}`;
  if (underMinIsrPartitions > 0) return `acks=all is rejected in ${counted(underMinIsrPartitions, "partition")}`;
  return counted(underReplicatedPartitions, "under-replicated partition");
}

/** The broker's summary. Brokers that are down are named first only if they cause the worst partition problem. */
export function headline(health: DescribeHealthResponse): string {
  const down = health.blamedBrokers;
  if (down.length === 0 || health.activeController < 0) return health.summary;
  const who = down.length === 1 ? `Broker ${down[0]} is` : `Brokers ${list(down)} are`;
  return `${who} down: ${harm(health)}.`;
}

const CAUSES = ["no-controller", "fenced-broker", "silent-broker", "offline-disk", "full-disk"];

/** Sorts problems so that causes come before their effects. */
export function inOrder(problems: HealthProblem[]): HealthProblem[] {
  const isCause = ({ kind }: HealthProblem): boolean => CAUSES.includes(kind);
  return [...problems.filter(isCause), ...problems.filter((problem) => !isCause(problem))];
}
