//! Detects whether `ottla quorum recover` has replaced this controller's quorum.
//!
//! If all the old voters return together, none of them knows about the recovery, and a sole voter has no peer to ask.
//! So brokers and former voters are probed too. The result is stored in a file, in case none of them responds after a
//! later restart.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use metadata::{ClusterImage, MetadataLogPosition, QuorumRecoveryHistoryEntry};
use parking_lot::Mutex;
use prost::Message;
use protocol::BrokerId;
use protocol::grpc::v1::MetadataStatus;

use super::peers::RecoveryPeerClient;
use crate::identity::NodeIdentity;

/// The name of the file that stores the `MetadataStatus` of a node that follows a newer, recovered quorum.
const FILE_NAME: &str = "superseded-by";
/// How many brokers are probed at a time to detect whether a quorum recovery has replaced this quorum.
const BROKERS_PER_ROUND: usize = 16;
const PROBE_TIMEOUT: Duration = transport::ROUND_TRIP_TIMEOUT;

/// Whether a node that reports `status` follows a newer quorum, created by `ottla quorum recover`, that replaces the
/// quorum which wrote `image`.
fn supersedes(status: &MetadataStatus, image: &ClusterImage) -> bool {
    let (Some(position), Some(theirs)) = (MetadataLogPosition::from_status(status), &status.recovery) else {
        return false;
    };
    let theirs = QuorumRecoveryHistoryEntry::from(theirs);
    // A quorum that was deliberately bootstrapped again is not replaced by a recovery of the previous one.
    let same_log = image.lineage.is_none() || image.lineage_id() == position.lineage;
    same_log
        && match image.recoveries.last() {
            Some(own) => !image.recoveries.contains(&theirs) && theirs.is_later_than(own),
            // A log at or beyond the recovery's start offset belongs to that recovery. An older version dropped its
            // record.
            None => image.offset < Some(theirs.start),
        }
}

/// Detects whether `ottla quorum recover` has created a new quorum that replaces this controller's quorum.
#[derive(Debug)]
pub(crate) struct QuorumReplacementWatcher {
    file: PathBuf,
    peers: RecoveryPeerClient,
    evidence: Mutex<Option<MetadataStatus>>,
    /// The position in the list of brokers at which the next batch of probes starts.
    next_broker: AtomicUsize,
}

impl QuorumReplacementWatcher {
    /// Creates the watcher for the metadata log in `directory`, loading any stored evidence that a recovery has
    /// replaced this quorum. Blocking.
    pub(crate) fn load(directory: &Path, identity: &NodeIdentity) -> io::Result<Self> {
        let file = directory.join(FILE_NAME);
        let evidence =
            storage::read_verifiable(&file)?.and_then(|bytes| MetadataStatus::decode(&bytes[..]).ok());
        Ok(Self {
            file,
            peers: RecoveryPeerClient::new(identity.dialer.clone(), identity.hello(None)),
            evidence: Mutex::new(evidence),
            next_broker: AtomicUsize::new(0),
        })
    }

    /// Whether a quorum recovery is known to have replaced the quorum that wrote `image`. It becomes false again once
    /// the new quorum adds this controller.
    pub(crate) fn is_superseded(&self, image: &ClusterImage) -> bool {
        self.evidence
            .lock()
            .as_ref()
            .is_some_and(|status| supersedes(status, image))
    }

    /// Asks `controllers` and some of `brokers` whether a quorum recovery has replaced this quorum. Successive calls
    /// rotate through all brokers.
    pub(crate) async fn ask(
        &self,
        image: &ClusterImage,
        controllers: Vec<(BrokerId, String)>,
        brokers: Vec<(BrokerId, String)>,
    ) {
        let first = self.next_broker.fetch_add(BROKERS_PER_ROUND, Ordering::Relaxed) % brokers.len().max(1);
        let brokers = brokers
            .iter()
            .cycle()
            .skip(first)
            .take(brokers.len().min(BROKERS_PER_ROUND));
        let to_brokers = self.peers.brokers();
        let mut probes = Vec::new();
        for (id, address) in &controllers {
            probes.push(self.peers.probe_within(Some(*id), address, PROBE_TIMEOUT));
        }
        for (id, address) in brokers {
            probes.push(to_brokers.probe_within(Some(*id), address, PROBE_TIMEOUT));
        }
        for reply in join_all(probes).await.into_iter().flatten() {
            self.on_status(image, reply.metadata).await;
        }
    }

    /// Stores a node's status if it shows that this quorum has been replaced.
    pub(crate) async fn on_status(&self, image: &ClusterImage, status: Option<MetadataStatus>) {
        let Some(status) = status.filter(|status| supersedes(status, image) && !self.is_superseded(image))
        else {
            return;
        };
        let (file, bytes) = (self.file.clone(), status.encode_to_vec());
        *self.evidence.lock() = Some(status);
        let written = tokio::task::spawn_blocking(move || storage::write_atomically(&file, &bytes)).await;
        if let Err(error) = written.unwrap_or_else(|error| Err(error.into())) {
            tracing::error!(file = %self.file.display(), %error, "failed to write the marker file which records that `ottla \
             quorum recover` has replaced this controller's quorum");
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::{MetadataLogIdentity, recovered_image};
    use protocol::{LeaderEpoch, LineageId, Offset};

    use super::*;

    fn recovered(base: &ClusterImage, start: i64, time_ms: i64) -> ClusterImage {
        let recovery = QuorumRecoveryHistoryEntry {
            base: base.offset.unwrap(),
            base_epoch: base.epoch,
            start: Offset(start),
            time_ms,
        };
        recovered_image(base, recovery, LeaderEpoch(9)).unwrap()
    }

    fn replaces(theirs: &ClusterImage, own: &ClusterImage) -> bool {
        let status = MetadataLogPosition::of(theirs)
            .unwrap()
            .to_status(theirs.recoveries.last());
        supersedes(&status, own)
    }

    #[test]
    fn only_the_older_of_two_quorums_stops() {
        let original = ClusterImage::default()
            .apply(Offset(40), LeaderEpoch(1), None)
            .unwrap();
        let first = recovered(&original, 2_000, 10);
        let competitor = recovered(&original, 1_000, 20);
        let successor = recovered(&first, 3_000, 30);
        let oldest_first = [&original, &first, &competitor, &successor];
        for (own, own_image) in oldest_first.iter().enumerate() {
            for (theirs, their_image) in oldest_first.iter().enumerate() {
                assert_eq!(
                    replaces(their_image, own_image),
                    theirs > own,
                    "{theirs} against {own}"
                );
            }
        }

        let mut without_history = first.clone();
        without_history.recoveries.clear();
        assert!(!replaces(&first, &without_history));
        let mut founded_again = original;
        founded_again.lineage = Some(MetadataLogIdentity {
            id: LineageId::random(),
            since: Offset(1),
        });
        assert!(!replaces(&first, &founded_again));
    }
}
