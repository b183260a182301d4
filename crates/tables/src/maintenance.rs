//! Merges small files, and drops those that have passed the table's retention or that an operator gives up.

use std::collections::{BTreeMap, BTreeSet};

use metadata::tiering::TablePointer;
use protocol::TopicId;

use crate::data;
use crate::directory::{ReadError, TableDirectory};
use crate::format::{DataFileInfo, FileName, ManifestEntry};
use crate::host::{TableHost, compute};
use crate::version::{TableChange, TableVersion};

/// Rewrites `files`, which have one schema, as one file.
pub(crate) async fn merge(
    directory: TableDirectory<'_>,
    schema_id: i32,
    files: &[&DataFileInfo],
) -> Result<TableChange, ReadError> {
    let mut contents = Vec::new();
    for file in files {
        contents.push(directory.read(&file.path).await?);
    }
    let merged = compute(directory.host, move |_| {
        data::merge(&contents, schema_id).map_err(|error| error.0)
    });
    let merged = merged.await.map_err(ReadError::Store)?;
    let rows: i64 = files.iter().map(|file| file.rows).sum();
    if merged.rows != rows {
        let why = format!(
            "merging {rows} rows has given {}. Report this as a bug",
            merged.rows
        );
        return Err(ReadError::Store(why));
    }
    Ok(TableChange {
        added: vec![directory.upload(merged).await.map_err(ReadError::Store)?],
        removed: files.iter().map(|file| file.path.clone()).collect(),
        ..TableChange::default()
    })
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
    let mut remove_lost = |entries: &[ManifestEntry]| {
        let before = change.removed.len();
        for ManifestEntry { file, .. } in entries {
            if FileName::parse(&file.path).is_some_and(|name| !stored.contains(&name.to_string())) {
                change.removed.insert(file.path.clone());
                rows += file.rows.unsigned_abs();
            }
        }
        change.removed.len() > before
    };
    remove_lost(&version.open);
    for manifest in &version.sealed {
        let entries = directory.manifest(&manifest.path).await?;
        if remove_lost(&entries) {
            change.rewritten.insert(manifest.path.clone(), entries);
        }
    }
    let files = change.removed.len() as u64;
    if files > 0 {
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

/// Finds the files whose newest row is too old.
#[derive(Debug, Default)]
pub(crate) struct Retention {
    /// For each sealed manifest, the timestamp of the file that expires first. So each is read only when it has work.
    first_expiring: BTreeMap<String, i64>,
}

impl Retention {
    /// Returns the change that drops the files older than `limit_ms`, from the open manifest and at most one sealed one.
    pub(crate) async fn expire(
        &mut self,
        directory: TableDirectory<'_>,
        version: &TableVersion,
        limit_ms: i64,
    ) -> Result<Option<TableChange>, ReadError> {
        let expired = |entries: &[ManifestEntry]| -> Vec<String> {
            let files = entries.iter().map(|entry| &entry.file);
            let files = files.filter(|file| file.newest_ms().is_some_and(|newest| newest < limit_ms));
            files.map(|file| file.path.clone()).collect()
        };
        let mut change = TableChange::default();
        change.removed.extend(expired(&version.open));
        for manifest in &version.sealed {
            if self
                .first_expiring
                .get(&manifest.path)
                .is_some_and(|&first| first >= limit_ms)
            {
                continue;
            }
            let entries = directory.manifest(&manifest.path).await?;
            let first = entries
                .iter()
                .filter_map(|entry| entry.file.newest_ms())
                .min()
                .unwrap_or(i64::MAX);
            if first < limit_ms {
                self.first_expiring.remove(&manifest.path);
                change.removed.extend(expired(&entries));
                change.rewritten.insert(manifest.path.clone(), entries);
                break;
            }
            self.first_expiring.insert(manifest.path.clone(), first);
        }
        Ok((!change.removed.is_empty()).then_some(change))
    }
}
