//! Finds hanging transactions: those with records in a partition but no marker, and no coordinator that will write one.
//!
//! A coordinator registers a partition before its first record and removes it after its marker. A transaction that is
//! open, then unknown to every coordinator, and then still open will therefore never end. Its age is used only to avoid
//! querying coordinators about every ongoing transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::grpc::v1::{
    FindHangingTransactionsRequest, FindHangingTransactionsResponse, HangingTransaction,
    ListTransactionsRequest,
};

use super::{MetadataFreshnessCheckMethod, REQUEST_TIMEOUT, TransactionAdmin};
use crate::service::{ForwardingPolicy, fan_out};

/// How long a transaction may stay open beyond `transaction.max.timeout.ms` before it is checked for hanging.
/// Coordinators check timeouts only periodically, and writing markers takes time.
const GRACE: Duration = Duration::from_secs(300);

/// A transaction in a partition: topic, partition, producer id.
type PartitionTransactionKey = (String, i32, i64);

/// Maps each open transaction (topic, partition and producer id) to the transactional id that owns it.
type TransactionalIdsByOpenTransaction = BTreeMap<PartitionTransactionKey, String>;

/// The open transactions that partition leaders reported.
#[derive(Debug, Default)]
pub(super) struct ReportedOpenTransactions {
    pub(super) transactions: Vec<HangingTransaction>,
    /// The brokers that could not be queried, with the reasons.
    pub(super) unavailable: Vec<String>,
}

impl TransactionAdmin<'_> {
    /// Finds hanging transactions. With [`ForwardingPolicy::LocalOnly`], returns the open transactions in partitions that
    /// this broker leads, without checking with coordinators.
    pub(crate) async fn find_hanging(
        self,
        request: FindHangingTransactionsRequest,
        forwarding: ForwardingPolicy,
    ) -> FindHangingTransactionsResponse {
        if forwarding == ForwardingPolicy::LocalOnly {
            return FindHangingTransactionsResponse {
                transactions: self.open_here(&request),
                unavailable: Vec::new(),
            };
        }
        let mut open = self.open_everywhere(&request).await;
        if let Err(unavailable) = self.retain_unknown_to_coordinators(&mut open.transactions).await {
            open.transactions.clear();
            open.unavailable.extend(unavailable);
        }
        if !open.transactions.is_empty() {
            let now = self.open_everywhere(&request).await.transactions;
            keep_open(&mut open.transactions, &now);
        }
        FindHangingTransactionsResponse {
            transactions: open.transactions,
            unavailable: open.unavailable,
        }
    }

    /// The hanging transactions in partitions that this broker leads. Empty if a coordinator is unavailable.
    pub(crate) async fn hanging_here(self) -> Vec<HangingTransaction> {
        let request = FindHangingTransactionsRequest::default();
        let mut open = self.open_here(&request);
        if let Err(unavailable) = self.retain_unknown_to_coordinators(&mut open).await {
            tracing::debug!(?unavailable, "cannot determine which transactions are hanging");
            return Vec::new();
        }
        keep_open(&mut open, &self.open_here(&request));
        open
    }

    /// Removes the transactions that a coordinator knows.
    async fn retain_unknown_to_coordinators(
        self,
        open: &mut Vec<HangingTransaction>,
    ) -> Result<(), Vec<String>> {
        if !open.is_empty() {
            let known = self.known_to_coordinators(open).await?;
            open.retain(|open| !known.contains_key(&in_partition(open)));
        }
        Ok(())
    }

    /// The default age from which an open transaction is checked for hanging: the maximum transaction timeout plus a
    /// grace period.
    pub(crate) fn longest_transaction(self) -> Duration {
        self.0.config.transactions.max_timeout + GRACE
    }

    /// The open transactions in partitions that this broker leads.
    pub(crate) fn open_here(self, request: &FindHangingTransactionsRequest) -> Vec<HangingTransaction> {
        let image = self.0.images.current();
        let longest = self.longest_transaction();
        let least = request.min_open_ms.map_or(longest, Duration::from_millis);
        let mut found = Vec::new();
        for partition in self.0.replicas.partitions() {
            let tp = partition.tp();
            let Some(topic) = image.topics.get(&tp.topic_id) else {
                continue;
            };
            if !request.topic.is_empty() && topic.name.as_str() != request.topic {
                continue;
            }
            // A mirror's transactions belong to the source's coordinators, which this cluster cannot ask.
            if image.mirrors.unpromoted(tp.topic_id).is_some() {
                continue;
            }
            // This fails on followers, which are skipped.
            let open = partition.open_transactions().unwrap_or_default();
            let open = open.into_iter().filter(|open| open.open_for >= least);
            found.extend(open.map(|open| HangingTransaction {
                topic: topic.name.to_string(),
                partition: tp.partition.get(),
                leader: self.0.config.node_id.get(),
                first_offset: open.first_offset.get(),
                producer_id: open.producer_id.get(),
                producer_epoch: open.epoch.0.into(),
                last_timestamp_ms: open.last_timestamp,
                open_ms: u64::try_from(open.open_for.as_millis()).unwrap_or(u64::MAX),
            }));
        }
        found
    }

    /// The open transactions in all partitions of the cluster.
    pub(super) async fn open_everywhere(
        self,
        request: &FindHangingTransactionsRequest,
    ) -> ReportedOpenTransactions {
        let image = self.0.images.current();
        let brokers = image.live_brokers().map(|broker| broker.id);
        let responses = fan_out(brokers, None, |id| async move {
            if id == self.0.config.node_id {
                return Ok(self.open_here(request));
            }
            let mut peer = self.0.peers.admin(id, REQUEST_TIMEOUT).await?;
            let found = peer.find_hanging_transactions(request.clone()).await?;
            Ok(found.into_inner().transactions)
        });
        let mut open = ReportedOpenTransactions::default();
        for (id, response) in responses.await {
            match response {
                Ok(transactions) => open.transactions.extend(transactions),
                Err(error) => open.unavailable.push(format!("broker {id}: {error}")),
            }
        }
        open.transactions.sort_by(|a, b| {
            let key = |open: &HangingTransaction| (open.partition, open.first_offset);
            a.topic.cmp(&b.topic).then_with(|| key(a).cmp(&key(b)))
        });
        open
    }

    /// Finds which of these transactions a coordinator knows. Fails if any coordinator is unavailable, because it might
    /// know any of them.
    pub(super) async fn known_to_coordinators(
        self,
        open: &[HangingTransaction],
    ) -> Result<TransactionalIdsByOpenTransaction, Vec<String>> {
        let mut producer_ids: Vec<i64> = open.iter().map(|open| open.producer_id).collect();
        producer_ids.sort_unstable();
        producer_ids.dedup();
        let request = ListTransactionsRequest {
            states: Vec::new(),
            producer_ids,
        };
        let listed = self
            .list(
                request,
                ForwardingPolicy::Cluster,
                MetadataFreshnessCheckMethod::Controller,
            )
            .await;
        let listed = listed.map_err(|error| vec![error.to_string()])?;
        if !listed.unavailable.is_empty() {
            return Err(listed.unavailable);
        }
        let mut known = TransactionalIdsByOpenTransaction::new();
        for listed in listed.transactions {
            let id = listed.transactional_id;
            let described = self.describe(&id, ForwardingPolicy::Cluster).await;
            if let Some(error) = described.error.filter(|error| error.code != 0) {
                return Err(vec![format!("transactional id {id}: {}", error.message)]);
            }
            for topic in described.partitions {
                for partition in topic.partitions {
                    let place = (topic.topic.clone(), partition, described.producer_id);
                    known.insert(place, id.clone());
                }
            }
        }
        Ok(known)
    }
}

pub(super) fn in_partition(open: &HangingTransaction) -> PartitionTransactionKey {
    (open.topic.clone(), open.partition, open.producer_id)
}

/// Removes the transactions that are no longer open. The first offset distinguishes a producer's successive
/// transactions.
fn keep_open(then: &mut Vec<HangingTransaction>, now: &[HangingTransaction]) {
    let now: BTreeSet<_> = now
        .iter()
        .map(|open| (in_partition(open), open.first_offset))
        .collect();
    then.retain(|open| now.contains(&(in_partition(open), open.first_offset)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_that_ended_during_the_check_is_not_hanging() {
        let open = |partition, producer_id, first_offset| HangingTransaction {
            topic: "t".to_owned(),
            partition,
            producer_id,
            first_offset,
            ..HangingTransaction::default()
        };
        let mut then = vec![open(0, 1, 5), open(1, 1, 5), open(2, 2, 9)];
        keep_open(&mut then, &[open(0, 1, 5), open(1, 1, 8)]);
        assert_eq!(then, [open(0, 1, 5)]);
    }
}
