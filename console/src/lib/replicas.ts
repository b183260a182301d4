// Reads a partition's replica list, which holds both the old and the new brokers during a reassignment.
import type { PartitionDescription } from "../api/proto.ts";

/** The replicas that are out of sync, other than those that a reassignment is adding. */
export function missingReplicas({ replicas, isr, addingReplicas }: PartitionDescription): number[] {
  return replicas.filter((id) => !isr.includes(id) && !addingReplicas.includes(id));
}
