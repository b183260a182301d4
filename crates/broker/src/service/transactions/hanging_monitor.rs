//! Monitors open transactions in the partitions that this broker leads, for `/metrics` and the log. A hanging
//! transaction blocks `read_committed` consumers from all later records.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use protocol::grpc::v1::{FindHangingTransactionsRequest, HangingTransaction};
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use crate::context::BrokerContext;
use crate::metric_names;
use crate::service::TransactionAdmin;

/// The interval between checks for hanging transactions. Coordinators are queried only about transactions older than
/// the maximum timeout.
const INTERVAL: Duration = Duration::from_secs(30);

/// Periodically checks for hanging transactions and reports them, until `stop` is cancelled.
pub async fn watch(broker: Arc<BrokerContext>, stop: CancellationToken) {
    let mut clock = tokio::time::interval(INTERVAL);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let transactions = TransactionAdmin(&broker);
    let mut reported = BTreeSet::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = clock.tick() => {}
        }
        let everything = FindHangingTransactionsRequest {
            min_open_ms: Some(0),
            ..FindHangingTransactionsRequest::default()
        };
        let open = transactions.open_here(&everything);
        let oldest_ms = open.iter().map(|open| open.open_ms).max().unwrap_or(0);
        metrics::gauge!(metric_names::OLDEST_TRANSACTION).set(oldest_ms as f64 / 1000.0);
        let hanging = if Duration::from_millis(oldest_ms) < transactions.longest_transaction() {
            Vec::new()
        } else {
            transactions.hanging_here().await
        };
        metrics::gauge!(metric_names::HANGING_TRANSACTIONS).set(hanging.len() as f64);
        reported = notify(&hanging, &reported);
    }
}

/// Logs each hanging transaction once. Returns the current set, which the caller passes to the next call.
fn notify(
    hanging: &[HangingTransaction],
    reported: &BTreeSet<HangingTransactionKey>,
) -> BTreeSet<HangingTransactionKey> {
    for transaction in hanging.iter().filter(|open| !reported.contains(&key_of(open))) {
        let HangingTransaction {
            topic,
            partition,
            first_offset,
            ..
        } = transaction;
        tracing::warn!(
            %topic,
            partition,
            first_offset,
            producer_id = transaction.producer_id,
            "found a hanging transaction: no coordinator will complete it, and read_committed consumers cannot \
             read past it. Abort it with `ottla transactions abort --topic {topic} --partition {partition} \
             --start-offset {first_offset}`"
        );
    }
    hanging.iter().map(key_of).collect()
}

/// Identifies a hanging transaction by its topic, partition and first offset.
type HangingTransactionKey = (String, i32, i64);

fn key_of(open: &HangingTransaction) -> HangingTransactionKey {
    (open.topic.clone(), open.partition, open.first_offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hanging_transaction_is_logged_once_while_it_lasts() {
        let at = |first_offset| HangingTransaction {
            topic: "t".to_owned(),
            first_offset,
            ..HangingTransaction::default()
        };
        let reported = notify(&[at(1), at(2)], &BTreeSet::new());
        assert_eq!(reported.len(), 2);
        assert_eq!(
            notify(&[at(2)], &reported),
            BTreeSet::from([("t".to_owned(), 0, 2)])
        );
    }
}
