//! The clients that `ottla.clients.turned.away` has kept from working, so that a switchover can name those that have not moved.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use protocol::BrokerId;
use protocol::grpc::v1::ConnectedClient;
use tokio::time::Instant;

use super::caller::printable;
use super::connections::MAX_LISTED_CLIENTS;

/// How long a client stays listed.
const MEMORY: Duration = Duration::from_secs(600);
/// The shortest time between two log lines, and between two searches for expired clients in a full list.
const QUIET_INTERVAL: Duration = Duration::from_secs(60);

/// A bounded list for all listeners. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct TurnedAwayClients(Arc<Mutex<ClientTable>>);

#[derive(Debug, Default)]
struct ClientTable {
    /// The last time for each client id, host and principal.
    clients: BTreeMap<(String, IpAddr, String), Instant>,
    quiet_until: Option<Instant>,
}

impl TurnedAwayClients {
    /// Lists a client, and returns whether it may be logged. `principal` is empty before the login.
    pub fn add(&self, client_id: &[u8], host: IpAddr, principal: &str, now: Instant) -> bool {
        let key = (
            printable(&String::from_utf8_lossy(client_id)),
            host,
            printable(principal),
        );
        let mut table = self.0.lock();
        let is_due = table.quiet_until.is_none_or(|until| now >= until);
        if is_due {
            table.quiet_until = Some(now + QUIET_INTERVAL);
            table.clients.retain(|_, last| now < *last + MEMORY);
        }
        if table.clients.len() < MAX_LISTED_CLIENTS || table.clients.contains_key(&key) {
            table.clients.insert(key, now);
        }
        is_due
    }

    pub(crate) fn clients(&self, broker: BrokerId, now: Instant) -> Vec<ConnectedClient> {
        let table = self.0.lock();
        let recent = table.clients.iter().filter(|(_, last)| now < **last + MEMORY);
        let clients = recent.map(|((client_id, host, principal), last)| ConnectedClient {
            broker_id: broker.get(),
            client_id: client_id.clone(),
            host: host.to_string(),
            principal: principal.clone(),
            turned_away_seconds_ago: Some((now - *last).as_secs_f64()),
            ..ConnectedClient::default()
        });
        clients.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    #[test]
    fn clients_are_logged_once_a_minute() {
        let (table, start) = (TurnedAwayClients::default(), Instant::now());
        let logged = [0, 1, 59, 60, 61]
            .map(|seconds| table.add(b"app", HOST, "", start + Duration::from_secs(seconds)));
        assert_eq!(logged, [true, false, false, true, false]);
    }

    #[test]
    fn the_list_is_bounded_and_makes_room_when_its_clients_expire() {
        let (table, start) = (TurnedAwayClients::default(), Instant::now());
        for number in 0..=MAX_LISTED_CLIENTS {
            table.add(number.to_string().as_bytes(), HOST, "", start);
        }
        assert_eq!(table.clients(BrokerId(1), start).len(), MAX_LISTED_CLIENTS);
        table.add(b"late", HOST, "User:app", start + MEMORY);
        let listed = table.clients(BrokerId(1), start + MEMORY + Duration::from_secs(2));
        let listed: Vec<_> = listed
            .iter()
            .map(|client| (client.client_id.as_str(), client.turned_away_seconds_ago))
            .collect();
        assert_eq!(listed, [("late", Some(2.0))]);
    }
}
