//! Deletes the files that no snapshot names: expired ones, and those of commits that have failed.
//!
//! One rule covers both. If a committed version does not name a file, and the file was written for that commit or an earlier
//! one, no later version can name it. The rule therefore also holds on a deposed writer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use crate::directory::{ReadError, TableDirectory};
use crate::format::{FileName, Snapshot};
use crate::version::TableVersion;

/// The shortest interval between two sweeps.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// The number of intervals between the sweeps of a table that has nothing to delete. They only find and restore lost files.
const IDLE_INTERVALS: u32 = 8;

/// A table's unused files. Their waits begin again on another broker, which only delays their deletion.
#[derive(Debug, Default)]
pub(crate) struct Sweeper {
    /// When each file was first found unused, by its key.
    unused_since: BTreeMap<String, Instant>,
    /// When the last sweep began, and the table's sequence number then.
    last: Option<(Instant, u64)>,
}

/// Adds the keys of a snapshot's files to `used`. A manifest that is already there is not read again.
async fn add_files(
    directory: TableDirectory<'_>,
    snapshot: &Snapshot,
    used: &mut BTreeSet<String>,
) -> Result<(), ReadError> {
    let key = |path: &str| FileName::parse(path).map(|name| name.within(&directory.pointer.directory));
    used.extend(key(&snapshot.manifest_list));
    for manifest in directory.manifest_list(&snapshot.manifest_list).await? {
        if key(&manifest.path).is_some_and(|key| used.insert(key)) {
            let entries = directory.manifest(&manifest.path).await?;
            used.extend(entries.iter().filter_map(|entry| key(&entry.file.path)));
        }
    }
    Ok(())
}

impl Sweeper {
    /// Whether it is time for a sweep of a table at this sequence number.
    pub(crate) fn is_due(&self, sequence: u64, delay: Duration) -> bool {
        self.last.is_none_or(|(began, swept)| {
            let is_idle = swept == sequence && self.unused_since.is_empty();
            let intervals = if is_idle { IDLE_INTERVALS } else { 1 };
            began.elapsed() >= (delay / 2).max(MIN_INTERVAL).saturating_mul(intervals)
        })
    }

    /// Deletes the files that have been unused for `delay`. It deletes nothing while a file of the current snapshot is lost.
    pub(crate) async fn run(
        &mut self,
        directory: TableDirectory<'_>,
        version: &TableVersion,
        delay: Duration,
    ) -> Result<(), ReadError> {
        let (pointer, began) = (directory.pointer, Instant::now());
        let mut names = directory.list().await.map_err(ReadError::Store)?;
        names.retain(|name| name.sequence <= pointer.sequence);
        let stored: BTreeSet<_> = names
            .into_iter()
            .map(|name| name.within(&pointer.directory))
            .collect();
        directory.read(&pointer.metadata_file).await?;
        let mut used: BTreeSet<_> = pointer.metadata_key().into_iter().collect();
        let mut snapshots = version.metadata.snapshots.iter().rev();
        if let Some(current) = snapshots.next() {
            add_files(directory, current, &mut used).await?;
        }
        for key in &used {
            directory.check_copy(key).await?;
        }
        if let Some(missing) = used.difference(&stored).next() {
            return Err(ReadError::Lost(directory.host.url(missing)));
        }
        for earlier in snapshots {
            match add_files(directory, earlier, &mut used).await {
                // No engine can read that snapshot either.
                Ok(()) | Err(ReadError::Lost(_)) => {}
                Err(error) => return Err(error),
            }
        }
        let since = |key: &String| (key.clone(), self.unused_since.get(key).copied().unwrap_or(began));
        self.unused_since = stored.difference(&used).map(since).collect();
        let is_old = |since: &Instant| began.duration_since(*since) >= delay;
        let old = self.unused_since.iter().filter(|(_, since)| is_old(since));
        let copy = |key: &str| FileName::parse(key)?.copy_within(&pointer.directory);
        let mut old: Vec<_> = old
            .flat_map(|(key, _)| [Some(key.clone()), copy(key)])
            .flatten()
            .collect();
        // Metadata files go before data files.
        old.reverse();
        directory.update_hint(false).await.map_err(ReadError::Store)?;
        if !old.is_empty() && directory.host.delete_files(old).await.map_err(ReadError::Store)? {
            self.unused_since.retain(|_, since| !is_old(since));
        }
        self.last = Some((began, pointer.sequence));
        Ok(())
    }
}
