//! The metadata file, which describes one version of a table.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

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
    /// The `operation`, and Iceberg's usual counts.
    pub summary: BTreeMap<String, String>,
}

impl Snapshot {
    /// A count of the summary, such as `total-records`.
    pub(crate) fn count(&self, name: &str) -> i64 {
        self.summary
            .get(name)
            .and_then(|count| count.parse().ok())
            .unwrap_or(0)
    }
}

impl TableMetadata {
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
        }
        let current = self.snapshots.last().map(|snapshot| snapshot.id);
        let log = self.snapshots.iter();
        let log =
            log.map(|snapshot| json!({"snapshot-id": snapshot.id, "timestamp-ms": snapshot.timestamp_ms}));
        let derived = json!({
            "format-version": 2,
            "current-schema-id": self.schemas.last().map(|schema| &schema["schema-id"]),
            "partition-specs": [{"spec-id": 0, "fields": []}],
            "default-spec-id": 0,
            "last-partition-id": 999,
            "sort-orders": [{"order-id": 0, "fields": []}],
            "default-sort-order-id": 0,
            "current-snapshot-id": current,
            "refs": {"main": {"snapshot-id": current, "type": "branch"}},
            "snapshot-log": log.collect::<Vec<_>>(),
            "metadata-log": [],
        });
        serde_json::to_vec(&Whole {
            derived,
            stored: self,
        })
        .expect("every key is a string")
    }
}
