//! Read-only views for DescribeTransactions, ListTransactions and metrics.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{ErrorCode, ProducerId};

use super::{
    ProducerIdAndEpoch, TransactionPartitions, TransactionReply, TransactionShard, TransactionStatus,
    TransactionalId,
};
use crate::group::TopicPattern;
use crate::runtime::EventTime;

/// The description of one transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionView {
    /// The transactional id.
    pub transactional_id: TransactionalId,
    /// The transaction's state.
    pub status: TransactionStatus,
    /// The current producer id and epoch.
    pub producer: ProducerIdAndEpoch,
    /// The transaction timeout, in milliseconds.
    pub timeout_ms: i32,
    /// When the transaction began, in ms since 1970.
    pub started_ms: Option<i64>,
    /// The partitions in which the transaction is open. For an ending transaction, these are the partitions without a
    /// marker.
    pub partitions: TransactionPartitions,
}

/// One entry of a ListTransactions response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedTransaction {
    /// The transactional id.
    pub transactional_id: TransactionalId,
    /// The producer id.
    pub producer_id: ProducerId,
    /// The transaction's state.
    pub status: TransactionStatus,
    /// The age in milliseconds and the partitions of a transaction that has not completed.
    pub open: Option<(u64, TransactionPartitions)>,
}

/// The filters of a ListTransactions request. An id must match all filters that are set.
#[derive(Clone, Debug, Default)]
pub struct ListFilter {
    /// The states to match, or `None` for any state. The set is empty if the client named only unknown states.
    pub statuses: Option<BTreeSet<TransactionStatus>>,
    /// The producer ids to match. An empty set matches any id.
    pub producer_ids: BTreeSet<ProducerId>,
    /// Matches transactions that started more than this many milliseconds ago. As in Kafka, ids that never started a
    /// transaction also match.
    pub longer_than_ms: Option<i64>,
    /// A pattern that must match the whole transactional id.
    pub pattern: Option<TopicPattern>,
}

/// Statistics about a shard's transactional ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionStats {
    /// The number of ids in each state.
    pub ids: BTreeMap<TransactionStatus, usize>,
    /// The start time of the oldest transaction that is still open in any partition, in milliseconds since 1970.
    /// `read_committed` consumers wait for it.
    pub oldest_open_ms: Option<i64>,
}

impl TransactionShard {
    pub(super) fn describe(&self, id: &TransactionalId) -> Result<TransactionReply, ErrorCode> {
        let known = self
            .transactions
            .get(id)
            .ok_or(ErrorCode::TransactionalIdNotFound)?;
        let pending_markers = self
            .pending_markers
            .get(id)
            .map(|pending_markers| &pending_markers.partitions);
        Ok(TransactionReply::Described(TransactionView {
            transactional_id: id.clone(),
            status: known.status,
            producer: known.producer,
            timeout_ms: known.timeout_ms,
            started_ms: known.started_ms,
            partitions: pending_markers.unwrap_or(&known.partitions).clone(),
        }))
    }

    pub(super) fn list(&self, filter: &ListFilter, now: EventTime) -> Vec<ListedTransaction> {
        let passes = |id: &TransactionalId, known: &super::TransactionMetadata| {
            let is_longer = |than: i64| {
                known
                    .started_ms
                    .is_none_or(|started_ms| now.wall_ms.saturating_sub(started_ms) > than)
            };
            filter
                .statuses
                .as_ref()
                .is_none_or(|statuses| statuses.contains(&known.status))
                && (filter.producer_ids.is_empty() || filter.producer_ids.contains(&known.producer.id))
                && filter.longer_than_ms.is_none_or(is_longer)
                && filter
                    .pattern
                    .as_ref()
                    .is_none_or(|pattern| pattern.matches(id.as_str()))
        };
        let listed = self.transactions.iter().filter(|(id, known)| passes(id, known));
        listed
            .map(|(id, known)| ListedTransaction {
                transactional_id: id.clone(),
                producer_id: known.producer.id,
                status: known.status,
                open: known
                    .started_ms
                    .filter(|_| known.status == TransactionStatus::Ongoing || known.status.ending().is_some())
                    .map(|started_ms| now.wall_ms.saturating_sub(started_ms).max(0).unsigned_abs())
                    .map(|age_ms| (age_ms, known.partitions.clone())),
            })
            .collect()
    }

    /// Returns the shard's statistics, for metrics.
    pub fn counts(&self) -> TransactionStats {
        TransactionStats {
            ids: self.ids_by_status.clone(),
            oldest_open_ms: self.oldest_open_ms(),
        }
    }

    fn oldest_open_ms(&self) -> Option<i64> {
        let open = self.open.keys().chain(self.pending_markers.keys());
        open.filter_map(|id| self.transactions.get(id)?.started_ms).min()
    }
}
