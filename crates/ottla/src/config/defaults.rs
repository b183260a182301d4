//! Translates Kafka's older keys, and adds the defaults that Kafka's container images have.

use metadata::configs::node_keys;

use super::{draft::UnvalidatedNodeConfig, kafka_variables::KafkaVariables, single_node};

const SOURCE: &str = "container default";

/// Adds default values to the configuration `draft`. Returns true if it configures no cluster and was therefore
/// completed to run as a single node.
pub(super) fn complete(
    draft: &mut UnvalidatedNodeConfig,
    container: Option<&KafkaVariables>,
) -> anyhow::Result<bool> {
    translate_broker_id(draft);
    if !draft.has(node_keys::CONTROLLER_QUORUM_VOTERS.name) && single_node::has_quorum(draft) {
        draft.values.remove(node_keys::CONTROLLER_QUORUM_VOTERS.name);
    }
    let bitnami = container.and_then(|container| container.bitnami.as_ref());
    let is_kraft = bitnami.is_some_and(|bitnami| {
        bitnami
            .enables_kraft()
            .unwrap_or_else(|| !draft.has("zookeeper.connect"))
    });
    let has_default_roles =
        is_kraft && single_node::has_quorum(draft) && !draft.has(node_keys::PROCESS_ROLES.name);
    if is_kraft && single_node::has_quorum(draft) {
        draft.set_default(node_keys::PROCESS_ROLES.name, "broker,controller", SOURCE);
    }
    let is_single_node =
        single_node::has_no_cluster(draft) && (container.is_some() || draft.has("zookeeper.connect"));
    if is_single_node {
        single_node::translate_host_and_port(draft);
    }
    if let Some(container) = container {
        if !draft.has(node_keys::LOG_DIRS.name) && !draft.has(node_keys::LOG_DIR.name) {
            draft.set(
                node_keys::LOG_DIRS.name,
                container.files.default_log_dir(bitnami.is_some()),
                SOURCE,
            );
        }
        let has_listeners = draft.has(node_keys::LISTENERS.name);
        add_listeners(draft, is_single_node && bitnami.is_none());
        if bitnami.is_some() && !has_listeners && single_node::has_quorum(draft) {
            add_bitnami_listeners(draft);
        }
    }
    let from_kafka = |key: &&str| container.is_some_and(|container| container.keys.contains_key(*key));
    if is_single_node
        || has_default_roles
        || [
            node_keys::LISTENERS.name,
            node_keys::ADVERTISED_LISTENERS.name,
            node_keys::PROCESS_ROLES.name,
        ]
        .iter()
        .any(from_kafka)
    {
        draft.set_default(
            node_keys::OTTLA_INTER_BROKER_LISTENER_CLIENTS.name,
            "true",
            "as in Kafka",
        );
    }
    if is_single_node {
        single_node::complete(draft)?;
    } else if bitnami.is_some() && draft.list(node_keys::PROCESS_ROLES.name).len() == 2 {
        if !single_node::has_quorum(draft) && draft.has(node_keys::LISTENERS.name) {
            single_node::add_controller(draft, false)?;
        }
        // Bitnami's image starts from Kafka's sample file.
        if draft.list(node_keys::CONTROLLER_QUORUM_VOTERS.name).len() == 1 {
            single_node::set_internal_topic_defaults(draft);
        }
    }
    Ok(is_single_node)
}

/// Uses `broker.id` as `node.id` if that is not set. If the two differ, `broker.id` is kept and is later reported as
/// having no effect.
fn translate_broker_id(draft: &mut UnvalidatedNodeConfig) {
    // -1 asks ZooKeeper for an id.
    let Some(id) = draft.get("broker.id").filter(|id| *id != "-1").map(str::to_owned) else {
        return;
    };
    draft.set_default(node_keys::NODE_ID.name, &id, "broker.id");
    if draft.get(node_keys::NODE_ID.name) == Some(&id) {
        draft.values.remove("broker.id");
    }
}

/// Sets a missing `listeners` key to listen on all interfaces at the advertised ports. If `advertised.listeners` is
/// missing too and `is_local` is set, it advertises `localhost`, as the Apache Kafka image does, so that a published
/// port works from the host.
fn add_listeners(draft: &mut UnvalidatedNodeConfig, is_local: bool) {
    if draft.has(node_keys::LISTENERS.name) {
        return;
    }
    let advertised = draft.list(node_keys::ADVERTISED_LISTENERS.name);
    let listeners: Vec<String> = advertised
        .iter()
        .map(|entry| match (entry.split_once("://"), entry.rsplit_once(':')) {
            (Some((name, _)), Some((_, port))) => format!("{name}://0.0.0.0:{port}"),
            _ => (*entry).to_owned(),
        })
        .collect();
    if !listeners.is_empty() {
        draft.set(
            node_keys::LISTENERS.name,
            &listeners.join(","),
            node_keys::ADVERTISED_LISTENERS.name,
        );
    } else if is_local {
        draft.set(
            node_keys::ADVERTISED_LISTENERS.name,
            "PLAINTEXT://localhost:9092",
            SOURCE,
        );
        draft.set_default(node_keys::GROUP_INITIAL_REBALANCE_DELAY_MS.name, "0", SOURCE);
    }
}

/// Adds the default listener of Bitnami's image for each role that has none.
fn add_bitnami_listeners(draft: &mut UnvalidatedNodeConfig) {
    let roles = draft.list(node_keys::PROCESS_ROLES.name);
    let mut listeners: Vec<String> = draft
        .list(node_keys::LISTENERS.name)
        .into_iter()
        .map(str::to_owned)
        .collect();
    if listeners.is_empty() && roles.contains(&"broker") {
        listeners.push("PLAINTEXT://:9092".to_owned());
    }
    if roles.contains(&"controller")
        && let Some(name) = draft.controller_listener_names().first()
        && !draft.listener_names().contains(name)
    {
        listeners.push(format!("{name}://:9093"));
    }
    if !listeners.is_empty() {
        draft.set(node_keys::LISTENERS.name, &listeners.join(","), SOURCE);
    }
}
