import { useState } from "preact/hooks";
import { useDeletedTopics } from "../api/asked.ts";
import { call } from "../api/client.ts";
import { useMay } from "../api/permissions.ts";
import { current, refresh } from "../api/poll.ts";
import type { DeletedTopicSummary } from "../api/proto.ts";
import { counted, time } from "../lib/format.ts";
import { ChangeButton, Confirm } from "../parts/inputs.tsx";
import { say } from "../parts/said.tsx";
import { type Column, Table } from "../parts/table.tsx";

export function DeletedTopics({ filter }: { filter: string }) {
  const data = current(useDeletedTopics());
  const mayCreateAny = useMay()("CREATE", "cluster");
  const [restoring, setRestoring] = useState<DeletedTopicSummary>();
  const [purging, setPurging] = useState<DeletedTopicSummary>();
  const rows = data?.topics.filter(({ name }) => name.toLowerCase().includes(filter)) ?? [];
  if (!data || rows.length === 0) return null;
  const columns: Column<DeletedTopicSummary>[] = [
    { name: "topic", title: "Topic", kind: "wide", cell: (topic) => topic.name },
    {
      name: "until",
      title: "Restorable until",
      from: "middle",
      cell: ({ deletedMs }) => time(Number(deletedMs ?? Date.now()) + Number(data.undeletePeriodMs)),
    },
    {
      name: "actions",
      title: "Actions",
      cell: (topic) => (
        <>
          <ChangeButton
            topic={topic.name}
            needs={[
              ["DELETE", "topic"],
              [mayCreateAny ? "DESCRIBE" : "CREATE", "topic"],
            ]}
            run={() => setRestoring(topic)}
          >
            Restore…
          </ChangeButton>{" "}
          <ChangeButton topic={topic.name} needs={[["DELETE", "topic"]]} run={() => setPurging(topic)}>
            Purge…
          </ChangeButton>
        </>
      ),
    },
  ];
  return (
    <section class="moves">
      <h2>Recently deleted</h2>
      <Table
        caption={counted(rows.length, "restorable topic")}
        columns={columns}
        rows={rows}
        id={(row) => row.topicId}
      />
      {restoring && (
        <Confirm
          title={`Restore ${restoring.name}`}
          does={restoring.nameInUse ? "Replace the current topic" : "Restore"}
          {...(restoring.nameInUse && { name: restoring.name })}
          run={() => restore(restoring)}
          close={() => setRestoring(undefined)}
        >
          The topic returns with its records, settings and group offsets.
          {restoring.nameInUse && " The topic that now has this name will be deleted. It can be restored in turn."}
        </Confirm>
      )}
      {purging && (
        <Confirm
          title={`Purge ${purging.name}`}
          does="Delete permanently"
          name={purging.name}
          run={() => purge(purging)}
          close={() => setPurging(undefined)}
        >
          The topic's space will be freed, and it can no longer be restored.
        </Confirm>
      )}
    </section>
  );
}

async function restore({ name, topicId, nameInUse }: DeletedTopicSummary): Promise<void> {
  await call("UndeleteTopic", { topicId, replace: nameInUse }, { timeoutMs: 90_000 });
  refresh();
  say(`Restored topic ${name}`);
}

async function purge({ name, topicId }: DeletedTopicSummary): Promise<void> {
  await call("PurgeDeletedTopic", { topicId }, { timeoutMs: 35_000 });
  refresh();
  say(`Purged topic ${name}`);
}
