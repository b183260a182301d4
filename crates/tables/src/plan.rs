//! The pure decisions about when to commit, which snapshots expire, and which files to merge.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::configs::{RetentionLimits, TableSettings};

use crate::format::{DAY_MS, DataFileInfo, FileKind, FileName, Layout, ManifestEntry, Snapshot};
use crate::memory::file_bytes;

/// The size of the records after which a commit is made, whatever the target lag is.
pub(crate) const COMMIT_BYTES: u64 = 512 << 20;
/// A file below this size is worth merging.
const SMALL_FILE_BYTES: i64 = 8 << 20;
/// Files that are this small together are merged whatever their proportions are.
const CHEAP_MERGE_BYTES: i64 = 1 << 20;
/// The number of small files at which they are merged.
const MERGE_FILES: usize = 30;
/// The most files that one commit merges.
const MAX_MERGED_FILES: usize = 200;
/// It bounds the metadata file to about 3 MB.
const MAX_SNAPSHOTS: usize = 6000;
const HOUR_MS: i64 = 3_600_000;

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

/// Which snapshots a table keeps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HistoryLimits {
    /// A snapshot that was replaced by this time has expired. It is `None` while the clock is in doubt.
    replaced_ms: Option<i64>,
    keeps_last_append: bool,
    max_snapshots: usize,
}

impl HistoryLimits {
    /// A lifetime that the topic does not set itself is shortened where it would only cost storage.
    pub(crate) fn new(settings: &TableSettings, serves_streams: bool, expiry_ms: Option<i64>) -> Self {
        let (mut lifetime_ms, mut max_snapshots) = (settings.snapshot_lifetime_ms, MAX_SNAPSHOTS);
        if !settings.sets_snapshot_lifetime {
            let useful_ms = if serves_streams {
                settings.retention_ms
            } else {
                Some(0)
            };
            lifetime_ms = lifetime_ms.min(useful_ms.unwrap_or(i64::MAX).max(HOUR_MS));
            // Each commit writes all snapshots again, so a table that may commit more often keeps fewer.
            max_snapshots = (settings.target_lag.as_millis() as usize / 5).clamp(500, MAX_SNAPSHOTS);
        }
        Self {
            replaced_ms: expiry_ms.map(|now| now.saturating_sub(lifetime_ms)),
            keeps_last_append: serves_streams && lifetime_ms > 0,
            max_snapshots,
        }
    }

    /// The index of the oldest snapshot that stays as long as the last of `snapshots` does. A running stream's checkpoint
    /// does not move past a merge, so a merge does not count as replacing a snapshot.
    fn kept_with_last(self, snapshots: &[Snapshot]) -> usize {
        let changed = snapshots.iter().rposition(|one| one.operation() != "replace");
        changed
            .filter(|_| self.keeps_last_append)
            .unwrap_or(snapshots.len() - 1)
    }

    /// How many of the oldest snapshots have expired. The current one never has.
    pub(crate) fn expired(self, snapshots: &[Snapshot]) -> usize {
        let old = snapshots[1..].partition_point(|next| Some(next.timestamp_ms) <= self.replaced_ms);
        let excess = snapshots.len().saturating_sub(self.max_snapshots);
        self.kept_with_last(&snapshots[..=old]).max(excess)
    }

    /// Whether an idle table needs a commit: no further snapshot will expire, or one that keeps removed files has been
    /// expired for an hour.
    pub(crate) fn needs_commit(self, snapshots: &[Snapshot]) -> bool {
        let expired = self.expired(snapshots);
        let is_overdue = |next: &Snapshot| {
            next.operation() != "append" && Some(next.timestamp_ms + HOUR_MS) <= self.replaced_ms
        };
        expired > 0
            && (expired >= self.kept_with_last(snapshots) || snapshots[1..=expired].iter().any(is_overdue))
    }
}

/// The length of the periods whose files are merged together: a day, or a quarter of the retention if that is shorter. So
/// merging cannot postpone a row's deletion without end.
pub(crate) fn period_ms(layout: Layout, retention_ms: Option<i64>) -> i64 {
    let longest = if layout == Layout::Daily { DAY_MS } else { i64::MAX };
    retention_ms.map_or(longest, |ms| (ms / 4).clamp(1, longest))
}

/// What the choice of merges needs to know about a data file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub(crate) name: FileName,
    pub(crate) schema_id: i32,
    pub(crate) bytes: i64,
    day: Option<i32>,
    newest_ms: Option<i64>,
}

impl Candidate {
    pub(crate) fn of(ManifestEntry { file, .. }: &ManifestEntry) -> Option<Self> {
        let name = FileName::parse(&file.path)?;
        let FileKind::Data(schema_id) = name.kind else {
            return None;
        };
        Some(Self {
            name,
            schema_id,
            bytes: file.bytes,
            day: file.day(),
            newest_ms: file.newest_ms(),
        })
    }
}

/// Files that become one.
#[derive(Debug)]
pub(crate) struct Merge {
    pub(crate) files: Vec<Candidate>,
    /// Whether their row groups are copied instead of encoded again.
    pub(crate) concatenates: bool,
}

/// The circumstances in which merges are chosen.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MergeRules {
    pub(crate) is_daily: bool,
    /// From [`period_ms`].
    pub(crate) period_ms: i64,
    pub(crate) now_ms: i64,
    /// The table's current schema.
    pub(crate) schema_id: i32,
    /// Whether the groups of other periods and schemas must wait like the current one.
    pub(crate) is_paused: bool,
    /// The largest result of a concatenation.
    pub(crate) large_bytes: i64,
}

/// The longest start of `files`, which are sorted by size, that `accepts` by its largest file and its total size.
fn smallest(files: &[Candidate], accepts: impl Fn(i64, i64) -> bool) -> Option<Vec<Candidate>> {
    let (mut total, mut count) = (0, 0);
    for (index, file) in files.iter().enumerate().take(MAX_MERGED_FILES) {
        total += file.bytes;
        if accepts(file.bytes, total) {
            count = index + 1;
        }
    }
    (count > 1).then(|| files[..count].to_vec())
}

/// Chooses the merges of one commit.
///
/// Only files of one schema, partition and period are merged. The current group waits until it has 30 small files. A file is
/// rewritten only if it grows by a fixed factor, so each row is rewritten a few times at most.
pub(crate) fn merges(files: impl Iterator<Item = Candidate>, rules: MergeRules) -> Vec<Merge> {
    let (mut groups, now) = (BTreeMap::<_, Vec<_>>::new(), rules.now_ms / rules.period_ms);
    for file in files {
        let day = file.day.filter(|_| rules.is_daily);
        let period = file.newest_ms.map(|ms| ms / rules.period_ms);
        groups
            .entry((file.schema_id, day, period))
            .or_default()
            .push(file);
    }
    let chosen = groups
        .into_iter()
        .filter_map(|((schema_id, _, period), mut files)| {
            let is_current = schema_id == rules.schema_id && period.is_none_or(|period| period == now);
            let is_finished = !is_current && !rules.is_paused;
            files.sort_by_key(|file| file.bytes);
            let small = &files[..files.partition_point(|file| file.bytes < SMALL_FILE_BYTES)];
            let encoded = smallest(small, |largest, total| {
                (is_finished || small.len() >= MERGE_FILES)
                    && (total <= CHEAP_MERGE_BYTES || (2 * largest..=file_bytes() as i64).contains(&total))
            });
            let is_worth_copying = |largest: i64, total: i64| {
                is_finished
                    && 2 * largest <= rules.large_bytes
                    && (largest + largest / 4..=rules.large_bytes).contains(&total)
            };
            let concatenates = encoded.is_none();
            let files = encoded.or_else(|| smallest(&files, is_worth_copying))?;
            Some(Merge { files, concatenates })
        });
    let (mut count, mut bytes) = (0, 0);
    let has_room = |merge: &Merge| {
        let is_first = count == 0;
        count += merge.files.len();
        bytes += merge.files.iter().map(|file| file.bytes as usize).sum::<usize>();
        is_first || (count <= MAX_MERGED_FILES && bytes <= file_bytes())
    };
    chosen.take_while(has_room).collect()
}

impl Merge {
    /// Its files among `entries`, in their order there.
    pub(crate) fn files_in<'a>(
        &self,
        entries: impl Iterator<Item = &'a ManifestEntry>,
    ) -> Vec<&'a DataFileInfo> {
        let names: BTreeSet<_> = self.files.iter().map(|file| file.name.to_string()).collect();
        let is_chosen = |path: &str| path.rsplit('/').next().is_some_and(|name| names.contains(name));
        let files = entries.map(|entry| &entry.file);
        files.filter(|file| is_chosen(&file.path)).collect()
    }
}

/// Chooses small files of a table without partitions and retention.
pub(crate) fn merge(open: &[ManifestEntry]) -> Option<Vec<&DataFileInfo>> {
    let files = open.iter().filter_map(Candidate::of);
    let rules = MergeRules {
        period_ms: i64::MAX,
        schema_id: files.clone().map(|file| file.schema_id).max()?,
        ..MergeRules::default()
    };
    let merge = merges(files, rules).pop()?;
    Some(merge.files_in(open.iter()))
}
