//! A node's typed configuration, made from its validated properties.

use std::{path::PathBuf, sync::Arc};

use anyhow::{Context, bail, ensure};
use broker::config::{
    AddPartitionsBackoff, BrokerConfig, ConnectionLimits, ConsumerGroupSettings, ControllerVoter,
    GroupSettings, HostPort, ListenerConfig, ReplicaSelector, SecurityProtocol, TransactionSettings,
};
use broker::config::{ConsoleAccess, ConsoleSettings};
use coordinator::group::{AssignorKind, MigrationPolicy};
use metadata::Endpoint;
use metadata::configs::{NodeDefaults, ShareBrokerSettings, StreamsBrokerSettings, list_items, node_keys};
use properties::address::parse_address;
use protocol::BrokerId;
use security::acl::Authorizer;
use security::delegation::DelegationTokenKey;
use security::node::NodeSecuritySettings;
use transport::NodeSecurity;

use super::{
    Properties,
    disk_threads::disk_threads,
    inter_broker::{BrokerListeners, NAME_KEY, sort_listeners},
    listeners::{Listener, ProtocolMap, parse_list},
    node_security::{NodeListeners, node_security},
    own_host::{is_other_host, own_host, resolves_to_this_machine},
    reader::ConfigReader,
    released::keeps_broker_listeners,
    sasl::reserve_super_user_names,
    security::authorizer,
};

/// The roles of a node, from `process.roles`: broker, controller or both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RoleSet {
    broker: bool,
    controller: bool,
}

/// The controller role's configuration.
#[derive(Clone, Debug)]
pub(crate) struct ControllerSettings {
    pub(crate) listen: HostPort,
    /// The address at which other nodes reach the controller.
    pub(crate) advertised: HostPort,
    pub(crate) log_dir: PathBuf,
    /// No configuration key changes these.
    pub(crate) raft: controller::RaftSettings,
}

/// A node's complete configuration.
#[derive(Clone, Debug)]
pub(crate) struct NodeConfig {
    pub(crate) node_id: BrokerId,
    pub(crate) voters: Vec<ControllerVoter>,
    /// The controllers to contact for quorum discovery: the voters, and bootstrap servers with unknown ids.
    pub(crate) known_controllers: Vec<ControllerVoter>,
    pub(crate) controller: Option<ControllerSettings>,
    pub(crate) broker: Option<BrokerConfig>,
    /// How nodes authenticate each other.
    pub(crate) node_security: NodeSecuritySettings,
    /// The ACL authorizer, which here decides which principals may act as cluster nodes. `None` if authorization is
    /// disabled.
    pub(crate) authorizer: Option<Arc<Authorizer>>,
    /// `ottla.metrics.kafka.names.enable`.
    pub(crate) kafka_metric_names: bool,
    /// `ottla.metrics.max.bytes`.
    pub(crate) metrics_max_bytes: usize,
    pub(crate) properties: Properties,
    /// Whether all brokers are known to keep their logs on this node's volume, as those of `ottla dev` do.
    pub(crate) shares_volume_with_brokers: bool,
    /// Whether the node is a broker that serves other nodes on the default loopback port, instead of on a configured
    /// listener.
    has_default_internal_port: bool,
}

impl NodeConfig {
    /// The value of `ottla.memory.limit.bytes`. It is read first, because the defaults of other keys follow the limit.
    pub(crate) fn stated_memory_limit(properties: &Properties) -> anyhow::Result<Option<u64>> {
        let bytes = ConfigReader::new(properties).number(node_keys::OTTLA_MEMORY_LIMIT_BYTES)?;
        Ok(u64::try_from(bytes).ok())
    }

    /// Reads the keys and certificates for connections between nodes, including those that were set at runtime.
    pub(crate) fn load_security(&self) -> anyhow::Result<NodeSecurity> {
        let log_dirs = self.broker.iter().flat_map(|broker| &broker.log_dirs);
        let directories = log_dirs.chain(self.controller.iter().map(|controller| &controller.log_dir));
        let stores = transport::ListenerStores::open(directories.cloned().collect())?;
        Ok(NodeSecurity::load(&self.node_security)?.with_stores(&self.node_security, stores)?)
    }

    /// Builds the node's configuration from its keys. Each value has already been validated on its own, and this checks
    /// that they are consistent with each other.
    pub(crate) fn from_properties(properties: Properties) -> anyhow::Result<Self> {
        let reader = ConfigReader::new(&properties);
        let node_id = BrokerId(reader.parse(node_keys::NODE_ID.name)?);
        let roles = roles(&reader)?;
        let voters = voters(&reader)?;
        let known = [voters.clone(), bootstrap_servers(&reader)?].concat();
        let log_dirs = log_dirs(&reader)?;
        let listeners = parse_list(
            node_keys::LISTENERS.name,
            &reader.or_default(node_keys::LISTENERS.name)?,
        )?;
        let map = reader.text(node_keys::LISTENER_SECURITY_PROTOCOL_MAP.name);
        let protocols = ProtocolMap::parse(map.map_or("", |map| map))?;
        let controller_names = controller_listener_names(&reader);
        let controller = if roles.controller {
            Some(controller(
                &reader,
                node_id,
                &voters,
                &listeners,
                &controller_names,
                &log_dirs,
            )?)
        } else {
            None
        };
        let (mut broker, inter_broker) = if roles.broker {
            let own = listeners
                .iter()
                .filter(|listener| !controller_names.contains(&listener.name));
            let own = sort_listeners(&reader, &protocols, own.cloned().collect())?;
            let name = own.inter_broker.name.clone();
            (Some(broker(&reader, node_id, &known, own, log_dirs)?), Some(name))
        } else {
            (None, None)
        };
        let advertised = controller.iter().map(|controller| &controller.advertised);
        let advertised = advertised.chain(broker.iter().map(|broker| &broker.internal_advertised));
        let mut own_names = listeners.iter().map(|listener| &listener.name);
        let controller_name = own_names.find(|name| roles.controller && controller_names.contains(name));
        let node = NodeListeners {
            node_id,
            hosts: advertised.map(|address| address.host.clone()).collect(),
            inter_broker: inter_broker.as_deref(),
            is_released_broker: (broker.as_ref().zip(inter_broker.as_ref()))
                .is_some_and(|(broker, name)| keeps_broker_listeners(&reader, name, &broker.listeners)),
            controller: controller_name.unwrap_or(&controller_names[0]),
            is_controller: roles.controller,
            is_standalone: roles.broker
                && roles.controller
                && known.iter().all(|other| known.len() == 1 || other.id == node_id),
        };
        let mut with_notices = properties.clone();
        let node_security = node_security(&reader, &protocols, node, &mut with_notices.notices)?;
        let authorizer = authorizer(&reader)?.map(Arc::new);
        let for_clients = broker.iter_mut().flat_map(|broker| &mut broker.listeners);
        let for_clients = for_clients.flat_map(|listener| &mut listener.sasl);
        reserve_super_user_names(&reader, authorizer.as_deref(), &node_security, for_clients);
        Ok(Self {
            node_id,
            voters,
            known_controllers: known,
            controller,
            broker,
            node_security,
            authorizer,
            kafka_metric_names: reader.flag(node_keys::OTTLA_METRICS_KAFKA_NAMES_ENABLE)?,
            metrics_max_bytes: reader.number(node_keys::OTTLA_METRICS_MAX_BYTES)?,
            properties: with_notices,
            shares_volume_with_brokers: false,
            has_default_internal_port: inter_broker
                .is_some_and(|name| listeners.iter().all(|listener| listener.name != name)),
        })
    }

    /// The warnings for the startup log and for `ottla config check`. This may resolve the controllers' host names.
    pub(crate) fn notices(&self) -> Vec<String> {
        let notices = self.properties.notices.iter().cloned();
        notices.chain(self.unreachable_broker_notice()).collect()
    }

    /// Warns if the broker serves other nodes only on loopback, although a controller is on another machine.
    fn unreachable_broker_notice(&self) -> Option<String> {
        let broker = self.broker.as_ref().filter(|broker| {
            self.has_default_internal_port && broker.internal_advertised.host == broker.internal_listen.host
        })?;
        let remote = self.known_controllers.iter().find(|controller| {
            controller.id != self.node_id && !resolves_to_this_machine(&controller.address.host)
        })?;
        let is_plaintext =
            |listener: &ListenerConfig| listener.security_protocol == SecurityProtocol::Plaintext;
        // On a secured broker, naming a client listener could let its clients bypass authentication or ACLs.
        let next_step = if broker.authorizer.is_none() && broker.listeners.iter().all(is_plaintext) {
            format!(
                "{NAME_KEY}={}, which opens the node services to everyone who can reach that listener",
                broker.listeners.first()?.name
            )
        } else {
            format!("a listener for nodes and name it in {NAME_KEY} (docs/inter-broker-listener.md)")
        };
        Some(format!(
            "this broker serves other nodes only on {}, but the controller at {} is not on this machine. Brokers on \
             other machines cannot replicate with this one until you add {next_step}",
            broker.internal_listen, remote.address
        ))
    }
}

fn roles(reader: &ConfigReader<'_>) -> anyhow::Result<RoleSet> {
    let names = reader.list(node_keys::PROCESS_ROLES.name);
    let has = |role: &str| names.iter().any(|name| name == role);
    let roles = RoleSet {
        broker: has("broker"),
        controller: has("controller"),
    };
    ensure!(
        roles.broker || roles.controller,
        "required configuration process.roles is missing: broker, controller, or broker,controller"
    );
    Ok(roles)
}

fn voters(reader: &ConfigReader<'_>) -> anyhow::Result<Vec<ControllerVoter>> {
    let key = node_keys::CONTROLLER_QUORUM_VOTERS.name;
    let mut voters: Vec<ControllerVoter> = Vec::new();
    for entry in reader.list(key) {
        let Some((id, address)) = entry.split_once('@') else {
            bail!("{key}: {entry:?} is not of the form id@host:port");
        };
        let id = BrokerId(
            id.parse()
                .with_context(|| format!("{key}: {id:?} is not a node id"))?,
        );
        let address = parse_address(address).with_context(|| format!("{key}: {entry:?}"))?;
        ensure!(
            voters.iter().all(|voter| voter.id != id),
            "{key}: node {id} is named twice"
        );
        voters.push(ControllerVoter { id, address });
    }
    let bootstrap = node_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name;
    ensure!(
        !voters.is_empty() || !reader.list(bootstrap).is_empty(),
        "required configuration {key} is missing: id@host:port of every controller; or {bootstrap}"
    );
    Ok(voters)
}

/// Parses `controller.quorum.bootstrap.servers` into controllers whose node ids are unknown.
fn bootstrap_servers(reader: &ConfigReader<'_>) -> anyhow::Result<Vec<ControllerVoter>> {
    let key = node_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name;
    let server = |entry: &String| {
        let address = parse_address(entry).with_context(|| format!("{key}: {entry:?}"))?;
        Ok(ControllerVoter {
            id: ControllerVoter::UNKNOWN,
            address,
        })
    };
    reader.list(key).iter().map(server).collect()
}

fn log_dirs(reader: &ConfigReader<'_>) -> anyhow::Result<Vec<PathBuf>> {
    let mut dirs = reader.list(node_keys::LOG_DIRS.name);
    if dirs.is_empty() {
        dirs = reader.list(node_keys::LOG_DIR.name);
    }
    if dirs.is_empty() && !roles(reader)?.broker {
        dirs.extend(reader.text(node_keys::METADATA_LOG_DIR.name).cloned());
    }
    ensure!(
        !dirs.is_empty(),
        "required configuration log.dirs is missing: set it to this node's data directories"
    );
    Ok(dirs.into_iter().map(PathBuf::from).collect())
}

/// Inside a log directory, a journal's folder could be taken for a partition, and would keep a new directory from being formatted.
fn journal_dir(reader: &ConfigReader<'_>) -> anyhow::Result<Option<PathBuf>> {
    let key = node_keys::OTTLA_JOURNAL_DIR.name;
    let Some(dir) = reader.text(key).map(PathBuf::from) else {
        return Ok(None);
    };
    ensure!(
        !log_dirs(reader)?.iter().any(|log_dir| dir.starts_with(log_dir)),
        "{key}: {} is in a log directory; name a directory on another volume, or remove the key",
        dir.display()
    );
    Ok(Some(dir))
}

pub(super) fn controller_listener_names(reader: &ConfigReader<'_>) -> Vec<String> {
    let names = reader.list(node_keys::CONTROLLER_LISTENER_NAMES.name);
    let names = if names.is_empty() {
        vec!["CONTROLLER".to_owned()]
    } else {
        names
    };
    names.into_iter().map(|name| name.to_ascii_uppercase()).collect()
}

fn controller(
    reader: &ConfigReader<'_>,
    node_id: BrokerId,
    voters: &[ControllerVoter],
    listeners: &[Listener],
    names: &[String],
    log_dirs: &[PathBuf],
) -> anyhow::Result<ControllerSettings> {
    let listener = listeners
        .iter()
        .find(|listener| names.contains(&listener.name))
        .with_context(|| {
            format!(
                "listeners has none of controller.listener.names ({}): add a listener for the controller",
                names.join(", ")
            )
        })?;
    let advertised = parse_list(
        node_keys::ADVERTISED_LISTENERS.name,
        reader
            .text(node_keys::ADVERTISED_LISTENERS.name)
            .map_or("", |text| text),
    )?;
    // A controller that will be added to a quorum is not in the voter list yet. For a replacement, the list may still name
    // the machine that it replaces.
    let in_list = || {
        let own = voters.iter().find(|voter| voter.id == node_id);
        own.filter(|voter| !is_other_host(&voter.address.host, &listener.address.host))
    };
    let advertised = advertised
        .into_iter()
        .find(|advertised| advertised.name == listener.name)
        .map(|advertised| advertised.address)
        .or_else(|| in_list().map(|voter| voter.address.clone()));
    let log_dir = reader
        .text(node_keys::METADATA_LOG_DIR.name)
        .map_or_else(|| log_dirs[0].clone(), PathBuf::from);
    Ok(ControllerSettings {
        listen: listener.address.clone(),
        advertised: reachable(&advertised.unwrap_or_else(|| listener.address.clone())),
        log_dir,
        raft: controller::RaftSettings {
            election_timeout: reader.millis(node_keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS)?,
            fetch_timeout: reader.millis(node_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS)?,
            ..controller::RaftSettings::default()
        },
    })
}

fn broker(
    reader: &ConfigReader<'_>,
    node_id: BrokerId,
    voters: &[ControllerVoter],
    listeners: BrokerListeners,
    log_dirs: Vec<PathBuf>,
) -> anyhow::Result<BrokerConfig> {
    let directories = log_dirs.len();
    let BrokerListeners {
        clients: listeners,
        inter_broker,
        shared,
    } = listeners;
    let mut advertised = parse_list(
        node_keys::ADVERTISED_LISTENERS.name,
        reader
            .text(node_keys::ADVERTISED_LISTENERS.name)
            .map_or("", |text| text),
    )?;
    // A controller in the same process may have an address of its own.
    let controller_names = controller_listener_names(reader);
    advertised.retain(|listener| !controller_names.contains(&listener.name));
    let named = advertised
        .iter()
        .find(|listener| listener.name == inter_broker.name);
    let internal_advertised = reachable(&named.unwrap_or(&inter_broker).address);
    for listener in &advertised {
        ensure!(
            listener.name == inter_broker.name || listeners.iter().any(|own| own.name == listener.name),
            "advertised.listeners names {}, which is not among listeners",
            listener.name
        );
    }
    let configured = |listener: &ListenerConfig| {
        let named = advertised.iter().find(|named| named.name == listener.name);
        named.map_or(&listener.bind, |named| &named.address).clone()
    };
    let without_host = listeners
        .iter()
        .filter(|listener| names_no_host(&configured(listener)));
    let endpoints = listeners.iter().map(|listener| {
        let address = reachable(&configured(listener));
        Endpoint {
            listener: listener.name.clone(),
            host: address.host,
            port: address.port,
            security_protocol: listener.security_protocol.name().to_owned(),
        }
    });
    let endpoints: Vec<Endpoint> = endpoints.collect();
    let values = reader.values();
    let node_defaults = NodeDefaults::new(values.clone()).hiding(reader.properties.sensitive_keys());
    let secret = reader.secret(node_keys::OTTLA_TIER_SECRET_ACCESS_KEY.name);
    let object_store = tiering::StoreSettings::of(&node_defaults, secret.map(security::Secret::expose))?;
    Ok(BrokerConfig {
        external_catalog: broker::config::CatalogSettings::of(&node_defaults)?,
        connect_clusters: broker::config::ConnectCluster::all_of(&node_defaults)?,
        node_id,
        cluster_id: None,
        advertised: endpoints,
        listeners_without_host: without_host.map(|listener| listener.name.clone()).collect(),
        listeners,
        internal_listen: inter_broker.address,
        shared_listener: shared,
        internal_advertised,
        controllers: voters.to_vec(),
        log_dirs,
        rack: reader.text(node_keys::BROKER_RACK.name).cloned(),
        replica_selector: replica_selector(reader)?,
        heartbeat_interval: reader.millis(node_keys::BROKER_HEARTBEAT_INTERVAL_MS)?,
        session_timeout: reader.millis(node_keys::BROKER_SESSION_TIMEOUT_MS)?,
        controlled_shutdown_timeout: reader.millis(node_keys::OTTLA_CONTROLLED_SHUTDOWN_TIMEOUT_MS)?,
        stale_metadata_grace: reader.millis(node_keys::OTTLA_STALE_METADATA_GRACE_MS)?,
        shutdown_min_isr_wait: reader.millis(node_keys::OTTLA_CONTROLLED_SHUTDOWN_MIN_ISR_WAIT_MS)?,
        replica_lag_time_max: reader.millis(node_keys::REPLICA_LAG_TIME_MAX_MS)?,
        socket_request_max_bytes: reader.number(node_keys::SOCKET_REQUEST_MAX_BYTES)?,
        fetch_max_bytes: reader.number(node_keys::FETCH_MAX_BYTES)?,
        fetch_session_slots: reader.number(node_keys::MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS)?,
        client_memory_bytes: usize::try_from(reader.number(node_keys::OTTLA_CLIENT_MEMORY_BYTES)?).ok(),
        connections: ConnectionLimits {
            total: reader.number(node_keys::MAX_CONNECTIONS)?,
            per_address: reader.number(node_keys::MAX_CONNECTIONS_PER_IP)?,
            idle: reader.millis_or_never(node_keys::CONNECTIONS_MAX_IDLE_MS)?,
        },
        auto_create_topics: reader.flag(node_keys::AUTO_CREATE_TOPICS_ENABLE)?,
        authorizer: authorizer(reader)?.map(Arc::new),
        delegation_token_key: delegation_token_key(reader),
        telemetry_max_bytes: reader.number(node_keys::TELEMETRY_MAX_BYTES)?,
        metric_names_public: reader.flag(node_keys::OTTLA_METRICS_NAMES_PUBLIC)?,
        node_security: NodeSecurity::default(),
        max_partitions_described: reader.number(node_keys::MAX_REQUEST_PARTITION_SIZE_LIMIT)?,
        console: console(reader)?,
        batch_validation_header_only: reader.or_default(node_keys::OTTLA_BATCH_VALIDATION.name)? == "header",
        groups: groups(reader)?,
        transactions: transactions(reader)?,
        append_threads: disk_threads(reader, node_keys::NUM_IO_THREADS, directories)?,
        read_threads: disk_threads(reader, node_keys::NUM_IO_THREADS, 1)?,
        flush_threads: disk_threads(reader, node_keys::OTTLA_FLUSH_THREADS, directories)?,
        retention_check: reader.millis(node_keys::LOG_RETENTION_CHECK_INTERVAL_MS)?,
        journal_dir: journal_dir(reader)?,
        recovery_threads_per_dir: reader.number(node_keys::NUM_RECOVERY_THREADS_PER_DATA_DIR)?,
        object_store,
        node_defaults,
        static_values: values.clone(),
    })
}

fn groups(reader: &ConfigReader<'_>) -> anyhow::Result<GroupSettings> {
    let node = NodeDefaults::new(reader.values().clone());
    let settings = GroupSettings {
        topic_partitions: reader.number(node_keys::OFFSETS_TOPIC_NUM_PARTITIONS)?,
        topic_replication_factor: reader.number(node_keys::OFFSETS_TOPIC_REPLICATION_FACTOR)?,
        topic_segment_bytes: reader.number(node_keys::OFFSETS_TOPIC_SEGMENT_BYTES)?,
        offset_metadata_max_bytes: reader.number(node_keys::OFFSET_METADATA_MAX_BYTES)?,
        commit_timeout: reader.millis(node_keys::OFFSETS_COMMIT_TIMEOUT_MS)?,
        offsets_retention_check: reader.millis(node_keys::OFFSETS_RETENTION_CHECK_INTERVAL_MS)?,
        session_timeout_min: reader.millis(node_keys::GROUP_MIN_SESSION_TIMEOUT_MS)?,
        session_timeout_max: reader.millis(node_keys::GROUP_MAX_SESSION_TIMEOUT_MS)?,
        max_size: reader.number(node_keys::GROUP_MAX_SIZE)?,
        initial_rebalance_delay: reader.millis(node_keys::GROUP_INITIAL_REBALANCE_DELAY_MS)?,
        consumer: consumer_groups(reader)?,
        share: ShareBrokerSettings::from_node(&node)?,
        streams: StreamsBrokerSettings::from_node(&node)?,
    };
    ensure!(
        settings.session_timeout_min <= settings.session_timeout_max,
        "group.min.session.timeout.ms must not be above group.max.session.timeout.ms"
    );
    Ok(settings)
}

fn console(reader: &ConfigReader<'_>) -> anyhow::Result<ConsoleSettings> {
    let access = reader.or_default(node_keys::OTTLA_CONSOLE_ACCESS.name)?;
    Ok(ConsoleSettings {
        access: ConsoleAccess::by_name(&access)
            .with_context(|| format!("ottla.console.access={access}: expected off, read or full"))?,
        hosts: reader.list(node_keys::OTTLA_CONSOLE_HOSTS.name),
        cluster_name: reader
            .text(node_keys::OTTLA_CONSOLE_CLUSTER_NAME.name)
            .map_or_default(|name| name.trim().to_owned()),
    })
}

fn replica_selector(reader: &ConfigReader<'_>) -> anyhow::Result<ReplicaSelector> {
    let key = node_keys::REPLICA_SELECTOR_CLASS.name;
    let Some(class) = reader.text(key).map(|class| class.trim()) else {
        return Ok(ReplicaSelector::Leader);
    };
    match class.strip_prefix("org.apache.kafka.common.replica.") {
        Some("LeaderSelector") => Ok(ReplicaSelector::Leader),
        Some("RackAwareReplicaSelector") => Ok(ReplicaSelector::RackAware),
        _ => bail!(
            "{key}={class}: expected org.apache.kafka.common.replica.LeaderSelector or \
             org.apache.kafka.common.replica.RackAwareReplicaSelector"
        ),
    }
}

fn transactions(reader: &ConfigReader<'_>) -> anyhow::Result<TransactionSettings> {
    Ok(TransactionSettings {
        topic_partitions: reader.number(node_keys::TRANSACTION_STATE_LOG_NUM_PARTITIONS)?,
        topic_replication_factor: reader.number(node_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR)?,
        topic_min_isr: reader.number(node_keys::TRANSACTION_STATE_LOG_MIN_ISR)?,
        topic_segment_bytes: reader.number(node_keys::TRANSACTION_STATE_LOG_SEGMENT_BYTES)?,
        max_timeout: reader.millis(node_keys::TRANSACTION_MAX_TIMEOUT_MS)?,
        timeout_check: reader
            .millis(node_keys::TRANSACTION_ABORT_TIMED_OUT_TRANSACTION_CLEANUP_INTERVAL_MS)?,
        expiration_check: reader
            .millis(node_keys::TRANSACTION_REMOVE_EXPIRED_TRANSACTION_CLEANUP_INTERVAL_MS)?,
        join_backoff: AddPartitionsBackoff {
            pause: reader.millis(node_keys::ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MS)?,
            limit: reader.millis(node_keys::ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS)?,
        },
    })
}

fn consumer_groups(reader: &ConfigReader<'_>) -> anyhow::Result<ConsumerGroupSettings> {
    let assignors = reader.or_default(node_keys::GROUP_CONSUMER_ASSIGNORS.name)?;
    let migration = reader.or_default(node_keys::GROUP_CONSUMER_MIGRATION_POLICY.name)?;
    let settings = ConsumerGroupSettings {
        assignors: list_items(&assignors)
            .into_iter()
            .map(|name| AssignorKind::by_name(name).with_context(|| format!("unknown assignor {name}")))
            .collect::<anyhow::Result<_>>()?,
        session_timeout: reader.millis(node_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS)?,
        heartbeat_interval: reader.millis(node_keys::GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS)?,
        max_size: reader.number(node_keys::GROUP_CONSUMER_MAX_SIZE)?,
        migration: MigrationPolicy::by_name(migration.trim())
            .with_context(|| format!("unknown consumer group migration policy {migration}"))?,
    };
    for (key, min, max) in [
        (
            node_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS,
            node_keys::GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS,
            node_keys::GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS,
        ),
        (
            node_keys::GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS,
            node_keys::GROUP_CONSUMER_MIN_HEARTBEAT_INTERVAL_MS,
            node_keys::GROUP_CONSUMER_MAX_HEARTBEAT_INTERVAL_MS,
        ),
    ] {
        ensure!(
            (reader.millis(min)?..=reader.millis(max)?).contains(&reader.millis(key)?),
            "{key} must lie between {min} and {max}"
        );
    }
    ensure!(
        settings.heartbeat_interval < settings.session_timeout,
        "group.consumer.heartbeat.interval.ms must be below group.consumer.session.timeout.ms"
    );
    Ok(settings)
}

/// The address to advertise. An empty host becomes this machine's host name, as in Kafka.
fn reachable(address: &HostPort) -> HostPort {
    if names_no_host(address) {
        HostPort::new(own_host(), address.port)
    } else {
        address.clone()
    }
}

fn names_no_host(address: &HostPort) -> bool {
    matches!(address.host.as_str(), "" | "0.0.0.0" | "::")
}

pub(super) fn delegation_token_key(reader: &ConfigReader<'_>) -> Option<DelegationTokenKey> {
    let secret = reader.secret(node_keys::DELEGATION_TOKEN_SECRET_KEY.name)?;
    (!secret.expose().trim().is_empty()).then(|| DelegationTokenKey::new(secret))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use security::tls::PlaintextToTlsMigrationStage;

    use super::*;
    use crate::config::ConfigLayers;

    #[test]
    fn a_controller_does_not_advertise_the_machine_that_it_replaces() {
        for (listed, bound, advertised) in [
            ("192.0.2.3", "192.0.2.5", "192.0.2.5"),
            ("127.0.0.3", "127.0.0.5", "127.0.0.5"),
            ("192.0.2.3", "0.0.0.0", "192.0.2.3"),
            ("192.0.2.3", "", "192.0.2.3"),
            ("192.0.2.3", "127.0.0.1", "192.0.2.3"),
            ("localhost", "127.0.0.1", "localhost"),
        ] {
            let layers = ConfigLayers::default().with_values([
                ("process.roles", "controller".to_owned()),
                ("node.id", "103".to_owned()),
                ("controller.quorum.voters", format!("103@{listed}:1")),
                ("listeners", format!("CONTROLLER://{bound}:1")),
                ("log.dirs", "/data".to_owned()),
            ]);
            let node = layers
                .resolve()
                .and_then(NodeConfig::from_properties)
                .expect("valid");
            assert_eq!(node.controller.expect("a controller").advertised.host, advertised);
        }
    }

    #[test]
    fn a_token_cannot_have_the_name_of_a_super_user_whose_password_a_listener_accepts() {
        use security::scram::{ScramCredential, ScramCredentials, ScramMechanism};

        let credential = ScramCredential::decoy(ScramMechanism::Sha512, "", None);
        let stored =
            ["admin", "billing"].map(|name| ((name.to_owned(), ScramMechanism::Sha512), credential.clone()));
        let stored: ScramCredentials = stored.into_iter().collect();
        let refused = |mechanisms: &str, more: (&str, &str)| {
            let settings = [
                (
                    "listeners",
                    "SASL_PLAINTEXT://127.0.0.1:9092,INTERNAL://127.0.0.1:19092",
                ),
                ("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer"),
                ("super.users", "User:admin;User:alice;User:ops;User:ANONYMOUS"),
                ("ottla.oidc.issuer", "https://idp.example"),
                ("ottla.oidc.client.id", "ottla"),
                ("sasl.enabled.mechanisms", mechanisms),
                more,
            ];
            let broker = node(&settings).expect("valid").broker.expect("a broker");
            let mut listeners = broker.listeners.into_iter();
            let names = listeners
                .find_map(|each| each.sasl?.oauth)
                .expect("OAUTHBEARER")
                .reserved_names;
            let all = ["admin", "alice", "billing", "ops", "ANONYMOUS"].into_iter();
            all.filter(|name| names.check(name, &stored).is_err())
                .collect::<Vec<_>>()
                .join(" ")
        };
        let allowed = "ottla.sasl.oauthbearer.allowed.super.users";
        assert_eq!(
            refused("OAUTHBEARER,SCRAM-SHA-512", (allowed, "")),
            "admin ANONYMOUS"
        );
        assert_eq!(refused("OAUTHBEARER,PLAIN", (allowed, "")), "admin ANONYMOUS");
        assert_eq!(
            refused("OAUTHBEARER,SCRAM-SHA-512", (allowed, "admin")),
            "ANONYMOUS"
        );
        // The stored password opens nothing here, so its user would be locked out.
        assert_eq!(refused("OAUTHBEARER,SCRAM-SHA-256", (allowed, "")), "ANONYMOUS");
        let in_file = (
            "listener.name.sasl_plaintext.plain.sasl.jaas.config",
            "org.apache.kafka.common.security.plain.PlainLoginModule required user_ops=\"secret\";",
        );
        assert_eq!(refused("OAUTHBEARER,PLAIN", in_file), "ops ANONYMOUS");
    }

    fn node(extra: &[(&str, &str)]) -> anyhow::Result<NodeConfig> {
        let mut settings = vec![
            "node.id=1".to_owned(),
            "process.roles=broker".to_owned(),
            "controller.quorum.voters=101@127.0.0.1:19192".to_owned(),
            "log.dirs=/tmp/ottla".to_owned(),
            "listeners=PLAINTEXT://127.0.0.1:9092,INTERNAL://127.0.0.1:19092".to_owned(),
        ];
        settings.extend(extra.iter().map(|(key, value)| format!("{key}={value}")));
        NodeConfig::from_properties(ConfigLayers::default().with_settings(&settings)?.resolve()?)
    }

    #[test]
    fn a_configured_node_assumes_nothing_about_the_volumes_of_brokers() {
        assert!(!node(&[]).expect("valid").shares_volume_with_brokers);
    }

    #[test]
    fn client_and_inter_broker_listeners_are_separated() {
        let broker = node(&[]).expect("valid").broker.expect("broker role");
        let names: Vec<&str> = broker
            .advertised
            .iter()
            .map(|endpoint| &*endpoint.listener)
            .collect();
        assert_eq!(names, ["PLAINTEXT", "INTERNAL"]);
        assert_eq!(broker.internal_listen, HostPort::new("127.0.0.1", 19092));
        assert_eq!(
            (broker.advertised[0].host.as_str(), broker.advertised[0].port),
            ("127.0.0.1", 9092)
        );
        assert_eq!(broker.session_timeout, Duration::from_secs(3));
    }

    #[test]
    fn group_settings_use_kafka_keys_and_are_validated() {
        let broker = node(&[]).expect("valid").broker.expect("broker role");
        assert_eq!(broker.groups, GroupSettings::default());
        assert_eq!(broker.transactions, TransactionSettings::default());
        let ours = [
            ("group.consumer.assignors", "range"),
            ("group.consumer.migration.policy", "UPGRADE"),
        ];
        let consumer = node(&ours)
            .expect("valid")
            .broker
            .expect("broker role")
            .groups
            .consumer;
        assert_eq!(consumer.assignors, [AssignorKind::Range]);
        assert_eq!(consumer.migration, MigrationPolicy::Upgrade);
        for (key, value) in [
            ("group.consumer.session.timeout.ms", "44999"),
            ("group.consumer.session.timeout.ms", "60001"),
            ("group.consumer.heartbeat.interval.ms", "4999"),
            ("group.consumer.heartbeat.interval.ms", "15001"),
            ("group.consumer.assignors", "sticky"),
            ("group.consumer.migration.policy", "sideways"),
        ] {
            assert!(node(&[(key, value)]).is_err(), "{key}={value}");
        }
        let quick = [
            ("group.consumer.min.session.timeout.ms", "1000"),
            ("group.consumer.session.timeout.ms", "5000"),
        ];
        assert!(node(&quick).is_err(), "as short as the heartbeat interval");
    }

    #[test]
    fn the_inter_broker_port_and_advertised_host_have_defaults() {
        let broker = node(&[("listeners", "PLAINTEXT://:9092")])
            .expect("valid")
            .broker
            .expect("broker role");
        assert_eq!(broker.internal_listen.port, 19092);
        assert_eq!(broker.advertised[0].host, own_host());
        let named = node(&[
            ("listeners", "PLAINTEXT://:9092"),
            ("advertised.listeners", "PLAINTEXT://:9093"),
        ]);
        let broker = named.expect("valid").broker.expect("broker role");
        assert_eq!(
            (broker.advertised[0].host.as_str(), broker.advertised[0].port),
            (own_host().as_str(), 9093)
        );
    }

    #[test]
    fn listeners_without_a_configured_host_are_recorded() {
        let node = node(&[
            (
                "listeners",
                "A://:9092,B://0.0.0.0:9093,C://:9094,D://127.0.0.1:9095",
            ),
            ("advertised.listeners", "B://:9093,C://localhost:9094"),
        ]);
        let broker = node.expect("valid").broker.expect("broker role");
        assert_eq!(broker.listeners_without_host, ["A", "B"]);
    }

    #[test]
    fn inter_node_tls_settings_are_read_and_validated() {
        let keys = [
            ("ssl.keystore.type", "PEM"),
            ("ssl.truststore.type", "PEM"),
            ("listener.name.internal.ssl.keystore.location", "/n.pem"),
            ("ssl.truststore.location", "/ca.pem"),
        ];
        let with = |more: &[(&str, &str)]| node(&[&keys[..], more].concat()).map(|node| node.node_security);
        let map = ("listener.security.protocol.map", "INTERNAL:SSL");
        let step = |step: &str| {
            let security = with(&[map, ("ottla.internal.tls", step)]).expect("valid");
            security.step.expect("a step")
        };
        with(&[]).expect_err("the listener has a key, and no protocol");
        let plain = ("listener.security.protocol.map", "INTERNAL:PLAINTEXT");
        assert_eq!(with(&[plain]).expect("valid").brokers.tls, None);
        assert_eq!(with(&[map]).expect("valid").step, None);
        assert_eq!(
            [step("accept"), step("dial")],
            [
                PlaintextToTlsMigrationStage::Accept,
                PlaintextToTlsMigrationStage::Dial
            ]
        );
        let contradiction = [
            ("security.inter.broker.protocol", "SSL"),
            ("listeners", "INTERNAL://:1"),
            (
                "listener.security.protocol.map",
                "INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
            ),
        ];
        let error = format!("{:#}", with(&contradiction).expect_err("SSL is not applied"));
        assert!(error.contains("has no effect"), "{error}");
        let by_protocol = with(&[("security.inter.broker.protocol", "SSL")]).expect("valid");
        assert!(by_protocol.brokers.tls.is_some());
        for (key, value) in [
            ("listener.security.protocol.map", "INTERNAL:SASL_SSL"),
            ("ottla.internal.tls", "dial"),
        ] {
            with(&[(key, value)]).expect_err(key);
        }
        node(&[map]).expect_err("without a key");
    }

    #[test]
    fn the_idle_timeout_can_be_disabled() {
        let idle = |value: &str| {
            let node = node(&[("connections.max.idle.ms", value)]).expect("valid");
            node.broker.expect("broker role").connections.idle
        };
        assert_eq!(idle("5000"), Duration::from_secs(5));
        assert!(idle("-1") > Duration::from_secs(1 << 30));
        assert_eq!(idle("9223372036854775807"), idle("-1"));
    }

    #[test]
    fn inconsistent_settings_are_reported() {
        for (key, value, needle) in [
            ("process.roles", "controller", "controller.listener.names"),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:SASL_SSL",
                "ssl.keystore",
            ),
            (
                "authorizer.class.name",
                "com.example.Authorizer",
                "StandardAuthorizer",
            ),
            (
                "replica.selector.class",
                "com.example.Mine",
                "RackAwareReplicaSelector",
            ),
            ("inter.broker.listener.name", "NOPE", "inter.broker.listener.name"),
            ("advertised.listeners", "OTHER://h:1", "OTHER"),
            ("controller.quorum.voters", "101", "id@host:port"),
            ("node.id", "x", "node.id"),
        ] {
            let error = format!("{:#}", node(&[(key, value)]).expect_err(key));
            assert!(error.contains(needle), "{key}={value}: {error}");
        }
    }
}
