import type { ControllerNode, DescribeHealthResponse, HealthProblem } from "../api/proto.ts";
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

/** Adds a warning for each controller that does not follow the active one. The broker's report does not cover them. */
export function withControllers(health: DescribeHealthResponse, controllers: ControllerNode[]): DescribeHealthResponse {
  if (health.activeController < 0 || !controllers.some(({ active }) => active)) return health;
  const silent = controllers
    .filter(({ unreachable }) => unreachable)
    .map(
      ({ nodeId, address }): HealthProblem => ({
        level: "WARNING",
        kind: "silent-controller",
        sentence: `Controller ${nodeId} does not follow the active controller, so it does not count towards the majority.`,
        advice: `Start or reconnect it. If it runs with a new disk, run \`ottla quorum replace ${nodeId} ${address}\`.`,
        topic: "",
        partitions: [],
      }),
    );
  const [first] = silent;
  if (!first) return health;
  return {
    ...health,
    ...(health.level === "OK" && { level: first.level, summary: first.sentence }),
    problemsByCause: [...health.problemsByCause, ...silent],
  };
}

const CAUSES = ["no-controller", "fenced-broker", "silent-broker", "silent-controller", "offline-disk", "full-disk"];

/** Sorts problems so that causes come before their effects. */
export function inOrder(problems: HealthProblem[]): HealthProblem[] {
  const isCause = ({ kind }: HealthProblem): boolean => CAUSES.includes(kind);
  return [...problems.filter(isCause), ...problems.filter((problem) => !isCause(problem))];
}
