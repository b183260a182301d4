import type { HealthProblem } from "../api/proto.ts";

const CAUSES = ["no-controller", "fenced-broker", "silent-broker", "silent-controller", "offline-disk", "full-disk"];

/** Sorts problems by severity, and then causes before their effects. */
export function inOrder(problems: HealthProblem[]): HealthProblem[] {
  const rank = ({ kind, level }: HealthProblem): number =>
    (level === "OK" ? 4 : level === "WARNING" ? 2 : 0) + (CAUSES.includes(kind) ? 0 : 1);
  return [...problems].sort((one, other) => rank(one) - rank(other));
}
