//! Waits for the old primary's clients to connect to the new one, and names those that do not.
//!
//! A client has stayed behind if the old primary has refused it work or a redirection, and it has not logged in here. One that has
//! asked for nothing is only idle.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use mirror::link::abridged;
use protocol::features::{METADATA_VERSION, SAFE_DEFAULTS};
use protocol::grpc::v1::{ConnectedClient, DescribeFeaturesRequest, ListClientsRequest, ListClientsResponse};

use crate::admin::{AuthenticatedAdminClient, response_of};
use crate::printable::eprint_line;

/// The exit status of a switchover that stands, but whose clients have not all moved.
const CLIENTS_STAYED_BEHIND: u8 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
pub(super) struct MoveClientsArgs {
    /// Make the source send its Kafka clients here. The exit status is 3 if the link is turned around, but some have stayed behind.
    #[arg(long)]
    pub(super) move_clients: bool,
    /// How long --move-clients waits for the source's active clients to connect here.
    #[arg(long, value_name = "SECONDS", default_value_t = 30, requires = "move_clients")]
    #[arg(value_parser = |text: &str| crate::unit_options::seconds(text, 0..=604_800))]
    client_timeout: u64,
}

/// The hosts of each client id and principal.
#[derive(Clone, Debug, Default)]
pub(super) struct ClientHosts(BTreeMap<(String, String), BTreeSet<String>>);

impl ClientHosts {
    /// Adds clients, apart from mirror links, which are never moved.
    pub(super) fn extend(&mut self, clients: impl IntoIterator<Item = ConnectedClient>) {
        let is_link = |client: &ConnectedClient| {
            client.client_id.starts_with("ottla-mirror") || client.software.starts_with("ottla ")
        };
        for client in clients.into_iter().filter(|client| !is_link(client)) {
            let hosts = self.0.entry((client.client_id, client.principal)).or_default();
            hosts.insert(client.host);
        }
    }

    /// Describes the clients that `others` lacks. The two clusters may see a machine under different addresses, so a client is
    /// missing only if `others` has fewer hosts for it. An empty principal matches any.
    fn missing_from(&self, others: &Self) -> Vec<String> {
        let missing = self.0.iter().filter_map(|((id, principal), hosts)| {
            let with_id = others.0.range((id.clone(), String::new())..);
            let found: BTreeSet<_> = with_id
                .take_while(|((other, _), _)| other == id)
                .filter(|((_, other), _)| principal.is_empty() || other == principal)
                .flat_map(|(_, hosts)| hosts)
                .collect();
            let lacking = hosts.iter().filter(|host| !found.contains(host)).cloned();
            let user = if principal.is_empty() {
                String::new()
            } else {
                format!(" of {principal}")
            };
            (found.len() < hosts.len())
                .then(|| format!("{id:?}{user} at {}", abridged(lacking.collect()).join(", ")))
        });
        missing.collect()
    }
}

/// What is known about the old primary's clients when they are sent away.
#[derive(Debug, Default)]
pub(super) struct Departure {
    /// The clients that were connected before they had to wait.
    pub(super) connected: ClientHosts,
    /// When they began to wait, unless an earlier command made them.
    pub(super) began: Option<Instant>,
    /// Whether some of them cannot be redirected.
    pub(super) needs_bootstrap_name: bool,
}

impl MoveClientsArgs {
    /// Returns the exit status of the switchover.
    pub(super) async fn wait_for_clients(
        &self,
        local: &mut AuthenticatedAdminClient,
        peer: &mut AuthenticatedAdminClient,
        departure: &Departure,
    ) -> ExitCode {
        let is_old = is_previous_release(peer).await;
        if is_old || departure.needs_bootstrap_name {
            eprint_line!("the peer turns Kafka clients away; point their bootstrap name at this cluster now");
        } else {
            eprint_line!(
                "the peer sends its connected Kafka clients here; point their bootstrap name at this cluster now, because new \
                 clients, admin clients and producers with acks=0 are only turned away"
            );
        }
        if is_old {
            eprint_line!("warning: the peer's release does not tell which clients have stayed behind");
            return ExitCode::SUCCESS;
        }
        let deadline = Instant::now() + Duration::from_secs(self.client_timeout);
        let (mut active, mut arrived) = (ClientHosts::default(), ClientHosts::default());
        let (behind, unknown) = loop {
            let (refused, here) = (list(peer, true).await, list(local, false).await);
            let oldest = departure
                .began
                .map_or(f64::MAX, |began| began.elapsed().as_secs_f64());
            let is_recent =
                |client: &ConnectedClient| client.turned_away_seconds_ago.is_some_and(|age| age <= oldest);
            active.extend(refused.clients.into_iter().filter(is_recent));
            arrived.extend(here.clients);
            let behind = active.missing_from(&arrived);
            if behind.is_empty() && refused.unavailable.is_empty() {
                break (behind, Vec::new());
            }
            if Instant::now() >= deadline {
                break (behind, [refused.unavailable, here.unavailable].concat());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        if behind.is_empty() && unknown.is_empty() {
            let idle = abridged(departure.connected.missing_from(&arrived));
            if !idle.is_empty() {
                eprint_line!(
                    "these clients are idle or have ended; they move with their next request, after an hour only by their bootstrap name: {}",
                    idle.join("; ")
                );
            }
            eprint_line!("every active client of the peer has connected here");
            return ExitCode::SUCCESS;
        }
        for client in &behind {
            eprint_line!("stayed behind: client {client}");
        }
        for why in abridged(unknown) {
            eprint_line!("some clients cannot be checked: {why}");
        }
        eprint_line!(
            "the switchover stands, and this cluster is the primary, but not all clients have been seen here within {} s; unless \
             they have ended, check that they can reach its brokers, trust its certificates and log in, or restart them. New \
             clients, admin clients and producers with acks=0 come only once their bootstrap name leads here",
            self.client_timeout
        );
        ExitCode::from(CLIENTS_STAYED_BEHIND)
    }
}

/// Whether the cluster runs 0.6.0, which closes its clients' connections instead of redirecting them.
pub(super) async fn is_previous_release(cluster: &mut AuthenticatedAdminClient) -> bool {
    let described = response_of(cluster.describe_features(DescribeFeaturesRequest {}).await);
    let mut features = described.into_iter().flat_map(|described| described.features);
    features
        .any(|feature| feature.name == METADATA_VERSION && feature.max_supported_level < SAFE_DEFAULTS.into())
}

/// The connected clients, or those that were turned away. A failure must not look like a failed switchover.
pub(super) async fn list(cluster: &mut AuthenticatedAdminClient, turned_away: bool) -> ListClientsResponse {
    let request = ListClientsRequest {
        turned_away,
        ..ListClientsRequest::default()
    };
    response_of(cluster.list_clients(request).await).unwrap_or_else(|error| ListClientsResponse {
        unavailable: vec![format!("{error:#}")],
        ..ListClientsResponse::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(clients: &[[&str; 3]]) -> ClientHosts {
        let mut hosts = ClientHosts::default();
        hosts.extend(clients.iter().map(|[id, principal, host]| ConnectedClient {
            client_id: (*id).to_owned(),
            principal: (*principal).to_owned(),
            host: (*host).to_owned(),
            ..ConnectedClient::default()
        }));
        hosts
    }

    #[test]
    fn a_client_is_missing_if_fewer_of_its_machines_have_arrived() {
        let before = hosts(&[
            ["both", "User:a", "10.0.0.1"],
            ["both", "User:a", "10.0.0.2"],
            ["translated", "User:a", "10.0.0.1"],
            ["shared", "User:a", "10.0.0.1"],
            ["shared", "User:b", "10.0.0.1"],
            ["early", "", "10.0.0.1"],
            ["ottla-mirror", "User:link", "10.0.0.9"],
        ]);
        let after = hosts(&[
            ["both", "User:a", "10.0.0.1"],
            ["translated", "User:a", "192.168.0.1"],
            ["shared", "User:a", "10.0.0.1"],
            ["early", "User:a", "10.0.0.1"],
        ]);
        assert_eq!(
            before.missing_from(&after),
            [
                r#""both" of User:a at 10.0.0.2"#,
                r#""shared" of User:b at 10.0.0.1"#
            ]
        );
    }
}
