// Transactional ids, their current transactions, and hanging transactions.
import { useState } from "preact/hooks";
import { call, rejection } from "../api/client.ts";
import { refresh, usePoll } from "../api/poll.ts";
import type {
  AbortTransactionRequest,
  DescribeTransactionResponse,
  HangingTransaction,
  TransactionSummary,
} from "../api/proto.ts";
import { count, counted, duration, ranges, time } from "../lib/format.ts";
import { type Query, refine, to } from "../lib/route.ts";
import { Title } from "../parts/frame.tsx";
import { ChangeButton, Confirm } from "../parts/inputs.tsx";
import { Empty, Missing, QueryResult } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Text } from "../parts/text.tsx";

const partitionsOf = ({ partitions: topics }: Pick<TransactionSummary, "partitions">): string =>
  topics.map(({ topic, partitions }) => `${topic} ${ranges(partitions)}`).join("; ");

const COLUMNS: Column<TransactionSummary>[] = [
  {
    name: "id",
    title: "Transactional id",
    kind: "name",
    by: (row) => row.transactionalId,
    cell: (row) => (
      <a href={to(["transactions", row.transactionalId])}>
        <Text of={row.transactionalId} />
      </a>
    ),
  },
  { name: "state", title: "State", by: (row) => row.state, cell: (row) => row.state },
  {
    name: "age",
    title: "Open for",
    kind: "number",
    by: (row) => Number(row.openMs ?? -1),
    cell: (row) => (row.openMs === undefined ? "–" : duration(Number(row.openMs) / 1000)),
  },
  { name: "partitions", title: "Partitions", kind: "name", cell: partitionsOf },
  { name: "producer", title: "Producer id", kind: "number", from: "middle", cell: (row) => row.producerId },
  { name: "coordinator", title: "Coordinator", kind: "number", from: "middle", cell: (row) => row.coordinator },
];

export function Transactions({ query }: { query: Query }) {
  const known = usePoll("transactions", (signal) => call("ListTransactions", {}, { signal }));
  const wanted = (query.q ?? "").toLowerCase();
  return (
    <>
      <Title of="Transactions" />
      <Hanging />
      <div class="tools">
        <input
          type="search"
          aria-label="Filter transactions by id, state or topic"
          placeholder="Id, state or topic"
          value={query.q ?? ""}
          onInput={(event) => refine({ q: event.currentTarget.value })}
        />
      </div>
      <QueryResult of={known} what="Transactions">
        {({ transactions, unavailable }) => {
          const rows = transactions.filter((row) =>
            `${row.transactionalId} ${row.state} ${partitionsOf(row)}`.toLowerCase().includes(wanted),
          );
          return (
            <>
              <Missing of={unavailable} what="Transactions" />
              {rows.length === 0 ? (
                <Empty title={wanted ? "No matching transactions" : "There are no transactional producers"} />
              ) : (
                <Table
                  caption={counted(rows.length, "transactional id")}
                  columns={COLUMNS}
                  rows={rows}
                  id={(row) => row.transactionalId}
                  sort={query.sort ?? "-age"}
                  stacks
                />
              )}
            </>
          );
        }}
      </QueryResult>
    </>
  );
}

async function abort(request: AbortTransactionRequest): Promise<void> {
  const error = rejection((await call("AbortTransaction", request, { timeoutMs: 35_000 })).error);
  refresh("transactions");
  if (error) throw error;
  say("Aborted the transaction");
}

function Hanging() {
  const known = usePoll("transactions/hanging", (signal) => call("FindHangingTransactions", {}, { signal }), 30_000);
  const [chosen, choose] = useState<HangingTransaction>();
  const columns: Column<HangingTransaction>[] = [
    { name: "Partition", kind: "wide", cell: (row) => `${row.topic}-${row.partition}` },
    { name: "First offset", kind: "number", from: "middle", cell: (row) => count(row.firstOffset) },
    { name: "Open for", kind: "number", cell: (row) => duration(Number(row.openMs) / 1000) },
    {
      name: "Actions",
      cell: (row) => (
        <ChangeButton needs={[["ALTER", "cluster"]]} run={() => choose(row)}>
          Abort…
        </ChangeButton>
      ),
    },
  ];
  return (
    <QueryResult of={known} what="Hanging transactions">
      {({ transactions, unavailable }) => (
        <>
          <Missing of={unavailable} what="Hanging transactions" />
          {transactions.length > 0 && (
            <Table
              caption={`${counted(transactions.length, "hanging transaction")}, blocking read_committed consumers`}
              columns={columns}
              rows={transactions}
              id={(row) => `${row.topic} ${row.partition} ${row.firstOffset}`}
            />
          )}
          {chosen && (
            <Confirm
              title={`Abort the transaction in ${chosen.topic}-${chosen.partition}`}
              does="Abort"
              name={chosen.topic}
              run={() =>
                abort({
                  hanging: { topic: chosen.topic, partition: chosen.partition, firstOffset: chosen.firstOffset },
                })
              }
              close={() => choose(undefined)}
            >
              Consumers with read_committed will skip its records in this partition.
            </Confirm>
          )}
        </>
      )}
    </QueryResult>
  );
}

export function Transaction({ id }: { id: string }) {
  const known = usePoll(`transactions/id/${id}`, (signal) =>
    call("DescribeTransaction", { transactionalId: id }, { signal }),
  );
  // The dialog keeps the transaction that it was opened for, because the producer may begin another one.
  const [chosen, choose] = useState<DescribeTransactionResponse>();
  return (
    <>
      <Title of={id} up={{ name: "Transactions", path: ["transactions"] }}>
        {known.data?.state === "Ongoing" && (
          <ChangeButton needs={[["ALTER", "cluster"]]} run={() => choose(known.data)}>
            Abort…
          </ChangeButton>
        )}
      </Title>
      <QueryResult of={known} what="The transaction">
        {(data) => <Details of={data} />}
      </QueryResult>
      {chosen?.startedMs && (
        <Confirm
          title="Abort the open transaction"
          does="Abort"
          run={() => abort({ transactionalId: id, startedMs: chosen.startedMs ?? "0" })}
          close={() => choose(undefined)}
        >
          This aborts the transaction that began at {time(chosen.startedMs)}, and fences its producer. Consumers with
          read_committed will skip its records.
        </Confirm>
      )}
    </>
  );
}

function Details({ of }: { of: DescribeTransactionResponse }) {
  const error = rejection(of.error);
  if (error) return <Empty title={error.message} />;
  const figures = {
    State: of.state,
    Started: of.startedMs ? time(of.startedMs) : "–",
    Timeout: duration(of.timeoutMs / 1000),
    "Producer id": of.producerId,
    "Producer epoch": of.producerEpoch,
    Coordinator: of.coordinator,
  };
  return (
    <>
      <dl class="figures">
        {Object.entries(figures).map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
      {of.partitions.length > 0 && (
        <Table
          caption={`${counted(of.partitions.length, "topic")} in the transaction`}
          columns={[
            { name: "Topic", kind: "wide", cell: ({ topic }) => <a href={to(["topics", topic])}>{topic}</a> },
            { name: "Partitions", cell: ({ partitions }) => ranges(partitions) },
          ]}
          rows={of.partitions}
          id={({ topic }) => topic}
        />
      )}
    </>
  );
}
