// The form that selects records, on a topic's page and on the Search page. Each search is an entry of the history.
import { useEffect, useId, useState } from "preact/hooks";
import { time } from "../lib/format.ts";
import { anHourAgo, parseMoment } from "../lib/moment.ts";
import { advance, type Query } from "../lib/route.ts";
import type { From } from "../lib/wanted.ts";

const STARTS: Record<From, string> = {
  newest: "Newest first",
  oldest: "Oldest first",
  offset: "From an offset",
  time: "From a time",
  live: "Live",
};

const TYPED = ["topics", "q", "at", "p", "count"] as const;

interface SearchFormProps {
  query: Query;
  /** The number of the topic's partitions. Without it, the form asks for topics. */
  partitions?: number;
  /** The fields of the listed records, which are suggested for counting. */
  fields: string[];
  again: () => void;
}

/** Choices apply immediately, and typed text on Enter. */
export function SearchForm({ query, partitions, fields, again }: SearchFormProps) {
  const from = (query.from ?? "newest") as From;
  const inUrl = Object.fromEntries(TYPED.map((name) => [name, query[name] ?? ""]));
  const [typed, type] = useState(inUrl);
  // The URL may change without the fields, through the back button or a link.
  useEffect(() => type(inUrl), [JSON.stringify(inUrl)]);
  const field = (name: (typeof TYPED)[number]) => ({
    value: typed[name] ?? "",
    spellcheck: false,
    onInput: ({ currentTarget: { value } }: { currentTarget: HTMLInputElement }) =>
      type((before) => ({ ...before, [name]: value })),
  });
  const choose = (next: From): void => {
    const at = next === "offset" ? "0" : next === "time" ? anHourAgo() : "";
    advance({ ...typed, from: next === "newest" ? "" : next, at });
  };
  const submit = (event: Event): void => {
    event.preventDefault();
    if (JSON.stringify(typed) === JSON.stringify(inUrl)) again();
    else advance(typed);
  };
  const isTopic = partitions !== undefined;
  const starts = Object.entries(STARTS).filter(([key]) => isTopic || (key !== "live" && key !== "offset"));
  const start = from === "time" ? parseMoment(typed.at ?? "") : undefined;
  const suggestions = useId();
  return (
    <form class="tools wish" onSubmit={submit}>
      {!isTopic && (
        <input
          type="text"
          class="at moment"
          aria-label="Topics"
          placeholder="orders, payments.*"
          {...field("topics")}
        />
      )}
      <select aria-label="Start position" value={from} onChange={(event) => choose(event.currentTarget.value as From)}>
        {starts.map(([key, name]) => (
          <option key={key} value={key}>
            {name}
          </option>
        ))}
      </select>
      {from === "offset" && <input type="text" inputMode="numeric" class="at" aria-label="Offset" {...field("at")} />}
      {from === "time" && (
        <input
          type="text"
          class="at moment"
          placeholder="2026-12-24 18:30 UTC, or 2h ago"
          aria-label="Time"
          {...field("at")}
        />
      )}
      {isTopic && (partitions > 1 || query.p) && (
        <input
          type="text"
          class="at"
          aria-label={`Partitions from 0 to ${partitions - 1}; leave empty for all`}
          placeholder="All partitions"
          {...field("p")}
        />
      )}
      <input
        type="search"
        aria-label="Filter"
        placeholder='Text, or json.status == "PAID" && json.total > 5'
        {...field("q")}
      />
      {from !== "live" && (
        <input
          type="text"
          class="at"
          list={suggestions}
          aria-label="Count by"
          placeholder="Count by…"
          {...field("count")}
        />
      )}
      <datalist id={suggestions}>
        {["key", "partition", ...(isTopic ? [] : ["topic"]), ...fields].map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
      <button type="submit" class="primary">
        {typed.count && from !== "live" ? "Count" : typed.q || !isTopic ? "Search" : "Reload"}
      </button>
      <div class="help">
        <details>
          <summary>Filter syntax</summary>
          <Language />
        </details>
        <label class="check">
          <input
            type="checkbox"
            checked={Boolean(query.uncommitted)}
            onChange={(event) => advance({ ...typed, uncommitted: event.currentTarget.checked ? "1" : "" })}
          />
          Include aborted and open transactions
        </label>
        {typeof start === "number" && <span class="soft">From {time(start)}. A time without a zone is UTC.</span>}
      </div>
    </form>
  );
}

const EXAMPLES: [string, string][] = [
  ['error   "two words"', "text in the key, the value or a header"],
  ["key = k1   key == k1   key != k1   key = null", "the whole key; also works for value"],
  ["value : error   value ~ err.*r", "substring; regular expression"],
  ["header.trace-id = abc", "a header"],
  ["json.customer.id >= 17   json.items.0.name = tea", "a field of a JSON, Avro or Protobuf value"],
  ["key.id = 17   json.items[*].name = tea", "a field of the key; any element of an array"],
  ['time > 2h ago   json.due < 2026-12-24   json.paid > "7d ago"', "relative times, and fields that are times"],
  ["offset >= 1000   partition = 3   time < 2026-12-24T10:00:00Z", "offset, partition or timestamp"],
  ["a and (b or not c)   a && (b || !c)", "combined conditions"],
];

function Language() {
  return (
    <dl class="language">
      {EXAMPLES.map(([code, meaning]) => (
        <div key={code}>
          <dt>
            <code>{code}</code>
          </dt>
          <dd>{meaning}</dd>
        </div>
      ))}
    </dl>
  );
}
