//! The metadata file, which describes one version of a table.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Summary;
use crate::data::TIMESTAMP_COLUMN;

pub(crate) const LAYOUT_PROPERTY: &str = "ottla.layout";
/// The id and the name of the partition field.
pub(super) const DAY_FIELD: (i32, &str) = (1000, "kafka_timestamp_day");

/// Which rows a table has, and how its files are arranged. It is fixed when the table is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// All records, without partitions.
    Unpartitioned,
    /// All records, partitioned by the day of their timestamp.
    Daily,
    /// The last record of each key, without partitions and with position deletes.
    Latest,
}

impl Layout {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Unpartitioned => "unpartitioned",
            Self::Daily => "daily",
            Self::Latest => "latest",
        }
    }
}

/// The fields of a partition spec. Spec 0 has none, and spec 1 has the day.
pub(super) fn partition_fields(spec_id: i32) -> Value {
    let (id, name) = DAY_FIELD;
    match spec_id {
        0 => json!([]),
        _ => json!([{"field-id": id, "name": name, "source-id": TIMESTAMP_COLUMN, "transform": "day"}]),
    }
}

/// The fields of a metadata file that are not constant and do not follow from others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct TableMetadata {
    pub(crate) table_uuid: String,
    /// The URL of the table's directory.
    pub location: String,
    pub(crate) last_sequence_number: i64,
    pub(crate) last_updated_ms: i64,
    pub(crate) last_column_id: i32,
    /// The schemas of the snapshots. The last is the current one.
    pub(crate) schemas: Vec<Value>,
    /// The writer's own state, among others.
    pub properties: BTreeMap<String, String>,
    /// Oldest first. The last is the current one, and every committed version has one.
    pub snapshots: Vec<Snapshot>,
}

/// The table's files at one time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Snapshot {
    #[serde(rename = "snapshot-id")]
    pub(crate) id: i64,
    #[serde(rename = "parent-snapshot-id", skip_serializing_if = "Option::is_none")]
    pub(crate) parent_id: Option<i64>,
    pub(crate) sequence_number: i64,
    pub(crate) timestamp_ms: i64,
    /// The URL of the manifest list.
    pub manifest_list: String,
    pub(crate) schema_id: i32,
    pub(crate) summary: Summary,
}

impl Snapshot {
    /// A count of the summary, such as `total-records`.
    pub fn count(&self, name: &str) -> i64 {
        let found = self.summary.counts().find(|(known, _)| *known == name);
        found.map_or(0, |(_, count)| count)
    }

    /// `append`, `replace`, `overwrite` or `delete`.
    pub fn operation(&self) -> &str {
        &self.summary.operation
    }
}

impl TableMetadata {
    /// Returns `None` for a layout that this release does not know.
    pub(crate) fn layout(&self) -> Option<Layout> {
        let mut known = [Layout::Unpartitioned, Layout::Daily, Layout::Latest].into_iter();
        match self.properties.get(LAYOUT_PROPERTY) {
            Some(name) => known.find(|layout| layout.name() == name),
            None => Some(Layout::Unpartitioned),
        }
    }

    /// Reads a metadata file. Returns `None` if it is damaged.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let metadata: Self = serde_json::from_slice(bytes).ok()?;
        (!metadata.snapshots.is_empty() && !metadata.schemas.is_empty()).then_some(metadata)
    }

    pub(crate) fn to_json(&self) -> Vec<u8> {
        #[derive(Serialize)]
        struct Whole<'a> {
            #[serde(flatten)]
            derived: Value,
            #[serde(flatten)]
            stored: &'a TableMetadata,
            #[serde(rename = "snapshot-log")]
            log: Vec<BTreeMap<&'static str, i64>>,
        }
        let current = self.snapshots.last().map(|snapshot| snapshot.id);
        let log = self.snapshots.iter();
        let log = log.map(|snapshot| {
            [
                ("snapshot-id", snapshot.id),
                ("timestamp-ms", snapshot.timestamp_ms),
            ]
            .into()
        });
        let spec_id = i32::from(self.layout() == Some(Layout::Daily));
        let specs = (0..=spec_id).map(|id| json!({"spec-id": id, "fields": partition_fields(id)}));
        let derived = json!({
            "format-version": 2,
            "current-schema-id": self.schemas.last().map(|schema| &schema["schema-id"]),
            "partition-specs": specs.collect::<Vec<_>>(),
            "default-spec-id": spec_id,
            "last-partition-id": DAY_FIELD.0 - 1 + spec_id,
            "sort-orders": [{"order-id": 0, "fields": []}],
            "default-sort-order-id": 0,
            "current-snapshot-id": current,
            "refs": {"main": {"snapshot-id": current, "type": "branch"}},
            "metadata-log": [],
        });
        serde_json::to_vec(&Whole {
            derived,
            stored: self,
            log: log.collect(),
        })
        .expect("every key is a string")
    }
}
