// The columns of the record list, and the dialog that chooses them.
import { useState } from "preact/hooks";
import type { FetchedRecord } from "../api/proto.ts";
import { type Fields, fieldNames, fieldsOf, fieldTitle, joinColumns, originalOf } from "../lib/fields.ts";
import { bytes, time, zone } from "../lib/format.ts";
import { type Row, shownRecord, sizeOf } from "../lib/record.ts";
import { type Query, to, toRecord } from "../lib/route.ts";
import { preferences, setPreferences } from "../lib/settings.ts";
import { oneLine, plain } from "../lib/text.ts";
import { Dialog } from "../parts/dialog.tsx";
import { State } from "../parts/state.tsx";
import type { Column } from "../parts/table.tsx";
import { Text } from "../parts/text.tsx";
import { Brief } from "../parts/value.tsx";

function FieldValue({ value }: { value: string }) {
  return (
    <span title={plain(value)}>
      <Text class="code" of={oneLine(value.slice(0, 200))} />
    </span>
  );
}

function Absent({ from }: { from: FetchedRecord }) {
  const isCut = (from.decodedValue?.json ? from.decodedValue.jsonBytes : from.valueBytes) !== undefined;
  return (
    <span class="soft" title={isCut ? "The list has only the beginning of this record" : "No such field"}>
      {isCut ? "…" : "–"}
    </span>
  );
}

/** The fields that have no column. A narrow table has no field columns, and shows the chosen fields here first. */
function Rest({ topic, record, chosen }: { topic: string; record: FetchedRecord; chosen: string[] }) {
  const fields = fieldsOf(topic, record);
  const original = originalOf(fields);
  if (original && record.value === undefined) {
    return (
      <a href={toRecord(original.topic, original.partition, original.offset)}>
        <Text
          of={`Record ${original.partition}:${original.offset} of ${original.topic} failed in group ${original.group}`}
        />
      </a>
    );
  }
  const present = chosen.filter((name) => fields.has(name));
  if (!present.some((name) => name.startsWith("json."))) {
    const { value } = shownRecord(topic, record);
    return <Brief of={{ ...value, text: oneLine(value.text.slice(0, 400)) }} />;
  }
  const others = [...fields.keys()].filter((name) => name.startsWith("json.") && !chosen.includes(name));
  return (
    <>
      {[...present, ...others.slice(0, 8)].map((name) => (
        <span key={name} class={chosen.includes(name) ? "pair chosen" : "pair"}>
          <Text class="soft" of={fieldTitle(name)} />
          {"\u00a0"}
          <FieldValue value={fields.get(name) ?? ""} />{" "}
        </span>
      ))}
    </>
  );
}

/** Marks a record that `read_committed` consumers do not get. */
export function Outcome({ of: { outcome } }: { of: FetchedRecord }) {
  if (outcome === "RECORD_OUTCOME_ABORTED") return <State tone="bad">aborted</State>;
  return outcome === "RECORD_OUTCOME_UNKNOWN" ? <State tone="warn">not known to be committed</State> : null;
}

/** The columns of records from several topics. */
export const timelineColumns = (): Column<Row>[] => [
  {
    name: "record",
    title: "Record",
    cell: ({ topic, partition, record }) => (
      <a href={toRecord(topic, partition, record.offset)}>
        {topic} <span class="hidden">partition </span>
        <span class="partition">{partition}:</span>
        {record.offset}
      </a>
    ),
  },
  ...recordColumns({}, []).slice(1),
];

export const recordColumns = (query: Query, chosen: string[]): Column<Row>[] => [
  {
    name: "offset",
    title: "Offset",
    kind: "number",
    cell: ({ topic, partition, record }) => (
      <a href={to(["topics", topic, "records", partition, record.offset], query)}>
        <span class="hidden">partition </span>
        <span class="partition">{partition}:</span>
        {record.offset}
      </a>
    ),
  },
  {
    name: "time",
    title: (
      <button
        type="button"
        title="Switch between local time and UTC"
        onClick={() => setPreferences("zone", preferences().zone === "utc" ? "local" : "utc")}
      >
        Time ({zone(Date.now())})
      </button>
    ),
    from: "middle",
    // A record from before a change of the clocks keeps its own zone.
    cell: ({ record }) => (
      <span class="soft">{`${time(record.timestampMs)} `.replace(` ${zone(Date.now())} `, "")}</span>
    ),
  },
  { name: "key", title: "Key", cell: ({ topic, record }) => <Brief of={shownRecord(topic, record).key} /> },
  ...chosen.map(
    (name): Column<Row> => ({
      name,
      title: <Text of={fieldTitle(name)} />,
      from: "small",
      cell: ({ topic, record }) => {
        const value = fieldsOf(topic, record).get(name);
        return value === undefined ? <Absent from={record} /> : <FieldValue value={value} />;
      },
    }),
  ),
  {
    name: "value",
    title: chosen.some((name) => name.startsWith("json.")) ? "Other fields" : "Value",
    kind: "wide",
    cell: ({ topic, record }) => (
      <>
        <Outcome of={record} /> <Rest topic={topic} record={record} chosen={chosen} />
      </>
    ),
  },
  {
    name: "size",
    title: "Size",
    kind: "number",
    from: "large",
    cell: ({ record }) => bytes(sizeOf(record.key, record.keyBytes) + sizeOf(record.value, record.valueBytes)),
  },
];

interface ChooserProps {
  records: Fields[];
  chosen: string[];
  /** Takes the URL's form. Empty text selects the suggested columns. */
  choose: (columns: string) => void;
}

export function ColumnChooser({ records, chosen, choose }: ChooserProps) {
  const [isOpen, open] = useState(false);
  const names = [...new Set([...fieldNames(records), ...chosen])];
  if (names.length === 0) return null;
  const toggle = (name: string): void =>
    choose(joinColumns(chosen.includes(name) ? chosen.filter((each) => each !== name) : [...chosen, name]));
  return (
    <>
      <button type="button" onClick={() => open(true)}>
        Columns…
      </button>
      {isOpen && (
        <Dialog title="Show fields as columns" close={() => open(false)}>
          <ul class="field-choice">
            {names.map((name) => (
              <li key={name}>
                <label class="check">
                  <input type="checkbox" checked={chosen.includes(name)} onChange={() => toggle(name)} />
                  <Text of={fieldTitle(name)} />
                </label>
                <span class="soft">
                  <FieldValue value={records.find((fields) => fields.has(name))?.get(name) ?? ""} />
                </span>
              </li>
            ))}
          </ul>
          <p class="buttons">
            <button type="button" class="primary" onClick={() => open(false)}>
              Done
            </button>
            <button type="button" onClick={() => choose("")}>
              Suggested
            </button>
            <button type="button" onClick={() => choose(joinColumns([]))}>
              Whole value only
            </button>
          </p>
        </Dialog>
      )}
    </>
  );
}
