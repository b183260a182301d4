// Skips one record for a group, after a dry run has shown which one.
import { useState } from "preact/hooks";
import { call, rejection } from "../api/client.ts";
import { useMay } from "../api/permissions.ts";
import { refresh, useOnce } from "../api/poll.ts";
import type { SkipRecordResponse } from "../api/proto.ts";
import { counted } from "../lib/format.ts";
import { shownRecord } from "../lib/record.ts";
import { toRecord } from "../lib/route.ts";
import { Dialog, Form } from "../parts/dialog.tsx";
import { ChangeButton } from "../parts/inputs.tsx";
import { QueryResult, Warnings } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { Text } from "../parts/text.tsx";
import { Brief } from "../parts/value.tsx";
import { wholeRecord } from "./record.tsx";

interface Position {
  groupId: string;
  topic: string;
  partition: number;
}

export function SkipButton({ at, children }: { at: Position; children?: string }) {
  // The position is kept, because `at` may change while the dialog is open.
  const [opened, open] = useState<Position>();
  const may = useMay({ topic: at.topic, group: at.groupId });
  if (!may("READ", "group") || !may("READ", "topic")) return null;
  return (
    <>
      <ChangeButton label={children ?? `Skip a record of ${at.topic} ${at.partition}`} run={() => open(at)}>
        {children ?? "Skip…"}
      </ChangeButton>
      {opened && <Skip at={opened} close={() => open(undefined)} />}
    </>
  );
}

function Skip({ at, close }: { at: Position; close: () => void }) {
  const skip = async (more: {
    offset?: string;
    execute?: boolean;
    removeMembers?: boolean;
  }): Promise<SkipRecordResponse> => {
    const response = await call("SkipRecord", { ...at, ...more }, { timeoutMs: 65_000 });
    const error = rejection(response.error);
    if (error) throw error;
    return response;
  };
  const plan = useOnce(async (signal) => {
    const planned = await skip({});
    // A record that cannot be read may be the very one to skip.
    const record = await wholeRecord({ ...at, offset: planned.offset }, signal).catch(() => undefined);
    return { ...planned, value: record && shownRecord(at.topic, record).value };
  });
  const run = async (offset: string, removeMembers: boolean): Promise<void> => {
    await skip({ offset, removeMembers, execute: true });
    refresh("group");
    refresh("lags");
    say(`Skipped offset ${offset} of ${at.topic} ${at.partition}`);
    close();
  };
  return (
    <Dialog title="Skip one record" close={close}>
      <QueryResult of={plan} what="The record to skip">
        {({ offset, members, deadLetter, value, warnings, nextCommittedOffset }) => (
          <>
            <Form does={`Skip offset ${offset}`} kind="danger" run={() => run(offset, members > 0)} close={close}>
              <p>
                Group <Text of={at.groupId} /> will not process offset {offset} of {at.topic}, partition {at.partition}.
                The record stays in the topic{deadLetter && ", and goes to the group's dead-letter topic"}.
              </p>
              {value && (
                <p class="bytes-shown">
                  <Brief of={{ ...value, text: value.text.slice(0, 400) }} />
                </p>
              )}
              <p>
                This is the group's first unfinished record. A consumer that works in batches may be failing on a later
                one, so compare the offset with its log.
              </p>
              <Warnings of={warnings} />
              {members > 0 && (
                <p>
                  <b>This removes the group's {counted(members, "member")}.</b> Consumers join again when they next
                  poll, and repeat what they have not committed.
                </p>
              )}
            </Form>
            {nextCommittedOffset !== undefined && (
              <Form
                does={`Skip offset ${nextCommittedOffset} instead`}
                kind="plain"
                run={() => run(nextCommittedOffset, members > 0)}
              >
                <p class="soft">
                  The next committed record is{" "}
                  <a href={toRecord(at.topic, at.partition, nextCommittedOffset)}>offset {nextCommittedOffset}</a>.
                </p>
              </Form>
            )}
          </>
        )}
      </QueryResult>
    </Dialog>
  );
}
