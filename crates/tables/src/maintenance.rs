//! Seals manifests, merges files, and drops those that have passed the table's retention or that an operator gives up.

use std::collections::{BTreeMap, BTreeSet};

use metadata::configs::TableSettings;
use metadata::tiering::TablePointer;
use protocol::TopicId;
use protocol::grpc::v1::TableNoticeKind;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::directory::{ReadError, TableDirectory};
use crate::format::{DataFileInfo, FileName};
use crate::host::TableHost;
use crate::memory::{concatenated_bytes, turns_for};
use crate::plan::{self, Candidate, Merge, MergeRules};
use crate::removal::{self, TableFile};
use crate::sealing::MANIFESTS_PER_STEP;
use crate::version::{Layout, TableChange, TableVersion};
use crate::{data, sealing};

/// The number of target lags between two rounds of merging finished days. Otherwise each late record would rewrite a file.
const ROUND_INTERVAL_LAGS: u32 = 60;

/// Rewrites `files`, which belong to `merge`, as one file.
async fn rewrite(
    directory: TableDirectory<'_>,
    merge: &Merge,
    files: &[&DataFileInfo],
) -> Result<DataFileInfo, ReadError> {
    let (mut contents, mut columns) = (Vec::new(), Vec::new());
    for file in files {
        contents.push(directory.read(&file.path).await?);
        columns.push(file.columns.clone());
    }
    let (schema_id, concatenates) = (merge.files[0].schema_id, merge.concatenates);
    let merged = removal::compute(directory, move || {
        if concatenates {
            data::concatenate(contents, &columns, schema_id)
        } else {
            data::merge(&contents, schema_id)
        }
    });
    let merged = merged.await?;
    let rows: i64 = files.iter().map(|file| file.rows).sum();
    if merged.rows != rows {
        let why = format!(
            "merging {rows} rows has given {}. Report this as a bug",
            merged.rows
        );
        return Err(ReadError::Store(why));
    }
    directory.upload(merged).await.map_err(ReadError::Store)
}

/// Removes the data files that the store no longer has from the version that `pointer` names. Returns their number and their
/// rows. Any broker can do this, but it fails if the table's writer commits meanwhile.
pub async fn drop_lost_files(
    host: &dyn TableHost,
    topic: TopicId,
    pointer: &TablePointer,
) -> Result<(u64, u64), String> {
    let directory = TableDirectory { host, topic, pointer };
    let version = directory.load(&pointer.metadata_file).await?;
    let stored: BTreeSet<_> = directory.list().await?.iter().map(FileName::to_string).collect();
    let (mut change, mut rows) = (TableChange::default(), 0);
    let is_lost = |file: &DataFileInfo| {
        FileName::parse(&file.path).is_some_and(|name| !stored.contains(&name.to_string()))
    };
    let mut remove_lost = |files: Vec<TableFile<'_>>| {
        let before = change.removed.len();
        for file in files {
            // Without its delete file, a data file would show deleted rows.
            if is_lost(file.data) || file.deletes.is_some_and(is_lost) {
                change.removed.insert(file.data.path.clone());
                rows += file.data.rows.abs_diff(file.removed_count());
            }
        }
        change.removed.len() > before
    };
    remove_lost(removal::files(&version));
    for manifest in &version.sealed {
        let entries = directory.manifest(&manifest.path).await?;
        if remove_lost(removal::sealed_files(&entries)) {
            change.rewritten.insert(manifest.path.clone(), entries);
        }
    }
    let files = change.removed.len() as u64;
    if files > 0 {
        if version.layout == Layout::Latest {
            let reason = "lost files were given up, so some keys have no row";
            let progress = change.progress.insert(version.progress.clone());
            progress.add_notice(TableNoticeKind::MissedTombstones, "", reason, host.cluster_ms());
        }
        let (pointer, _) = directory.commit(&version, change, pointer.sequence + 1).await?;
        TableDirectory {
            pointer: &pointer,
            ..directory
        }
        .update_hint(true)
        .await?;
    }
    Ok((files, rows))
}

/// Returns the change that seals old entries and joins short manifests, if one is due.
pub(crate) async fn seal(
    directory: TableDirectory<'_>,
    version: &TableVersion,
) -> Result<Option<TableChange>, ReadError> {
    let Some(manifests) = sealing::due(version, directory.host.cluster_ms()) else {
        return Ok(None);
    };
    let mut change = TableChange {
        seals: true,
        ..TableChange::default()
    };
    for manifest in manifests {
        reopen(directory, &manifest.path, &mut change).await?;
    }
    Ok(Some(change))
}

/// Makes `change` rewrite a sealed manifest, unless it already rewrites as many as one step may.
async fn reopen(
    directory: TableDirectory<'_>,
    path: &str,
    change: &mut TableChange,
) -> Result<(), ReadError> {
    if change.rewritten.len() < MANIFESTS_PER_STEP && !change.rewritten.contains_key(path) {
        let entries = directory.manifest(path).await?;
        change.rewritten.insert(path.to_owned(), entries);
    }
    Ok(())
}

/// What is remembered of a sealed manifest, so that it is read again only when it has work.
#[derive(Debug)]
struct SealedFiles {
    /// The timestamp of the file that expires first.
    first_expiring_ms: i64,
    /// The files that are small enough for a merge.
    candidates: Vec<Candidate>,
}

/// Retention and merging for a table that has all records.
#[derive(Debug, Default)]
pub(crate) struct Maintenance {
    /// By the manifests' URLs.
    sealed: BTreeMap<String, SealedFiles>,
    is_in_round: bool,
    /// When the last round of merging finished days ended.
    round_ended: Option<Instant>,
    /// Whether it failed. The next round then writes smaller files, which a slow store may accept in time.
    has_failed: bool,
    /// The error for the lost file that ended it.
    pub(crate) loss: Option<String>,
}

/// The largest concatenated file. Without partitions there is none, because only narrow bounds let engines skip files.
fn large_bytes(version: &TableVersion) -> i64 {
    match version.layout {
        Layout::Daily => concatenated_bytes(version.schema.last_column_id() as usize) as i64,
        Layout::Unpartitioned | Layout::Latest => 0,
    }
}

impl Maintenance {
    /// Forgets replaced manifests, and reads a few unknown ones, so that a new writer of a large table keeps appending.
    async fn update(
        &mut self,
        directory: TableDirectory<'_>,
        version: &TableVersion,
    ) -> Result<(), ReadError> {
        let mut unknown: BTreeSet<_> = version
            .sealed
            .iter()
            .map(|manifest| manifest.path.as_str())
            .collect();
        self.sealed.retain(|path, _| unknown.remove(path.as_str()));
        for path in unknown.into_iter().take(MANIFESTS_PER_STEP) {
            let entries = directory.manifest(path).await?;
            let newest = entries.iter().filter_map(|entry| entry.file.newest_ms());
            let small = entries
                .iter()
                .filter(|entry| 2 * entry.file.bytes <= large_bytes(version));
            let files = SealedFiles {
                first_expiring_ms: newest.min().unwrap_or(i64::MAX),
                candidates: small.filter_map(Candidate::of).collect(),
            };
            self.sealed.insert(path.to_owned(), files);
        }
        Ok(())
    }

    /// Returns the change that drops files whose newest row has passed the retention.
    pub(crate) async fn expire(
        &mut self,
        directory: TableDirectory<'_>,
        version: &TableVersion,
        settings: &TableSettings,
    ) -> Result<Option<TableChange>, ReadError> {
        let Some((now_ms, retention_ms)) = directory.host.expiry_ms().zip(settings.retention_ms) else {
            return Ok(None);
        };
        let mut limit_ms = now_ms.saturating_sub(retention_ms);
        if version.layout == Layout::Daily {
            limit_ms -= limit_ms.rem_euclid(plan::period_ms(version.layout, settings.retention_ms));
        }
        self.update(directory, version).await?;
        let mut change = TableChange::default();
        for (path, files) in &self.sealed {
            if files.first_expiring_ms < limit_ms {
                reopen(directory, path, &mut change).await?;
            }
        }
        let entries = change.rewritten.values().flatten().chain(&version.open);
        let expired = entries.filter(|entry| entry.file.newest_ms().is_some_and(|ms| ms < limit_ms));
        change.removed = expired.map(|entry| entry.file.path.clone()).collect();
        Ok((!change.removed.is_empty()).then_some(change))
    }

    /// Uploads the next merged files, and returns the change that puts them in place of their sources.
    pub(crate) async fn merge(
        &mut self,
        directory: TableDirectory<'_>,
        version: &TableVersion,
        settings: &TableSettings,
        turns: &Semaphore,
    ) -> Result<Option<TableChange>, ReadError> {
        self.update(directory, version).await?;
        let interval = settings.target_lag.saturating_mul(ROUND_INTERVAL_LAGS);
        let rules = MergeRules {
            is_daily: version.layout == Layout::Daily,
            period_ms: plan::period_ms(version.layout, settings.retention_ms),
            now_ms: directory.host.cluster_ms(),
            schema_id: version.schema.id(),
            is_paused: self.round_ended.is_some_and(|ended| ended.elapsed() < interval),
            large_bytes: large_bytes(version) / if self.has_failed { 4 } else { 1 },
        };
        let merges = {
            let sealed = self.sealed.values().flat_map(|files| &files.candidates).copied();
            plan::merges(sealed.chain(version.open.iter().filter_map(Candidate::of)), rules)
        };
        if self.is_in_round && merges.is_empty() {
            (self.round_ended, self.has_failed) = (Some(Instant::now()), false);
        }
        self.is_in_round = !rules.is_paused && !merges.is_empty();
        let result = self.upload(directory, version, &merges, turns).await;
        if rules.is_paused {
            return result;
        }
        self.loss = None;
        let Err(error) = result else { return result };
        // Ending the round lets the current day's files be merged meanwhile.
        (self.round_ended, self.is_in_round, self.has_failed) = (Some(Instant::now()), false, true);
        if matches!(error, ReadError::Store(_)) {
            return Err(error);
        }
        self.loss = Some(error.into());
        Ok(None)
    }

    async fn upload(
        &self,
        directory: TableDirectory<'_>,
        version: &TableVersion,
        merges: &[Merge],
        turns: &Semaphore,
    ) -> Result<Option<TableChange>, ReadError> {
        let mut change = TableChange::default();
        for merge in merges {
            let is_chosen = |file: &Candidate| merge.files.iter().any(|chosen| chosen.name == file.name);
            for (path, files) in &self.sealed {
                if files.candidates.iter().any(is_chosen) {
                    reopen(directory, path, &mut change).await?;
                }
            }
            let files = merge.files_in(change.rewritten.values().flatten().chain(&version.open));
            if files.len() > 1 {
                let bytes: usize = files.iter().map(|file| file.bytes as usize).sum();
                let _turns = turns.acquire_many(turns_for(2 * bytes)).await;
                change.added.push(rewrite(directory, merge, &files).await?);
                change.removed.extend(files.iter().map(|file| file.path.clone()));
            }
        }
        Ok((!change.removed.is_empty()).then_some(change))
    }
}
