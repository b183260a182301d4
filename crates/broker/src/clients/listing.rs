//! Selects, merges and summarizes the entries of a list of clients.

use std::collections::BTreeMap;
use std::net::IpAddr;

use protocol::grpc::v1::{
    ClientGrouping, ClientSelector, ClientTopicUse, ConnectedClient, ListClientsResponse,
};

use super::topic_use::{Direction, MEMORY_MS};
use crate::clients::rounded_time::time;

/// The most clients that a summary names.
const MAX_NAMED: usize = 5;

/// Whether a client has the selector's user, client id and host.
pub(crate) fn is_selected(selector: &ClientSelector, client: &ConnectedClient) -> bool {
    let address = |host: &str| host.parse().ok().map(|address: IpAddr| address.to_canonical());
    let ClientSelector {
        user,
        client_id,
        host,
        ..
    } = selector;
    (user.is_empty()
        || client.principal == *user
        || client.principal.strip_prefix("User:") == Some(user.as_str()))
        && (client_id.is_empty() || client.client_id == *client_id)
        && (host.is_empty() || address(&client.host) == address(host))
}

fn latest(one: Option<f64>, other: Option<f64>) -> Option<f64> {
    one.into_iter().chain(other).reduce(f64::min)
}

fn add_use(sum: &mut ClientTopicUse, other: &ClientTopicUse) {
    sum.bytes_in_per_second += other.bytes_in_per_second;
    sum.bytes_out_per_second += other.bytes_out_per_second;
    sum.bytes_in += other.bytes_in;
    sum.bytes_out += other.bytes_out;
    sum.written_seconds_ago = latest(sum.written_seconds_ago, other.written_seconds_ago);
    sum.read_seconds_ago = latest(sum.read_seconds_ago, other.read_seconds_ago);
}

pub(crate) fn total_of(topics: &[ClientTopicUse]) -> ClientTopicUse {
    let mut total = ClientTopicUse::default();
    for topic in topics {
        add_use(&mut total, topic);
    }
    total
}

/// Orders the busiest first, and then the most recent.
fn rank(used: Option<&ClientTopicUse>) -> (std::cmp::Reverse<u64>, u64) {
    let rate = used.map_or(0.0, |used| used.bytes_in_per_second + used.bytes_out_per_second);
    let ago = used.and_then(|used| latest(used.written_seconds_ago, used.read_seconds_ago));
    (
        std::cmp::Reverse(rate as u64),
        ago.map_or(u64::MAX, |ago| ago as u64),
    )
}

fn add_client(sum: &mut ConnectedClient, other: ConnectedClient) {
    for (own, other) in [
        (&mut sum.client_id, &other.client_id),
        (&mut sum.host, &other.host),
        (&mut sum.principal, &other.principal),
        (&mut sum.software, &other.software),
    ] {
        if own != other {
            own.clear();
        }
    }
    sum.connections += other.connections;
    sum.connected_seconds = sum.connected_seconds.max(other.connected_seconds);
    sum.turned_away_seconds_ago = latest(sum.turned_away_seconds_ago, other.turned_away_seconds_ago);
    sum.fetch_throttled |= other.fetch_throttled;
    sum.throttled |= other.throttled;
    sum.uses_http &= other.uses_http;
    sum.has_more_topics |= other.has_more_topics;
    add_use(
        sum.total.get_or_insert_default(),
        &other.total.unwrap_or_default(),
    );
    sum.topics.extend(other.topics);
}

/// Merges the entries that `grouping` does not tell apart. The busiest entries and topics come first.
pub(crate) fn merge(clients: Vec<ConnectedClient>, grouping: ClientGrouping) -> Vec<ConnectedClient> {
    let mut merged = BTreeMap::<_, ConnectedClient>::new();
    for mut client in clients {
        if grouping != ClientGrouping::ByClientAndBroker {
            client.broker_id = -1;
        }
        let fields = match grouping {
            ClientGrouping::ByUser => vec![&client.principal],
            ClientGrouping::ByHost => vec![&client.host],
            _ => vec![
                &client.client_id,
                &client.host,
                &client.principal,
                &client.software,
            ],
        };
        let key = (Vec::from_iter(fields.into_iter().cloned()), client.broker_id);
        match merged.get_mut(&key) {
            Some(sum) => add_client(sum, client),
            None => drop(merged.insert(key, client)),
        }
    }
    let mut clients = Vec::from_iter(merged.into_values());
    for client in &mut clients {
        client.topics.sort_by(|one, other| one.topic.cmp(&other.topic));
        client.topics.dedup_by(|later, first| {
            let is_same = later.topic == first.topic;
            if is_same {
                add_use(first, later);
            }
            is_same
        });
        client.topics.sort_by_key(|used| rank(Some(used)));
    }
    clients.sort_by_key(|client| rank(client.total.as_ref()));
    clients
}

/// One line that names the writers or the readers in a list of one topic's clients.
pub(crate) fn summary(listed: &ListClientsResponse, direction: Direction) -> String {
    let clients = merge(listed.clients.clone(), ClientGrouping::ByClient);
    let names = clients.iter().filter_map(|client| {
        let total = client.total.as_ref()?;
        let (rate, ago) = match direction {
            Direction::Write => (total.bytes_in_per_second, total.written_seconds_ago?),
            Direction::Read => (total.bytes_out_per_second, total.read_seconds_ago?),
        };
        let activity = match rate {
            1_048_576.0.. => format!("{:.1} MiB/s", rate / 1_048_576.0),
            1024.0.. => format!("{:.1} KiB/s", rate / 1024.0),
            0.5.. => format!("{rate:.0} B/s"),
            _ => format!("{} ago", time(ago)),
        };
        let user = client
            .principal
            .strip_prefix("User:")
            .unwrap_or(&client.principal);
        let id = Some(client.client_id.as_str())
            .filter(|id| !id.is_empty())
            .unwrap_or("a client");
        let gone = if client.connections == 0 && !client.uses_http {
            ", disconnected"
        } else {
            ""
        };
        Some(format!("{id} of {user} on {} ({activity}{gone})", client.host))
    });
    let mut names = Vec::from_iter(names);
    if names.len() > MAX_NAMED {
        let more = names.split_off(MAX_NAMED).len();
        names.push(format!("and {more} more"));
    }
    let remembered = listed.remembered_seconds.unwrap_or(0.0);
    let period = (remembered * 1000.0 < MEMORY_MS as f64).then(|| time(remembered));
    let line = match (names.is_empty(), period) {
        (true, period) => format!("none in the last {}", period.as_deref().unwrap_or("day")),
        (false, None) => names.join(", "),
        (false, Some(period)) => format!("{}; known for the last {period}", names.join(", ")),
    };
    match listed.unavailable.first() {
        Some(why) => format!("{line}; others may be missing ({why})"),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writer(broker_id: i32, client_id: &str, rate: f64, connections: u32) -> ConnectedClient {
        let topics = vec![ClientTopicUse {
            topic: "orders".to_owned(),
            bytes_in_per_second: rate,
            written_seconds_ago: Some(if rate > 0.0 { 0.0 } else { 7200.0 }),
            ..ClientTopicUse::default()
        }];
        ConnectedClient {
            broker_id,
            connections,
            client_id: client_id.to_owned(),
            host: "10.0.0.1".to_owned(),
            principal: "User:shop".to_owned(),
            total: Some(total_of(&topics)),
            topics,
            ..ConnectedClient::default()
        }
    }

    #[test]
    fn a_client_is_summed_over_brokers_and_a_summary_says_what_it_covers() {
        let clients = vec![
            writer(1, "night", 0.0, 0),
            writer(1, "web", 1024.0, 1),
            writer(2, "web", 2048.0, 1),
        ];
        let users = merge(clients.clone(), ClientGrouping::ByUser);
        assert_eq!(
            (users.len(), users[0].client_id.as_str(), users[0].topics.len()),
            (1, "", 1)
        );
        assert_eq!(
            (users[0].connections, users[0].topics[0].bytes_in_per_second),
            (2, 3072.0)
        );
        let mut listed = ListClientsResponse {
            clients,
            remembered_seconds: Some(86_400.0),
            ..ListClientsResponse::default()
        };
        assert_eq!(
            summary(&listed, Direction::Write),
            "web of shop on 10.0.0.1 (3.0 KiB/s), night of shop on 10.0.0.1 (2 h ago, disconnected)"
        );
        assert_eq!(summary(&listed, Direction::Read), "none in the last day");
        (listed.remembered_seconds, listed.unavailable) = (Some(30.0), vec!["broker 3: down".to_owned()]);
        assert_eq!(
            summary(&listed, Direction::Read),
            "none in the last 30 s; others may be missing (broker 3: down)"
        );
    }
}
