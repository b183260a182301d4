//! A snapshot's summary. A writer holds thousands, so it keeps numbers instead of Iceberg's map of strings.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, Serializer};

use super::{EntryStatus, ManifestEntry};

/// For each quantity, the names of what a snapshot adds, of what it removes, and of the total.
const NAMES: [[&str; 3]; 5] = [
    ["added-data-files", "deleted-data-files", "total-data-files"],
    ["added-records", "deleted-records", "total-records"],
    ["added-delete-files", "removed-delete-files", "total-delete-files"],
    [
        "added-position-deletes",
        "removed-position-deletes",
        "total-position-deletes",
    ],
    ["added-files-size", "removed-files-size", "total-files-size"],
];

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "BTreeMap<String, String>")]
pub(crate) struct Summary {
    pub(super) operation: String,
    counts: [[i64; 3]; NAMES.len()],
}

impl Summary {
    /// Summarizes a snapshot from the entries that it writes.
    pub(crate) fn new<'a>(
        operation: &str,
        parent: Option<&Self>,
        entries: impl Iterator<Item = &'a ManifestEntry>,
    ) -> Self {
        let before = parent.map_or_default(|parent| parent.counts);
        let mut counts = before.map(|[_, _, total]| [0, 0, total]);
        for ManifestEntry { status, file, .. } in entries {
            let sizes = match file.referenced_file() {
                None => [1, file.rows, 0, 0, file.bytes],
                Some(_) => [0, 0, 1, file.rows, file.bytes],
            };
            for ([added, removed, total], size) in counts.iter_mut().zip(sizes) {
                match status {
                    EntryStatus::Added => (*added, *total) = (*added + size, *total + size),
                    EntryStatus::Deleted => (*removed, *total) = (*removed + size, *total - size),
                    EntryStatus::Existing => {}
                }
            }
        }
        let operation = operation.to_owned();
        Self { operation, counts }
    }

    pub(super) fn counts(&self) -> impl Iterator<Item = (&'static str, i64)> {
        let names = NAMES.into_iter().flatten();
        names.zip(self.counts.into_iter().flatten())
    }
}

impl From<BTreeMap<String, String>> for Summary {
    fn from(map: BTreeMap<String, String>) -> Self {
        let count = |name: &str| map.get(name).and_then(|count| count.parse().ok()).unwrap_or(0);
        Self {
            operation: map.get("operation").cloned().unwrap_or_default(),
            counts: NAMES.map(|names| names.map(count)),
        }
    }
}

impl Serialize for Summary {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let counts = self.counts().chain([("total-equality-deletes", 0)]);
        let counts = counts.filter(|(name, count)| *count != 0 || name.starts_with("total"));
        let counts = counts.map(|(name, count)| (name, count.to_string()));
        serializer.collect_map(counts.chain([("operation", self.operation.clone())]))
    }
}
