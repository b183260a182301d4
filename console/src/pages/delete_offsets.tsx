// Deletes a group's offsets in one topic.
import { useState } from "preact/hooks";
import { call, rejection } from "../api/client.ts";
import { useMay } from "../api/permissions.ts";
import { refresh } from "../api/poll.ts";
import { ChangeButton, Confirm } from "../parts/inputs.tsx";
import { say } from "../parts/said.tsx";
import { Text } from "../parts/text.tsx";

export function DeleteOffsetsButton({ groupId, topic }: { groupId: string; topic: string }) {
  const [isOpen, open] = useState(false);
  const may = useMay({ topic, group: groupId });
  if (!may("DELETE", "group") || !may("READ", "topic")) return null;
  const run = async (): Promise<void> => {
    const response = await call("DeleteGroupOffsets", { groupId, topic }, { timeoutMs: 35_000 });
    const error = rejection(response.error);
    if (error) throw error;
    refresh("group");
    say(`Deleted the offsets in ${topic}`);
  };
  return (
    <>
      <ChangeButton label={`Delete offsets in ${topic}`} run={() => open(true)}>
        Delete offsets…
      </ChangeButton>
      {isOpen && (
        <Confirm title={`Delete the offsets in ${topic}`} does="Delete" run={run} close={() => open(false)}>
          This deletes the offsets of <Text of={groupId} /> in all partitions of {topic}. If the group reads the topic
          again, it starts at the position that auto.offset.reset (in a share group, share.auto.offset.reset) selects.
        </Confirm>
      )}
    </>
  );
}
