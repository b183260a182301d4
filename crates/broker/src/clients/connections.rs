//! The open Kafka connections of this broker, and the clients that have recently used a topic without one.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use metadata::ClusterImage;
use parking_lot::Mutex;
use protocol::grpc::v1::{ClientGrouping, ClientSelector, ConnectedClient, ListClientsRequest};
use protocol::{BrokerId, TopicId};
use security::Principal;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::caller::{Caller, CallerIdentity, ClientConnection, printable};
use super::listing;
use super::topic_use::{Direction, LedgerLimits, MEMORY_MS, TopicLedger, TopicUse};
use super::turned_away::TurnedAwayClients;
use crate::clients::topic_ref::TopicRef;

/// How long a client counts as throttled after its throttle time has ended. A consumer at its quota alternates between
/// reading and waiting.
const THROTTLE_MEMORY: Duration = Duration::from_secs(30);
/// The most clients that one broker lists.
pub(crate) const MAX_LISTED_CLIENTS: usize = 2000;
/// The most topics that one broker lists for all its clients together.
const MAX_LISTED_TOPICS: usize = 10_000;
/// The most pairs of a client without a connection and a topic that one broker remembers.
const MAX_RECENT_USES: usize = 20_000;

/// The connections that have logged in and sent a request. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct OpenConnections {
    table: Arc<Mutex<ConnectionTable>>,
    recent: Arc<Mutex<RecentUses>>,
    limits: Arc<LedgerLimits>,
}

#[derive(Debug, Default)]
struct ConnectionTable {
    next_id: u64,
    by_id: HashMap<u64, Arc<OpenConnection>>,
    turned_away: TurnedAwayClients,
}

/// The uses of closed connections, and of requests over gRPC and HTTP.
type RecentUses = BTreeMap<(Arc<ClientKey>, TopicRef), TopicUse>;

/// What tells one client from another.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ClientKey {
    client_id: String,
    host: IpAddr,
    principal: Principal,
    software: String,
    uses_http: bool,
}

impl ClientKey {
    /// `None` for another broker.
    fn new(connection: &ClientConnection, client_id: String, uses_http: bool) -> Option<Self> {
        let CallerIdentity::Client(principal) = &connection.identity else {
            return None;
        };
        Some(Self {
            client_id,
            host: connection.address.ip(),
            principal: principal.clone(),
            software: connection
                .software
                .get()
                .map_or_default(|named| format!("{} {}", named.name, named.version)),
            uses_http,
        })
    }

    fn describe(&self, broker: BrokerId) -> ConnectedClient {
        ConnectedClient {
            broker_id: broker.get(),
            client_id: self.client_id.clone(),
            host: self.host.to_string(),
            principal: printable(self.principal.as_str()),
            software: self.software.clone(),
            uses_http: self.uses_http,
            ..ConnectedClient::default()
        }
    }
}

#[derive(Debug)]
struct OpenConnection {
    client: Arc<ClientConnection>,
    client_id: String,
    opened: Instant,
    /// The end of the last throttle time of any request, and of a fetch.
    throttled_until: Mutex<[Option<Instant>; 2]>,
    topics: Arc<TopicLedger>,
    is_disconnected: AtomicBool,
    /// Wakes the connection's task while it is idle.
    stop: CancellationToken,
}

impl OpenConnection {
    fn key(&self) -> Option<ClientKey> {
        ClientKey::new(&self.client, self.client_id.clone(), false)
    }
}

/// Keeps a connection listed until it is dropped.
#[derive(Debug)]
pub struct ListedConnection {
    table: OpenConnections,
    id: u64,
    connection: Arc<OpenConnection>,
}

/// One request for a broker's clients.
#[derive(Debug)]
pub(crate) struct ClientQuery<'a> {
    pub(crate) request: &'a ListClientsRequest,
    pub(crate) broker: BrokerId,
    pub(crate) image: &'a ClusterImage,
    pub(crate) now: Instant,
}

impl ClientQuery<'_> {
    fn selector(&self) -> &ClientSelector {
        static EVERYBODY: std::sync::LazyLock<ClientSelector> =
            std::sync::LazyLock::new(ClientSelector::default);
        self.request.selector.as_ref().unwrap_or(&EVERYBODY)
    }

    /// The name of a topic that still exists, if the request covers it.
    fn name_of(&self, topic: &TopicRef) -> Option<&str> {
        let name = match topic {
            TopicRef::Name(name) => self.image.topic(name)?.name.as_str(),
            TopicRef::Id(id) => self.image.topics.get(id)?.name.as_str(),
        };
        let wanted = &self.selector().topic;
        (wanted.is_empty() || wanted == name).then_some(name)
    }
}

impl OpenConnections {
    /// Lists a connection under the client id of its first request. `stop` is cancelled when it must close.
    pub fn add(
        &self,
        client: &Arc<ClientConnection>,
        client_id: &[u8],
        stop: CancellationToken,
    ) -> ListedConnection {
        let connection = Arc::new(OpenConnection {
            client: Arc::clone(client),
            client_id: printable(&String::from_utf8_lossy(client_id)),
            opened: Instant::now(),
            throttled_until: Mutex::default(),
            topics: Arc::new(TopicLedger::new(Arc::clone(&self.limits))),
            is_disconnected: AtomicBool::new(false),
            stop,
        });
        let mut table = self.table.lock();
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
        self.table.lock().turned_away.clone()
    }

    /// Counts the bytes that a call over gRPC or HTTP has written or read.
    pub(crate) fn count_call(&self, caller: &Caller, topic: TopicId, direction: Direction, bytes: usize) {
        if let Some(key) = ClientKey::new(&caller.connection, printable(&caller.client_id), true) {
            let mut used = TopicUse::default();
            used.add(direction, bytes as u64, self.limits.ms(Instant::now()));
            self.remember(key, [(TopicRef::Id(topic), used)]);
        }
    }

    fn remember(&self, client: ClientKey, uses: impl IntoIterator<Item = (TopicRef, TopicUse)>) {
        let (client, mut recent) = (Arc::new(client), self.recent.lock());
        for (topic, used) in uses {
            recent
                .entry((Arc::clone(&client), topic))
                .or_default()
                .merge(&used);
            if recent.len() > MAX_RECENT_USES {
                // A quarter goes at once, so that a full table is rarely searched.
                let mut times: Vec<u64> = recent.values().map(TopicUse::last_ms).collect();
                let until_ms = *times.select_nth_unstable(MAX_RECENT_USES / 4).1;
                recent.retain(|_, used| used.last_ms() > until_ms);
                self.limits.forget(until_ms);
            }
        }
    }

    /// For how long this broker has recorded every use of a topic, up to a day.
    pub(crate) fn remembered_seconds(&self, now: Instant) -> f64 {
        self.limits.remembered_seconds(now)
    }

    /// The selected clients, the busiest first, up to [`MAX_LISTED_CLIENTS`]. `disconnect` closes the connections of all of them.
    pub(crate) fn clients(&self, query: &ClientQuery<'_>, disconnect: bool) -> Vec<ConnectedClient> {
        let connections: Vec<_> = self.table.lock().by_id.values().cloned().collect();
        let mut clients = Vec::new();
        for open in &connections {
            let Some(client) = self.describe_open(open, query) else {
                continue;
            };
            if disconnect {
                open.is_disconnected.store(true, Relaxed);
                open.stop.cancel();
            }
            clients.push(client);
        }
        if query.request.include_recent && !query.request.only_fetch_throttled {
            clients.extend(self.describe_recent(query));
        }
        let mut clients = listing::merge(clients, ClientGrouping::ByClientAndBroker);
        clients.truncate(MAX_LISTED_CLIENTS);
        let max_topics = MAX_LISTED_TOPICS / clients.len().max(1);
        for client in &mut clients {
            client.has_more_topics = client.topics.len() > max_topics;
            client.topics.truncate(max_topics);
        }
        clients
    }

    fn describe_open(&self, open: &OpenConnection, query: &ClientQuery<'_>) -> Option<ConnectedClient> {
        let throttled_until = *open.throttled_until.lock();
        let [throttled, fetch_throttled] =
            throttled_until.map(|until| until.is_some_and(|until| query.now < until + THROTTLE_MEMORY));
        if query.request.only_fetch_throttled && !fetch_throttled {
            return None;
        }
        let client = Some(open.key()?.describe(query.broker))
            .filter(|client| listing::is_selected(query.selector(), client))?;
        let uses = open.topics.uses(|topic| query.name_of(topic).is_some());
        let now_ms = self.limits.ms(query.now);
        let topics = uses
            .iter()
            .filter_map(|(topic, used)| Some(used.describe(query.name_of(topic)?.to_owned(), now_ms, true)));
        let topics = Vec::from_iter(topics);
        (query.selector().topic.is_empty() || !topics.is_empty()).then(|| ConnectedClient {
            connections: 1,
            connected_seconds: query.now.saturating_duration_since(open.opened).as_secs_f64(),
            throttled,
            fetch_throttled,
            total: Some(listing::total_of(&topics)),
            topics,
            ..client
        })
    }

    /// One entry for each client and topic.
    fn describe_recent(&self, query: &ClientQuery<'_>) -> Vec<ConnectedClient> {
        let (recent, now_ms) = (self.recent.lock().clone(), self.limits.ms(query.now));
        let described = recent
            .iter()
            .filter(|(_, used)| now_ms < used.last_ms() + MEMORY_MS)
            .filter_map(|((client, topic), used)| {
                let topics = vec![used.describe(query.name_of(topic)?.to_owned(), now_ms, false)];
                Some(ConnectedClient {
                    total: Some(listing::total_of(&topics)),
                    topics,
                    ..client.describe(query.broker)
                })
            });
        described
            .filter(|client| listing::is_selected(query.selector(), client))
            .collect()
    }
}

impl ListedConnection {
    /// Records that a quota delays the connection's next request.
    pub fn throttle(&self, until: Instant, is_fetch: bool) {
        self.connection.throttled_until.lock()[..=usize::from(is_fetch)].fill(Some(until));
    }

    /// Where the connection's requests count their topics.
    pub fn topics(&self) -> Arc<TopicLedger> {
        Arc::clone(&self.connection.topics)
    }

    /// Whether an operator wants the connection closed.
    pub fn is_disconnected(&self) -> bool {
        self.connection.is_disconnected.load(Relaxed)
    }
}

impl Drop for ListedConnection {
    fn drop(&mut self) {
        self.table.table.lock().by_id.remove(&self.id);
        let uses = self.connection.topics.uses(|_| true);
        if !uses.is_empty()
            && let Some(key) = self.connection.key()
        {
            self.table.remember(key, uses);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connection() -> Arc<ClientConnection> {
        Arc::new(ClientConnection {
            listener: "CLIENT".into(),
            address: ([127, 0, 0, 1], 1).into(),
            identity: CallerIdentity::Client(Principal::anonymous()),
            mechanism: None,
            group_source: security::GroupSource::default(),
            software: Arc::default(),
        })
    }

    #[test]
    fn a_client_is_listed_while_connected_and_throttled_for_a_while() {
        let (client, table, now) = (connection(), OpenConnections::default(), Instant::now());
        let open = ["a", "a", "b\n"].map(|id| table.add(&client, id.as_bytes(), CancellationToken::new()));
        let listed = |only_fetch_throttled, now| -> Vec<String> {
            let request = &ListClientsRequest {
                only_fetch_throttled,
                ..ListClientsRequest::default()
            };
            let query = ClientQuery {
                request,
                broker: BrokerId(1),
                image: &ClusterImage::default(),
                now,
            };
            let clients = table.clients(&query, false).into_iter();
            clients
                .map(|client| format!("{} {}", client.client_id, client.connections))
                .collect()
        };
        open[0].throttle(now, true);
        open[2].throttle(now, false);
        assert_eq!(listed(false, now), ["a 2", "b? 1"]);
        assert_eq!(listed(true, now), ["a 1"]);
        assert!(listed(true, now + THROTTLE_MEMORY).is_empty());
        drop(open);
        assert!(listed(false, now).is_empty());
    }

    #[test]
    fn a_flood_of_client_ids_shortens_the_memory_and_says_so() {
        let (client, table, start) = (connection(), OpenConnections::default(), Instant::now());
        let at = |number: usize| start + Duration::from_secs(number as u64);
        for number in 0..=MAX_RECENT_USES {
            let open = table.add(&client, number.to_string().as_bytes(), CancellationToken::new());
            open.topics().count(
                &TopicRef::Name("t".to_owned()),
                Direction::Write,
                1,
                0,
                at(number),
            );
        }
        let kept = MAX_RECENT_USES / 4 * 3;
        assert_eq!(table.recent.lock().len(), kept);
        assert_eq!(table.remembered_seconds(at(MAX_RECENT_USES)), kept as f64);
    }
}
