//! Compares the log directories in a broker's registration with the metadata, to find which are present and which of
//! those are up to date.
//!
//! Each directory records the broker epoch in which it was last used. A directory with an older epoch than the last
//! registration is a stale copy, such as a backup or a machine snapshot. Three cases look stale but are not:
//! - *The last process died before it recorded its epoch.* It had written its incarnation id before it registered.
//! - *The last process ran a version that records no epochs* (commit b4c8e7f, after a rollback), or had a full disk.
//!   A registration's version shows whether its process records them: [`RECORDS_EPOCHS_SUFFIX`].
//! - *The directory was missing at the last registration.* Its partitions' records then hold an [`absent`] placeholder,
//!   which names the expected epoch.

use metadata::BrokerRegistration;
use protocol::{BrokerEpoch, DirectoryId, grpc::v1::Register};

use super::absent::{absent, is_absent, is_placeholder_for, last_epoch, unusable};

/// The suffix (semver build metadata) on the version string of a broker that records its broker epoch in every log
/// directory.
const RECORDS_EPOCHS_SUFFIX: &str = "+dir-epochs";

/// The log directory in which a replica's log may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplicaLogDirLocation {
    /// The log is in this directory, which is present and up to date.
    Known(DirectoryId),
    /// No directory is assigned yet.
    Unassigned,
    /// The log may be on a disk that the broker cannot use at the moment (KIP-858). The directory id is a placeholder.
    Unusable(DirectoryId),
    /// The log's directory is missing, or is present only as a stale copy such as a restored backup.
    Absent {
        /// The placeholder directory id that the metadata stores for the replica until the real directory returns.
        kept_as: DirectoryId,
        /// The stale copy of the directory, if the broker has one. The replica can be rebuilt on top of its contents.
        instead: Option<DirectoryId>,
    },
}

/// A log directory that a broker reports in its registration.
struct BrokerReportedLogDir {
    id: DirectoryId,
    /// The broker epoch in which the directory was last used.
    epoch: Option<BrokerEpoch>,
    /// Whether the directory's recorded broker epoch may be out of date, because a later process may have registered
    /// without recording its own epoch.
    is_in_doubt: bool,
    /// Whether the directory is a stale copy, such as a backup, that is older than the state that the last registered
    /// process left.
    is_copy: bool,
}

/// The log directories that a broker reports in its registration request.
pub(super) struct BrokerReportedLogDirs {
    found: Vec<BrokerReportedLogDir>,
    /// The broker epoch of the previous registration, if that process recorded its epoch in its log directories.
    last: Option<BrokerEpoch>,
    some_are_unusable: bool,
}

impl BrokerReportedLogDirs {
    /// Reads the broker's log directories from its registration `request`. `known` is its previous registration and
    /// `registration` the new one.
    pub(super) fn of(
        request: &Register,
        registration: &BrokerRegistration,
        known: Option<&BrokerRegistration>,
    ) -> Self {
        let known = known.filter(|known| records_epochs(known));
        let found = registration.log_dirs.iter().enumerate().map(|(nth, &id)| {
            let epoch = request
                .log_dir_epochs
                .get(nth)
                .copied()
                .filter(|&epoch| epoch >= 0);
            let epoch = epoch.map(BrokerEpoch);
            let runs = request.log_dir_runs.get(nth);
            let runs = runs.map_or_else(Vec::new, |runs| runs.incarnations.clone());
            let is_older = |known: &BrokerRegistration| {
                epoch < Some(known.epoch) && !runs.iter().any(|run| **run == known.incarnation.to_vec())
            };
            BrokerReportedLogDir {
                id,
                epoch,
                is_in_doubt: !runs.is_empty(),
                is_copy: reports_epochs(request) && known.is_some_and(is_older),
            }
        });
        Self {
            found: found.collect(),
            last: known.map(|known| known.epoch),
            some_are_unusable: request.unusable_log_dirs > 0,
        }
    }

    /// Locates the log of a replica that the metadata assigns to the directory `assigned`.
    pub(super) fn place(&self, assigned: DirectoryId) -> ReplicaLogDirLocation {
        if assigned.is_zero() {
            return if self.found.is_empty() {
                ReplicaLogDirLocation::Known(assigned)
            } else {
                ReplicaLogDirLocation::Unassigned
            };
        }
        let is_meant =
            |dir: &&BrokerReportedLogDir| dir.id == assigned || is_placeholder_for(assigned, dir.id);
        match self.found.iter().find(is_meant) {
            Some(dir) if dir.is_up_to_date(assigned) => ReplicaLogDirLocation::Known(dir.id),
            None if self.some_are_unusable => ReplicaLogDirLocation::Unusable(unusable(assigned, self.last)),
            copy => ReplicaLogDirLocation::Absent {
                kept_as: absent(assigned, self.last),
                instead: copy.map(|dir| dir.id),
            },
        }
    }
}

impl BrokerReportedLogDir {
    /// Whether this log directory is the one that the metadata refers to as `assigned`, and is up to date rather than a
    /// stale copy such as a restored backup.
    fn is_up_to_date(&self, assigned: DirectoryId) -> bool {
        if is_absent(assigned) {
            let wanted = last_epoch(assigned);
            wanted.is_none() || wanted == self.epoch || self.is_in_doubt
        } else {
            !self.is_copy
        }
    }
}

/// Returns the placeholder directory id that stands for `directory` as of the broker's current epoch. If the directory
/// is reported again later, the placeholder shows whether it is up to date or a stale copy.
pub(super) fn placeholder_for(broker: &BrokerRegistration, directory: DirectoryId) -> DirectoryId {
    if directory.is_zero() {
        return directory;
    }
    absent(directory, records_epochs(broker).then_some(broker.epoch))
}

fn records_epochs(broker: &BrokerRegistration) -> bool {
    broker.version.ends_with(RECORDS_EPOCHS_SUFFIX)
}

/// The version string that is stored in the broker's registration.
pub(super) fn version_of(request: &Register) -> String {
    let suffix = if reports_epochs(request) && !request.may_not_record_epoch {
        RECORDS_EPOCHS_SUFFIX
    } else {
        ""
    };
    format!("{}{suffix}", request.version)
}

fn reports_epochs(request: &Register) -> bool {
    !request.log_dirs.is_empty() && request.log_dir_epochs.len() == request.log_dirs.len()
}
