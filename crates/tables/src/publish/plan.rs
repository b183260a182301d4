//! The pure step from a catalog's copy of a table to the request that brings it up to date.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::{Value, json};

use super::FOLDER;
use super::entries::is_name_character;
use crate::format::{FileName, TableMetadata};

/// The most snapshots that one request adds. It keeps the request below the usual limit of a MiB.
const ADDED_SNAPSHOTS: usize = 500;
/// Iceberg's Java library can reject a snapshot that is older than the table's last change by more than this.
const CLOCK_TOLERANCE_MS: i64 = 60_000;

/// The property that tells a catalog where to write its metadata files.
pub(super) const FOLDER_PROPERTY: &str = "write.metadata.path";

/// A table's metadata in the catalog. Any writer may have created it.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct CatalogTable {
    pub(super) table_uuid: String,
    pub(super) location: String,
    last_sequence_number: i64,
    last_updated_ms: i64,
    last_column_id: i32,
    current_schema_id: i64,
    current_snapshot_id: Option<i64>,
    schemas: Vec<Value>,
    snapshots: Vec<CatalogSnapshot>,
    metadata_log: Vec<Value>,
    /// The URL of the catalog's current metadata file.
    #[serde(skip)]
    pub(super) file: String,
}

impl CatalogTable {
    /// Reads the response to a request that loads or changes a table.
    pub(super) fn parse(body: &[u8]) -> Result<Self, serde_json::Error> {
        #[derive(Deserialize)]
        #[serde(rename_all = "kebab-case")]
        struct Response {
            metadata: CatalogTable,
            metadata_location: Option<String>,
        }
        let response: Response = serde_json::from_slice(body)?;
        Ok(Self {
            file: response.metadata_location.unwrap_or_default(),
            ..response.metadata
        })
    }

    /// The manifest list of the current snapshot.
    pub(super) fn current_list(&self) -> Option<&str> {
        let mut snapshots = self.snapshots.iter();
        let current = snapshots.find(|snapshot| Some(snapshot.snapshot_id) == self.current_snapshot_id);
        current.map(|current| current.manifest_list.as_str())
    }

    /// The path of the metadata file of `before` within the table's directory, if the commit that has resulted in this version
    /// has left it behind. A catalog deletes only the files that pass through its log, and Nessie keeps none.
    pub(super) fn abandoned_file<'a>(&self, before: &'a Self) -> Option<&'a str> {
        let path = before.file.strip_prefix(&self.location)?.strip_prefix('/')?;
        let (folder, name) = path.split_once('/')?;
        // An operator may have registered one of the writer's own files.
        let is_theirs = folder == FOLDER || (folder == "metadata" && FileName::parse(name).is_none());
        let is_replaced = !self.file.is_empty() && self.file != before.file && self.metadata_log.is_empty();
        let is_metadata = name.ends_with(".metadata.json") && name.chars().all(is_name_character);
        (is_theirs && is_replaced && is_metadata).then_some(path)
    }

    /// The id of a snapshot that no writer of Ottla has created.
    pub(super) fn foreign_snapshot(&self) -> Option<i64> {
        let mut snapshots = self.snapshots.iter();
        Some(
            snapshots
                .rfind(|snapshot| FileName::parse(&snapshot.manifest_list).is_none())?
                .snapshot_id,
        )
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct CatalogSnapshot {
    snapshot_id: i64,
    manifest_list: String,
}

#[derive(Debug)]
pub(super) enum PublishStep {
    UpToDate,
    /// No commit can continue the catalog's history, as after a move of the store. The table is registered again.
    Replace,
    Commit {
        request: Value,
        /// The manifest lists of the catalog's current snapshot before and after the commit.
        manifest_lists: Vec<String>,
        /// Whether snapshots have expired before the catalog got them.
        skips_snapshots: bool,
        /// Whether the copy then equals the table.
        is_last: bool,
    },
}

/// The copy's properties. The catalog keeps few metadata files, and engines delete no files.
fn properties() -> Value {
    json!({
        "gc.enabled": "false",
        "write.metadata.delete-after-commit.enabled": "true",
        "write.metadata.previous-versions-max": "10",
    })
}

/// The metadata file to register. It lacks the writer's properties, which would become outdated and may quote a record.
///
/// With `names_folder`, the catalog keeps its files apart from those among which engines look for the newest version.
pub(super) fn first_metadata(
    table: &TableMetadata,
    names_folder: bool,
) -> Result<Vec<u8>, serde_json::Error> {
    let mut metadata: Value = serde_json::from_slice(&table.to_json())?;
    metadata["properties"] = properties();
    if names_folder {
        metadata["properties"][FOLDER_PROPERTY] = format!("{}/{FOLDER}", table.location).into();
    }
    serde_json::to_vec(&metadata)
}

/// Compares parts of two schemas. A catalog may add comments, and writes `decimal(9,2)` with or without a space.
fn is_same(ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Value::Object(ours), _) => ours.iter().all(|(name, ours)| is_same(ours, &theirs[name])),
        (Value::Array(ours), Value::Array(theirs)) => {
            ours.len() == theirs.len()
                && ours
                    .iter()
                    .zip(theirs)
                    .all(|(ours, theirs)| is_same(ours, theirs))
        }
        (Value::String(ours), Value::String(theirs)) => ours.replace(' ', "") == theirs.replace(' ', ""),
        _ => ours == theirs,
    }
}

fn id_of(schema: &Value) -> i64 {
    schema["schema-id"].as_i64().unwrap_or(0)
}

/// Returns the id of `schema` among a catalog's `schemas`, and adds it if necessary.
///
/// A catalog reuses the id of an equal schema, or else assigns the next one. Manifests have the writer's ids, and ClickHouse
/// fails if one id has two meanings, so a placeholder takes each id that the writer has skipped.
fn find_or_add(schemas: &mut Vec<Value>, schema: &Value) -> i64 {
    let equal = schemas
        .iter()
        .filter(|known| is_same(&schema["fields"], &known["fields"]));
    if let Some(id) = equal.map(id_of).max() {
        return id;
    }
    let next = schemas.iter().map(id_of).fold(0, i64::max).saturating_add(1);
    let id = next.max(id_of(schema));
    for skipped in next..id {
        let mut field = schema["fields"][0].clone();
        field["doc"] = format!("Schema {skipped} is unused.").into();
        schemas.push(json!({"type": "struct", "schema-id": skipped, "fields": [field]}));
    }
    schemas.push(json!({"type": "struct", "schema-id": id, "fields": schema["fields"]}));
    id
}

/// Plans the next step for two versions of one table. `sequence` is that of the pointer to `ours`.
pub(super) fn next_step(
    ours: &TableMetadata,
    sequence: u64,
    theirs: &CatalogTable,
) -> Result<PublishStep, String> {
    let mut known = BTreeMap::new();
    for snapshot in &theirs.snapshots {
        // This also keeps a deposed writer from undoing its successor's commits.
        if FileName::parse(&snapshot.manifest_list).is_none_or(|name| name.sequence > sequence) {
            return Err(format!(
                "another writer has added snapshot {} in the catalog. Turn off the catalog's table maintenance and other \
                 writers, then drop the table there without purging its files",
                snapshot.snapshot_id
            ));
        }
        known.insert(snapshot.snapshot_id, &snapshot.manifest_list);
    }
    let newer = ours
        .snapshots
        .iter()
        .filter(|snapshot| snapshot.sequence_number > theirs.last_sequence_number);
    let added: Vec<_> = newer.take(ADDED_SNAPSHOTS).collect();
    let unchanged = ours
        .snapshots
        .last()
        .filter(|current| known.contains_key(&current.id));
    let has_moved = known.values().any(|list| !list.starts_with(&ours.location));
    let Some(head) = added.last().copied().or(unchanged).filter(|_| !has_moved) else {
        return Ok(PublishStep::Replace);
    };

    let (mut schemas, mut ids, mut current_schema) = (theirs.schemas.clone(), BTreeMap::new(), 0);
    for schema in &ours.schemas {
        current_schema = find_or_add(&mut schemas, schema);
        ids.insert(id_of(schema), current_schema);
    }
    let (mut updates, last_column_id) = (Vec::new(), ours.last_column_id.max(theirs.last_column_id));
    for schema in &schemas[theirs.schemas.len()..] {
        updates.push(json!({"action": "add-schema", "schema": schema, "last-column-id": last_column_id}));
    }
    if current_schema != theirs.current_schema_id {
        updates.push(json!({"action": "set-current-schema", "schema-id": current_schema}));
    }
    let earliest_ms = theirs.last_updated_ms.saturating_sub(CLOCK_TOLERANCE_MS);
    let mut skips_snapshots = false;
    for (index, snapshot) in added.into_iter().enumerate() {
        let mut copy = snapshot.clone();
        // Lakekeeper answers an unknown parent with the status of a conflict, which would be retried without end.
        if index == 0 && copy.parent_id.take_if(|id| !known.contains_key(id)).is_some() {
            skips_snapshots = true;
        }
        let mut copy = json!(copy);
        copy["schema-id"] = json!(ids.get(&i64::from(snapshot.schema_id)));
        copy["timestamp-ms"] = snapshot.timestamp_ms.max(earliest_ms).into();
        updates.push(json!({"action": "add-snapshot", "snapshot": copy}));
    }
    if theirs.current_snapshot_id != Some(head.id) {
        updates.push(json!({"action": "set-snapshot-ref", "ref-name": "main", "type": "branch", "snapshot-id": head.id}));
    }
    let kept: BTreeSet<_> = ours.snapshots.iter().map(|snapshot| snapshot.id).collect();
    let mut is_last = ours.snapshots.last() == Some(head);
    for id in known.keys().filter(|id| !kept.contains(*id)) {
        if Some(*id) == theirs.current_snapshot_id {
            // Nessie rejects every removal. It lists only the current snapshot, so the next step will not find this one.
            is_last = false;
        } else {
            // Older catalogs accept only one id in each update.
            updates.push(json!({"action": "remove-snapshots", "snapshot-ids": [id]}));
        }
    }
    if updates.is_empty() {
        return Ok(PublishStep::UpToDate);
    }
    // An operator may have registered the table without them.
    updates.push(json!({"action": "set-properties", "updates": properties()}));
    let before = theirs.current_list();
    let requirements = json!([
        {"type": "assert-table-uuid", "uuid": ours.table_uuid},
        {"type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": before.and(theirs.current_snapshot_id)},
        {"type": "assert-current-schema-id", "current-schema-id": theirs.current_schema_id},
    ]);
    let lists = before.into_iter().chain([head.manifest_list.as_str()]);
    Ok(PublishStep::Commit {
        request: json!({"requirements": requirements, "updates": updates}),
        manifest_lists: lists.map(str::to_owned).collect(),
        skips_snapshots,
        is_last,
    })
}
