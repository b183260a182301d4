//! Completes a configuration without `process.roles` to one combined node: a ZooKeeper-mode file for a single broker, or a
//! container without variables.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use metadata::configs::node_keys;

use super::{draft::UnvalidatedNodeConfig, listeners::parse_list};

const SOURCE: &str = "single-node default";

/// The number that is added to the first client port to get the port of the controller that is added to a single
/// broker, as in `ottla dev`.
const CONTROLLER_PORT_DISTANCE: u16 = 10_100;

/// The replication factor and minimum ISR keys, which must be 1 for a single broker to work.
const REPLICA_COUNTS: [&str; 5] = [
    node_keys::DEFAULT_REPLICATION_FACTOR.name,
    node_keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name,
    node_keys::MIN_INSYNC_REPLICAS.name,
    node_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR.name,
    node_keys::TRANSACTION_STATE_LOG_MIN_ISR.name,
];

/// The first broker id that Kafka in ZooKeeper mode generates. Single-broker configurations often set it explicitly.
const FIRST_GENERATED_ID: i32 = 1001;

/// Whether the configuration has neither roles nor a quorum.
pub(super) fn has_no_cluster(draft: &UnvalidatedNodeConfig) -> bool {
    !draft.values.contains_key(node_keys::PROCESS_ROLES.name) && !has_quorum(draft)
}

pub(super) fn has_quorum(draft: &UnvalidatedNodeConfig) -> bool {
    draft.has(node_keys::CONTROLLER_QUORUM_VOTERS.name)
        || draft.has(node_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name)
}

/// Translates the keys that Kafka 2 and older had in place of `listeners` and `advertised.listeners`.
pub(super) fn translate_host_and_port(draft: &mut UnvalidatedNodeConfig) {
    let mut take = |key: &str| draft.values.remove(key).filter(|value| !value.is_empty());
    let (host, port) = (take("host.name"), take("port"));
    let (advertised_host, advertised_port) = (take("advertised.host.name"), take("advertised.port"));
    let is_plain = !draft.has(node_keys::LISTENERS.name) || draft.listener_names() == ["PLAINTEXT"];
    let own_port = port.as_deref().unwrap_or("9092");
    if is_plain
        && (advertised_host.is_some() || advertised_port.is_some())
        && !draft.has(node_keys::ADVERTISED_LISTENERS.name)
    {
        let name = advertised_host
            .as_ref()
            .or(host.as_ref())
            .map_or("", String::as_str);
        let address = format!(
            "PLAINTEXT://{name}:{}",
            advertised_port.as_deref().unwrap_or(own_port)
        );
        draft.set(
            node_keys::ADVERTISED_LISTENERS.name,
            &address,
            "advertised.host.name and advertised.port",
        );
    } else if host.is_none() && port.is_none() {
        return;
    }
    let address = format!("PLAINTEXT://{}:{own_port}", host.unwrap_or_default());
    draft.set_default(node_keys::LISTENERS.name, &address, "host.name and port");
}

/// Completes a configuration that has no roles, so that the node runs as a broker and as the cluster's only controller.
pub(super) fn complete(draft: &mut UnvalidatedNodeConfig) -> anyhow::Result<()> {
    let is_zookeeper_mode = draft.has("zookeeper.connect");
    // Each broker of a larger cluster would otherwise become a separate cluster.
    if let Some((key, count)) = replica_count_above_one(&draft.values) {
        bail!(
            "{key}={count} needs several brokers, but a configuration without process.roles runs as a single node. Set \
             process.roles, node.id and controller.quorum.voters on every node (docs/coming-from-kafka.md), or set {key}=1"
        );
    }
    if is_zookeeper_mode {
        reject_further_broker(draft)?;
    }
    draft.set(node_keys::PROCESS_ROLES.name, "broker,controller", SOURCE);
    draft.set_default(node_keys::NODE_ID.name, "1", SOURCE);
    draft.set_default(node_keys::LISTENERS.name, "PLAINTEXT://:9092", SOURCE);
    set_internal_topic_defaults(draft);
    let address = add_controller(draft, is_zookeeper_mode)?;
    draft.notices.push(if is_zookeeper_mode {
        format!(
            "this is a ZooKeeper-mode configuration, and Ottla does not use ZooKeeper: it runs as a cluster of one node, \
             with its own controller on {address}. Topics, users and ACLs in ZooKeeper are not read, and other brokers \
             with the same zookeeper.connect do not join it"
        )
    } else {
        format!("process.roles is not set: running as a cluster of one node, with its controller on {address}")
    });
    Ok(())
}

/// A key and its value, if the value needs more than one broker.
pub(crate) fn replica_count_above_one(values: &BTreeMap<String, String>) -> Option<(&'static str, i32)> {
    let mut counts = REPLICA_COUNTS
        .into_iter()
        .filter_map(|key| Some((key, values.get(key)?.parse().ok()?)));
    counts.find(|(_, count)| *count > 1)
}

/// Rejects a broker whose settings suggest that its cluster has other brokers, unless the operator sets
/// `ottla.single.broker=true`.
fn reject_further_broker(draft: &UnvalidatedNodeConfig) -> anyhow::Result<()> {
    let confirmation = draft.get(node_keys::OTTLA_SINGLE_BROKER.name).unwrap_or_default();
    match sign_of_other_brokers(draft) {
        Some(sign) if !confirmation.eq_ignore_ascii_case("true") => bail!(
            "{sign} suggests a cluster of several brokers, but each ZooKeeper-mode broker would run as a separate \
             cluster. Set process.roles, node.id and controller.quorum.voters on every node (docs/coming-from-kafka.md). If \
             this is the only broker, set ottla.single.broker=true (OTTLA_OTTLA_SINGLE_BROKER=true)"
        ),
        _ => Ok(()),
    }
}

/// Describes a setting that the only broker of a cluster rarely has.
fn sign_of_other_brokers(draft: &UnvalidatedNodeConfig) -> Option<String> {
    let id = draft
        .get(node_keys::NODE_ID.name)
        .and_then(|id| id.parse().ok())
        .unwrap_or(1);
    if id > 1 && id != FIRST_GENERATED_ID {
        return Some(format!("broker.id={id}"));
    }
    // `offsets.topic.replication.factor=1` proves nothing: Kafka's sample file sets it, and clusters are built from copies.
    if draft.list("zookeeper.connect").len() > 1 {
        return Some("zookeeper.connect with several servers".to_owned());
    }
    if let Some(key) = [
        node_keys::BROKER_RACK.name,
        node_keys::REPLICA_SELECTOR_CLASS.name,
    ]
    .into_iter()
    .find(|key| draft.has(key))
    {
        return Some(key.to_owned());
    }
    // A malformed list is reported later.
    let advertised = parse_list(
        node_keys::ADVERTISED_LISTENERS.name,
        draft.get(node_keys::ADVERTISED_LISTENERS.name)?,
    )
    .ok()?;
    let mut hosts = advertised.into_iter().map(|listener| listener.address.host);
    let host = hosts.find(|host| is_later_broker_name(host))?;
    Some(format!("the advertised host {host}"))
}

/// Whether `host` is numbered like a broker other than the first, such as `kafka2` or `broker-03.example.com`. Larger
/// numbers are often versions.
fn is_later_broker_name(host: &str) -> bool {
    let label = host.split('.').next().unwrap_or(host).to_ascii_lowercase();
    let name = label.trim_end_matches(|c: char| c.is_ascii_digit());
    // The pods of a StatefulSet are numbered from 0.
    let second = if host.split('.').any(|label| label == "svc") {
        1
    } else {
        2
    };
    (name.contains("kafka") || name.contains("broker"))
        && label[name.len()..]
            .parse::<u8>()
            .is_ok_and(|number| (second..=9).contains(&number))
}

/// Defaults the internal topics' replication factors and minimum ISR to 1, as Kafka's sample files do for a single
/// broker.
pub(super) fn set_internal_topic_defaults(draft: &mut UnvalidatedNodeConfig) {
    for key in [
        node_keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name,
        node_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR.name,
        node_keys::TRANSACTION_STATE_LOG_MIN_ISR.name,
    ] {
        draft.set_default(key, "1", SOURCE);
    }
}

/// Makes this node the only voter, on a new loopback listener unless it has a controller listener. Returns its address.
pub(super) fn add_controller(
    draft: &mut UnvalidatedNodeConfig,
    is_zookeeper_mode: bool,
) -> anyhow::Result<String> {
    let text = draft
        .get(node_keys::LISTENERS.name)
        .unwrap_or_default()
        .to_owned();
    let listeners = parse_list(node_keys::LISTENERS.name, &text)?;
    let names = draft.controller_listener_names();
    let own = listeners.iter().find(|listener| names.contains(&listener.name));
    if own.is_some() && !is_zookeeper_mode {
        // It would otherwise serve clients, usually without the authentication of the other listeners.
        draft.set_default(node_keys::CONTROLLER_LISTENER_NAMES.name, "CONTROLLER", SOURCE);
    }
    let address = match own.filter(|_| draft.has(node_keys::CONTROLLER_LISTENER_NAMES.name)) {
        Some(listener) if matches!(listener.address.host.as_str(), "" | "0.0.0.0" | "::") => {
            format!("localhost:{}", listener.address.port)
        }
        Some(listener) => listener.address.to_string(),
        None => {
            let first = listeners.first().context("listeners is empty")?.address.port;
            let start = first
                .checked_add(CONTROLLER_PORT_DISTANCE)
                .unwrap_or_else(|| first - CONTROLLER_PORT_DISTANCE);
            let is_free = |port: &u16| listeners.iter().all(|listener| listener.address.port != *port);
            let port = (start..=u16::MAX).find(is_free).context(
                "no port is available for the controller listener next to the ports in `listeners`",
            )?;
            // In ZooKeeper mode, CONTROLLER is a usual name for `control.plane.listener.name`.
            let name = if own.is_some() {
                "OTTLA_CONTROLLER"
            } else {
                "CONTROLLER"
            };
            let map_key = node_keys::LISTENER_SECURITY_PROTOCOL_MAP.name;
            let mut map = draft.list(map_key);
            map.retain(|entry| !entry.to_ascii_uppercase().starts_with(&format!("{name}:")));
            let entry = format!("{name}:PLAINTEXT");
            map.push(&entry);
            let map = map.join(",");
            draft.values.insert(map_key.to_owned(), map);
            let listeners = format!("{text},{name}://127.0.0.1:{port}");
            draft
                .values
                .insert(node_keys::LISTENERS.name.to_owned(), listeners);
            draft.set(node_keys::CONTROLLER_LISTENER_NAMES.name, name, SOURCE);
            format!("127.0.0.1:{port}")
        }
    };
    let voters = format!("{}@{address}", draft.get(node_keys::NODE_ID.name).unwrap_or("1"));
    draft.set(node_keys::CONTROLLER_QUORUM_VOTERS.name, &voters, SOURCE);
    Ok(address)
}
