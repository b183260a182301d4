//! Opens the log directories: checks their identity and loads their stored state.

use std::sync::Arc;

use protocol::{BrokerEpoch, ClusterId, DirectoryId, IncarnationId};
use storage::format::meta_properties;
use storage::format::meta_properties::MetaPropertiesError;
use storage::{LogManager, LogManagerConfig, StartupReport, boot_id};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::StartError;
use super::directory_state::LogDirBrokerEpochStates;
use broker::config::BrokerConfig;
use broker::control_plane::clock::ClusterClock;

/// The opened log directories.
pub(super) struct OpenedLogDirs {
    pub(super) logs: Arc<LogManager>,
    pub(super) report: StartupReport,
    /// The registration state stored in the log directories: the last broker epoch, the applied metadata and the
    /// quorum's voters.
    pub(super) memory: Arc<LogDirBrokerEpochStates>,
}

impl OpenedLogDirs {
    /// Opens the log directories on a blocking thread.
    pub(super) async fn open(
        config: &Arc<BrokerConfig>,
        cluster_id: Option<ClusterId>,
        clock: ClusterClock,
        incarnation: IncarnationId,
    ) -> Result<Self, StartError> {
        let manager = LogManagerConfig {
            cluster_id,
            journal_dir: config.journal_dir.clone(),
            recovery_threads_per_dir: config.recovery_threads_per_dir,
            flush_threads: config.flush_threads,
            retention_interval: config.retention_check,
            deletion_clock: Arc::new(clock),
            ..LogManagerConfig::new(config.log_dirs.clone(), config.node_id)
        };
        let config = Arc::clone(config);
        let opened = tokio::task::spawn_blocking(move || {
            let (logs, report) = LogManager::open(manager, &boot_id())?;
            let epochs = &report.log_dir_epochs;
            let memory = LogDirBrokerEpochStates::read(
                config.node_id,
                &config.log_dirs,
                Arc::clone(&logs),
                epochs,
                incarnation,
            );
            Ok(Self {
                logs,
                report,
                memory: Arc::new(memory),
            })
        });
        opened.await?
    }

    /// The directory whose id identifies the node.
    pub(super) fn first_directory(&self) -> DirectoryId {
        let online = self.logs.online_directories();
        online.first().copied().unwrap_or_default()
    }
}

/// The configured cluster id, or else the one stored in the log directories.
pub(super) async fn known_cluster(config: &Arc<BrokerConfig>) -> Result<Option<ClusterId>, StartError> {
    if config.cluster_id.is_some() {
        return Ok(config.cluster_id.clone());
    }
    let config = Arc::clone(config);
    let found = tokio::task::spawn_blocking(move || {
        for dir in &config.log_dirs {
            let found = match meta_properties::load(dir) {
                // Skip a failing disk. Opening the directories handles it.
                Err(MetaPropertiesError::Io { .. }) => continue,
                found => found?,
            };
            if let Some(cluster_id) = found.and_then(|found| found.cluster_id) {
                return Ok(Some(cluster_id));
            }
        }
        Ok::<_, MetaPropertiesError>(None)
    });
    Ok(found.await??)
}

/// Waits until the broker's registration is committed, then records in the log directories that the controller has been
/// told about any possible data loss.
pub(super) async fn record_registration(
    logs: Arc<LogManager>,
    mut broker_epoch: watch::Receiver<Option<BrokerEpoch>>,
    stop: CancellationToken,
) {
    let registered = broker_epoch.wait_for(Option::is_some);
    let registered = matches!(stop.run_until_cancelled(registered).await, Some(Ok(_)));
    if !registered {
        return;
    }
    match tokio::task::spawn_blocking(move || logs.losses_are_known()).await {
        Ok(Ok(())) | Err(_) => {}
        Ok(Err(error)) => {
            warn!(%error, "cannot record on disk that the controller was told of the records missing from this \
                broker's logs; the next start may report the data loss again");
        }
    }
}
