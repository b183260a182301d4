// Pauses and resumes a running group, after a dry run has shown the broker's warnings.
import { useState } from "preact/hooks";
import { call, rejection } from "../api/client.ts";
import { refresh, useOnce } from "../api/poll.ts";
import type { DescribeGroupResponse, GroupPause, PauseGroupResponse } from "../api/proto.ts";
import { counted, list } from "../lib/format.ts";
import { Dialog, Form } from "../parts/dialog.tsx";
import { ChangeButton, SelectField } from "../parts/inputs.tsx";
import { QueryResult, Warnings } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { State } from "../parts/state.tsx";
import { Text } from "../parts/text.tsx";

/** The topics that a group has offsets in, or that its members are assigned. */
export const topicsOf = ({ offsets, members }: DescribeGroupResponse): string[] =>
  [...new Set([...offsets, ...members.flatMap(({ assignment }) => assignment)].map(({ topic }) => topic))].sort();

export function PauseNotice({ of: { allTopics, topics, readingMembers } }: { of: GroupPause }) {
  return (
    <p class="buttons" role="status">
      <State tone="warn">
        {allTopics ? "The group is paused" : `The group is paused in ${list(topics) || "some topics"}`}
      </State>
      {readingMembers > 0 && <span class="soft">{counted(readingMembers, "member")} may still be reading.</span>}
    </p>
  );
}

export function PauseButtons({ group }: { group: DescribeGroupResponse }) {
  const [verb, open] = useState<"Pause" | "Resume">();
  const [topic, choose] = useState("");
  const topics = (verb === "Resume" ? group.pause?.topics : topicsOf(group)) ?? [];
  const close = (): void => {
    open(undefined);
    choose("");
  };
  return (
    <>
      {group.pause && <ChangeButton run={() => open("Resume")}>Resume…</ChangeButton>}
      {!group.pause?.allTopics && !group.pauseRefusal && <ChangeButton run={() => open("Pause")}>Pause…</ChangeButton>}
      {verb && (
        <Dialog title={`${verb} this group`} close={close}>
          {topics.length > 1 && (
            <SelectField
              name="Topic"
              options={{ "": "All topics", ...Object.fromEntries(topics.map((name) => [name, name])) }}
              value={topic}
              set={choose}
            />
          )}
          <Change key={topic} groupId={group.groupId} topic={topic} verb={verb} close={close} />
        </Dialog>
      )}
    </>
  );
}

function Change({ groupId, topic, verb, close }: { groupId: string; topic: string; verb: string; close: () => void }) {
  const resume = verb === "Resume";
  const send = async (execute: boolean): Promise<PauseGroupResponse> => {
    const request = { groupId, topics: topic ? [topic] : [], resume, execute };
    const response = await call("PauseGroup", request, { timeoutMs: 35_000 });
    const error = rejection(response.error);
    if (error) throw error;
    return response;
  };
  const run = async (): Promise<void> => {
    await send(true).finally(() => refresh("group"));
    say(`${verb}d group ${groupId}${topic && ` in ${topic}`}`);
    close();
  };
  return (
    <QueryResult of={useOnce(() => send(false))} what="The preview">
      {({ warnings }) => (
        <Form does={verb} run={run} close={close}>
          <p>
            The members of <Text of={groupId} />{" "}
            {resume
              ? "get their partitions back, and continue at the committed offsets."
              : "keep running, but get no partitions until the group is resumed."}
          </p>
          <Warnings of={warnings} />
        </Form>
      )}
    </QueryResult>
  );
}
