//! The controller role: its Raft node, and the services on the controller listener.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use anyhow::Context;
use broker::audit::topic::AuditTopicWriter;
use broker::serving_node::ServingNode;
use controller::{Controller, ControllerConfig, ControllerHandle};
use metadata::configs::stored::{MissingAuthorizer, ReadBy, enforces_acls};
use metadata::configs::{NodeDefaults, node_default, node_keys};
use protocol::IncarnationId;
use server::http::{MetricsPage, Readiness};
use server::listener::{
    ControllerListenerAccess, InterNodeAccessPolicy, InterNodeServices, ListenerServices, warn_of_exposure,
};
use server::{http, listener};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use transport::NodeSecurity;

use super::{auto_join, controller_admin, quorum_watch};
use crate::config::{ControllerSettings, NodeConfig};

/// A running controller and the server for its listener.
pub(super) struct RunningController {
    handle: ControllerHandle,
    port: JoinHandle<()>,
    audit: Option<AuditTopicWriter>,
    /// Present if the controller has no authorizer.
    unguarded: Option<ServingNode>,
    stop_port: CancellationToken,
}

/// A controller that is not a broker can judge only if the brokers share its volume.
fn storage_ignores_case(node: &NodeConfig, settings: &ControllerSettings) -> bool {
    match &node.broker {
        Some(broker) => broker.log_dirs.iter().all(|dir| storage::ignores_case(dir)),
        None => node.shares_volume_with_brokers && storage::ignores_case(&settings.log_dir),
    }
}

/// Binds the controller listener, starts the controller and serves its gRPC services.
pub(super) async fn start(
    node: &NodeConfig,
    settings: &ControllerSettings,
    security: &NodeSecurity,
    incarnation: IncarnationId,
    metrics: MetricsPage,
    stop: CancellationToken,
) -> anyhow::Result<RunningController> {
    let socket = listener::bind_for_node(
        &settings.listen,
        &NodeDefaults::new(node.properties.values.clone()),
    )
    .await?;
    let address = socket
        .local_addr()
        .context("cannot read the controller listener's bound address")?;
    warn_of_exposure(&security.controllers, address);
    let value = |key: &str| {
        node.properties
            .values
            .get(key)
            .map(String::as_str)
            .or_else(|| node_default(key))
    };
    let number = |key: &str| -> anyhow::Result<u64> {
        let text = value(key).with_context(|| format!("required configuration {key} is missing"))?;
        text.trim()
            .parse()
            .with_context(|| format!("invalid value {text:?} for configuration {key}"))
    };
    let rebalance = value(node_keys::AUTO_LEADER_REBALANCE_ENABLE.name)
        .is_some_and(|text| text.trim().eq_ignore_ascii_case("true"));
    let mut defaults =
        NodeDefaults::new(node.properties.values.clone()).hiding(node.properties.sensitive_keys());
    // Only on loopback does this node's file system say something about all brokers'.
    defaults.storage_ignores_case = address.ip().is_loopback() && storage_ignores_case(node, settings);
    let config = ControllerConfig {
        node_id: node.node_id,
        cluster_id: None,
        incarnation,
        log_dir: settings.log_dir.clone(),
        voters: node
            .voters
            .iter()
            .map(|voter| (voter.id, voter.address.to_string()))
            .collect(),
        bootstrap_servers: node
            .known_controllers
            .iter()
            .map(|controller| controller.address.to_string())
            .collect(),
        formatting: match node.properties.auto_format {
            None => controller::StorageFormattingTrigger::Manual,
            Some(_) if address.ip().is_loopback() => {
                controller::StorageFormattingTrigger::AutomaticOnLoopback
            }
            Some(_) => controller::StorageFormattingTrigger::Automatic,
        },
        bootstrap_blockers: node.properties.bootstrap_blockers.clone(),
        address: settings.advertised.to_string(),
        session_timeout: Duration::from_millis(number(node_keys::BROKER_SESSION_TIMEOUT_MS.name)?),
        rebalance_interval: if rebalance {
            Some(Duration::from_secs(number(
                node_keys::LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS.name,
            )?))
        } else {
            None
        },
        defaults,
        raft: settings.raft.clone(),
        dialer: security.dialer().to_controllers(),
        anonymous_authorizer: node
            .authorizer
            .as_deref()
            .cloned()
            .filter(|_| !security.controllers.is_authenticated()),
    };
    let stopping = stop.clone();
    let handle = Controller::start(config, stop).await?;
    let (active, waits) = (handle.active(), handle.waits());
    let awaits_brokers = handle.awaits_brokers();
    let readiness = std::sync::Arc::new(move || {
        let view = active.borrow().clone();
        match view.active {
            Some(active) => Readiness {
                ready: true,
                detail: format!("controller {} is active", active.node_id),
            },
            None => Readiness {
                // Brokers are often started only once the controllers are ready, and a recovery waits for brokers.
                ready: *awaits_brokers.borrow(),
                detail: match &*waits.borrow() {
                    Some(why) => format!("waiting for a quorum of controllers: {why}"),
                    None => "waiting for a quorum of controllers".to_owned(),
                },
            },
        }
    });
    if value(node_keys::CONTROLLER_QUORUM_AUTO_JOIN_ENABLE.name)
        .is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
    {
        let address = settings.advertised.to_string();
        let joining = auto_join::join(&handle, address, node.known_controllers.clone());
        let stopping = stopping.clone();
        supervision::spawn_optional("joining the quorum", async move {
            stopping.run_until_cancelled(joining).await
        });
    }
    supervision::spawn_optional(
        "quorum watch",
        quorum_watch::watch(&handle, node.voters.clone(), stopping.clone()),
    );
    let users = handle.startup_users();
    let mut policy = InterNodeAccessPolicy::new(security.controllers.clone(), node.authorizer.clone());
    if node.authorizer.is_some() && !security.controllers.is_authenticated() {
        stopping.run_until_cancelled(wait_for_acls(&handle, node)).await;
        let active = handle.active();
        let mut addresses = own_addresses(node, settings).await;
        let has_local_broker = node.broker.is_some() || addresses.iter().any(IpAddr::is_loopback);
        addresses.extend([IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)]);
        policy = policy.of_controller(ControllerListenerAccess::new(
            incarnation,
            addresses,
            has_local_broker,
            handle.voters(),
            move || active.borrow().is_sole(),
        ));
    }
    let services = ListenerServices::for_nodes(InterNodeServices {
        web: http::router(metrics.clone(), readiness, handle.routes()),
        policy: policy
            .following(handle.images())
            .with_startup_users(users.credentials, users.offset),
    });
    let stop_port = CancellationToken::new();
    supervision::spawn_optional(
        "metrics upkeep",
        http::run_maintenance(metrics.clone(), stop_port.clone()),
    );
    // The quorum must not depend on a keytab or a key file that only admin clients need.
    let admin = controller_admin::start(node, settings, security, &handle)
        .inspect_err(|error| tracing::warn!("this controller serves no admin clients: {error:#}"));
    let (admin, parts) = admin.ok().unzip();
    let (audit, serving) = parts.unzip();
    let port = supervision::spawn_essential(
        "listener",
        listener::serve_with_admin(socket, services, admin, stop_port.clone()),
    );
    tracing::info!(%address, node = %node.node_id, "controller listening");
    Ok(RunningController {
        handle,
        port,
        audit,
        unguarded: serving.filter(|_| node.authorizer.is_none()),
        stop_port,
    })
}

/// Waits until a sole voter has elected itself, and so has applied its whole log. After a crash, its metadata may lack
/// the ACLs that restrict its listener. A controller that needs calls from other nodes to become active does not wait.
async fn wait_for_acls(handle: &ControllerHandle, node: &NodeConfig) {
    /// A controller that cannot become active must still serve health checks and recovery.
    const TIMEOUT: Duration = Duration::from_secs(10);
    let (mut active, mut voters) = (handle.active(), handle.voters());
    let (mut waits, mut awaits_brokers) = (handle.waits(), handle.awaits_brokers());
    if handle.awaits_only_migration() || (voters.borrow().is_empty() && node.voters.len() > 1) {
        return;
    }
    tokio::select! {
        _ = active.wait_for(|view| view.is_self || view.failed.is_some()) => {}
        _ = voters.wait_for(|voters| voters.iter().any(|voter| voter.node_id != node.node_id.0)) => {}
        _ = waits.wait_for(Option::is_some) => {}
        _ = awaits_brokers.wait_for(|awaits| *awaits) => {}
        () = tokio::time::sleep(TIMEOUT) => {}
    }
}

/// The addresses at which nodes reach this controller.
async fn own_addresses(node: &NodeConfig, settings: &ControllerSettings) -> Vec<IpAddr> {
    let mut addresses: Vec<IpAddr> = Vec::new();
    let listed = node.voters.iter().find(|voter| voter.id == node.node_id);
    let listed = listed.map_or(&settings.listen, |voter| &voter.address);
    for name in [settings.advertised.to_string(), listed.to_string()] {
        if let Ok(resolved) = tokio::net::lookup_host(name).await {
            addresses.extend(resolved.map(|address| address.ip()));
        }
    }
    addresses
}

impl RunningController {
    /// Resolves when the controller must not or cannot go on.
    pub(super) async fn failed(&self) -> anyhow::Error {
        tokio::select! {
            why = self.raft_failed() => why,
            Some(why) = self.refused() => why.into(),
        }
    }

    /// Resolves when it is certain that this controller lacks an authorizer that the cluster requires. Its own metadata is not
    /// enough, because that may be from before `ottla acls disable`.
    async fn refused(&self) -> Option<MissingAuthorizer> {
        const RETRY: Duration = Duration::from_millis(200);
        let (serving, mut images, role) = (
            self.unguarded.as_ref()?,
            self.handle.images(),
            ReadBy::Controllers,
        );
        loop {
            images.wait_for(|image| enforces_acls(image, role)).await.ok()?;
            if serving
                .committed_image()
                .await
                .is_some_and(|image| enforces_acls(&image, role))
            {
                let node = self.handle.identity().node_id;
                return Some(MissingAuthorizer { role, node });
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Resolves when the controller's Raft node has stopped permanently.
    async fn raft_failed(&self) -> anyhow::Error {
        let mut active = self.handle.active();
        match active.wait_for(|view| view.failed.is_some()).await {
            Ok(view) => match &view.failed {
                Some(why) => anyhow::anyhow!("this controller's Raft has stopped: {why}"),
                None => anyhow::anyhow!("this controller's Raft has stopped"),
            },
            Err(_) => anyhow::anyhow!("this controller's event loop has ended"),
        }
    }

    /// Waits for a stopping controller to finish. Its listener closes last.
    pub(super) async fn stopped(self) {
        self.handle.stopped().await;
        self.stop_port.cancel();
        if let Err(error) = self.port.await {
            tracing::error!(%error, "the controller listener did not shut down cleanly");
        }
        if let Some(audit) = self.audit {
            audit.close().await;
        }
    }
}
