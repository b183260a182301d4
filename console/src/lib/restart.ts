// Computes which partitions would be unavailable while a broker is down.
import type { TopicDescription } from "../api/proto.ts";

export interface AvailabilityLoss {
  topic: string;
  partitions: number[];
  /** True if the partitions would have no leader; otherwise they would reject acks=all. */
  isOffline: boolean;
}

/** The effective `min.insync.replicas`, as brokers compute it. `least` is the cluster default, if set. */
function needed(topic: TopicDescription, replicas: number, least: number | undefined): number {
  const wanted = Number(topic.configs["min.insync.replicas"] ?? least ?? (replicas >= 3 ? 2 : 1));
  return Math.min(wanted, replicas);
}

export function afterStopOf(broker: number, topics: TopicDescription[], least?: number): AvailabilityLoss[] {
  return topics.flatMap((topic) => {
    const offline: number[] = [];
    const refused: number[] = [];
    for (const { partition, isr, replicas } of topic.partitions) {
      if (!isr.includes(broker)) continue;
      const left = isr.length - 1;
      if (left === 0) offline.push(partition);
      else if (left < needed(topic, replicas.length, least)) refused.push(partition);
    }
    return [
      { topic: topic.name, partitions: offline, isOffline: true },
      { topic: topic.name, partitions: refused, isOffline: false },
    ].filter(({ partitions }) => partitions.length > 0);
  });
}
