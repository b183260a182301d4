// Computes which partitions would be unavailable while a broker is down.
import type { TopicDescription } from "../api/proto.ts";

export interface AvailabilityLoss {
  topic: string;
  partitions: number[];
  /** True if the partitions would have no leader; otherwise they would reject acks=all. */
  isOffline: boolean;
}

export function afterStopOf(broker: number, topics: TopicDescription[]): AvailabilityLoss[] {
  return topics.flatMap((topic) => {
    const offline: number[] = [];
    const refused: number[] = [];
    for (const { partition, isr, minInsyncReplicas } of topic.partitions) {
      if (!isr.includes(broker)) continue;
      const left = isr.length - 1;
      if (left === 0) offline.push(partition);
      else if (left < minInsyncReplicas) refused.push(partition);
    }
    return [
      { topic: topic.name, partitions: offline, isOffline: true },
      { topic: topic.name, partitions: refused, isOffline: false },
    ].filter(({ partitions }) => partitions.length > 0);
  });
}
