// The metrics that clients push to brokers (KIP-714), and the subscriptions that request them.

import { call } from "../api/client.ts";
import { usePoll } from "../api/poll.ts";
import type { ClientMetricsInstance, ClientMetricsSubscription, ClientMetricValue } from "../api/proto.ts";
import { count, counted, duration } from "../lib/format.ts";
import { type Query, refine, to } from "../lib/route.ts";
import { Title } from "../parts/frame.tsx";
import { Command, Empty, Missing, QueryResult } from "../parts/notice.tsx";
import { type Column, Table, textColumn } from "../parts/table.tsx";
import { Text } from "../parts/text.tsx";
import { Connections } from "./connections.tsx";

const useClients = (clientInstanceId: string) =>
  usePoll(`clients/${clientInstanceId}`, (signal) => call("DescribeClientMetrics", { clientInstanceId }, { signal }));

const nameOf = (client: ClientMetricsInstance) => client.clientId || client.clientInstanceId;
const softwareOf = (client: ClientMetricsInstance) => `${client.softwareName} ${client.softwareVersion}`;
const pushOf = (client: ClientMetricsInstance) =>
  `${duration(client.ageMs / 1000)} ago${client.terminated ? ", closed" : ""}`;
const silent = (brokers: number[]) => brokers.map((id) => `broker ${id} does not respond`);

const CLIENTS: Column<ClientMetricsInstance>[] = [
  textColumn("Client", nameOf, {
    kind: "wide",
    cell: (client) => (
      <a href={to(["clients", client.clientInstanceId])}>
        <Text of={nameOf(client)} />
      </a>
    ),
  }),
  textColumn("Software", softwareOf, { from: "small" }),
  textColumn("Address", (client) => client.address, { from: "middle" }),
  textColumn("User", (client) => client.principal, { from: "large" }),
  textColumn("Broker", (client) => String(client.brokerId), { kind: "number", from: "large" }),
  textColumn("Series", (client) => count(client.series), { kind: "number", by: (client) => client.series }),
  textColumn("Pushed", pushOf, { by: (client) => client.ageMs }),
];

const SUBSCRIPTIONS: Column<ClientMetricsSubscription>[] = [
  { name: "name", title: "Name", cell: (row) => <Text of={row.name} /> },
  { name: "metrics", title: "Metrics", kind: "wide", cell: (row) => <Text of={row.metrics.join(", ") || "none"} /> },
  { name: "match", title: "Clients", from: "small", cell: (row) => <Text of={row.patterns.join(", ") || "all"} /> },
  { name: "interval", title: "Interval", kind: "number", cell: (row) => `${count(row.intervalMs)} ms` },
];

const VALUES: Column<ClientMetricValue>[] = [
  textColumn("Metric", (row) => row.name.replace(/^org\.apache\.kafka\./, ""), { kind: "wide" }),
  textColumn("Attributes", (row) => row.attributes.join(", "), { from: "small" }),
  textColumn("Value", (row) => row.value.toLocaleString("en"), { kind: "number", by: (row) => row.value }),
];

function Filter({ query, what }: { query: Query; what: string }) {
  return (
    <div class="tools">
      <input
        type="search"
        aria-label={`Filter ${what} by name`}
        placeholder="Filter by name"
        value={query.q ?? ""}
        onInput={(event) => refine({ q: event.currentTarget.value })}
      />
    </div>
  );
}

const isWanted = (name: string, query: Query) => name.toLowerCase().includes((query.q ?? "").toLowerCase());

export function Clients({ query }: { query: Query }) {
  return (
    <>
      <Title of="Clients" />
      <Filter query={query} what="clients" />
      <Connections query={query} />
      <QueryResult of={useClients("")} what="Clients">
        {({ clients, subscriptions, unavailableBrokers }) => {
          const rows = clients.filter((client) => isWanted(nameOf(client), query));
          return (
            <>
              <Missing of={silent(unavailableBrokers)} what="Clients" />
              {clients.length > 0 ? (
                <Table
                  caption={`${counted(rows.length, "client")} with pushed metrics`}
                  columns={CLIENTS}
                  rows={rows}
                  id={(client) => `${client.brokerId}/${client.clientInstanceId}`}
                  sort={query.sort}
                />
              ) : (
                <Empty title="No client has pushed metrics">
                  <p>Clients push the metrics that a subscription requests. Running ones notice it within 5 minutes:</p>
                  <Command>{`ottla client-metrics set all --metrics '*' --interval 30s --bootstrap-server ${location.host}`}</Command>
                </Empty>
              )}
              {subscriptions.length > 0 && (
                <section class="moves">
                  <h2>Subscriptions</h2>
                  <Table
                    caption={counted(subscriptions.length, "subscription")}
                    columns={SUBSCRIPTIONS}
                    rows={subscriptions}
                    id={(row) => row.name}
                  />
                </section>
              )}
            </>
          );
        }}
      </QueryResult>
    </>
  );
}

export function Client({ id, query }: { id: string; query: Query }) {
  const known = useClients(id);
  // After a client has changed brokers, both have its metrics for a while.
  const client = [...(known.data?.clients ?? [])].sort((one, other) => one.ageMs - other.ageMs)[0];
  const rows = client?.values.filter((row) => isWanted(row.name, query)) ?? [];
  return (
    <>
      <Title of={client ? nameOf(client) : id} up={{ name: "Clients", path: ["clients"] }} />
      <QueryResult of={known} what="Metrics">
        {({ unavailableBrokers }) => (
          <>
            <Missing of={silent(unavailableBrokers)} what="Metrics" />
            {client ? (
              <>
                <p class="soft">
                  <Text of={[softwareOf(client), client.principal, client.address, ...client.attributes].join(", ")} />.
                  Instance {id} pushed {pushOf(client)}.
                  {client.dropped > 0 && ` The broker dropped ${counted(client.dropped, "data point")}.`}
                </p>
                <Filter query={query} what="metrics" />
                <Table
                  caption={counted(rows.length, "metric")}
                  columns={VALUES}
                  rows={rows}
                  id={(row) => JSON.stringify([row.name, row.attributes])}
                  sort={query.sort}
                />
              </>
            ) : (
              <Empty title="This client has not pushed metrics recently" />
            )}
          </>
        )}
      </QueryResult>
    </>
  );
}
