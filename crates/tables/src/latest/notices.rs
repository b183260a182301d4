//! The pure rules by which a table of the latest rows reports that it may differ from what its producers mean.

use std::collections::BTreeSet;

use protocol::grpc::v1::TableNoticeKind as Kind;
use serde::{Deserialize, Serialize};

use super::pass::{KEY_SCHEMAS, PassKeys};
use crate::progress::Progress;

/// What such a table stores with its offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct KeyHistory {
    /// No tombstone that the table still needs had been compacted by this time.
    complete_ms: i64,
    /// The shortest `delete.retention.ms` seen since then. Raising it brings no tombstone back.
    delete_retention_ms: Option<i64>,
    partitions: usize,
    schemas: BTreeSet<u32>,
    /// When the last daily rewrite began, and the table's sequence number then.
    pub(super) rewrite_ms: i64,
    pub(super) rewrite_sequence: u64,
}

/// The circumstances of a pass.
pub(crate) struct PassFacts {
    /// When the writer asked for the partitions' ends.
    pub(crate) began_ms: i64,
    pub(crate) now_ms: i64,
    /// When this writer last found the table complete before. An idle table does not store that.
    pub(crate) complete_ms: Option<i64>,
    /// Whether the pass has found deleted or truncated records.
    pub(crate) has_new_differences: bool,
    /// Whether the table had no rows before.
    pub(crate) was_empty: bool,
    /// Whether the pass has reached the end of every partition.
    pub(crate) is_complete: bool,
    pub(crate) partitions: usize,
    pub(crate) delete_retention_ms: i64,
    /// The number of rows whose keys did not fit into the cache.
    pub(crate) uncached_rows: i64,
    pub(crate) cache_rows: usize,
}

/// Adds the notices of a pass to its progress.
pub(crate) fn report(progress: &mut Progress, keys: PassKeys, facts: PassFacts) {
    let mut history = std::mem::take(progress.key_history());
    progress.remove_notices(Kind::KeyLimit);
    let mut notice = |kind, reason: &str| progress.add_notice(kind, "", reason, facts.now_ms);
    if facts.was_empty {
        history = KeyHistory {
            complete_ms: facts.began_ms,
            partitions: facts.partitions,
            rewrite_ms: facts.began_ms,
            ..KeyHistory::default()
        };
    }
    history.complete_ms = history.complete_ms.max(facts.complete_ms.unwrap_or_default());
    let shortest_ms = facts
        .delete_retention_ms
        .min(history.delete_retention_ms.unwrap_or(i64::MAX));
    history.delete_retention_ms = Some(shortest_ms);
    if facts.has_new_differences && !facts.was_empty {
        notice(
            Kind::MissedTombstones,
            "records were deleted unread or truncated, so some keys may have outdated rows",
        );
    } else if keys.has_gaps && (facts.now_ms - history.complete_ms).max(0) >= shortest_ms {
        notice(
            Kind::MissedTombstones,
            "compaction may have removed tombstones before the table had read them, so deleted keys may have rows",
        );
    }
    if facts.is_complete {
        history.complete_ms = facts.began_ms;
        history.delete_retention_ms = Some(facts.delete_retention_ms);
    }
    if facts.partitions > history.partitions {
        let (from, to) = (history.partitions, facts.partitions);
        notice(
            Kind::PartitionsAdded,
            &format!(
                "the topic has grown from {from} to {to} partitions, so a key may have a row in two of them"
            ),
        );
        history.partitions = to;
    }
    for schema in keys.schemas {
        if history.schemas.len() < KEY_SCHEMAS && history.schemas.insert(schema) && history.schemas.len() > 1
        {
            notice(
                Kind::KeySchemaChanged,
                "its keys have several schemas, so a key may have a row for each",
            );
        }
    }
    if let Some((partition, offset)) = keys.without_key {
        notice(
            Kind::RecordsWithoutKey,
            &format!("records without a key get no row, such as offset {offset} of partition {partition}"),
        );
    }
    if facts.uncached_rows > 0 {
        let (rows, limit) = (facts.uncached_rows, facts.cache_rows);
        notice(
            Kind::KeyLimit,
            &format!(
                "each commit reads {rows} rows again, because its broker can cache the keys of only {limit} rows"
            ),
        );
    }
    *progress.key_history() = history;
}
