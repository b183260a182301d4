//! Handles damaged partition directories at startup: lost records and missing topic ids.

use std::{fs, path::Path};

use protocol::{Offset, TopicId};

use super::PartitionLoadResult;
use crate::format::checkpoint::PartitionName;
use crate::format::partition_metadata;
use crate::fs::{disk, durable_file::sync_dir};
use crate::log::Log;
use crate::manager::directory::{DataDirectory, DirectoryListing, PartitionOffsets};
use crate::manager::names::{DirectorySuffix, suffixed_dir};
use crate::manager::strays::{StrayLog, StrayReason, forget_reason, note_reason};

/// Logs that recovery found records missing which the log is known to have had.
pub(super) fn log_loss((topic, partition): &PartitionName, log: &Log, recovery_point: Option<Offset>) {
    let (log_start, log_end) = (log.log_start_offset(), log.log_end_offset());
    let had = recovery_point.filter(|&had| had > log_end);
    tracing::error!(
        %topic, %partition, %log_start, %log_end, had_up_to = ?had.map(Offset::get), dir = %log.dir().display(),
        "records that were on disk are missing: the replica of {topic}-{partition} is damaged, and leaves the ISR \
         if another member is alive"
    );
}

/// Whether a partition directory has a segment that is not empty. What cannot be read may have records.
pub(super) fn has_records(dir: &Path) -> bool {
    let Ok(entries) = disk::list(dir) else {
        return true;
    };
    entries.iter().any(|entry| {
        entry
            .path()
            .extension()
            .is_some_and(|extension| extension == "log")
            && !entry.metadata().is_ok_and(|metadata| metadata.len() == 0)
    })
}

/// Removes the list of segments that earlier versions wrote at a clean shutdown. Each log now checks its own segments.
pub(super) fn remove_segment_list(log_dir: &Path) {
    // A file that stays is ignored.
    let _ = fs::remove_file(log_dir.join("closed-segments"));
}

/// Restores the replicas that became stray because they had no topic id, if an operator has since restored their
/// `partition.metadata` file.
pub(super) fn return_identified(home: &DataDirectory, listing: &mut DirectoryListing) {
    listing.suffixed.retain(|(suffix, path)| {
        if *suffix != DirectorySuffix::Stray {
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
        tracing::warn!(dir = %dir.display(), "restored a partition directory that had been renamed as stray because \
            its topic id was missing; the topic id is available again");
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
            tracing::warn!(dir = %dir.display(), reason, %topic_id, "restored the partition's topic id from the checkpoint files");
            true
        }
        Err(error) => {
            tracing::error!(dir = %dir.display(), reason, %error, "the partition's topic id is lost and cannot be restored");
            false
        }
    }
}

/// Marks as stray a directory that has a partition's name but cannot be served.
pub(super) fn rename_to_stray(
    home: &DataDirectory,
    name: &PartitionName,
    dir: &Path,
    kind: StrayReason,
    reason: &str,
) -> PartitionLoadResult {
    let to = suffixed_dir(home.path(), name, DirectorySuffix::Stray);
    tracing::error!(dir = %dir.display(), reason, to = %to.display(), "renaming a partition directory without a topic id as stray");
    note_reason(dir, name, kind, PartitionOffsets::default(), None);
    match fs::rename(dir, &to).and_then(|()| sync_dir(home.path())) {
        Ok(()) => PartitionLoadResult::Unidentified(to),
        Err(error) => {
            tracing::error!(dir = %dir.display(), %error, "failed to rename the partition directory; it stays offline");
            PartitionLoadResult::Unidentified(dir.to_owned())
        }
    }
}
