//! Deletes the files that no snapshot names: expired ones, and those of commits that have failed.
//!
//! One rule covers both. If a committed version does not name a file, and the file was written for that commit or an earlier
//! one, no later version can name it. The rule therefore also holds on a deposed writer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use metadata::configs::BrokerTierSettings;
use protocol::TopicId;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::directory::{ReadError, TableDirectory};
use crate::format::{FileKind, FileName, TableMetadata};
use crate::host::TableHost;
use crate::publish::pinned_manifest_lists;
use crate::status::CommittedTable;
use crate::writer::MAINTENANCE_RETRY_DELAY;

/// The shortest interval between two sweeps.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// The number of intervals between the sweeps of a table that has nothing to delete. They only find and restore lost files.
const IDLE_INTERVALS: u32 = 8;

/// When each file was first found unused, by its key.
type UnusedFiles = BTreeMap<String, Instant>;

/// Sweeps a table in a task of its own. The files' waits begin again on another broker, which only delays their deletion.
#[derive(Debug, Default)]
pub(crate) struct Sweeper {
    unused: Arc<UnusedFiles>,
    /// When the last sweep began, and the table's sequence number then.
    last: Option<(Instant, u64)>,
    running: Option<AbortOnDropHandle<Result<UnusedFiles, ReadError>>>,
    /// Why the last sweep has failed.
    pub(crate) error: Option<String>,
}

impl Sweeper {
    /// Makes a running or failed sweep begin again, because another broker has changed or deleted the table.
    pub(crate) fn interrupt(&mut self) {
        if self.running.is_some() || self.error.is_some() {
            (self.running, self.last, self.error) = (None, None, None);
        }
    }

    /// Takes the result of a finished sweep, and starts the next one if it is due.
    pub(crate) async fn advance(
        &mut self,
        host: Arc<dyn TableHost>,
        topic: TopicId,
        table: Arc<CommittedTable>,
        delay: Duration,
    ) -> Result<(), String> {
        if let Some(task) = self.running.take_if(|task| task.is_finished()) {
            match task.await {
                Ok(Ok(unused)) => (self.unused, self.error) = (Arc::new(unused), None),
                Ok(Err(error)) => self.error = Some(error.into()),
                Err(error) => self.error = Some(format!("{error}. Report this as a bug")),
            }
        }
        let interval = (delay / 2).max(MIN_INTERVAL);
        let is_due = self.last.is_none_or(|(began, swept)| {
            let is_idle = swept == table.pointer.sequence && self.unused.is_empty();
            let intervals = if is_idle { IDLE_INTERVALS } else { 1 };
            began.elapsed()
                >= match self.error {
                    Some(_) => interval.min(MAINTENANCE_RETRY_DELAY),
                    None => interval.saturating_mul(intervals),
                }
        });
        if is_due && self.running.is_none() {
            // The task must not do this, because it could overwrite the hint of a later commit.
            table.directory(&*host, topic).update_hint(false).await?;
            self.last = Some((Instant::now(), table.pointer.sequence));
            let known = Arc::clone(&self.unused);
            self.running = Some(AbortOnDropHandle::new(supervision::spawn_contained(
                "table sweep",
                async move {
                    let directory = table.directory(&*host, topic);
                    sweep(directory, &table.version.metadata, &known, delay).await
                },
            )));
        }
        Ok(())
    }
}

/// Adds the keys of a manifest list's files to `used`. A manifest that is already there is not read again.
async fn add_files(
    directory: TableDirectory<'_>,
    list: &str,
    used: &mut BTreeSet<String>,
) -> Result<(), ReadError> {
    let key = |path: &str| FileName::parse(path).map(|name| name.within(&directory.pointer.directory));
    used.extend(key(list));
    for manifest in directory.manifest_list(list).await? {
        if key(&manifest.path).is_some_and(|key| !used.contains(&key)) {
            let entries = directory.manifest(&manifest.path).await?;
            used.extend(entries.iter().filter_map(|entry| key(&entry.file.path)));
            used.extend(key(&manifest.path));
        }
    }
    Ok(())
}

/// Adds the keys of a metadata file, and of the files of its current snapshot, to `used`.
async fn add_version(
    directory: TableDirectory<'_>,
    metadata_file: &str,
    used: &mut BTreeSet<String>,
) -> Result<(), ReadError> {
    used.extend(FileName::parse(metadata_file).map(|name| name.within(&directory.pointer.directory)));
    let metadata = TableMetadata::parse(&directory.read(metadata_file).await?);
    match metadata.as_ref().and_then(|metadata| metadata.snapshots.last()) {
        Some(current) => add_files(directory, &current.manifest_list, used).await,
        None => Ok(()),
    }
}

/// The metadata files that were current at recent reboots of all brokers, each with the time until which it is kept. If this
/// cluster is a clone, its original continues from one of them.
fn versions_at_reboots(host: &dyn TableHost, directory: &str) -> Vec<(i64, String)> {
    let image = host.image();
    let delay = BrokerTierSettings::resolve(&image, host.node()).reboot_delete_delay;
    let uses = image.tiering.uses_at_reboots(directory, delay, host.cluster_ms());
    uses.filter(|(_, used)| !used.metadata_file.is_empty())
        .map(|(time_ms, used)| {
            (
                time_ms.saturating_add(delay.as_millis() as i64),
                used.metadata_file.clone(),
            )
        })
        .collect()
}

/// The time until which some of the files in a table's directory are kept because of a reboot, if any are.
pub fn kept_until_ms(host: &dyn TableHost, directory: &str) -> Option<i64> {
    let versions = versions_at_reboots(host, directory).into_iter();
    versions.map(|(until_ms, _)| until_ms).max()
}

/// Finds the keys of the unused files. It fails while a file of the current snapshot is lost.
///
/// A snapshot has only its parent's files and those that were written for its own commit, which their names show. So the
/// snapshots between the oldest and the current one need not be read.
async fn find_unused(
    directory: TableDirectory<'_>,
    metadata: &TableMetadata,
) -> Result<BTreeSet<String>, ReadError> {
    let pointer = directory.pointer;
    let key = |name: &FileName| name.within(&pointer.directory);
    let mut names = directory.list().await.map_err(ReadError::Store)?;
    names.retain(|name| name.sequence <= pointer.sequence);
    directory.read(&pointer.metadata_file).await?;
    let mut used: BTreeSet<_> = pointer.metadata_key().into_iter().collect();
    let mut snapshots = metadata.snapshots.iter();
    if let Some(current) = snapshots.next_back() {
        add_files(directory, &current.manifest_list, &mut used).await?;
    }
    directory.check_copies(&used).await?;
    // All other files have just been read, and perhaps restored.
    let is_data =
        |key: &&String| FileName::parse(key).is_some_and(|name| matches!(name.kind, FileKind::Data(_)));
    if let Some(missing) = used.difference(&names.iter().map(key).collect()).find(is_data) {
        return Err(ReadError::Lost(directory.host.url(missing)));
    }
    for list in pinned_manifest_lists(directory, metadata).await? {
        is_intact(add_files(directory, &list, &mut used).await)?;
    }
    for (_, metadata_file) in versions_at_reboots(directory.host, &pointer.directory) {
        is_intact(add_version(directory, &metadata_file, &mut used).await)?;
    }
    for oldest in snapshots.by_ref() {
        if is_intact(add_files(directory, &oldest.manifest_list, &mut used).await)? {
            break;
        }
    }
    let lists = snapshots.filter_map(|snapshot| FileName::parse(&snapshot.manifest_list));
    let lists: BTreeMap<_, _> = lists.map(|list| (list.sequence, list)).collect();
    names.retain(|name| match name.kind {
        FileKind::Metadata | FileKind::ManifestList => lists.get(&name.sequence) != Some(name),
        _ => !lists.contains_key(&name.sequence),
    });
    Ok(names.iter().map(key).filter(|key| !used.contains(key)).collect())
}

/// An earlier snapshot whose files are lost is no error, because no engine can read it either.
fn is_intact(read: Result<(), ReadError>) -> Result<bool, ReadError> {
    match read {
        Err(ReadError::Lost(_)) => Ok(false),
        read => read.map(|()| true),
    }
}

/// Deletes the files that have been unused for `delay`, and returns the other unused ones.
async fn sweep(
    directory: TableDirectory<'_>,
    metadata: &TableMetadata,
    known: &UnusedFiles,
    delay: Duration,
) -> Result<UnusedFiles, ReadError> {
    let began = Instant::now();
    let found = find_unused(directory, metadata).await?;
    let since = |key: &String| (key.clone(), known.get(key).copied().unwrap_or(began));
    let mut unused: UnusedFiles = found.iter().map(since).collect();
    let is_old = |since: &Instant| began.duration_since(*since) >= delay;
    let old = unused.iter().filter(|(_, since)| is_old(since));
    let copy = |key: &str| FileName::parse(key)?.copy_within(&directory.pointer.directory);
    let mut old: Vec<_> = old
        .flat_map(|(key, _)| [Some(key.clone()), copy(key)])
        .flatten()
        .collect();
    // Metadata files go before data files.
    old.reverse();
    if !old.is_empty() && directory.host.delete_files(old).await.map_err(ReadError::Store)? {
        unused.retain(|_, since| !is_old(since));
    }
    Ok(unused)
}
