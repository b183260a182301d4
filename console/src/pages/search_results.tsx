// What a search says about itself: its progress, what it has left out, its counts and its end.
import type { ComponentChildren } from "preact";
import type { RecordCounts, ValueCount } from "../api/proto.ts";
import { asSentence, clock, count, counted } from "../lib/format.ts";
import { advance, type Query } from "../lib/route.ts";
import type { Search } from "../lib/use_search.ts";
import { Empty, Missing, Trouble } from "../parts/notice.tsx";
import { State } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Prose, Text } from "../parts/text.tsx";

export function Notes({ of, query }: { of: string[] | undefined; query: Query }) {
  return (
    <>
      {/[<>=] *["']?\d{4}[-/]\d\d[-/]/.test(query.q ?? "") && <p class="soft">A time without a zone is UTC.</p>}
      {of?.map((note) => (
        <p key={note} class="soft" role="note">
          <State tone="warn">Hint:</State> <Prose of={asSentence(note)} />
        </p>
      ))}
    </>
  );
}

export function Progress({ of, query }: { of: Search; query: Query }) {
  const { progress, isRunning, error } = of;
  if (error) return <Trouble what="The search failed" error={error} again={of.goOn} />;
  if (!progress) return <p class="progress">{isRunning ? "Searching…" : ""}</p>;
  const offsets = `${counted(progress.total, "offset")}${progress.topics > 1 ? ` in ${counted(progress.topics, "topic")}` : ""}`;
  return (
    <p class="progress" role="status">
      {isRunning && (
        <progress max={Number(progress.total)} value={Number(progress.scanned)} aria-label="Search progress" />
      )}
      <span>
        {query.q || query.count
          ? `Scanned ${count(progress.scanned)} of ${offsets}, ${count(progress.found)} found`
          : `${counted(of.rows.length, "record")} of ${offsets}`}
        , as of {clock(new Date(of.startedAt))}
      </span>
      {isRunning && (
        <button type="button" onClick={of.stop}>
          Stop
        </button>
      )}
    </p>
  );
}

export const Omissions = ({ of }: { of: Search }) => <Missing what="The results" of={of.progress?.omissions ?? []} />;

/** The list's footer: a button to continue, or the reason why the list is empty. */
export function End({ of, query, children }: { of: Search; query: Query; children?: ComponentChildren }) {
  if (of.isRunning || of.error || !of.progress) return null;
  if (of.counts?.rows.length) return null;
  if (of.progress.remaining.length > 0) {
    const next = !query.from || query.from === "newest" ? "Older records" : "Newer records";
    return (
      <p class="end">
        <button type="button" onClick={of.goOn}>
          {query.count ? "Count again" : query.q ? "Continue the search" : next}
        </button>
      </p>
    );
  }
  if (of.progress.omissions.length > 0) return null;
  if (of.rows.length > 0) return <p class="end soft">There are no more records.</p>;
  const isNarrowed = query.q || query.from || query.p || of.progress.total !== "0" || of.progress.notes.length > 0;
  return children && !isNarrowed ? children : <Empty title="No matching records" />;
}

export function Counts({ of, query }: { of: RecordCounts | undefined; query: Query }) {
  if (!of?.rows.length) return null;
  const narrow = (filter: string): void => advance({ count: "", q: query.q ? `(${query.q}) and ${filter}` : filter });
  const columns: Column<ValueCount>[] = [
    {
      name: "value",
      title: <Text of={query.count ?? ""} />,
      kind: "wide",
      cell: ({ value, filter }) => {
        const shown = value === undefined ? <span class="soft">none</span> : <Text class="code" of={value} />;
        return filter ? (
          <button type="button" class="quiet" title="Show these records" onClick={() => narrow(filter)}>
            {shown}
          </button>
        ) : (
          shown
        );
      },
    },
    {
      name: "Records",
      kind: "number",
      cell: (row) =>
        row.maxError === "0"
          ? count(row.count)
          : `${count(row.count)} to ${count(BigInt(row.count) + BigInt(row.maxError))}`,
    },
    {
      name: "Share",
      kind: "number",
      cell: (row) => `${((100 * Number(row.count)) / Number(of.records)).toFixed(1)} %`,
    },
    { name: "Partition", from: "small", cell: (row) => row.partition || "several" },
  ];
  const distinct =
    of.distinct === undefined ? "too many values to count exactly" : counted(of.distinct, "distinct value");
  const rest = of.maxUnlisted === "0" ? "" : ` No other value has more than ${counted(of.maxUnlisted, "record")}.`;
  return (
    <>
      <Table
        caption="The most frequent values"
        columns={columns}
        rows={of.rows}
        id={(row) => `${row.filter} ${row.value}`}
      />
      <p class="soft">
        {counted(of.records, "record")} with {distinct}.{rest}
      </p>
    </>
  );
}
