//! What a registration says of the broker's log directories, beside what is known of them: which are there, and
//! which of those are as they were left.
//!
//! Each directory knows under which broker epoch it was last in use. One that knows an older epoch than the last
//! registration's is a copy from the past: a backup, or a machine's snapshot. Three kinds look alike and are none:
//! - *The last process died before it noted its epoch.* Before it registered it had left its incarnation's id.
//! - *The last process was of a version that notes no epochs* (commit b4c8e7f, after a rollback). A registration
//!   says in its version whether its process does: [`NOTES_EPOCHS`].
//! - *The directory was missing at the last registration.* Then [`absent`] stands for it in the records of its
//!   partitions, and names the epoch that it should know.

use metadata::BrokerRegistration;
use protocol::{BrokerEpoch, DirectoryId, grpc::v1::Register};

use super::absent::{absent, is_absent, last_epoch, stands_for, unusable};

/// Follows the version of a broker that notes its epoch in every log directory, as build metadata does.
const NOTES_EPOCHS: &str = "+dir-epochs";

/// Where a replica's log can be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplicaLocation {
    /// In this directory; it is there as it was left.
    Known(DirectoryId),
    /// Nobody has said it yet.
    Unassigned,
    /// Perhaps on a disk that the broker cannot use at the moment (KIP-858); this stands for the directory.
    Unusable(DirectoryId),
    /// In a directory that is not there, or only as it was in the past.
    Absent {
        /// What stands for it as long as it is waited for.
        kept_as: DirectoryId,
        /// The copy from the past: the replica can be built anew on what it holds.
        instead: Option<DirectoryId>,
    },
}

/// A log directory that the broker has.
struct ReportedDirectory {
    id: DirectoryId,
    /// Under which it was last in use.
    epoch: Option<BrokerEpoch>,
    /// A later process may have registered without noting its epoch.
    is_in_doubt: bool,
    /// It is not as the last registered process left it.
    is_copy: bool,
}

/// The log directories of a broker that registers.
pub(super) struct Directories {
    found: Vec<ReportedDirectory>,
    /// The epoch of the last registration, where its process notes epochs.
    last: Option<BrokerEpoch>,
    some_are_unusable: bool,
}

impl Directories {
    /// As `request` tells of them; `known` is the registration before, `registration` the one to come.
    pub(super) fn of(
        request: &Register,
        registration: &BrokerRegistration,
        known: Option<&BrokerRegistration>,
    ) -> Self {
        let known = known.filter(|known| notes_epochs(known));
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
            ReportedDirectory {
                id,
                epoch,
                is_in_doubt: !runs.is_empty(),
                is_copy: tells_epochs(request) && known.is_some_and(is_older),
            }
        });
        Self {
            found: found.collect(),
            last: known.map(|known| known.epoch),
            some_are_unusable: request.unusable_log_dirs > 0,
        }
    }

    /// Where the log is of a replica that the metadata has in `assigned`.
    pub(super) fn place(&self, assigned: DirectoryId) -> ReplicaLocation {
        if assigned.is_zero() {
            return if self.found.is_empty() {
                ReplicaLocation::Known(assigned)
            } else {
                ReplicaLocation::Unassigned
            };
        }
        let is_meant = |dir: &&ReportedDirectory| dir.id == assigned || stands_for(assigned, dir.id);
        match self.found.iter().find(is_meant) {
            Some(dir) if dir.is_as_left(assigned) => ReplicaLocation::Known(dir.id),
            None if self.some_are_unusable => ReplicaLocation::Unusable(unusable(assigned, self.last)),
            copy => ReplicaLocation::Absent {
                kept_as: absent(assigned, self.last),
                instead: copy.map(|dir| dir.id),
            },
        }
    }
}

impl ReportedDirectory {
    /// Whether it is what the metadata means that has a replica in `assigned`.
    fn is_as_left(&self, assigned: DirectoryId) -> bool {
        if is_absent(assigned) {
            let wanted = last_epoch(assigned);
            wanted.is_none() || wanted == self.epoch || self.is_in_doubt
        } else {
            !self.is_copy
        }
    }
}

/// Stands for the directory of a registered broker, as it is at the moment.
pub(super) fn as_left(broker: &BrokerRegistration, directory: DirectoryId) -> DirectoryId {
    if directory.is_zero() {
        return directory;
    }
    absent(directory, Some(broker.epoch).filter(|_| notes_epochs(broker)))
}

fn notes_epochs(broker: &BrokerRegistration) -> bool {
    broker.version.ends_with(NOTES_EPOCHS)
}

/// The version as the metadata keeps it.
pub(super) fn version_of(request: &Register) -> String {
    let suffix = if tells_epochs(request) { NOTES_EPOCHS } else { "" };
    format!("{}{suffix}", request.version)
}

fn tells_epochs(request: &Register) -> bool {
    !request.log_dirs.is_empty() && request.log_dir_epochs.len() == request.log_dirs.len()
}
