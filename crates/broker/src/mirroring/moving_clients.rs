//! The clients that were connected when this cluster stopped serving, which alone are redirected to the new primary.
//!
//! Each broker notes its own clients. A client may ask any broker for metadata, so a broker also fetches the others' lists.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use metadata::configs::TurnedAway;
use parking_lot::Mutex;
use protocol::grpc::v1::{ClientRole, ListMovingClientsRequest, MovingClient};
use sha2::{Digest, Sha256};
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::MirrorManager;

/// How long a client is remembered. A tool that later has the same client id, host and user may be taken for it.
const MOVE_PERIOD: Duration = Duration::from_secs(3600);
/// The most clients that are remembered. The others move by their bootstrap name.
const MAX_CLIENTS: usize = 100_000;
/// The shortest time between two searches for expired clients.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// How long the other brokers' lists are used before they are fetched again.
const LIST_LIFETIME: Duration = Duration::from_secs(2);
/// The timeout for another broker's list. Clients wait meanwhile.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);

/// What a broker knows of a client. Several processes may have the same.
#[derive(Clone, Copy, Debug)]
pub struct ClientName<'a> {
    pub client_id: &'a [u8],
    pub host: IpAddr,
    /// Empty before the login.
    pub principal: &'a str,
}

/// The hash of the client id and the host, and that of the principal. A client id may be long.
type ClientKey = (u64, u64);

impl ClientName<'_> {
    fn key(self) -> ClientKey {
        let source = [
            self.host.to_canonical().to_string().as_bytes(),
            b" ",
            self.client_id,
        ]
        .concat();
        (hash(&source), hash(self.principal.as_bytes()))
    }

    /// Before its login, a client may be any user's.
    fn matching_keys(self) -> RangeInclusive<ClientKey> {
        match self.key() {
            (source, _) if self.principal.is_empty() => (source, 0)..=(source, u64::MAX),
            key => key..=key,
        }
    }
}

/// Brokers exchange the result, so it must be the same in every release.
fn hash(bytes: &[u8]) -> u64 {
    let digest = Sha256::digest(bytes);
    digest
        .iter()
        .take(8)
        .fold(0, |hash, byte| hash << 8 | u64::from(*byte))
}

/// Each client's role, and when it is forgotten. Of the roles of several connections, the highest counts.
#[derive(Debug, Default)]
struct ClientTable {
    clients: BTreeMap<ClientKey, (ClientRole, Instant)>,
    next_sweep: Option<Instant>,
}

impl ClientTable {
    fn note(&mut self, client: ClientName<'_>, role: ClientRole, now: Instant) {
        // The admin clients of Connect and Streams neither produce nor consume, but their applications stall without them.
        let is_embedded = client.client_id.ends_with(b"-shared-admin");
        let role = if is_embedded {
            role.max(ClientRole::EmbeddedAdmin)
        } else {
            role
        };
        self.insert(client.key(), role, now + MOVE_PERIOD, now);
        if let Some((instance, _)) = String::from_utf8_lossy(client.client_id).split_once("-StreamThread-") {
            let admin_id = format!("{instance}-admin");
            let admin = ClientName {
                client_id: admin_id.as_bytes(),
                ..client
            };
            self.insert(admin.key(), ClientRole::EmbeddedAdmin, now + MOVE_PERIOD, now);
        }
    }

    fn insert(&mut self, key: ClientKey, role: ClientRole, until: Instant, now: Instant) {
        if self.next_sweep.is_none_or(|at| now >= at) {
            self.next_sweep = Some(now + SWEEP_INTERVAL);
            self.clients.retain(|_, (_, until)| now < *until);
        }
        let has_room = self.clients.len() < MAX_CLIENTS;
        match self.clients.get_mut(&key) {
            Some(known) if now < known.1 => *known = (known.0.max(role), known.1.max(until)),
            Some(expired) => *expired = (role, until),
            None if has_room => drop(self.clients.insert(key, (role, until))),
            None => {}
        }
    }

    fn role(&self, client: ClientName<'_>, now: Instant) -> Option<ClientRole> {
        let matching = self.clients.range(client.matching_keys()).map(|(_, known)| known);
        matching
            .filter(|(_, until)| now < *until)
            .map(|(role, _)| *role)
            .max()
    }

    /// The times are rounded down, so that brokers do not keep a client alive by passing it to each other.
    fn list(&self, now: Instant) -> Vec<MovingClient> {
        let current = self.clients.iter().filter(|(_, (_, until))| now < *until);
        let clients = current.map(|(&(source_hash, principal_hash), &(role, until))| MovingClient {
            source_hash,
            principal_hash,
            role: role.into(),
            seconds_left: (until - now).as_secs(),
        });
        clients.collect()
    }

    /// Adds the lists that other brokers were asked for at `asked`.
    fn merge(&mut self, clients: impl IntoIterator<Item = MovingClient>, asked: Instant) {
        for client in clients {
            let until = asked + Duration::from_secs(client.seconds_left).min(MOVE_PERIOD);
            self.insert(
                (client.source_hash, client.principal_hash),
                client.role(),
                until,
                asked,
            );
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct MovingClients {
    table: Mutex<ClientTable>,
    /// When the other brokers' lists last arrived. The lock is held while they are fetched.
    fetched: tokio::sync::Mutex<Option<Instant>>,
}

impl MirrorManager {
    /// Remembers a client that must move.
    pub fn note_moving(&self, client: ClientName<'_>, role: ClientRole) {
        self.moving.table.lock().note(client, role, Instant::now());
    }

    /// The role of a client that must move, or `None` for any other client.
    pub fn moving_role(&self, client: ClientName<'_>) -> Option<ClientRole> {
        self.moving.table.lock().role(client, Instant::now())
    }

    /// The clients that this broker knows, for another broker.
    pub(crate) fn moving_clients(&self) -> Vec<MovingClient> {
        self.moving.table.lock().list(Instant::now())
    }

    /// Learns the other brokers' clients, unless that has just been done. A broker that does not respond is skipped.
    pub async fn fetch_moving_clients(&self) {
        let mut fetched = self.moving.fetched.lock().await;
        if fetched.is_some_and(|at| at.elapsed() < LIST_LIFETIME) {
            return;
        }
        let mut others: Vec<_> = self.image().live_brokers().map(|other| other.id).collect();
        others.retain(|id| *id != self.broker.node_id);
        let asked = Instant::now();
        let lists = join_all(others.into_iter().map(|broker| async move {
            let ask = async {
                let mut peer = self.broker.peers.admin(broker, LIST_TIMEOUT).await?;
                let listed = peer.list_moving_clients(ListMovingClientsRequest {}).await?;
                Ok(listed.into_inner().clients)
            };
            let list = timeout_at(asked + LIST_TIMEOUT, ask).await;
            list.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")))
                .inspect_err(
                    |error| tracing::debug!(%broker, %error, "cannot fetch a broker's moving clients"),
                )
                .unwrap_or_default()
        }));
        let clients = lists.await.into_iter().flatten();
        self.moving.table.lock().merge(clients, asked);
        *fetched = Some(Instant::now());
    }
}

/// Forgets the clients whenever the cluster serves again. Otherwise a failed or earlier switchover would decide for the next one: a
/// tool would be taken for an application that has gone, and a producer that no longer has `acks=0` would be left behind.
pub(super) async fn forget_when_serving(manager: Arc<MirrorManager>) {
    let mut setting = manager.broker.images.turned_away();
    while setting.changed().await.is_ok() {
        // The setting cannot change while it is borrowed, so no client of the next switchover is forgotten.
        let current = setting.borrow_and_update();
        if *current == TurnedAway::Nobody {
            manager.moving.table.lock().clients.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use ClientRole::{Application, EmbeddedAdmin, Idle, LacksAcks, Tool};

    use super::*;

    fn client<'a>(id: &'a str, principal: &'a str) -> ClientName<'a> {
        ClientName {
            client_id: id.as_bytes(),
            host: IpAddr::from([10, 0, 0, 1]),
            principal,
        }
    }

    #[test]
    fn a_client_is_known_by_its_id_host_and_user_for_a_limited_time() {
        let (mut table, now) = (ClientTable::default(), Instant::now());
        let app = client("app", "User:a");
        table.note(app, Application, now);
        let elsewhere = ClientName {
            host: IpAddr::from([10, 0, 0, 2]),
            ..app
        };
        let roles = [
            app,
            client("app", ""),
            client("app", "User:b"),
            client("tool", "User:a"),
            elsewhere,
        ];
        assert_eq!(
            roles.map(|client| table.role(client, now)),
            [Some(Application), Some(Application), None, None, None]
        );
        assert_eq!(table.role(app, now + MOVE_PERIOD), None);
        table.note(app, Idle, now + MOVE_PERIOD);
        assert_eq!(table.role(app, now + MOVE_PERIOD), Some(Idle));
    }

    #[test]
    fn the_highest_role_at_any_broker_counts() {
        let (app, now) = (client("app", "User:a"), Instant::now());
        for (lower, higher) in [(Idle, Tool), (Tool, Application), (Application, LacksAcks)] {
            for (here, there) in [(lower, higher), (higher, lower)] {
                let (mut table, mut other) = (ClientTable::default(), ClientTable::default());
                table.note(app, here, now);
                other.note(app, there, now);
                table.merge(other.list(now), now);
                assert_eq!(table.role(app, now), Some(higher));
            }
        }
    }

    #[test]
    fn exchanging_lists_keeps_no_client_for_longer() {
        let (app, start) = (client("app", "User:a"), Instant::now());
        let (mut first, mut second) = (ClientTable::default(), ClientTable::default());
        first.note(app, Application, start);
        for tenths in (0..36_000).step_by(23) {
            let asked = start + Duration::from_millis(100 * tenths);
            second.merge(first.list(asked + Duration::from_millis(50)), asked);
            std::mem::swap(&mut first, &mut second);
        }
        for table in [first, second] {
            assert_eq!(table.role(app, start + MOVE_PERIOD / 2), Some(Application));
            assert_eq!(table.role(app, start + MOVE_PERIOD), None);
        }
    }

    #[test]
    fn the_admin_clients_of_streams_and_connect_move_with_their_applications() {
        let (mut table, now) = (ClientTable::default(), Instant::now());
        table.note(
            client("totals-1-StreamThread-1-consumer", "User:a"),
            Application,
            now,
        );
        let admins =
            ["totals-1-admin", "connect-cluster--shared-admin", "ops-admin"].map(|id| client(id, "User:a"));
        for admin in admins {
            table.note(admin, Tool, now);
        }
        assert_eq!(
            admins.map(|admin| table.role(admin, now)),
            [EmbeddedAdmin, EmbeddedAdmin, Tool].map(Some)
        );
    }

    #[test]
    fn the_table_is_bounded_and_makes_room_when_its_clients_expire() {
        let (mut table, now) = (ClientTable::default(), Instant::now());
        for number in 0..=MAX_CLIENTS as u64 {
            table.insert((number, 0), Idle, now + MOVE_PERIOD, now);
        }
        assert_eq!(table.list(now).len(), MAX_CLIENTS);
        table.note(client("late", "User:a"), Idle, now + MOVE_PERIOD);
        assert_eq!(table.clients.len(), 1);
    }
}
