//! The broker's lifecycle: the order of startup and shutdown.
//!
//! Startup:
//!
//! 1. The ports are bound, so a port in use is reported first. They report that the broker is alive but not ready.
//! 2. The logs are opened, and the internal port starts serving.
//! 3. The session registers the broker and catches up with the metadata.
//! 4. The client port starts accepting Kafka connections.
//! 5. The broker is ready once its replicas are in sync.
//!
//! On shutdown the broker may first wait for other brokers' replicas. It then hands off its leaderships, disconnects
//! clients, stops the replicas, closes the logs cleanly and finally ends the session.

#![cfg_attr(
    not(test),
    warn(clippy::disallowed_methods, clippy::allow_attributes_without_reason)
)]

mod consoles;
pub mod controller_admin;
mod directory_runs;
mod directory_state;
mod disk_load;
mod disks;
mod floor;
mod halted;
mod min_isr_wait;
mod monitors;
mod ports;
mod readiness;
mod reconciler;
mod recovered;
mod replicas;
mod serving;
mod slow_catch_up;
mod start;
mod startup_ports;
#[cfg(test)]
mod test_images;

use std::net::SocketAddr;
use std::sync::Arc;

use protocol::BrokerEpoch;
use replication::ReplicaManager;
use replication::streams::FetcherManager;
use storage::LogManager;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{error, info, warn};

use broker::audit::topic::AuditTopicWriter;
use broker::context::BrokerContext;
use broker::control_plane::session::{RegistrationRejected, SessionHandle, SessionStatus};

pub use halted::serve_halted;
pub use start::StartError;

/// Why a broker stopped on its own.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BrokerStopReason {
    /// The cluster rejected this broker when it opened a session with the controller.
    #[error(transparent)]
    Rejected(#[from] RegistrationRejected),
    /// Every log directory has failed.
    #[error("every log directory has failed: repair or replace the disks, or change log.dirs")]
    NoDirectory,
}

/// A running broker. Dropping it without [`Broker::run`] ends its tasks as a crash would.
#[derive(Debug)]
pub struct Broker {
    context: Arc<BrokerContext>,
    session: SessionHandle,
    audit: AuditTopicWriter,
    logs: Arc<LogManager>,
    replicas: Arc<ReplicaManager>,
    fetchers: Arc<FetcherManager>,
    ports: RunningListeners,
    /// Cancelled when an administrator requests this broker's shutdown.
    shutdown_requested: CancellationToken,
    /// A guard that, when dropped, stops the background tasks which must keep running until the logs are closed.
    stop: DropGuard,
}

/// The servers of a broker and where they listen.
#[derive(Debug)]
struct RunningListeners {
    clients: Vec<(String, SocketAddr)>,
    internal: SocketAddr,
    stop_clients: CancellationToken,
    client_servers: Vec<JoinHandle<()>>,
    internal_server: JoinHandle<()>,
}

impl Broker {
    /// The context that request handlers use.
    pub fn context(&self) -> &BrokerContext {
        &self.context
    }

    /// Name and address of each client listener, as bound.
    pub fn client_addresses(&self) -> &[(String, SocketAddr)] {
        &self.ports.clients
    }

    /// The address to which the inter-broker listener is bound.
    pub fn internal_address(&self) -> SocketAddr {
        self.ports.internal
    }

    /// Subscribes to the status of the broker's session with the controller.
    pub fn status(&self) -> watch::Receiver<SessionStatus> {
        self.session.status()
    }

    /// Runs until `shutdown` is cancelled or an administrator requests a shutdown. It then performs a controlled
    /// shutdown, bounded by `shutdown_min_isr_wait` and then `controlled_shutdown_timeout`.
    ///
    /// If the cluster rejects the broker or every log directory fails, it closes cleanly and returns the reason.
    pub async fn run(mut self, shutdown: CancellationToken) -> Result<(), BrokerStopReason> {
        let status = self.status();
        let may_leave = async {
            tokio::select! {
                () = shutdown.cancelled() => self.shutdown_requested.cancel(),
                () = self.shutdown_requested.cancelled() => {}
            }
            min_isr_wait::wait(&self.context, status).await;
        };
        let result = tokio::select! {
            () = may_leave => Ok(()),
            ended = self.session.ended() => ended.map_err(BrokerStopReason::from),
            () = no_directory_left(&self.replicas) => Err(BrokerStopReason::NoDirectory),
        };
        if let Err(why) = &result {
            error!(reason = %why, "stopping this broker");
        } else {
            self.audit.flush().await;
            info!("starting controlled shutdown: moving partition leaderships to other brokers");
            let logs = Arc::clone(&self.context.logs);
            // A slow disk must not keep the leaderships here.
            let noting = tokio::task::spawn_blocking(move || logs.begin_shutdown());
            let _ = tokio::time::timeout(std::time::Duration::from_secs(1), noting).await;
            if !self
                .session
                .leave(self.context.config.controlled_shutdown_timeout)
                .await
            {
                warn!(
                    "controlled shutdown timed out before all leaderships had moved, or found no controller"
                );
            }
        }
        self.close().await;
        result
    }

    async fn close(self) {
        let Self {
            context,
            audit,
            logs,
            replicas,
            fetchers,
            ports,
            stop,
            ..
        } = self;
        ports.stop_clients.cancel();
        for server in ports.client_servers {
            finished("client port", server).await;
        }
        audit.close().await;
        fetchers.shutdown();
        replicas.shutdown().await;
        let epoch: Option<BrokerEpoch> = *context.broker_epoch.borrow();
        let closed = tokio::task::spawn_blocking(move || {
            supervision::run_essential("log shutdown", || logs.close(epoch));
        });
        finished("log shutdown", closed).await;
        // The session and the internal port stop last, so the controller sees a live broker until now.
        drop(stop);
        finished("internal port", ports.internal_server).await;
        info!("broker stopped");
    }
}

/// Waits until every log directory has failed.
async fn no_directory_left(replicas: &ReplicaManager) {
    let mut failures = replicas.failures();
    while !replicas.has_no_directory() {
        if failures.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

async fn finished(what: &str, task: JoinHandle<()>) {
    if let Err(error) = task.await {
        error!(%error, "the {what} did not finish cleanly during broker shutdown");
    }
}
