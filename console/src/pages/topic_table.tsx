// The lag and the errors of a topic's Iceberg table.
import { call } from "../api/client.ts";
import { usePoll } from "../api/poll.ts";
import type { TableDifference, TableStatus } from "../api/proto.ts";
import { bytes, counted, duration, time } from "../lib/format.ts";
import { State, type Tone } from "../parts/state.tsx";
import { Text } from "../parts/text.tsx";

const SHOWN_NOTICES = 5;
const LAYOUTS: Record<string, string> = { daily: "partitioned by day", latest: "latest row per key" };

function conditionOf({ mode, error, writer, lagOffsets, lagMs, topicRetentionMs }: TableStatus): [Tone, string] {
  if (mode === "disabled") return ["none", "disabled"];
  if (error) return ["bad", "failing"];
  if (writer === undefined) return ["bad", "partition 0 has no leader"];
  if (lagOffsets === undefined) return ["none", "lag unknown"];
  if (lagOffsets === "0") return ["ok", "up to date"];
  const isLate = topicRetentionMs !== undefined && Number(lagMs) > Number(topicRetentionMs) / 2;
  return [isLate ? "warn" : "ok", `${counted(lagOffsets, "offset")} and ${duration(Number(lagMs) / 1000)} behind`];
}

const DIFFERENCES: Record<string, string> = {
  TABLE_DIFFERENCE_KIND_MISSED: "were deleted before the table had read them",
  TABLE_DIFFERENCE_KIND_TRUNCATED: "were truncated from the topic, and remain in the table",
  TABLE_DIFFERENCE_KIND_COMPACTED: "were compacted before the table had read them, so it lacks some",
  TABLE_DIFFERENCE_KIND_RELEASED: "are no longer kept for the table, because a disk is nearly full",
};

function describe({ kind, partition, startOffset, endOffset, foundMs }: TableDifference): string {
  const what = DIFFERENCES[kind] ?? "differ from the topic";
  return `Offsets ${startOffset} to ${BigInt(endOffset) - 1n} of partition ${partition} ${what} (${time(foundMs)}).`;
}

function problemsOf({ error, contents, publication, released }: TableStatus): string[] {
  const problems = error ? [error] : [];
  problems.push(...released.slice(0, SHOWN_NOTICES).map(describe));
  if (publication?.error) problems.push(`The external catalog is behind: ${publication.error}`);
  if (!contents) return problems;
  if (contents.errorRows !== "0") {
    const rows = counted(contents.errorRows, "record");
    problems.push(
      `${rows} could not be converted, the last at ${time(contents.lastRowErrorMs)}: ${contents.lastRowError}`,
    );
  }
  const [last, ...earlier] = [...contents.differences].reverse();
  const more = earlier.length > 0 ? ` The command line lists ${earlier.length} more.` : "";
  if (last) problems.push(describe(last) + more);
  // Notices about the whole table come first.
  const notices = [...contents.notices].sort((a, b) => a.column.localeCompare(b.column));
  for (const { column, reason } of notices.slice(0, SHOWN_NOTICES)) {
    problems.push(`${column ? `Column ${column}` : "Notice"}: ${reason}.`);
  }
  if (notices.length > SHOWN_NOTICES) problems.push(`The command line lists all ${notices.length} notices.`);
  return problems;
}

export function IcebergTable({ topic }: { topic: string }) {
  // A request for one topic would fail if it has no table.
  const known = usePoll("tables", (signal) => call("DescribeTables", {}, { signal }), 5_000);
  const table = known.data?.tables.find((each) => each.topic === topic);
  if (!table) return null;
  const [tone, words] = conditionOf(table);
  const { contents, publication } = table;
  return (
    <>
      <p class="buttons">
        <State tone={tone}>Iceberg table: {words}</State>{" "}
        {contents && (
          <span class="soft">
            · {counted(contents.rows, "row")}, {bytes(contents.dataBytes)}
            {` · ${LAYOUTS[contents.layout] ?? "unpartitioned"}, mapping ${contents.mapping}`}
            {publication && ` · ${publication.isCurrent ? "published" : "to be published"} as ${publication.name}`}
          </span>
        )}
      </p>
      {problemsOf(table).map((problem) => (
        <p key={problem} class="buttons soft">
          <span>
            <Text of={problem} />
          </span>
        </p>
      ))}
    </>
  );
}
