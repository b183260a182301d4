import { useMemo, useRef, useState } from "preact/hooks";
import { useMirror } from "../api/asked.ts";
import { useMay } from "../api/permissions.ts";
import type { TopicDescription } from "../api/proto.ts";
import { fieldNames, fieldsOf, joinColumns, splitColumns, suggestedFields } from "../lib/fields.ts";
import { count, counted, duration } from "../lib/format.ts";
import { rowId } from "../lib/record.ts";
import { type Query, refine, to } from "../lib/route.ts";
import { useSaved } from "../lib/saved.ts";
import { useSearch } from "../lib/use_search.ts";
import { type Tail, useTail } from "../lib/use_tail.ts";
import { SELECTION, wanted } from "../lib/wanted.ts";
import { Command, Empty, Trouble } from "../parts/notice.tsx";
import { Table } from "../parts/table.tsx";
import { Export } from "./export.tsx";
import { OneRecord } from "./record.tsx";
import { ColumnChooser, recordColumns } from "./record_columns.tsx";
import { isDeadLetter, RedriveButton } from "./redrive.tsx";
import { SavedFilters } from "./saved_filters.tsx";
import { SearchForm } from "./search_form.tsx";
import { Counts, End, Notes, Omissions, Progress } from "./search_results.tsx";
import { useOffsets } from "./topic_partitions.tsx";

interface RecordsProps {
  topic: TopicDescription;
  /** The partition and offset of the open record. */
  path: string[];
  query: Query;
}

/** The number of listed records whose fields are offered as columns. */
const SAMPLE = 200;

export function Records({ topic, path, query }: RecordsProps) {
  const [round, again] = useState(0);
  const key = JSON.stringify([SELECTION.map((name) => query[name]), round]);
  // A time such as "2h ago" must not move with each render.
  const asked = useMemo(() => wanted([topic.name], query), [key]);
  const request = "fault" in asked ? null : asked.request;
  const isLive = query.from === "live";
  const search = useSearch(key, isLive ? null : request);
  const tail = useTail(isLive ? key : null, topic.name, request ?? {});
  const [partition, offset] = path;
  const isOpen = partition !== undefined && offset !== undefined;
  // Retention or another person may delete records while they are listed.
  const offsets = useOffsets(topic).data;
  const isDeleted = (partition: number, offset: string): boolean =>
    Number(offset) < Number(offsets?.get(partition)?.first);
  const rows = (isLive ? tail.rows : search.rows).filter((row) => !isDeleted(row.partition, row.record.offset));
  const [saved, save] = useSaved(topic.name);
  const sample = rows.slice(0, SAMPLE).map(({ record }) => fieldsOf(topic.name, record));
  // The first suggestion stays, so that columns do not change with each search or new record.
  const suggested = useRef<string[]>([]);
  if (suggested.current.length === 0) suggested.current = suggestedFields(sample);
  const fields = splitColumns(query.cols || saved.cols || joinColumns(suggested.current));
  const chooseColumns = (cols: string): void => {
    save({ cols });
    refine({ cols });
  };
  const delay = topic.configs["ottla.delivery.delay.ms"];
  const mayWrite = useMay()("WRITE", "topic");
  return (
    <>
      <SearchForm
        query={query}
        partitions={topic.partitions.length}
        fields={fieldNames(sample)}
        again={() => again(round + 1)}
      />
      <SavedFilters
        filters={saved.filters}
        query={query}
        cols={joinColumns(fields)}
        save={(filters) => save({ filters })}
      />
      <div class={isOpen ? "records open" : "records"}>
        <div class="list">
          {Number(delay) > 0 && (
            <p class="soft">Records appear here after the delivery delay of {duration(Number(delay) / 1000)}.</p>
          )}
          <Notes of={isLive ? tail.hints : search.progress?.notes} query={query} />
          <Omissions of={search} />
          {"fault" in asked && <p class="fault">{asked.fault}</p>}
          <div class="results">
            {isLive && <Live tail={tail} isFiltered={Boolean(query.q)} again={() => again(round + 1)} />}
            {request && !isLive && <Progress of={search} query={query} />}
            {request && !isLive && mayWrite && rows.some(({ record }) => isDeadLetter(record)) && (
              <RedriveButton topic={topic.name} selection={request} />
            )}
            <ColumnChooser records={sample} chosen={fields} choose={chooseColumns} />
            {request && !isLive && rows.length > 0 && <Export key={key} name={topic.name} request={request} />}
          </div>
          {rows.length > 0 && (
            <Table
              caption={`Records of ${topic.name}`}
              columns={recordColumns(query, fields)}
              rows={rows}
              id={rowId}
              marks={(row) => (rowId(row) === `${topic.name}/${partition}/${offset}` ? "current" : undefined)}
            />
          )}
          <End of={search} query={query}>
            <NoRecords topic={topic.name} />
          </End>
        </div>
        {isOpen && (
          <OneRecord
            key={`${partition}/${offset}/${isDeleted(Number(partition), offset)}`}
            topic={topic.name}
            topicId={topic.topicId}
            partition={Number(partition)}
            offset={offset}
            query={query}
          />
        )}
      </div>
      <Counts of={search.counts} query={query} />
    </>
  );
}

function Live({ tail, isFiltered, again }: { tail: Tail; isFiltered: boolean; again: () => void }) {
  const noun = isFiltered ? "matching record" : "record";
  if (tail.error) return <Trouble what="The live stream failed" error={tail.error} again={again} />;
  return (
    <p class="progress" role="status">
      <span class="pulse" aria-hidden="true" />
      {tail.seen === 0 ? `Waiting for the next ${noun}` : `${counted(tail.seen, noun)} since this page opened`}
      {tail.seen > tail.rows.length && `, the newest ${count(tail.rows.length)} are shown`}
      {tail.passed > 0n && `; ${counted(tail.passed, "older offset")} skipped after a burst`}
    </p>
  );
}

function NoRecords({ topic }: { topic: string }) {
  const mayWrite = useMay({ topic })("WRITE", "topic");
  if (useMirror(topic)) return <Empty title="The mirror has no records" />;
  if (mayWrite === false) return <Empty title="There are no records yet" />;
  return (
    <Empty title="There are no records yet">
      <p>
        <a href={to(["topics", topic, "produce"])}>Produce one here</a>, or use any Kafka client:
      </p>
      <Command>{`echo hello | kcat -P -b ${location.host} -t ${topic}`}</Command>
    </Empty>
  );
}
