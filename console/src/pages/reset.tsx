// Resets a group's committed offsets, with a preview first.

import { useState } from "preact/hooks";
import { useSession } from "../api/asked.ts";
import { type ApiRequest, asFailure, call, type Failure, rejection } from "../api/client.ts";
import { refresh } from "../api/poll.ts";
import type { DescribeGroupResponse, GroupMember, ResetOffset } from "../api/proto.ts";
import { count, parseRanges, time } from "../lib/format.ts";
import { anHourAgo, parseMoment } from "../lib/moment.ts";
import { Field, Form } from "../parts/dialog.tsx";
import { TextField } from "../parts/inputs.tsx";
import { Trouble } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Text } from "../parts/text.tsx";

type Target = "earliest" | "latest" | "time" | "offset" | "shift";

const TARGETS: Record<Target, string> = {
  earliest: "Earliest offset",
  latest: "Latest offset",
  time: "Timestamp",
  offset: "Specific offset",
  shift: "Shift by a number of records",
};

const TIMED_OUT = 7;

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
    case "offset":
      return /^\d{1,19}$/.test(typed) ? { offset: typed } : { fault: "Enter an offset of 0 or more" };
    case "shift":
      return /^-?\d{1,18}$/.test(typed) ? { shiftBy: typed } : { fault: "Enter a positive or negative integer" };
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
      return error ? <Text of={error.message} /> : (row.after ?? "none");
    },
  },
  { name: "difference", title: "Records", kind: "number", cell: difference },
];

interface Plan {
  offsets: ResetOffset[];
  request: ApiRequest<"ResetGroupOffsets">;
}

export function Reset({ group }: { group: DescribeGroupResponse }) {
  const isReadOnly = useSession().data?.access === "read";
  const [target, choose] = useState<Target>("earliest");
  const [typed, type] = useState("");
  const [chosenTopic, setTopic] = useState("");
  const [numbers, setNumbers] = useState("");
  const [plan, setPlan] = useState<Plan>();
  const [outcome, setOutcome] = useState<ResetOffset[]>();
  const [doubt, setDoubt] = useState<Failure>();
  const topics = [...new Set(group.offsets.map((each) => each.topic))];
  const topic = topics.length === 1 ? topics[0] : chosenTopic;
  const ofTopic = group.offsets.filter((each) => each.topic === topic).map(({ partition }) => partition);
  const partitions = numbers.trim() ? (parseRanges(numbers) ?? []) : ofTopic;
  const where =
    topic && partitions.length === 0 ? { fault: "Enter partitions such as 0, 2-4" } : whereTo(target, typed);
  const changed = (change: () => void): void => {
    change();
    setPlan(undefined);
    setOutcome(undefined);
    setDoubt(undefined);
  };

  const preview = async (): Promise<void> => {
    if ("fault" in where) return;
    const request = { groupId: group.groupId, ...where, ...(topic && { topics: [{ topic, partitions }] }) };
    const response = await call("ResetGroupOffsets", { ...request, execute: false }, { timeoutMs: 35_000 });
    const error = rejection(response.error);
    if (error) throw error;
    setOutcome(undefined);
    setPlan({ offsets: response.offsets, request });
  };

  const execute = async (): Promise<void> => {
    if (!plan) return;
    try {
      const response = await call("ResetGroupOffsets", { ...plan.request, execute: true }, { timeoutMs: 65_000 });
      const error = rejection(response.error);
      if (error) throw error;
      setPlan(undefined);
      setOutcome(response.offsets);
      say("The offsets were reset");
    } catch (cause) {
      const error = asFailure(cause);
      // The reset may have been applied, and repeating a shift would move further, so reload the offsets.
      if (!error.isSilence && error.kafka?.code !== TIMED_OUT && error.status !== "DEADLINE_EXCEEDED") throw error;
      setPlan(undefined);
      setDoubt(error);
    }
    refresh(`group/${group.groupId}`);
  };

  if (group.members.length > 0) return <Busy members={group.members} />;
  return (
    <div class="reset">
      <Form does="Preview" waits={"fault" in where ? where.fault : ""} run={preview}>
        <fieldset class="stack">
          <legend>Reset the committed offsets</legend>
          {Object.entries(TARGETS).map(([key, name]) => (
            <label key={key}>
              <input
                type="radio"
                name="target"
                checked={target === key}
                onChange={() =>
                  changed(() => {
                    choose(key as Target);
                    type(key === "time" ? anHourAgo() : "");
                  })
                }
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
            set={(text) => changed(() => type(text))}
          />
        )}
        {(target === "offset" || target === "shift") && (
          <Field name={target === "offset" ? "Offset" : "Records (negative to rewind)"}>
            <input type="text" value={typed} onInput={(event) => changed(() => type(event.currentTarget.value))} />
          </Field>
        )}
        {topics.length > 1 && (
          <Field name="Topic">
            <select value={topic} onChange={(event) => changed(() => setTopic(event.currentTarget.value))}>
              <option value="">All topics</option>
              {topics.map((name) => (
                <option key={name}>{name}</option>
              ))}
            </select>
          </Field>
        )}
        {topic && (
          <TextField
            name="Partitions"
            hint="Such as 0, 2-4. Empty means all."
            value={numbers}
            set={(text) => changed(() => setNumbers(text))}
          />
        )}
      </Form>
      {doubt && (
        <Trouble
          what="The reset may have been applied. Check the committed offsets on the Lag tab before you retry"
          error={doubt}
        />
      )}
      {outcome && <Offsets title="Applied offsets" of={outcome} />}
      {plan && (
        <section>
          <Offsets title="Planned offsets" of={plan.offsets} />
          <Form
            does="Apply these offsets"
            kind="danger"
            waits={isReadOnly ? "This console is read-only" : ""}
            run={execute}
          >
            {null}
          </Form>
        </section>
      )}
    </div>
  );
}

function Offsets({ title, of }: { title: string; of: ResetOffset[] }) {
  return <Table caption={title} columns={COLUMNS} rows={of} id={(row) => `${row.topic}/${row.partition}`} />;
}

function Busy({ members }: { members: GroupMember[] }) {
  return (
    <div class="empty">
      <h2>Stop the group's consumers first</h2>
      <p>
        Offsets can be reset only while the group is empty. To pass a single record, use Skip on the Lag tab. These
        members are active:
      </p>
      <ul>
        {members.slice(0, 20).map((member) => (
          <li key={member.memberId}>
            <Text of={member.clientId || member.memberId} /> at <Text of={member.clientHost} />
          </li>
        ))}
      </ul>
      {members.length > 20 && <p>and {members.length - 20} more</p>}
    </div>
  );
}
