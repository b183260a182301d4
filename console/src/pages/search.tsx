// Searches several topics at once, as `ottla find` does.
import { useMemo, useState } from "preact/hooks";
import { fieldNames, fieldsOf } from "../lib/fields.ts";
import { rowId } from "../lib/record.ts";
import type { Query } from "../lib/route.ts";
import { useSearch } from "../lib/use_search.ts";
import { wanted } from "../lib/wanted.ts";
import { Title } from "../parts/frame.tsx";
import { Empty } from "../parts/notice.tsx";
import { Table } from "../parts/table.tsx";
import { Export } from "./export.tsx";
import { timelineColumns } from "./record_columns.tsx";
import { SearchForm } from "./search_form.tsx";
import { Counts, End, Notes, Omissions, Progress } from "./search_results.tsx";

/** A regular expression may contain commas, so it ends only at a space. */
export const topicPatterns = (typed: string): string[] => typed.match(/\^\S*|[^\s,]+/g) ?? [];

export function SearchPage({ query }: { query: Query }) {
  const [round, again] = useState(0);
  const key = JSON.stringify([query, round]);
  const topics = topicPatterns(query.topics ?? "");
  // A time such as "2h ago" must not move with each render.
  const asked = useMemo(() => wanted(topics, query), [key]);
  const request = "fault" in asked || topics.length === 0 ? null : asked.request;
  const search = useSearch(key, request);
  const fields = fieldNames(search.rows.slice(0, 50).map(({ topic, record }) => fieldsOf(topic, record)));
  return (
    <>
      <Title of="Search" />
      <SearchForm query={query} fields={fields} again={() => again(round + 1)} />
      {"fault" in asked && <p class="fault">{asked.fault}</p>}
      {topics.length === 0 && (
        <Empty title="Search several topics at once">
          <p>
            Enter names or patterns, such as <code>orders, payments.*</code>. The matches form one timeline. To find a
            hot key, count by <code>key</code>.
          </p>
        </Empty>
      )}
      {request && (
        <div class="records">
          <div class="list">
            <Notes of={search.progress?.notes} query={query} />
            <Omissions of={search} />
            <div class="results">
              <Progress of={search} query={query} />
              {search.rows.length > 0 && <Export key={key} name="records" request={request} />}
            </div>
            {search.rows.length > 0 && (
              <Table caption="Matching records" columns={timelineColumns()} rows={search.rows} id={rowId} />
            )}
            <End of={search} query={query} />
          </div>
        </div>
      )}
      <Counts of={search.counts} query={query} />
    </>
  );
}
