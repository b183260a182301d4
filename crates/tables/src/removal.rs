//! Removes single rows from data files, with a position delete file or by a rewrite.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::data::{self, DataError};
use crate::directory::{ReadError, TableDirectory};
use crate::format::{DataFileInfo, FileKind, FileName, ManifestEntry};
use crate::host;
use crate::version::{TableChange, TableVersion};

/// A data file and its delete file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TableFile<'a> {
    pub(crate) data: &'a DataFileInfo,
    pub(crate) deletes: Option<&'a DataFileInfo>,
}

/// A data file in memory.
pub(crate) struct LoadedFile {
    path: String,
    pub(crate) contents: Bytes,
    /// For each row, whether a rewrite leaves it out.
    pub(crate) removed: Vec<bool>,
}

/// The files of the open manifest. No others have delete files.
pub(crate) fn files(version: &TableVersion) -> Vec<TableFile<'_>> {
    let deletes = version
        .deletes
        .iter()
        .map(|entry| (entry.file.referenced_file(), &entry.file));
    let deletes: BTreeMap<_, _> = deletes.collect();
    let files = version.open.iter().map(|entry| TableFile {
        data: &entry.file,
        deletes: deletes.get(&Some(entry.file.path.as_str())).copied(),
    });
    files.collect()
}

/// The files of a sealed manifest.
pub(crate) fn sealed_files(entries: &[ManifestEntry]) -> Vec<TableFile<'_>> {
    let files = entries.iter().map(|entry| &entry.file);
    files.map(|data| TableFile { data, deletes: None }).collect()
}

/// The number of removed rows.
pub(crate) fn count(removed: &[bool]) -> i64 {
    removed.iter().copied().map(i64::from).sum()
}

/// Like [`host::compute`], for work that needs no schema worker.
pub(crate) async fn compute<T: Send + 'static>(
    directory: TableDirectory<'_>,
    work: impl FnOnce() -> Result<T, DataError> + Send + 'static,
) -> Result<T, ReadError> {
    let result = host::compute(directory.host, move |_| work().map_err(|error| error.0));
    result.await.map_err(ReadError::Store)
}

impl TableFile<'_> {
    pub(crate) fn removed_count(self) -> i64 {
        self.deletes.map_or(0, |deletes| deletes.rows)
    }

    /// For each row, whether the delete file names it.
    pub(crate) async fn removed_rows(self, directory: TableDirectory<'_>) -> Result<Vec<bool>, ReadError> {
        let rows = self.data.rows as usize;
        let Some(deletes) = self.deletes else {
            return Ok(vec![false; rows]);
        };
        let contents = directory.read(&deletes.path).await?;
        compute(directory, move || data::read_deletes(&contents, rows)).await
    }

    pub(crate) async fn read(self, directory: TableDirectory<'_>) -> Result<LoadedFile, ReadError> {
        Ok(LoadedFile {
            path: self.data.path.clone(),
            contents: directory.read(&self.data.path).await?,
            removed: self.removed_rows(directory).await?,
        })
    }
}

/// Uploads a delete file for the data file at `url`.
pub(crate) async fn upload_deletes(
    directory: TableDirectory<'_>,
    url: &str,
    removed: Vec<bool>,
) -> Result<DataFileInfo, ReadError> {
    let (rows, path) = (count(&removed), url.to_owned());
    let contents = compute(directory, move || data::write_deletes(&path, &removed)).await?;
    directory
        .upload_deletes(contents, rows, url)
        .await
        .map_err(ReadError::Store)
}

/// Makes `change` replace files of one schema by one with their remaining rows, if there are any.
pub(crate) async fn rewrite(
    directory: TableDirectory<'_>,
    sources: Vec<LoadedFile>,
    change: &mut TableChange,
) -> Result<(), ReadError> {
    let paths: Vec<_> = sources.iter().map(|file| file.path.clone()).collect();
    let Some(FileKind::Data(schema_id)) = FileName::parse(&paths[0]).map(|name| name.kind) else {
        return Err(ReadError::Lost(paths[0].clone()));
    };
    if sources.iter().any(|file| file.removed.contains(&false)) {
        let (contents, removed): (Vec<_>, Vec<_>) = sources
            .into_iter()
            .map(|file| (file.contents, file.removed))
            .unzip();
        let merged = compute(directory, move || {
            data::merge_without(&contents, &removed, schema_id)
        })
        .await?;
        change
            .added
            .push(directory.upload(merged).await.map_err(ReadError::Store)?);
    }
    change.removed.extend(paths);
    Ok(())
}

/// Makes `change` replace the delete files of a table whose store has moved, because they contain their data files' URLs.
/// It skips the files that `change` gives up, whose delete files may be lost.
pub(crate) async fn relocate(
    directory: TableDirectory<'_>,
    base: &TableVersion,
    change: &mut TableChange,
) -> Result<(), ReadError> {
    for file in files(base) {
        if let Some((deletes, name)) = file.deletes.zip(FileName::parse(&file.data.path))
            && !change.removed.contains(&file.data.path)
        {
            let (url, removed) = (
                name.within(&directory.location()),
                file.removed_rows(directory).await?,
            );
            change
                .added_deletes
                .push(upload_deletes(directory, &url, removed).await?);
            change.removed.insert(deletes.path.clone());
            change.is_overwrite = true;
        }
    }
    Ok(())
}
