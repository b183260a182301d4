// The clients of the cluster, of a broker or of a topic, and the dialog that disconnects some.
import { useState } from "preact/hooks";
import { call } from "../api/client.ts";
import { useMay, usePollIf } from "../api/permissions.ts";
import { type PollState, refresh, useOnce } from "../api/poll.ts";
import type { ClientSelector, ConnectedClient, ListClientsResponse } from "../api/proto.ts";
import { asSentence, count, counted, duration, perSecond } from "../lib/format.ts";
import type { Query } from "../lib/route.ts";
import { Dialog, Form } from "../parts/dialog.tsx";
import { ChangeButton } from "../parts/inputs.tsx";
import { Missing, QueryResult, Warnings } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";
import { State } from "../parts/state.tsx";
import { type Column, Table, textColumn } from "../parts/table.tsx";
import { Text } from "../parts/text.tsx";

const topicsOf = ({ topics, hasMoreTopics }: ConnectedClient): string =>
  `${topics.map(({ topic }) => topic).join(", ") || "–"}${hasMoreTopics ? ", …" : ""}`;

/** A rate, or how long ago the client last did this. */
function activity(rate: number | undefined, secondsAgo: number | undefined): string {
  if (secondsAgo === undefined) return "–";
  return rate && rate >= 0.5 ? perSecond(rate, "bytes") : `${duration(Math.max(1, secondsAgo))} ago`;
}

const COLUMNS: Column<ConnectedClient>[] = [
  textColumn("Client", (row) => row.clientId, {
    kind: "name",
    cell: (row) => (
      <>
        <Text of={row.clientId || "–"} /> {row.throttled && <State tone="warn">throttled</State>}
      </>
    ),
  }),
  textColumn("Topics", topicsOf, { kind: "name", from: "middle" }),
  textColumn("Host", (row) => row.host),
  textColumn("User", (row) => row.principal.replace(/^User:/, "")),
  textColumn("Software", (row) => row.software || "–", { from: "large" }),
  textColumn("Writes", ({ total }) => activity(total?.bytesInPerSecond, total?.writtenSecondsAgo), {
    kind: "number",
    by: (row) => row.total?.bytesInPerSecond ?? 0,
  }),
  textColumn("Reads", ({ total }) => activity(total?.bytesOutPerSecond, total?.readSecondsAgo), {
    kind: "number",
    by: (row) => row.total?.bytesOutPerSecond ?? 0,
  }),
  textColumn("Connections", (row) => (row.connections > 0 ? count(row.connections) : row.usesHttp ? "HTTP" : "gone"), {
    kind: "number",
    from: "middle",
    by: (row) => row.connections,
  }),
];

const identity = (client: ConnectedClient): string =>
  [client.clientId, client.host, client.principal, client.software].join("\n");

/** Whether the broker tells this user who uses the topic. */
export function useMayListClients(topic: string): boolean | undefined {
  const may = useMay({ topic });
  return may("DESCRIBE", "cluster") || may("ALTER", "topic") || may("DELETE", "topic");
}

/** The clients of the last day. Without a topic, they are those of the cluster. */
function useClients(topic: string, isByBroker = false): PollState<ListClientsResponse> {
  const grouping = isByBroker ? "BY_CLIENT_AND_BROKER" : "BY_CLIENT";
  const request = { selector: { topic }, includeRecent: true, grouping } as const;
  return usePollIf(useMayListClients(topic), `connections/${grouping}/${topic}`, (signal) =>
    call("ListClients", request, { signal }),
  );
}

/** The two lines of `ottla topics describe` that say who writes and reads a topic. */
export function TopicUsers({ topic }: { topic: string }) {
  const known = useClients(topic);
  if (!useMayListClients(topic)) return null;
  return (
    <QueryResult of={known} what="The topic's writers and readers">
      {({ writers, readers }) => (
        <dl class="topic-users">
          <dt>Writers</dt>
          <dd>
            <Text of={writers} />
          </dd>
          <dt>Readers</dt>
          <dd>
            <Text of={readers} />
          </dd>
        </dl>
      )}
    </QueryResult>
  );
}

export function Connections({ broker, topic = "", query }: { broker?: number; topic?: string; query: Query }) {
  const known = useClients(topic, broker !== undefined);
  const [chosen, choose] = useState<ClientSelector>();
  const fits = (client: ConnectedClient): boolean =>
    client.brokerId === (broker ?? client.brokerId) &&
    `${identity(client)} ${topicsOf(client)}`.toLowerCase().includes(query.q?.toLowerCase() ?? "");
  const disconnect: Column<ConnectedClient> = {
    name: "disconnect",
    title: <span class="hidden">Actions</span>,
    cell: ({ connections, clientId, host, principal: user }) =>
      connections > 0 && (
        <ChangeButton
          needs={[["ALTER", "cluster"]]}
          label={`Disconnect ${clientId} at ${host}`}
          run={() => choose({ topic: "", user, clientId, host })}
        >
          Disconnect…
        </ChangeButton>
      ),
  };
  return (
    <>
      <QueryResult of={known} what="Clients">
        {({ clients, unavailable, rememberedSeconds }) => {
          const rows = clients.filter(fits);
          const period = rememberedSeconds === undefined ? "" : ` in the last ${duration(rememberedSeconds)}`;
          const caption = `${counted(rows.length, "client")}${period}`;
          const columns = [...COLUMNS.filter(({ name }) => !topic || name !== "topics"), disconnect];
          return (
            <>
              <Missing of={unavailable} what="Clients" />
              {rows.length > 0 ? (
                <Table
                  caption={caption}
                  columns={columns}
                  rows={rows}
                  id={identity}
                  sort={query.sort ?? "client"}
                  stacks
                />
              ) : (
                <p class="soft">{caption}</p>
              )}
            </>
          );
        }}
      </QueryResult>
      {chosen && <Disconnect selector={chosen} close={() => choose(undefined)} />}
    </>
  );
}

function Disconnect({ selector, close }: { selector: ClientSelector; close: () => void }) {
  const plan = useOnce((signal) => call("DisconnectClients", { selector }, { signal }));
  const connections = (clients: ConnectedClient[]): string =>
    counted(
      clients.reduce((sum, client) => sum + client.connections, 0),
      "connection",
    );
  const run = async (): Promise<void> => {
    const { clients, unavailable } = await call("DisconnectClients", { selector, execute: true });
    refresh("connections");
    if (unavailable.length > 0)
      throw new Error(asSentence(`some connections may still be open: ${unavailable.join("; ")}`));
    say(`Closed ${connections(clients)}`);
    close();
  };
  return (
    <Dialog title="Disconnect this client" close={close}>
      <QueryResult of={plan} what="The client's connections">
        {({ clients, warnings, unavailable }) => (
          <Form
            does="Disconnect"
            kind="danger"
            waits={clients.length > 0 ? "" : "The client has gone"}
            run={run}
            close={close}
          >
            <p>
              This closes the connections of <Text of={selector.user} /> from <Text of={selector.host} /> with{" "}
              {selector.clientId ? <Text of={`the client id ${selector.clientId}`} /> : "any client id"}, on all
              brokers. That is {connections(clients)} at the moment.
            </p>
            <Missing of={unavailable} what="The connections" />
            <Warnings of={warnings} />
          </Form>
        )}
      </QueryResult>
    </Dialog>
  );
}
