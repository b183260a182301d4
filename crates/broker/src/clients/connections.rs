//! The open Kafka connections of this broker, so that operators can see who is connected and whom a quota slows down.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use protocol::BrokerId;
use protocol::grpc::v1::ConnectedClient;
use tokio::time::Instant;

use super::caller::{CallerIdentity, ClientConnection, printable};
use super::turned_away::TurnedAwayClients;

/// How long a client counts as throttled after its throttle time has ended. A consumer at its quota alternates between
/// reading and waiting.
const THROTTLE_MEMORY: Duration = Duration::from_secs(30);
/// The most clients that one broker lists.
pub(crate) const MAX_LISTED_CLIENTS: usize = 2000;

/// The connections that have logged in and sent a request. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct OpenConnections(Arc<Mutex<ConnectionTable>>);

#[derive(Debug, Default)]
struct ConnectionTable {
    next_id: u64,
    by_id: HashMap<u64, Arc<OpenConnection>>,
    turned_away: TurnedAwayClients,
}

#[derive(Debug)]
struct OpenConnection {
    client: Arc<ClientConnection>,
    client_id: String,
    opened: Instant,
    fetch_throttled_until: Mutex<Option<Instant>>,
}

/// Keeps a connection listed until it is dropped.
#[derive(Debug)]
pub struct ListedConnection {
    table: OpenConnections,
    id: u64,
    connection: Arc<OpenConnection>,
}

impl OpenConnections {
    /// Lists a connection under the client id of its first request.
    pub fn add(&self, client: &Arc<ClientConnection>, client_id: &[u8]) -> ListedConnection {
        let connection = Arc::new(OpenConnection {
            client: Arc::clone(client),
            client_id: printable(&String::from_utf8_lossy(client_id)),
            opened: Instant::now(),
            fetch_throttled_until: Mutex::new(None),
        });
        let mut table = self.0.lock();
        let id = table.next_id;
        table.next_id += 1;
        table.by_id.insert(id, Arc::clone(&connection));
        ListedConnection {
            table: self.clone(),
            id,
            connection,
        }
    }

    /// The clients that this broker has not served.
    pub fn turned_away(&self) -> TurnedAwayClients {
        self.0.lock().turned_away.clone()
    }

    /// One entry for each combination of client id, host, user and software, up to [`MAX_LISTED_CLIENTS`].
    pub(crate) fn clients(
        &self,
        broker: BrokerId,
        only_throttled: bool,
        now: Instant,
    ) -> Vec<ConnectedClient> {
        let connections: Vec<_> = self.0.lock().by_id.values().cloned().collect();
        let mut clients = BTreeMap::new();
        for open in &connections {
            let is_throttled = open
                .fetch_throttled_until
                .lock()
                .is_some_and(|until| now < until + THROTTLE_MEMORY);
            let CallerIdentity::Client(principal) = &open.client.identity else {
                continue;
            };
            if only_throttled && !is_throttled {
                continue;
            }
            let host = open.client.address.ip();
            let software = open
                .client
                .software
                .get()
                .map(|named| (&named.name, &named.version));
            let key = (&open.client_id, host, principal.as_str(), software);
            let client = clients.entry(key).or_insert_with(|| ConnectedClient {
                broker_id: broker.get(),
                client_id: open.client_id.clone(),
                host: host.to_string(),
                principal: printable(principal.as_str()),
                software: software.map_or_default(|(name, version)| format!("{name} {version}")),
                ..ConnectedClient::default()
            });
            client.connections += 1;
            client.connected_seconds = client.connected_seconds.max((now - open.opened).as_secs_f64());
            client.fetch_throttled |= is_throttled;
        }
        clients.into_values().take(MAX_LISTED_CLIENTS).collect()
    }
}

impl ListedConnection {
    /// Records that a quota delays the connection's next fetch.
    pub fn throttle_fetches(&self, until: Instant) {
        *self.connection.fetch_throttled_until.lock() = Some(until);
    }
}

impl Drop for ListedConnection {
    fn drop(&mut self) {
        self.table.0.lock().by_id.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_listed_while_connected_and_throttled_for_a_while() {
        let client = Arc::new(ClientConnection {
            listener: "CLIENT".into(),
            address: ([127, 0, 0, 1], 1).into(),
            identity: CallerIdentity::Client(security::Principal::anonymous()),
            mechanism: None,
            group_source: security::GroupSource::default(),
            software: Arc::default(),
        });
        let (table, now) = (OpenConnections::default(), Instant::now());
        let open = ["a", "a", "b\n"].map(|id| table.add(&client, id.as_bytes()));
        let listed = |only_throttled, at| -> Vec<String> {
            let clients = table.clients(BrokerId(1), only_throttled, at).into_iter();
            clients
                .map(|client| format!("{} {}", client.client_id, client.connections))
                .collect()
        };
        open[0].throttle_fetches(now);
        assert_eq!(listed(false, now), ["a 2", "b? 1"]);
        assert_eq!(listed(true, now), ["a 1"]);
        assert!(listed(true, now + THROTTLE_MEMORY).is_empty());
        drop(open);
        assert!(listed(false, now).is_empty());
    }
}
