// A topic's size and state in lists. `ottla top` follows the same rules.

import type { TopicSummary } from "../api/proto.ts";
import type { Tone } from "../parts/state.tsx";
import { withUnit } from "./units.ts";

/** Uploaded records stay on disk for a while, so a sum would count them twice. */
export const sizeOf = ({ figures }: TopicSummary): number =>
  Math.max(Number(figures?.sizeBytes ?? 0), Number(figures?.remoteBytes ?? 0));

/** The worst thing to say about a topic, and the number of partitions that it concerns, if any. */
export function conditionOf({ offline, underReplicated, mirrorState, figures }: TopicSummary): [Tone, number, string] {
  if (offline > 0) return ["bad", offline, "offline"];
  if (mirrorState === "stalled") return ["bad", 0, "mirror stalled"];
  if (underReplicated > 0) return ["warn", underReplicated, "under-replicated"];
  if (mirrorState === "paused") return ["warn", 0, "mirror paused"];
  if (mirrorState) return [mirrorState === "mirroring" ? "ok" : "none", 0, mirrorState];
  return ["ok", 0, Number(figures?.remoteBytes ?? 0) > 0 ? "in sync, tiered" : "in sync"];
}

/** How long a topic with these settings keeps records, or undefined if they are unknown. */
export function retentionOf(settings: Record<string, string>): string | undefined {
  const policy = settings["cleanup.policy"];
  if (policy === undefined) return undefined;
  const limit = (key: string, unit: string): string => withUnit(key, settings[key] ?? "").replace(/\d$/, `$&${unit}`);
  const limits = [
    Number(settings["retention.ms"]) >= 0 && limit("retention.ms", "ms"),
    Number(settings["retention.bytes"]) >= 0 && `${limit("retention.bytes", "B")} per partition`,
  ];
  const parts = [
    policy.includes("compact") && "compacted",
    policy.includes("delete") && limits.filter(Boolean).join(" or "),
  ];
  return parts.filter(Boolean).join(", ") || "forever";
}
