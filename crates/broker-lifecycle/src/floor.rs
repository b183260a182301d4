//! Keeps a broker from opening log directories from below the [floor](protocol::floor) until the cluster has been migrated.
//!
//! Opening a directory replays its journal and writes files that an old release would misread. If the controllers refuse the
//! migration, or the operator has started the wrong binary, that release must still find the directories as it left them.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use broker::config::BrokerConfig;
use broker::control_plane::controller_client::{ControllerLocator, VoterCache};
use broker::control_plane::identity::NodeIdentity;
use broker::control_plane::session::{has_applied_metadata, read_stored_metadata};
use protocol::Backoff;
use protocol::features::METADATA_FLOOR;
use protocol::floor::{self, FLOOR_RELEASE};
use storage::format::partition_metadata;
use tokio::time::Instant;
use tracing::{info, warn};

use super::StartError;

const PROBE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// What the readiness check and the log say during the wait.
pub(super) const WAITING: &str = "waiting for the controllers to migrate the cluster";

/// Whether the directories were last used below the floor. A broker without any data has nothing to protect. Blocking.
pub(super) fn are_below_floor(directories: &[PathBuf]) -> bool {
    let mut is_below = false;
    for directory in directories {
        match read_stored_metadata(directory) {
            Ok(Some(image)) if image.metadata_version() >= METADATA_FLOOR => return false,
            Ok(Some(_)) => is_below = true,
            // 0.1.0 stored replicas, but no metadata.
            Ok(None) if !has_applied_metadata(directory) => {
                let mut entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
                is_below |= entries.any(|entry| entry.path().join(partition_metadata::FILE_NAME).exists());
            }
            // Opening the directories handles damage and failing disks.
            Ok(None) | Err(_) => {}
        }
    }
    is_below
}

/// Waits until a controller has applied the floor. Fails if one runs an old release instead.
pub(super) async fn wait(config: &Arc<BrokerConfig>, identity: Arc<NodeIdentity>) -> Result<(), StartError> {
    let directories = config.log_dirs.clone();
    let voters = tokio::task::spawn_blocking(move || VoterCache::read(&directories)).await?;
    let locator = ControllerLocator::with_voter_cache(identity, config.controllers.clone(), Arc::new(voters));
    info!("the log directories are from below metadata.version {METADATA_FLOOR}; {WAITING}");
    let (mut backoff, mut log_at) = (PROBE_BACKOFF, Instant::now() + LOG_INTERVAL);
    loop {
        let (replies, failures) = locator.probe_all().await;
        if floor::is_reached(&replies).map_err(StartError::OldRelease)? {
            return Ok(());
        }
        if log_at <= Instant::now() {
            log_at = Instant::now() + LOG_INTERVAL;
            warn!(
                responding = replies.len(),
                failures = failures.join("; "),
                "{WAITING}: start all controllers with this release. To keep those of {FLOOR_RELEASE} running instead, start \
                 this broker with {FLOOR_RELEASE} again, and run `ottla features upgrade` before you upgrade it. \
                 If the controllers' data is lost, recover the quorum with the release that this broker ran last"
            );
        }
        tokio::time::sleep(backoff.advance()).await;
    }
}
