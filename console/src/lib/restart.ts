// What clients would be refused while a broker is away.
import type { TopicDescription } from "../api/proto.ts";

export interface Loss {
  topic: string;
  partitions: number[];
  /** Nobody could lead them; else: records with acks=all are refused. */
  isOffline: boolean;
}

/** How many replicas must be in sync, as the brokers judge it. `least`: the cluster's own default, if it has one. */
function needed(topic: TopicDescription, replicas: number, least: number | undefined): number {
  const wanted = Number(topic.configs["min.insync.replicas"] ?? least ?? (replicas >= 3 ? 2 : 1));
  return Math.min(wanted, replicas);
}

export function afterStopOf(broker: number, topics: TopicDescription[], least?: number): Loss[] {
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
