import type { ComponentChildren } from "preact";
import type { HealthLevel, LagTrend } from "../api/proto.ts";

export type Tone = "ok" | "warn" | "bad" | "none";

// Each tone has its own shape, because colour alone is not accessible.
const SHAPES: Record<Tone, string> = {
  ok: "M3 8.5l3.2 3.2L13 4.8",
  warn: "M8 2.5l6 11H2zM8 7v3M8 11.7v.3",
  bad: "M4 4l8 8M12 4l-8 8",
  none: "M4 8h8",
};

export function Icon({ tone }: { tone: Tone }) {
  return (
    <svg class={`icon ${tone}`} viewBox="0 0 16 16" aria-hidden="true">
      <path d={SHAPES[tone]} />
    </svg>
  );
}

export function State({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return (
    <span class={`state ${tone}`}>
      <Icon tone={tone} />
      {children}
    </span>
  );
}

export const toneOf = (level: HealthLevel): Tone => (level === "OK" ? "ok" : level === "WARNING" ? "warn" : "bad");

const TRENDS: Record<LagTrend, [Tone, string]> = {
  TREND_UNKNOWN: ["none", "no trend yet"],
  CATCHING_UP: ["ok", "catching up"],
  STEADY: ["ok", "steady"],
  FALLING_BEHIND: ["warn", "falling behind"],
  STUCK: ["bad", "stuck"],
};

export function Trend({ of }: { of: LagTrend }) {
  const [tone, words] = TRENDS[of];
  return (
    <State tone={tone}>
      <span class="from-small">{words}</span>
    </State>
  );
}
