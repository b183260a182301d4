// How lists show a group's lag and the cause that its coordinator names.
import type { GroupLagSummary, LagDiagnosis, UnprocessedRecords } from "../api/proto.ts";
import { count, duration } from "../lib/format.ts";
import { to } from "../lib/route.ts";
import { State, type Tone, Trend } from "./state.tsx";
import type { Column } from "./table.tsx";
import { Text } from "./text.tsx";

export function causeTone({ cause }: LagDiagnosis): Tone {
  if (cause === "CAUSE_UNKNOWN" || cause === "PAUSED") return "none";
  return cause === "STUCK_PARTITION" || cause === "OPEN_TRANSACTION" ? "bad" : "warn";
}

const REASONS: Record<string, string> = {
  expired: "records expired",
  given_up: "records given up",
  awaiting_redrive: "dead letters",
};

export const unprocessedTitle = ({ reason }: UnprocessedRecords): string => REASONS[reason] ?? reason;
export const isLoss = ({ reason }: UnprocessedRecords): boolean => reason !== "awaiting_redrive";

function Progress({ of }: { of: GroupLagSummary }) {
  const [worst] = of.unprocessed;
  if (!worst) return <Headline of={of} />;
  return (
    <>
      <State tone={isLoss(worst) ? "bad" : "warn"}>{unprocessedTitle(worst)}</State>{" "}
      {of.diagnosis?.title && <Headline of={of} />}
    </>
  );
}

/** The group's condition in the coordinator's words. A coordinator of the previous release has none. */
export function Headline({ of: { headline, diagnosis } }: { of: Pick<GroupLagSummary, "headline" | "diagnosis"> }) {
  if (!headline) return null;
  const tone = headline.needsAttention ? (diagnosis ? causeTone(diagnosis) : "warn") : headline.keepsUp ? "ok" : "none";
  return <State tone={tone}>{headline.text}</State>;
}

export interface GroupWithLag {
  groupId: string;
  /** What the group is for, if it is no ordinary one, or that it is paused. */
  note?: string;
  lag?: GroupLagSummary | undefined;
}

export const LAG_COLUMNS: Column<GroupWithLag>[] = [
  {
    name: "group",
    title: "Group",
    kind: "wide",
    by: ({ groupId }) => groupId,
    cell: ({ groupId, note }) => (
      <>
        <a href={to(["groups", groupId])}>
          <Text of={groupId} />
        </a>{" "}
        {note && <span class="badge">{note}</span>}
      </>
    ),
  },
  {
    name: "progress",
    title: "Progress",
    by: ({ lag }) => lag?.unprocessed[0]?.reason ?? lag?.diagnosis?.title ?? "",
    cell: ({ lag }) => (lag ? <Progress of={lag} /> : <span class="soft">not measured</span>),
  },
  {
    name: "time",
    title: "Time lag",
    kind: "number",
    by: ({ lag }) => lag?.seconds ?? -1,
    cell: ({ lag }) => (lag ? duration(Math.round(lag.seconds)) : "–"),
  },
  {
    name: "lag",
    title: "Records",
    kind: "number",
    from: "small",
    by: ({ lag }) => Number(lag?.records ?? -1),
    cell: ({ lag }) => (lag ? count(lag.records) : "–"),
  },
  { name: "trend", title: "Trend", from: "middle", cell: ({ lag }) => (lag ? <Trend of={lag.trend} /> : "–") },
  {
    name: "members",
    title: "Members",
    kind: "number",
    from: "middle",
    by: ({ lag }) => lag?.members ?? -1,
    cell: ({ lag }) => lag?.members ?? "–",
  },
];
