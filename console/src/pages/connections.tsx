// The clients that are connected with the Kafka protocol.
import { call } from "../api/client.ts";
import { usePoll } from "../api/poll.ts";
import type { ConnectedClient } from "../api/proto.ts";
import { count, counted, duration } from "../lib/format.ts";
import type { Query } from "../lib/route.ts";
import { Missing, QueryResult } from "../parts/notice.tsx";
import { State } from "../parts/state.tsx";
import { type Column, Table, textColumn } from "../parts/table.tsx";
import { Text } from "../parts/text.tsx";

const COLUMNS: Column<ConnectedClient>[] = [
  textColumn("Client", (row) => row.clientId, {
    kind: "wide",
    cell: (row) => (
      <>
        <Text of={row.clientId || "–"} /> {row.fetchThrottled && <State tone="warn">throttled</State>}
      </>
    ),
  }),
  textColumn("Host", (row) => row.host),
  textColumn("User", (row) => row.principal.replace(/^User:/, ""), { from: "small" }),
  textColumn("Software", (row) => row.software || "–", { from: "large" }),
  textColumn("Connections", (row) => count(row.connections), {
    kind: "number",
    from: "middle",
    by: (row) => row.connections,
  }),
  textColumn("Connected for", (row) => duration(row.connectedSeconds), {
    kind: "number",
    from: "middle",
    by: (row) => row.connectedSeconds,
  }),
];

const identity = (client: ConnectedClient): string =>
  [client.clientId, client.host, client.principal, client.software].join("\n");

/** Adds up each client's connections to all brokers. */
function merged(clients: ConnectedClient[]): ConnectedClient[] {
  const all = new Map<string, ConnectedClient>();
  for (const client of clients) {
    const sum = all.get(identity(client)) ?? { ...client, connections: 0 };
    sum.connections += client.connections;
    sum.connectedSeconds = Math.max(sum.connectedSeconds, client.connectedSeconds);
    sum.fetchThrottled ||= client.fetchThrottled;
    all.set(identity(client), sum);
  }
  return [...all.values()];
}

/** The clients of one broker, or of all. */
export function Connections({ broker, query }: { broker?: number; query: Query }) {
  const known = usePoll("connections", (signal) => call("ListClients", {}, { signal }));
  const fits = (client: ConnectedClient): boolean =>
    client.brokerId === (broker ?? client.brokerId) &&
    identity(client)
      .toLowerCase()
      .includes(query.q?.toLowerCase() ?? "");
  return (
    <QueryResult of={known} what="Connected clients">
      {({ clients, unavailable }) => {
        const rows = merged(clients.filter(fits));
        const caption = counted(rows.length, "connected Kafka client");
        return (
          <>
            <Missing of={unavailable} what="Connected clients" />
            {rows.length > 0 ? (
              <Table caption={caption} columns={COLUMNS} rows={rows} id={identity} sort={query.sort ?? "client"} />
            ) : (
              <p class="soft">{caption}</p>
            )}
          </>
        );
      }}
    </QueryResult>
  );
}
