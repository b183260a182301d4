//! One version of a table, and the pure step from it to the next.
//!
//! Each snapshot rewrites one open manifest with the newest files. The older files are in sealed manifests, so a commit
//! costs the same in a large table as in a small one, and manifests never need merging.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol::TopicId;
use protocol::grpc::v1::TableContents;
use serde_json::Value;

use crate::data::TableSchema;
use crate::format::{
    DataFileInfo, EntryStatus, FileKind, FileName, ManifestEntry, ManifestFile, Snapshot, TableMetadata,
    write_manifest, write_manifest_list,
};
use crate::progress::Progress;

const COLUMNS_PROPERTY: &str = "ottla.columns";
/// The number of files in a new sealed manifest. The open one has at most twice as many.
const SEALED_FILES: usize = 100;
/// The age at which a snapshot expires, unless it is the current one.
const SNAPSHOT_LIFETIME_MS: i64 = 3_600_000;
/// The most snapshots. It bounds the metadata file of a table with a short target lag.
const MAX_SNAPSHOTS: usize = 90;

/// A version of a table, without the contents of its sealed manifests.
#[derive(Clone, Debug)]
pub(crate) struct TableVersion {
    pub(crate) metadata: TableMetadata,
    pub(crate) schema: TableSchema,
    pub(crate) progress: Progress,
    pub(crate) sealed: Vec<ManifestFile>,
    /// The table's files in the open manifest, oldest rows first.
    pub(crate) open: Vec<ManifestEntry>,
}

/// What a commit changes. Without any change, it only expires snapshots.
#[derive(Debug, Default)]
pub(crate) struct TableChange {
    pub(crate) added: Vec<DataFileInfo>,
    /// The URLs of the files to remove. They are in the open manifest or in `rewritten`.
    pub(crate) removed: BTreeSet<String>,
    /// The entries of the sealed manifests to write again, by their URLs.
    pub(crate) rewritten: BTreeMap<String, Vec<ManifestEntry>>,
    pub(crate) schema: Option<TableSchema>,
    pub(crate) progress: Option<Progress>,
}

/// The circumstances of a commit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommitContext<'a> {
    pub(crate) sequence: u64,
    /// The URL of the table's directory. If it is new, all sealed manifests must be rewritten.
    pub(crate) location: &'a str,
    pub(crate) now_ms: i64,
    pub(crate) expiry_ms: Option<i64>,
}

/// The files that a commit needs besides its data files. The last is the metadata file.
pub(crate) type MetadataFiles = Vec<(FileName, Bytes)>;

/// Collects the manifests of a new snapshot.
struct SnapshotBuilder<'a> {
    context: CommitContext<'a>,
    /// The snapshot's id and sequence number.
    snapshot: (i64, i64),
    schema: Value,
    files: MetadataFiles,
    /// The files, rows and bytes that the snapshot removes.
    removed: [i64; 3],
}

fn sizes(file: &DataFileInfo) -> [i64; 3] {
    [1, file.rows, file.bytes]
}

fn sum(a: [i64; 3], b: [i64; 3]) -> [i64; 3] {
    [0, 1, 2].map(|index| a[index] + b[index])
}

impl SnapshotBuilder<'_> {
    /// Adds a file, and returns its URL.
    fn add_file(&mut self, kind: FileKind, contents: Vec<u8>) -> String {
        let name = FileName::new(kind, self.context.sequence, &contents);
        self.files.push((name, contents.into()));
        name.within(self.context.location)
    }

    fn add_manifest(&mut self, kind: FileKind, entries: &[ManifestEntry]) -> ManifestFile {
        let contents = write_manifest(&self.schema, entries);
        let bytes = contents.len();
        ManifestFile::new(self.add_file(kind, contents), bytes, self.snapshot, entries)
    }

    /// The entries of an earlier manifest as this snapshot lists them.
    fn carry_over(
        &mut self,
        mut entries: Vec<ManifestEntry>,
        removed: &BTreeSet<String>,
    ) -> Vec<ManifestEntry> {
        entries.retain(|entry| entry.status != EntryStatus::Deleted);
        for entry in &mut entries {
            entry.status = EntryStatus::Existing;
            if removed.contains(&entry.file.path) {
                (entry.status, entry.snapshot_id) = (EntryStatus::Deleted, self.snapshot.0);
                self.removed = sum(self.removed, sizes(&entry.file));
            }
            if let Some(name) = FileName::parse(&entry.file.path) {
                entry.file.path = name.within(self.context.location);
            }
        }
        entries
    }
}

fn summary(parent: Option<&Snapshot>, added: [i64; 3], removed: [i64; 3]) -> BTreeMap<String, String> {
    let operation = match (added[0], removed[0]) {
        (_, 0) => "append",
        (0, _) => "delete",
        _ => "replace",
    };
    let mut counts = BTreeMap::from(
        [
            "total-delete-files",
            "total-position-deletes",
            "total-equality-deletes",
        ]
        .map(|name| (name, 0)),
    );
    let names = [
        ["added-data-files", "deleted-data-files", "total-data-files"],
        ["added-records", "deleted-records", "total-records"],
        ["added-files-size", "removed-files-size", "total-files-size"],
    ];
    for (index, names) in names.into_iter().enumerate() {
        let total = parent.map_or(0, |parent| parent.count(names[2])) + added[index] - removed[index];
        counts.extend(names.into_iter().zip([added[index], removed[index], total]));
    }
    let counts = counts
        .into_iter()
        .map(|(name, count)| (name.to_owned(), count.to_string()));
    counts
        .chain([("operation".to_owned(), operation.to_owned())])
        .collect()
}

impl TableVersion {
    /// A table before its first commit.
    pub(crate) fn empty(topic: TopicId) -> Self {
        Self {
            metadata: TableMetadata {
                table_uuid: uuid::Builder::from_random_bytes(rand::random())
                    .into_uuid()
                    .to_string(),
                ..TableMetadata::default()
            },
            schema: TableSchema::default(),
            progress: Progress::new(topic),
            sealed: Vec::new(),
            open: Vec::new(),
        }
    }

    /// Assembles a version from its files. Returns `None` if its properties are invalid.
    pub(crate) fn new(
        metadata: TableMetadata,
        sealed: Vec<ManifestFile>,
        mut open: Vec<ManifestEntry>,
    ) -> Option<Self> {
        let origins = metadata.properties.get(COLUMNS_PROPERTY)?;
        open.retain(|entry| entry.status != EntryStatus::Deleted);
        Some(Self {
            schema: TableSchema::from_iceberg(metadata.schemas.last()?, metadata.last_column_id, origins)
                .ok()?,
            progress: Progress::from_properties(&metadata.properties)?,
            metadata,
            sealed,
            open,
        })
    }

    /// Returns the version after `change`, and the files that describe it.
    pub(crate) fn next(&self, mut change: TableChange, context: CommitContext<'_>) -> (Self, MetadataFiles) {
        let mut next = self.clone();
        next.schema = change.schema.take().unwrap_or(next.schema);
        next.progress = change.progress.take().unwrap_or(next.progress);
        let metadata = &mut next.metadata;
        // Engines reject a history whose times decrease.
        metadata.last_updated_ms = context.now_ms.max(metadata.last_updated_ms + 1);
        metadata.last_column_id = next.schema.last_column_id();
        if metadata.schemas.is_empty() || next.schema.id() != self.schema.id() {
            metadata.schemas.push(next.schema.to_iceberg());
        }
        metadata.properties.extend(next.progress.to_properties());
        metadata
            .properties
            .insert(COLUMNS_PROPERTY.to_owned(), next.schema.origins());
        // It keeps engines from expiring snapshots and removing files.
        metadata
            .properties
            .insert("gc.enabled".to_owned(), "false".to_owned());
        // The earlier snapshots of a table that has moved name files at its old location.
        let has_moved = metadata.location != context.location;
        context.location.clone_into(&mut metadata.location);
        let mut files = Vec::new();
        if has_moved || !change.added.is_empty() || !change.removed.is_empty() {
            files = next.add_snapshot(change, context);
        }
        let older = next.metadata.snapshots.len().saturating_sub(1);
        next.drop_snapshots(if has_moved {
            older
        } else {
            next.expired_snapshots(context.expiry_ms)
        });
        let json = next.metadata.to_json();
        files.push((
            FileName::new(FileKind::Metadata, context.sequence, &json),
            json.into(),
        ));
        (next, files)
    }

    fn add_snapshot(&mut self, mut change: TableChange, context: CommitContext<'_>) -> MetadataFiles {
        self.metadata.last_sequence_number += 1;
        let (id, sequence) = (
            rand::random_range(1..i64::MAX),
            self.metadata.last_sequence_number,
        );
        let mut builder = SnapshotBuilder {
            context,
            snapshot: (id, sequence),
            schema: self.schema.to_iceberg(),
            files: Vec::new(),
            removed: [0; 3],
        };
        self.sealed.retain(ManifestFile::has_files);
        for manifest in &mut self.sealed {
            if let Some(entries) = change.rewritten.remove(&manifest.path) {
                let entries = builder.carry_over(entries, &change.removed);
                *manifest = builder.add_manifest(FileKind::SealedManifest, &entries);
            }
        }
        let mut open = builder.carry_over(std::mem::take(&mut self.open), &change.removed);
        let added = change.added.iter().map(sizes).fold([0; 3], sum);
        let entries = change.added.into_iter().map(|file| ManifestEntry {
            status: EntryStatus::Added,
            snapshot_id: id,
            sequence,
            file,
        });
        // A merged file takes the place of its sources.
        let replaced = open.iter().position(|entry| entry.status == EntryStatus::Deleted);
        let place = replaced.unwrap_or(open.len());
        open.splice(place..place, entries);
        while open.len() > 2 * SEALED_FILES {
            let oldest: Vec<_> = open.drain(..SEALED_FILES).collect();
            self.sealed
                .push(builder.add_manifest(FileKind::SealedManifest, &oldest));
        }
        let mut manifests = self.sealed.clone();
        manifests.extend((!open.is_empty()).then(|| builder.add_manifest(FileKind::OpenManifest, &open)));
        open.retain(|entry| entry.status != EntryStatus::Deleted);
        self.open = open;
        let parent = self.metadata.snapshots.last();
        let snapshot = Snapshot {
            id,
            parent_id: parent.map(|parent| parent.id),
            sequence_number: sequence,
            timestamp_ms: self.metadata.last_updated_ms,
            manifest_list: builder.add_file(FileKind::ManifestList, write_manifest_list(&manifests)),
            schema_id: self.schema.id(),
            summary: summary(parent, added, builder.removed),
        };
        self.metadata.snapshots.push(snapshot);
        builder.files
    }

    /// How many of the oldest snapshots have expired.
    fn expired_snapshots(&self, expiry_ms: Option<i64>) -> usize {
        let (snapshots, limit) = (
            &self.metadata.snapshots,
            expiry_ms.map(|now| now - SNAPSHOT_LIFETIME_MS),
        );
        let old = snapshots.partition_point(|snapshot| Some(snapshot.timestamp_ms) <= limit);
        old.min(snapshots.len().saturating_sub(1))
            .max(snapshots.len().saturating_sub(MAX_SNAPSHOTS))
    }

    /// Whether an idle table needs a last commit, because snapshots that have all expired keep removed files in the store.
    pub(crate) fn keeps_removed_files(&self, expiry_ms: Option<i64>) -> bool {
        let snapshots = &self.metadata.snapshots;
        let limit = expiry_ms.map(|now| now - SNAPSHOT_LIFETIME_MS);
        Some(self.metadata.last_updated_ms) <= limit
            && snapshots
                .iter()
                .skip(1)
                .any(|snapshot| snapshot.count("deleted-data-files") > 0)
    }

    /// Removes the `count` oldest snapshots, and the schemas that only they have used.
    pub(crate) fn drop_snapshots(&mut self, count: usize) {
        self.metadata.snapshots.drain(..count);
        let oldest = self
            .metadata
            .snapshots
            .first()
            .map(|snapshot| i64::from(snapshot.schema_id));
        self.metadata
            .schemas
            .retain(|schema| schema["schema-id"].as_i64() >= oldest);
    }

    /// The version as users see it.
    pub(crate) fn describe(&self) -> TableContents {
        let count = |name| {
            self.metadata
                .snapshots
                .last()
                .map_or(0, |current| current.count(name) as u64)
        };
        TableContents {
            rows: count("total-records"),
            data_files: count("total-data-files"),
            data_bytes: count("total-files-size"),
            snapshots: self.metadata.snapshots.len() as u32,
            committed_ms: self.metadata.last_updated_ms,
            ..self.progress.describe()
        }
    }
}
