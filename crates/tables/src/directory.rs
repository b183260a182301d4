//! A table's directory in the store: reading its versions, and committing the next one.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bytes::Bytes;
use futures::future::try_join_all;
use metadata::configs::TableSettings;
use metadata::tiering::TablePointer;
use protocol::TopicId;
use protocol::features::SAFE_DEFAULTS;
use protocol::grpc::v1::TableCommit;
use protocol::grpc::v1::tiering_change::Change;
use schemas::rows::Mapping;

use crate::data::DataFile;
use crate::format::{
    COPY_ENDING, DataFileInfo, EntryStatus, FileKind, FileName, ManifestEntry, ManifestFile, TableMetadata,
    VERSION_HINT, is_bundled, read_bundle, read_manifest, read_manifest_list, write_bundle,
};
use crate::host::TableHost;
use crate::memory::MAX_CONCATENATED_BYTES;
use crate::plan::HistoryLimits;
use crate::removal;
use crate::version::{CommitContext, Layout, TableChange, TableVersion};

/// The most that is read of a file other than a data file. None comes near it.
const READ_BYTES: u64 = 64 << 20;

/// Why a file cannot be used.
#[derive(Debug)]
pub(crate) enum ReadError {
    /// The file with this URL is missing or damaged.
    Lost(String),
    /// The store has failed.
    Store(String),
}

impl From<ReadError> for String {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Lost(url) => format!(
                "{url} is missing or damaged. Restore it from an earlier version or a copy, or {}",
                if url.ends_with(".parquet") {
                    "delete what is left of it and run `ottla tables delete --only-lost-files` to give up its rows. \
                     If the topic still has all the records, `ottla tables delete` rebuilds the table without a loss"
                } else {
                    "run `ottla tables delete` to build the table again from the records that the topic still has"
                }
            ),
            ReadError::Store(error) => error,
        }
    }
}

/// Reads the object `key`, which is the file `name` or its copy, and checks it against that name.
async fn read_intact(host: &dyn TableHost, name: FileName, key: &str) -> Result<Bytes, ReadError> {
    let limit = match name.kind {
        FileKind::Data(_) => READ_BYTES + MAX_CONCATENATED_BYTES as u64,
        _ => READ_BYTES,
    };
    let contents = host.read_file(key, limit).await.map_err(ReadError::Store)?;
    let contents = contents.filter(|contents| name.matches(contents));
    contents.ok_or_else(|| ReadError::Lost(host.url(key)))
}

/// The files in the bundle `key`. There are none if it is missing or damaged, or if it is a single file's copy.
async fn bundled_files(host: &dyn TableHost, key: &str) -> Result<Vec<(FileName, Bytes)>, ReadError> {
    let stored = host.read_file(key, READ_BYTES).await.map_err(ReadError::Store)?;
    Ok(stored.and_then(|bundle| read_bundle(&bundle)).unwrap_or_default())
}

/// Looks for a file in the bundles of its commit. Only a listing shows their names, which is rarely needed.
async fn find_bundled(
    host: &dyn TableHost,
    directory: &str,
    name: FileName,
) -> Result<Option<Bytes>, ReadError> {
    if !is_bundled(name.kind) {
        return Ok(None);
    }
    for key in host.list_files(directory).await.map_err(ReadError::Store)? {
        let list = key.strip_suffix(COPY_ENDING).and_then(FileName::parse);
        if list.is_some_and(|list| list.kind == FileKind::ManifestList && list.sequence == name.sequence) {
            let mut files = bundled_files(host, &key).await?.into_iter();
            if let Some((_, contents)) = files.find(|(bundled, _)| *bundled == name) {
                return Ok(Some(contents));
            }
        }
    }
    Ok(None)
}

/// Reads the object `key`, or else restores it from `other` or from a bundle. A store error also counts, because a bad
/// sector causes one.
async fn read_or_restore(
    host: &dyn TableHost,
    directory: &str,
    name: FileName,
    key: &str,
    other: &str,
) -> Result<Bytes, ReadError> {
    let error = match read_intact(host, name, key).await {
        Ok(contents) => return Ok(contents),
        Err(error) => error,
    };
    let contents = match read_intact(host, name, other).await {
        Err(ReadError::Lost(_)) => find_bundled(host, directory, name).await?.ok_or(error)?,
        read => read?,
    };
    let file = host.url(key);
    // A full or read-only store must not fail the read. The next one tries again.
    match host.write_file(key, contents.clone()).await {
        Ok(()) => tracing::warn!(
            file,
            "restored a missing, damaged or unreadable file of an Iceberg table from its other copy"
        ),
        Err(error) => tracing::warn!(
            file,
            error,
            "cannot restore a file of an Iceberg table from its other copy"
        ),
    }
    Ok(contents)
}

/// Reads a file of the table in `directory`, and checks it against its name. Only the last part of `path` counts, so a
/// table can be read after its store has moved. A lost file is restored from its copy.
async fn read_file(host: &dyn TableHost, directory: &str, path: &str) -> Result<Bytes, ReadError> {
    let name = FileName::parse(path).ok_or_else(|| ReadError::Lost(path.to_owned()))?;
    let key = name.within(directory);
    match name.copy_within(directory) {
        Some(copy) => read_or_restore(host, directory, name, &key, &copy).await,
        None => read_intact(host, name, &key).await,
    }
}

/// Returns the contents of the metadata file that `pointer` names.
pub async fn read_metadata_file(host: &dyn TableHost, pointer: &TablePointer) -> Result<Bytes, String> {
    Ok(read_file(host, &pointer.directory, &pointer.metadata_file).await?)
}

/// A table's directory, as of one pointer.
#[derive(Clone, Copy)]
pub(crate) struct TableDirectory<'a> {
    pub(crate) host: &'a dyn TableHost,
    pub(crate) topic: TopicId,
    pub(crate) pointer: &'a TablePointer,
}

impl TableDirectory<'_> {
    pub(crate) fn location(self) -> String {
        self.host.url(&self.pointer.directory)
    }

    pub(crate) async fn read(self, path: &str) -> Result<Bytes, ReadError> {
        read_file(self.host, &self.pointer.directory, path).await
    }

    /// Writes a file, and its copy if it has one.
    async fn write(self, name: FileName, contents: Bytes) -> Result<(), String> {
        let directory = &self.pointer.directory;
        let mut keys = vec![name.within(directory)];
        keys.extend(name.copy_within(directory));
        let writes = try_join_all(keys.iter().map(|key| self.host.write_file(key, contents.clone())));
        writes.await.map(drop)
    }

    /// Writes a commit's files in their order, and their copies.
    async fn write_all(self, files: &[(FileName, Bytes)]) -> Result<(), String> {
        let directory = &self.pointer.directory;
        let list = files.iter().find(|(name, _)| name.kind == FileKind::ManifestList);
        // The previous release would take a bundle for a damaged copy.
        let list = list.filter(|_| self.host.image().metadata_version() >= SAFE_DEFAULTS);
        let bundle = list.and_then(|(name, _)| name.copy_within(directory));
        if let Some(key) = &bundle {
            let mut bundled = files.to_vec();
            bundled.retain(|(name, _)| is_bundled(name.kind));
            self.host.write_file(key, write_bundle(&bundled).into()).await?;
        }
        for (name, contents) in files {
            if bundle.is_some() && is_bundled(name.kind) {
                self.host
                    .write_file(&name.within(directory), contents.clone())
                    .await?;
            } else {
                self.write(*name, contents.clone()).await?;
            }
        }
        Ok(())
    }

    fn settings(self) -> Result<TableSettings, String> {
        let image = self.host.image();
        let topic = image
            .topics
            .get(&self.topic)
            .ok_or("the topic has been deleted")?;
        Ok(TableSettings::resolve(&image, &topic.name))
    }

    /// The offsets that belong into the pointer of `version`.
    pub(crate) fn offsets_of(self, version: &TableVersion) -> Vec<i64> {
        if self.host.image().metadata_version() < SAFE_DEFAULTS {
            return Vec::new();
        }
        version.progress.next_offsets()
    }

    pub(crate) fn history_limits(self, settings: &TableSettings, layout: Layout) -> HistoryLimits {
        // No engine streams position deletes.
        let serves_streams = layout != Layout::Latest;
        HistoryLimits::new(settings, serves_streams, self.host.expiry_ms())
    }

    /// Restores the copies of one snapshot's files. Nothing else reads a copy before it is needed. Single copies replace a
    /// lost bundle.
    pub(crate) async fn check_copies(self, keys: &BTreeSet<String>) -> Result<(), ReadError> {
        let directory = &self.pointer.directory;
        let mut names: Vec<_> = keys.iter().filter_map(|key| FileName::parse(key)).collect();
        let list = names.iter().find(|name| name.kind == FileKind::ManifestList);
        if let Some(bundle) = list.and_then(|list| list.copy_within(directory)) {
            // An unreadable bundle counts as lost. If the whole store is failing, so do the next reads.
            let bundled = bundled_files(self.host, &bundle).await.unwrap_or_default();
            names.retain(|name| bundled.iter().all(|(other, _)| other != name));
        }
        for name in names {
            if let Some(copy) = name.copy_within(directory) {
                let key = name.within(directory);
                read_or_restore(self.host, directory, name, &copy, &key).await?;
                // A sweep reads the other originals anyway.
                if name.kind == FileKind::Deletes {
                    self.read(&key).await?;
                }
            }
        }
        Ok(())
    }

    async fn parse<T>(self, path: &str, parse: fn(&[u8]) -> Option<T>) -> Result<T, ReadError> {
        parse(&self.read(path).await?).ok_or_else(|| ReadError::Lost(path.to_owned()))
    }

    pub(crate) async fn manifest_list(self, path: &str) -> Result<Vec<ManifestFile>, ReadError> {
        self.parse(path, read_manifest_list).await
    }

    /// The entries of a manifest, without those of removed files.
    pub(crate) async fn manifest(self, path: &str) -> Result<Vec<ManifestEntry>, ReadError> {
        let mut entries = self.parse(path, read_manifest).await?;
        entries.retain(|entry| entry.status != EntryStatus::Deleted);
        Ok(entries)
    }

    /// The files that have a writer's names and are where it puts them. A copy counts as its file.
    pub(crate) async fn list(self) -> Result<Vec<FileName>, String> {
        let directory = &self.pointer.directory;
        let keys = self.host.list_files(directory).await?.into_iter();
        let names = keys.filter_map(|key| {
            let name = FileName::parse(key.strip_suffix(COPY_ENDING).unwrap_or(&key))?;
            (name.within(directory) == key || name.copy_within(directory) == Some(key)).then_some(name)
        });
        Ok(names.collect())
    }

    /// Reads the version that a metadata file describes.
    pub(crate) async fn load(self, metadata_file: &str) -> Result<TableVersion, ReadError> {
        let metadata = self.parse(metadata_file, TableMetadata::parse).await?;
        let current = metadata
            .snapshots
            .last()
            .map_or("", |current| &current.manifest_list);
        let (mut sealed, mut open) = (self.manifest_list(current).await?, Vec::new());
        let deletes = match sealed.pop_if(|last| last.has_deletes) {
            Some(manifest) => self.manifest(&manifest.path).await?,
            None => Vec::new(),
        };
        let is_open = |last: &mut ManifestFile| {
            FileName::parse(&last.path).is_some_and(|name| name.kind == FileKind::OpenManifest)
        };
        if let Some(manifest) = sealed.pop_if(is_open) {
            open = self.manifest(&manifest.path).await?;
        }
        TableVersion::new(metadata, sealed, open, deletes)
            .ok_or_else(|| ReadError::Lost(metadata_file.to_owned()))
    }

    /// Like [`Self::load`], but the store must also have every data file.
    async fn load_whole(self, name: FileName, stored: &BTreeSet<String>) -> Result<TableVersion, ReadError> {
        let version = self.load(&name.to_string()).await?;
        let check = |entries: &[ManifestEntry]| {
            let is_stored =
                |path: &str| FileName::parse(path).is_some_and(|name| stored.contains(&name.to_string()));
            let missing = entries.iter().find(|entry| !is_stored(&entry.file.path));
            missing.map_or(Ok(()), |entry| Err(ReadError::Lost(entry.file.path.clone())))
        };
        check(&version.open)?;
        check(&version.deletes)?;
        for manifest in &version.sealed {
            check(&self.manifest(&manifest.path).await?)?;
        }
        Ok(version)
    }

    /// Finds the newest usable version in the store, and a sequence number above all files there.
    ///
    /// Every metadata file has the offsets that match its rows, so the table can continue from a newer one, committed or
    /// not. An older one would give up rows. Only a new table starts empty.
    pub(crate) async fn find_newest(self) -> Result<(TableVersion, u64), String> {
        let (mut names, current) = (self.list().await?, FileName::parse(&self.pointer.metadata_file));
        // It may be left only in a bundle.
        names.extend(current);
        names.sort_by_key(|name| Reverse(name.sequence));
        let sequence = names
            .first()
            .map_or(0, |newest| newest.sequence)
            .max(self.pointer.sequence)
            + 1;
        let stored: BTreeSet<_> = names.iter().map(FileName::to_string).collect();
        let mut first_loss = None;
        let is_candidate = |name: &&FileName| {
            name.kind == FileKind::Metadata
                && (name.sequence > self.pointer.sequence || Some(**name) == current)
        };
        for &name in names.iter().filter(is_candidate) {
            // A lost data file is no reason to give up the committed version's other rows.
            let loaded = if Some(name) == current {
                self.load(&self.pointer.metadata_file).await
            } else {
                self.load_whole(name, &stored).await
            };
            match loaded {
                Ok(mut version) => {
                    // The files of its earlier snapshots may have been deleted.
                    version.drop_snapshots(version.metadata.snapshots.len() - 1);
                    return Ok((version, sequence));
                }
                Err(ReadError::Lost(url)) => _ = first_loss.get_or_insert(url),
                Err(error) => return Err(error.into()),
            }
        }
        if self.pointer.sequence > 0 || names.iter().any(|name| matches!(name.kind, FileKind::Data(_))) {
            let url = || self.host.url(&self.pointer.metadata_key().unwrap_or_default());
            return Err(ReadError::Lost(first_loss.unwrap_or_else(url)).into());
        }
        let settings = self.settings()?;
        let mapping = Mapping::from_number(settings.mapping).unwrap_or(Mapping::V2);
        let layout = if settings.keeps_latest_rows {
            Layout::Latest
        } else {
            Layout::Daily
        };
        Ok((TableVersion::empty(self.topic, layout, mapping), sequence))
    }

    /// Uploads a data file for the commit that follows the pointer.
    pub(crate) async fn upload(self, file: DataFile) -> Result<DataFileInfo, String> {
        let name = FileName::new(
            FileKind::Data(file.schema_id),
            self.pointer.sequence + 1,
            &file.bytes,
        );
        let (key, bytes) = (name.within(&self.pointer.directory), file.bytes.len() as i64);
        self.host.write_file(&key, file.bytes).await?;
        Ok(DataFileInfo {
            path: self.host.url(&key),
            rows: file.rows,
            bytes,
            columns: file.columns,
        })
    }

    /// Like [`Self::upload`], for a file with the positions of `rows` deleted rows in the file with the URL `data_file`.
    pub(crate) async fn upload_deletes(
        self,
        contents: Bytes,
        rows: i64,
        data_file: &str,
    ) -> Result<DataFileInfo, String> {
        let name = FileName::new(FileKind::Deletes, self.pointer.sequence + 1, &contents);
        let (path, bytes) = (name.within(&self.location()), contents.len() as i64);
        self.write(name, contents).await?;
        Ok(DataFileInfo::of_deletes(path, rows, bytes, data_file))
    }

    /// Publishes the version that follows `base` with `change`, unless the pointer has changed. It deletes nothing after a
    /// failure, because the controller may still apply the commit.
    pub(crate) async fn commit(
        self,
        base: &TableVersion,
        mut change: TableChange,
        sequence: u64,
    ) -> Result<(TablePointer, TableVersion), String> {
        let (host, location) = (self.host, self.location());
        if base.metadata.location != location {
            removal::relocate(self, base, &mut change).await?;
        }
        for manifest in &base.sealed {
            if base.metadata.location != location || (change.forgets_history && manifest.has_removed_files())
            {
                let entries = self.manifest(&manifest.path).await?;
                change.rewritten.insert(manifest.path.clone(), entries);
            }
        }
        let context = CommitContext {
            sequence,
            location: &location,
            now_ms: host.cluster_ms(),
            history: self.history_limits(&self.settings()?, base.layout),
        };
        let unreported_partitions = std::mem::take(&mut change.unreported_partitions);
        let ((version, files), mut pointer) = (base.next(change, context), self.pointer.clone());
        pointer.offsets = self.offsets_of(&version);
        // The metadata file is last, so an engine that finds it by listing also finds its manifests.
        self.write_all(&files).await?;
        if let Some((name, _)) = files.last() {
            (pointer.sequence, pointer.metadata_file) = (sequence, name.to_string());
        }
        let commit = TableCommit {
            table: Some(pointer.to_record(self.topic)),
            previous_metadata_file: self.pointer.metadata_file.clone(),
            store_id: host.confirm_store().await?,
            unreported_partitions,
        };
        host.alter(Change::CommitTable(commit)).await?;
        Ok((pointer, version))
    }

    /// Makes the version hint name the pointer's metadata file. A deposed writer may have written an older one.
    pub(crate) async fn update_hint(self, is_known_outdated: bool) -> Result<(), String> {
        let key = format!("{}/{VERSION_HINT}", self.pointer.directory);
        let hint = self.pointer.metadata_file.trim_end_matches(".metadata.json");
        if is_known_outdated
            || self
                .host
                .read_file(&key, 1024)
                .await?
                .is_none_or(|stored| stored != hint)
        {
            self.host.write_file(&key, hint.to_owned().into()).await?;
        }
        Ok(())
    }
}
