// Resets a group's committed offsets, with a preview first.

import { useState } from "preact/hooks";
import { useSession } from "../api/asked.ts";
import { type ApiRequest, asFailure, call, type Failure, rejection } from "../api/client.ts";
import { refresh } from "../api/poll.ts";
import type { DescribeGroupResponse, ResetGroupOffsetsResponse, ResetOffset } from "../api/proto.ts";
import { asSentence, count, counted, parseInt64, parseRanges, time } from "../lib/format.ts";
import { anHourAgo, parseMoment } from "../lib/moment.ts";
import { Form, Rejection } from "../parts/dialog.tsx";
import { SelectField, TextField } from "../parts/inputs.tsx";
import { Warnings } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Prose, Text } from "../parts/text.tsx";
import { topicsOf } from "./pause.tsx";

type Target = "earliest" | "latest" | "time" | "offset" | "shift";

const TARGETS: Record<Target, string> = {
  earliest: "Earliest offset",
  latest: "Latest offset",
  time: "Timestamp",
  offset: "Specific offset",
  shift: "Shift by a number of records",
};

type Where = Pick<ApiRequest<"ResetGroupOffsets">, "earliest" | "latest" | "timestampMs" | "offset" | "shiftBy">;

/** The reset target for the API, or a message about the missing input. */
export function whereTo(target: Target, typed: string): Where | { fault: string } {
  switch (target) {
    case "earliest":
      return { earliest: {} };
    case "latest":
      return { latest: {} };
    case "time": {
      const ms = parseMoment(typed);
      return typeof ms === "number" ? { timestampMs: String(ms) } : ms;
    }
    case "offset": {
      const offset = parseInt64(typed) ?? -1n;
      return offset >= 0n ? { offset: String(offset) } : { fault: "Enter an offset of 0 or more, below 2^63" };
    }
    case "shift": {
      const shift = parseInt64(typed);
      return shift === null ? { fault: "Enter a number of records, such as -100 or +5" } : { shiftBy: String(shift) };
    }
  }
}

function difference(offset: ResetOffset): string {
  if (offset.before === undefined || offset.after === undefined) return "";
  const step = BigInt(offset.after) - BigInt(offset.before);
  if (step === 0n) return "unchanged";
  return step > 0n ? `skips ${count(step)}` : `replays ${count(-step)}`;
}

const COLUMNS: Column<ResetOffset>[] = [
  { name: "partition", title: "Partition", kind: "wide", cell: (row) => `${row.topic} ${row.partition}` },
  { name: "before", title: "Current", kind: "number", cell: (row) => row.before ?? "none" },
  {
    name: "after",
    title: "New",
    kind: "number",
    cell: (row) => {
      const error = rejection(row.error);
      return error ? <Text class="reason" of={error.message} /> : (row.after ?? "none");
    },
  },
  { name: "difference", title: "Records", kind: "number", cell: difference },
];

type Outcome = { applied: ResetOffset[] } | { error: Failure };

export function Reset({ group }: { group: DescribeGroupResponse }) {
  const { groupId } = group;
  const isReadOnly = useSession().data?.access === "read";
  const [target, choose] = useState<Target>("earliest");
  const [typed, type] = useState("");
  const [chosenTopic, setTopic] = useState("");
  const [numbers, setNumbers] = useState("");
  const topics = topicsOf(group);
  const topic = topics.length === 1 ? (topics[0] ?? "") : chosenTopic;
  const partitions = topic && numbers.trim() ? parseRanges(numbers) : [];
  const where = partitions === null ? { fault: "Enter partitions such as 0, 2-4" } : whereTo(target, typed);
  // A result belongs to the form's contents when it was asked for, however late it arrives.
  const contents = JSON.stringify([target, typed, topic, numbers]);
  const [last, keep] = useState<{ contents: string; result: ResetGroupOffsetsResponse | Outcome }>();
  const result = last?.contents === contents ? last.result : undefined;

  const send = async (request: ApiRequest<"ResetGroupOffsets">): Promise<ResetGroupOffsetsResponse> => {
    const response = await call("ResetGroupOffsets", { groupId, ...request }, { timeoutMs: 65_000 });
    const error = rejection(response.error);
    if (error) throw error;
    return response;
  };
  const preview = async (): Promise<void> => {
    if ("fault" in where) return;
    keep(undefined);
    keep({
      contents,
      result: await send({ ...where, ...(topic && { topics: [{ topic, partitions: partitions ?? [] }] }) }),
    });
  };
  // A plan is tried once. After any failure, only a new preview shows what is true.
  const apply = async ({ plan, members }: ResetGroupOffsetsResponse): Promise<void> => {
    if (!plan) return;
    try {
      const { offsets } = await send({ plan, removeMembers: members > 0, execute: true });
      keep({ contents, result: { applied: offsets } });
      const failed = offsets.map(({ error }) => rejection(error)).find(Boolean);
      if (!failed) say("The offsets were reset");
    } catch (error) {
      keep({ contents, result: { error: asFailure(error) } });
    }
    refresh(`group/${groupId}`);
  };

  return (
    <div class="reset">
      <Form does="Preview" isDryRun waits={"fault" in where ? where.fault : ""} run={preview}>
        <fieldset class="stack">
          <legend>Reset the committed offsets</legend>
          {Object.entries(TARGETS).map(([key, name]) => (
            <label key={key}>
              <input
                type="radio"
                name="target"
                checked={target === key}
                onChange={() => {
                  choose(key as Target);
                  type(key === "time" ? anHourAgo() : "");
                }}
              />
              {name}
            </label>
          ))}
        </fieldset>
        {target === "time" && (
          <TextField
            name="Time"
            hint={"timestampMs" in where ? time(where.timestampMs ?? "") : ""}
            value={typed}
            set={type}
          />
        )}
        {(target === "offset" || target === "shift") && (
          <TextField name={target === "offset" ? "Offset" : "Records (negative to rewind)"} value={typed} set={type} />
        )}
        {topics.length > 1 && (
          <SelectField
            name="Topic"
            options={{ "": "All topics", ...Object.fromEntries(topics.map((name) => [name, name])) }}
            value={topic}
            set={setTopic}
          />
        )}
        {topics.length === 0 && (
          <TextField name="Topic" hint="The group has no offsets yet." value={topic} set={setTopic} />
        )}
        {topic && (
          <TextField name="Partitions" hint="Such as 0, 2-4. Empty means all." value={numbers} set={setNumbers} />
        )}
      </Form>
      {result && "offsets" in result ? (
        <section>
          {result.offsets.length > 0 && <Offsets title="Planned offsets" of={result.offsets} />}
          <Warnings of={result.warnings} />
          {result.plan ? (
            <Form
              does={
                result.members > 0
                  ? `Remove ${counted(result.members, "member")} and apply these offsets`
                  : "Apply these offsets"
              }
              kind="danger"
              waits={isReadOnly ? "This console is read-only" : ""}
              run={() => apply(result)}
            >
              {result.members > 0 && (
                <p>The consumers join again when they next poll, and continue at the new offsets.</p>
              )}
            </Form>
          ) : (
            <p class="fault" role="alert">
              <b>This reset cannot be applied.</b> <Prose of={asSentence(result.refusal)} />
            </p>
          )}
        </section>
      ) : (
        result &&
        ("applied" in result ? (
          <Offsets title="Applied offsets" of={result.applied} />
        ) : (
          <Rejection of={result.error} />
        ))
      )}
    </div>
  );
}

function Offsets({ title, of }: { title: string; of: ResetOffset[] }) {
  return <Table caption={title} columns={COLUMNS} rows={of} id={(row) => `${row.topic}/${row.partition}`} />;
}
