//! Merges small files, and drops those that have passed the table's retention.

use std::collections::BTreeMap;

use crate::data;
use crate::directory::{ReadError, TableDirectory};
use crate::format::{DataFileInfo, ManifestEntry};
use crate::host::compute;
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
