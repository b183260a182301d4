//! Handles damaged partition directories at startup: lost records, missing segments and missing topic ids.

use std::{fs, path::Path};

use protocol::{Offset, TopicId};

use super::Loaded;
use crate::error::StorageError;
use crate::format::checkpoint::PartitionName;
use crate::format::partition_metadata;
use crate::fs::durable_file::sync_dir;
use crate::log::Log;
use crate::manager::closed_segments;
use crate::manager::closed_segments::Segments;
use crate::manager::directory::{DataDirectory, Listing, PartitionOffsets};
use crate::manager::names::{Suffix, suffixed_dir};
use crate::manager::strays::{StrayLog, StrayReason, forget_reason, note_reason};

/// Logs the loss of records that the log is known to have had.
pub(super) fn tell_loss((topic, partition): &PartitionName, log: &Log, recovery_point: Option<Offset>) {
    let (log_start, log_end) = (log.log_start_offset(), log.log_end_offset());
    let had = recovery_point.filter(|&had| had > log_end);
    tracing::error!(
        %topic, %partition, %log_start, %log_end, had_up_to = ?had.map(Offset::get), dir = %log.dir().display(),
        "records are gone that were on the disk: the replica of {topic}-{partition} is damaged, and leaves the ISR while \
         another member lives"
    );
}

/// Closes a log with missing segments before its last ones. It cannot lead, and would never refetch them as a follower,
/// so it is rebuilt once the cluster no longer depends on it. If it is the last copy, an operator must decide.
pub(super) fn refuse_holes(
    home: &DataDirectory,
    name: &PartitionName,
    loaded: Loaded,
    closed: Option<&Segments>,
) -> Loaded {
    let Loaded::Open(id, log, report) = loaded else {
        return loaded;
    };
    let dir = home.partition_dir(name);
    let missing = closed.map(|closed| closed_segments::missing(closed, &log.segment_sizes()));
    if let Some(missing) = missing.filter(|missing| !missing.is_empty())
        && let Err(error) = closed_segments::note_missing(&dir, &missing)
    {
        tracing::error!(dir = %dir.display(), ?missing, %error, "cannot record that segments are missing");
    }
    let Some(reason) = closed_segments::refusal(&dir, name) else {
        return Loaded::Open(id, log, report);
    };
    tracing::error!(topic = %name.0, partition = %name.1, "{reason}");
    if let Err(error) = log.close(false) {
        tracing::debug!(dir = %dir.display(), %error, "a log with a hole did not close");
    }
    Loaded::Failed(id, StorageError::Failed { path: dir, reason })
}

/// Restores strays that had no topic id and whose file an operator has since restored.
pub(super) fn return_identified(home: &DataDirectory, listing: &mut Listing) {
    listing.suffixed.retain(|(suffix, path)| {
        if *suffix != Suffix::Stray {
            return true;
        }
        let Some(name) = StrayLog::load(path, home.id()).identified_since() else {
            return true;
        };
        let dir = home.partition_dir(&name);
        let free = listing.partitions.binary_search(&name).is_err();
        if !free
            || fs::rename(path, &dir)
                .and_then(|()| sync_dir(home.path()))
                .is_err()
        {
            return true;
        }
        tracing::warn!(dir = %dir.display(), "the stray partition has a topic id again; restored it");
        forget_reason(&dir);
        listing.partitions.push(name);
        listing.partitions.sort_unstable();
        false
    });
}

/// Rewrites a partition directory's lost topic id from the checkpoint files.
pub(super) fn restore_identity(dir: &Path, topic_id: TopicId, reason: &str) -> bool {
    match partition_metadata::store(dir, topic_id) {
        Ok(()) => {
            tracing::warn!(dir = %dir.display(), reason, %topic_id, "the partition's identity is restored from the checkpoint files");
            true
        }
        Err(error) => {
            tracing::error!(dir = %dir.display(), reason, %error, "the partition's identity is lost and cannot be restored");
            false
        }
    }
}

/// Marks as stray a directory that has a partition's name but cannot be served.
pub(super) fn put_aside(
    home: &DataDirectory,
    name: &PartitionName,
    dir: &Path,
    kind: StrayReason,
    reason: &str,
) -> Loaded {
    let to = suffixed_dir(home.path(), name, Suffix::Stray);
    tracing::error!(dir = %dir.display(), reason, to = %to.display(), "marking a partition without a topic id as stray");
    note_reason(dir, name, kind, PartitionOffsets::default(), None);
    match fs::rename(dir, &to).and_then(|()| sync_dir(home.path())) {
        Ok(()) => Loaded::Unidentified(to),
        Err(error) => {
            tracing::error!(dir = %dir.display(), %error, "it cannot be renamed; it stays closed");
            Loaded::Unidentified(dir.to_owned())
        }
    }
}
