//! The pure decisions about when to commit, and which files to merge.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::configs::RetentionLimits;

use crate::format::{DataFileInfo, FileKind, FileName, ManifestEntry};
use crate::memory::file_bytes;

/// The size of the records after which a commit is made, whatever the target lag is.
pub(crate) const COMMIT_BYTES: u64 = 128 << 20;
/// A file below this size is worth merging.
const SMALL_FILE_BYTES: i64 = 8 << 20;
/// Files that are this small together are merged whatever their proportions are.
const CHEAP_MERGE_BYTES: i64 = 1 << 20;
/// The number of small files at which they are merged.
const MERGE_FILES: usize = 30;

/// The time and the size of waiting records at which they are committed. Both stay well below the topic's retention.
pub(crate) fn commit_limits(target_lag: Duration, retention: RetentionLimits) -> (Duration, u64) {
    let interval = retention
        .ms
        .map(|ms| Duration::from_millis((ms / 4).max(100).unsigned_abs()));
    let bytes = retention
        .bytes
        .map(|bytes| (bytes / 4).clamp(1 << 20, COMMIT_BYTES));
    (
        interval.map_or(target_lag, |limit| limit.min(target_lag)),
        bytes.unwrap_or(COMMIT_BYTES),
    )
}

/// Chooses small files to merge, in their order, and returns their schema id.
///
/// Only files of one schema are merged. With a retention, they must also be from the same quarter of it, so that merging does
/// not postpone their deletion without end. Such a group is merged once it has 30 files, or new files go to another one.
pub(crate) fn merge(open: &[ManifestEntry], retention_ms: Option<i64>) -> Option<(i32, Vec<&DataFileInfo>)> {
    let group_of = |file: &DataFileInfo| {
        let FileKind::Data(schema_id) = FileName::parse(&file.path)?.kind else {
            return None;
        };
        let quarter = retention_ms
            .zip(file.newest_ms())
            .map(|(retention, newest)| newest / (retention / 4).max(1));
        Some((schema_id, quarter))
    };
    let (growing, mut groups) = (group_of(&open.last()?.file), BTreeMap::<_, Vec<_>>::new());
    for (place, entry) in open.iter().enumerate() {
        if let Some(group) = group_of(&entry.file).filter(|_| entry.file.bytes < SMALL_FILE_BYTES) {
            groups.entry(group).or_default().push((place, &entry.file));
        }
    }
    groups.retain(|group, files| Some(*group) != growing || files.len() >= MERGE_FILES);
    groups.into_iter().find_map(|((schema_id, _), mut files)| {
        // A file is rewritten only if that at least doubles it, so each row is rewritten a few times at most.
        files.sort_by_key(|(_, file)| file.bytes);
        let (mut total, mut count) = (0, 0);
        for (index, (_, file)) in files.iter().enumerate() {
            total += file.bytes;
            if total <= CHEAP_MERGE_BYTES || (2 * file.bytes..=file_bytes() as i64).contains(&total) {
                count = index + 1;
            }
        }
        files.truncate(count);
        files.sort_by_key(|(place, _)| *place);
        (count > 1).then(|| (schema_id, files.into_iter().map(|(_, file)| file).collect()))
    })
}
