//! Starts a node's roles, runs them until shutdown, and stops them in order. The broker stops first, because its
//! controlled shutdown needs a controller.

mod auto_join;
mod controller;
mod controller_admin;
mod descriptor_table;
mod halted;
mod last_panics;
mod panics;
mod quorum_watch;
mod started_line;

use std::{
    process::ExitCode,
    sync::{LazyLock, OnceLock},
};

use anyhow::Context;
use broker_lifecycle::{Broker, StartError};
use server::http;
use server::listener::watch_certificate;
use tokio_util::sync::CancellationToken;
use transport::ProcessSecret;

use crate::config::NodeConfig;
pub(crate) use panics::OnRecurringPanic;

/// What a node does before it starts its roles, if it owns the process. An embedded node does not.
pub(crate) static PROCESS_SETUP: OnceLock<fn()> = OnceLock::new();

/// Runs the node until it stops. The exit code is 0 after a clean shutdown.
///
/// `stop` starts the shutdown, and without it a signal does. `on_listening` is called once all ports are bound.
pub(crate) fn run(
    node: NodeConfig,
    stop: Option<CancellationToken>,
    on_recurring_panic: OnRecurringPanic,
    on_listening: impl FnOnce(),
) -> anyhow::Result<ExitCode> {
    for key in &node.properties.without_effect {
        let hint = if key.starts_with("listener.name.") {
            "; check the listener's name"
        } else {
            ""
        };
        tracing::warn!(key, "this Kafka configuration key has no effect in Ottla{hint}");
    }
    for ignored in &node.properties.ignored {
        tracing::warn!("{} is ignored: {}", ignored.name, ignored.reason);
    }
    for notice in node.notices() {
        tracing::warn!("{notice}");
    }
    for variable in &node.properties.strange_variables {
        tracing::warn!(variable, "this environment variable matches no configuration key");
    }
    let descriptors = storage::fs::descriptors::raise_limit();
    if let Some(warning) = storage::fs::descriptors::low_limit_warning(descriptors, EXPECTED_PARTITIONS) {
        tracing::warn!("{warning}");
    }
    descriptor_table::reserve(descriptors);
    if let Some(set_up) = PROCESS_SETUP.get() {
        set_up();
        panics::install(&node, on_recurring_panic);
    }
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    // tokio reads the variable itself.
    if node.broker.is_some() && std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let has_raft_peers = node.controller.is_some() && node.known_controllers.len() > 1;
        runtime.worker_threads(broker_workers(cores, has_raft_peers));
    }
    let runtime = runtime
        .enable_all()
        .thread_name("ottla-worker")
        .build()
        .context("cannot start the tokio runtime")?;
    let ended = supervision::run_essential("main", || runtime.block_on(serve(node, stop, on_listening)));
    supervision::on_node_stopped();
    ended
}

/// A broker leaves one core to its disk threads. Raft needs a second worker, because a large metadata change can occupy
/// one for as long as the election timeout.
fn broker_workers(cores: usize, has_raft_peers: bool) -> usize {
    let least = if has_raft_peers { cores.min(2) } else { 1 };
    (cores - 1).max(least)
}

/// The number of partitions that a node's open file limit should allow. A lower limit causes a warning.
const EXPECTED_PARTITIONS: usize = 1000;

/// Installs the process's metrics recorder, unless there is one already, and returns the page that shows it.
pub(crate) fn metrics_page() -> http::MetricsPage {
    static PAGE: LazyLock<http::MetricsPage> = LazyLock::new(|| {
        let recorder = http::recorder();
        let page = http::MetricsPage::from(recorder.handle());
        if let Err(error) = metrics::set_global_recorder(recorder) {
            tracing::warn!("/metrics will be incomplete: {error}");
        }
        page
    });
    PAGE.clone()
}

async fn serve(
    node: NodeConfig,
    stop: Option<CancellationToken>,
    on_listening: impl FnOnce(),
) -> anyhow::Result<ExitCode> {
    let metrics = metrics_page()
        .with_kafka_names(node.kafka_metric_names)
        .with_max_bytes(node.metrics_max_bytes);
    let stop = stop.map_or_else(cli::signals::watch, Ok)?;
    panics::never_halt_after(&stop);
    let secret = ProcessSecret::generate();
    let incarnation = secret.incarnation();

    let security = node.load_security()?.with_process_secret(secret);
    for (name, certificate) in security.certificates() {
        supervision::spawn_optional(
            "certificate renewal",
            watch_certificate(name.into(), certificate, CancellationToken::new()),
        );
    }
    if let Some(notice) = panics::halt_notice(&node) {
        halted::serve(node, notice, (security, incarnation), metrics, stop).await?;
        return Ok(ExitCode::SUCCESS);
    }
    let controller_stop = CancellationToken::new();
    let running_controller = match &node.controller {
        Some(settings) => Some(
            controller::start(
                &node,
                settings,
                &security,
                incarnation,
                metrics.clone(),
                controller_stop.clone(),
            )
            .await
            .inspect_err(|_| supervision::stop_node_if_start_panicked())?,
        ),
        None => None,
    };
    // The controller must also stop cleanly if the broker cannot start.
    let result = async {
        if let Some(config) = node.broker {
            let config = config.with_node_security(security);
            let failed = async {
                match &running_controller {
                    Some(controller) => controller.failed().await,
                    None => std::future::pending().await,
                }
            };
            let mut failed = std::pin::pin!(failed);
            // The start may wait for this node's controller to migrate the cluster.
            let started = tokio::select! {
                started = Broker::start(config, incarnation, metrics, &stop) => started,
                why = &mut failed => return Err(why),
            };
            let broker = match started {
                Err(StartError::Stopped) => return Ok(()),
                started => started.inspect_err(|_| supervision::stop_node_if_start_panicked())?,
            };
            on_listening();
            for (listener, address) in broker.client_addresses() {
                tracing::info!(listener, %address, "listening for clients");
            }
            if node.properties.auto_format.is_some() {
                started_line::print_when_ready(&broker, node.node_id.get());
            }
            tokio::select! {
                ended = broker.run(stop) => ended.map_err(anyhow::Error::from),
                why = failed => Err(why),
            }
        } else if let Some(controller) = &running_controller {
            on_listening();
            tokio::select! {
                () = stop.cancelled() => Ok(()),
                why = controller.failed() => Err(why),
            }
        } else {
            Ok(())
        }
    }
    .await;
    controller_stop.cancel();
    if let Some(controller) = running_controller {
        controller.stopped().await;
        tracing::info!("controller stopped");
    }
    result.map(|()| ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::broker_workers;

    #[test]
    fn a_broker_leaves_one_core_free_unless_raft_would_share_the_only_worker() {
        let workers = |has_raft_peers| [1, 2, 3, 16].map(|cores| broker_workers(cores, has_raft_peers));
        assert_eq!(workers(false), [1, 1, 2, 15]);
        assert_eq!(workers(true), [1, 2, 2, 15]);
    }
}
