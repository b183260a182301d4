//! One version of a table, and the pure step from it to the next.
//!
//! Each snapshot rewrites one open manifest with the newest files. The older files are in sealed manifests, so a commit
//! costs the same in a large table as in a small one.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol::TopicId;
use protocol::grpc::v1::TableContents;
use schemas::rows::Mapping;

use crate::data::TableSchema;
pub(crate) use crate::format::Layout;
use crate::format::{
    DataFileInfo, EntryStatus, FileKind, FileName, LAYOUT_PROPERTY, ManifestEntry, ManifestFile,
    ManifestFormat, Snapshot, Summary, TableMetadata, write_manifest, write_manifest_list,
};
use crate::plan::HistoryLimits;
use crate::progress::Progress;
use crate::publish::ERASED_PROPERTY;
use crate::sealing;

const COLUMNS_PROPERTY: &str = "ottla.columns";
/// The sequence number of the last snapshot whose manifests have an earlier schema or lack fields.
const OUTDATED_PROPERTY: &str = "ottla.outdated.manifests";

/// A version of a table, without the contents of its sealed manifests.
#[derive(Clone, Debug)]
pub(crate) struct TableVersion {
    pub(crate) metadata: TableMetadata,
    pub(crate) layout: Layout,
    pub(crate) schema: TableSchema,
    pub(crate) progress: Progress,
    pub(crate) sealed: Vec<ManifestFile>,
    /// The table's files in the open manifest, oldest rows first.
    pub(crate) open: Vec<ManifestEntry>,
    /// The position delete files, at most one for each data file.
    pub(crate) deletes: Vec<ManifestEntry>,
}

/// What a commit changes. Without any change, it only expires snapshots.
#[derive(Debug, Default)]
pub(crate) struct TableChange {
    pub(crate) added: Vec<DataFileInfo>,
    /// Position delete files. Each replaces the one that its data file has had.
    pub(crate) added_deletes: Vec<DataFileInfo>,
    /// The URLs of the files to remove. A data file is in the open manifest or in `rewritten`, and its delete file goes with it.
    pub(crate) removed: BTreeSet<String>,
    /// The entries of the sealed manifests to write again, by their URLs.
    pub(crate) rewritten: BTreeMap<String, Vec<ManifestEntry>>,
    pub(crate) schema: Option<TableSchema>,
    pub(crate) progress: Option<Progress>,
    /// Whether it changes or removes single rows, as `added_deletes` do.
    pub(crate) is_overwrite: bool,
    /// Whether it leaves no earlier snapshot, and no entry of a removed file, whose bounds quote values.
    pub(crate) forgets_history: bool,
    /// Whether it arranges the manifests anew even if no file changes.
    pub(crate) seals: bool,
    /// The partitions in which it passes missing offsets that no known release explains.
    pub(crate) unreported_partitions: Vec<i32>,
}

/// The circumstances of a commit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommitContext<'a> {
    pub(crate) sequence: u64,
    /// The URL of the table's directory. If it is new, all sealed manifests must be rewritten.
    pub(crate) location: &'a str,
    pub(crate) now_ms: i64,
    pub(crate) history: HistoryLimits,
}

/// The files that a commit needs besides its data files. The last is the metadata file.
pub(crate) type MetadataFiles = Vec<(FileName, Bytes)>;

/// Collects the manifests of a new snapshot.
struct SnapshotBuilder<'a> {
    context: CommitContext<'a>,
    /// The snapshot's id and sequence number.
    snapshot: (i64, i64),
    schema_id: i32,
    format: ManifestFormat,
    files: MetadataFiles,
}

impl SnapshotBuilder<'_> {
    /// Adds a file, and returns its URL.
    fn add_file(&mut self, kind: FileKind, contents: Vec<u8>) -> String {
        let name = FileName::new(kind, self.context.sequence, &contents);
        self.files.push((name, contents.into()));
        name.within(self.context.location)
    }

    fn add_manifest(&mut self, kind: FileKind, entries: &[ManifestEntry]) -> ManifestFile {
        let contents = write_manifest(&self.format, entries);
        let bytes = contents.len();
        ManifestFile::new(
            self.add_file(kind, contents),
            bytes,
            self.snapshot,
            &self.format,
            entries,
        )
    }

    /// The entries of the `earlier` and the `added` files as this snapshot lists them.
    fn entries(
        &self,
        mut earlier: Vec<ManifestEntry>,
        added: Vec<DataFileInfo>,
        is_removed: impl Fn(&DataFileInfo) -> bool,
    ) -> Vec<ManifestEntry> {
        let (snapshot_id, sequence) = self.snapshot;
        for entry in &mut earlier {
            entry.status = EntryStatus::Existing;
            if is_removed(&entry.file) {
                (entry.status, entry.snapshot_id) = (EntryStatus::Deleted, snapshot_id);
            }
            if let Some(name) = FileName::parse(&entry.file.path) {
                entry.file.path = name.within(self.context.location);
                // ClickHouse reads a file with the schema of this snapshot, and finds a struct's members only in the current one.
                if matches!(name.kind, FileKind::Data(id) if id != self.schema_id) {
                    entry.snapshot_id = snapshot_id;
                }
            }
        }
        let added = added.into_iter().map(|file| ManifestEntry {
            status: EntryStatus::Added,
            snapshot_id,
            sequence,
            file_sequence: sequence,
            file,
        });
        // A merged file takes the place of its sources.
        let place = earlier.iter().take_while(|entry| is_live(entry)).count();
        earlier.splice(place..place, added);
        earlier
    }
}

fn is_live(entry: &ManifestEntry) -> bool {
    entry.status != EntryStatus::Deleted
}

impl TableChange {
    /// Iceberg's name for the change, unless it needs no snapshot.
    fn operation(&self) -> Option<&'static str> {
        match (!self.added.is_empty(), !self.removed.is_empty()) {
            _ if self.is_overwrite => Some("overwrite"),
            (true, false) => Some("append"),
            (false, true) => Some("delete"),
            (true, true) => Some("replace"),
            (false, false) => (self.seals || self.forgets_history).then_some("replace"),
        }
    }
}

impl TableVersion {
    /// A table before its first commit.
    pub(crate) fn empty(topic: TopicId, layout: Layout, mapping: Mapping) -> Self {
        Self {
            metadata: TableMetadata {
                table_uuid: uuid::Builder::from_random_bytes(rand::random())
                    .into_uuid()
                    .to_string(),
                properties: [(LAYOUT_PROPERTY.to_owned(), layout.name().to_owned())].into(),
                ..TableMetadata::default()
            },
            layout,
            schema: TableSchema::new(mapping),
            progress: Progress::new(topic),
            sealed: Vec::new(),
            open: Vec::new(),
            deletes: Vec::new(),
        }
    }

    /// Assembles a version from its files. Returns `None` if its properties are invalid.
    pub(crate) fn new(
        metadata: TableMetadata,
        sealed: Vec<ManifestFile>,
        open: Vec<ManifestEntry>,
        deletes: Vec<ManifestEntry>,
    ) -> Option<Self> {
        let origins = metadata.properties.get(COLUMNS_PROPERTY)?;
        Some(Self {
            layout: metadata.layout()?,
            schema: TableSchema::from_iceberg(metadata.schemas.last()?, metadata.last_column_id, origins)
                .ok()?,
            progress: Progress::from_properties(&metadata.properties)?,
            metadata,
            sealed,
            open,
            deletes,
        })
    }

    /// Returns the version after `change`, and the files that describe it.
    pub(crate) fn next(&self, mut change: TableChange, context: CommitContext<'_>) -> (Self, MetadataFiles) {
        let mut next = self.clone();
        next.schema = change.schema.take().unwrap_or(next.schema);
        next.progress = change.progress.take().unwrap_or(next.progress);
        if change.forgets_history {
            next.progress.see_erasure();
        }
        let metadata = &mut next.metadata;
        // Engines reject a history whose times decrease.
        metadata.last_updated_ms = context.now_ms.max(metadata.last_updated_ms + 1);
        metadata.last_column_id = next.schema.last_column_id();
        if metadata.schemas.is_empty() || next.schema.id() != self.schema.id() {
            metadata.schemas.push(next.schema.to_iceberg());
            metadata.properties.remove(OUTDATED_PROPERTY);
        }
        if !metadata.properties.contains_key(OUTDATED_PROPERTY) {
            let last = metadata.last_sequence_number.to_string();
            metadata.properties.insert(OUTDATED_PROPERTY.to_owned(), last);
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
        let (mut files, keeps_history) = (Vec::new(), !has_moved && !change.forgets_history);
        if change.forgets_history {
            let sequence = context.sequence.to_string();
            metadata.properties.insert(ERASED_PROPERTY.to_owned(), sequence);
        }
        if let Some(operation) = change.operation().or_else(|| has_moved.then_some("append")) {
            files = next.add_snapshot(operation, change, context);
        }
        next.drop_snapshots(if keeps_history {
            context.history.expired(&next.metadata.snapshots)
        } else {
            next.metadata.snapshots.len() - 1
        });
        let json = next.metadata.to_json();
        files.push((
            FileName::new(FileKind::Metadata, context.sequence, &json),
            json.into(),
        ));
        (next, files)
    }

    fn add_snapshot(
        &mut self,
        operation: &str,
        mut change: TableChange,
        context: CommitContext<'_>,
    ) -> MetadataFiles {
        self.metadata.last_sequence_number += 1;
        let (id, sequence) = (
            rand::random_range(1..i64::MAX),
            self.metadata.last_sequence_number,
        );
        let mut builder = SnapshotBuilder {
            context,
            snapshot: (id, sequence),
            schema_id: self.schema.id(),
            format: ManifestFormat {
                schema: self.schema.to_iceberg(),
                layout: self.layout,
            },
            files: Vec::new(),
        };
        // Spark's streaming source counts an append's files across its new manifests, and would skip those in a second one.
        let may_seal = operation != "append" || change.added.is_empty();
        let mut open = Vec::new();
        self.sealed.retain(|manifest| {
            let reopened = change.rewritten.remove(&manifest.path);
            reopened.map(|entries| open.extend(entries)).is_none() && manifest.live_files() > 0
        });
        open.append(&mut self.open);
        self.open = builder.entries(open, change.added, |file| change.removed.contains(&file.path));
        if !change.added_deletes.is_empty() {
            // pyiceberg 0.10 ignores a delete file that has the same sequence number as its data file.
            for entry in &mut self.open {
                entry.sequence = entry.sequence.min(sequence - 1);
            }
        }
        let superseded = change
            .added_deletes
            .iter()
            .filter_map(DataFileInfo::referenced_file);
        let mut obsolete = change.removed;
        obsolete.extend(superseded.map(str::to_owned));
        self.deletes = builder.entries(std::mem::take(&mut self.deletes), change.added_deletes, |file| {
            obsolete.contains(&file.path)
                || file.referenced_file().is_some_and(|data| obsolete.contains(data))
        });
        let (parent, entries) = (
            self.metadata.snapshots.last(),
            self.open.iter().chain(&self.deletes),
        );
        let summary = Summary::new(operation, parent.map(|parent| &parent.summary), entries);
        if may_seal {
            for entries in sealing::take(&mut self.open, self.layout, context.now_ms) {
                self.sealed
                    .push(builder.add_manifest(FileKind::SealedManifest, &entries));
            }
        }
        let mut manifests = self.sealed.clone();
        for (kind, entries) in [
            (FileKind::OpenManifest, &mut self.open),
            (FileKind::DeleteManifest, &mut self.deletes),
        ] {
            entries.retain(|entry| is_live(entry) || !change.forgets_history);
            manifests.extend((!entries.is_empty()).then(|| builder.add_manifest(kind, entries)));
            entries.retain(is_live);
        }
        let list = write_manifest_list(&manifests);
        let snapshot = Snapshot {
            id,
            parent_id: parent.map(|parent| parent.id),
            sequence_number: sequence,
            timestamp_ms: self.metadata.last_updated_ms,
            manifest_list: builder.add_file(FileKind::ManifestList, list),
            schema_id: self.schema.id(),
            summary,
        };
        self.metadata.snapshots.push(snapshot);
        builder.files
    }

    /// Whether a manifest was written with an earlier schema, or without all of Iceberg's fields.
    pub(crate) fn is_outdated(&self, manifest: &ManifestFile) -> bool {
        let last = self.metadata.properties.get(OUTDATED_PROPERTY);
        Some(manifest.sequence) <= last.and_then(|sequence| sequence.parse().ok())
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
            mapping: self.schema.mapping().number().into(),
            layout: self.layout.name().to_owned(),
            rows: count("total-records").saturating_sub(count("total-position-deletes")),
            data_files: count("total-data-files"),
            data_bytes: count("total-files-size"),
            snapshots: self.metadata.snapshots.len() as u32,
            committed_ms: self.metadata.last_updated_ms,
            ..self.progress.describe(&self.schema)
        }
    }
}
