//! Translates Kafka's older keys, and adds the defaults that Kafka's container images have.

use super::{draft::UnvalidatedNodeConfig, kafka_variables::KafkaVariables, single_node};

const SOURCE: &str = "container default";

/// Adds default values to the configuration `draft`. Returns true if it configures no cluster and was therefore
/// completed to run as a single node.
pub(super) fn complete(
    draft: &mut UnvalidatedNodeConfig,
    container: Option<&KafkaVariables>,
) -> anyhow::Result<bool> {
    translate_broker_id(draft);
    if !draft.has("controller.quorum.voters") && single_node::has_quorum(draft) {
        draft.values.remove("controller.quorum.voters");
    }
    let bitnami = container.and_then(|container| container.bitnami.as_ref());
    let is_kraft = bitnami.is_some_and(|bitnami| {
        bitnami
            .enables_kraft()
            .unwrap_or_else(|| !draft.has("zookeeper.connect"))
    });
    let has_default_roles = is_kraft && single_node::has_quorum(draft) && !draft.has("process.roles");
    if is_kraft && single_node::has_quorum(draft) {
        draft.set_default("process.roles", "broker,controller", SOURCE);
    }
    let is_single_node =
        single_node::has_no_cluster(draft) && (container.is_some() || draft.has("zookeeper.connect"));
    if is_single_node {
        single_node::translate_host_and_port(draft);
    }
    if let Some(container) = container {
        if !draft.has("log.dirs") && !draft.has("log.dir") {
            draft.set(
                "log.dirs",
                container.files.default_log_dir(bitnami.is_some()),
                SOURCE,
            );
        }
        let has_listeners = draft.has("listeners");
        add_listeners(draft, is_single_node && bitnami.is_none());
        if bitnami.is_some() && !has_listeners && single_node::has_quorum(draft) {
            add_bitnami_listeners(draft);
        }
    }
    let from_kafka = |key: &&str| container.is_some_and(|container| container.keys.contains_key(*key));
    if is_single_node
        || has_default_roles
        || ["listeners", "advertised.listeners", "process.roles"]
            .iter()
            .any(from_kafka)
    {
        draft.set_default("ottla.inter.broker.listener.clients", "true", "as in Kafka");
    }
    if is_single_node {
        single_node::complete(draft)?;
    } else if bitnami.is_some() && draft.list("process.roles").len() == 2 {
        if !single_node::has_quorum(draft) && draft.has("listeners") {
            single_node::add_controller(draft, false)?;
        }
        // Bitnami's image starts from Kafka's sample file.
        if draft.list("controller.quorum.voters").len() == 1 {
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
    draft.set_default("node.id", &id, "broker.id");
    if draft.get("node.id") == Some(&id) {
        draft.values.remove("broker.id");
    }
}

/// Sets a missing `listeners` key to listen on all interfaces at the advertised ports. If `advertised.listeners` is
/// missing too and `is_local` is set, it advertises `localhost`, as the Apache Kafka image does, so that a published
/// port works from the host.
fn add_listeners(draft: &mut UnvalidatedNodeConfig, is_local: bool) {
    if draft.has("listeners") {
        return;
    }
    let advertised = draft.list("advertised.listeners");
    let listeners: Vec<String> = advertised
        .iter()
        .map(|entry| match (entry.split_once("://"), entry.rsplit_once(':')) {
            (Some((name, _)), Some((_, port))) => format!("{name}://0.0.0.0:{port}"),
            _ => (*entry).to_owned(),
        })
        .collect();
    if !listeners.is_empty() {
        draft.set("listeners", &listeners.join(","), "advertised.listeners");
    } else if is_local {
        draft.set("advertised.listeners", "PLAINTEXT://localhost:9092", SOURCE);
        draft.set_default("group.initial.rebalance.delay.ms", "0", SOURCE);
    }
}

/// Adds the default listener of Bitnami's image for each role that has none.
fn add_bitnami_listeners(draft: &mut UnvalidatedNodeConfig) {
    let roles = draft.list("process.roles");
    let mut listeners: Vec<String> = draft.list("listeners").into_iter().map(str::to_owned).collect();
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
        draft.set("listeners", &listeners.join(","), SOURCE);
    }
}
