//! Exports metrics on the number of transactional ids that this broker coordinates and the age of their transactions.

use std::time::Duration;

use coordinator::transaction::{TransactionStats, TransactionStatus};
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::TransactionCoordinator;
use crate::control_plane::clock::ClusterClock;
use crate::metric_names;

/// The interval at which the transaction coordinator's metrics are updated.
const INTERVAL: Duration = Duration::from_secs(10);

/// Periodically updates the transaction coordinator's metrics, until `stop` is cancelled.
pub async fn measure_transactions(
    transactions: TransactionCoordinator,
    clock: ClusterClock,
    stop: CancellationToken,
) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = ticks.tick() => report(&transactions.counts().await, clock.stamp_ms()),
        }
    }
}

fn report(shards: &[TransactionStats], now_ms: i64) {
    // Set every state, so that one without ids drops to zero.
    for status in TransactionStatus::ALL {
        let count: usize = shards.iter().filter_map(|counts| counts.ids.get(&status)).sum();
        metrics::gauge!(metric_names::TRANSACTIONAL_IDS, "state" => status.name()).set(count as f64);
    }
    let oldest = shards.iter().filter_map(|counts| counts.oldest_open_ms).min();
    let age_ms = oldest.map_or(0, |begun_ms| now_ms.saturating_sub(begun_ms).max(0));
    metrics::gauge!(metric_names::OLDEST_COORDINATED_TRANSACTION).set(age_ms as f64 / 1000.0);
}

#[cfg(test)]
mod tests {
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;

    #[test]
    fn the_oldest_transaction_age_covers_all_shards() {
        let recorder = PrometheusBuilder::new().build_recorder();
        let page = recorder.handle();
        let counts = |count, oldest_open_ms| TransactionStats {
            ids: [(TransactionStatus::Ongoing, count)].into(),
            oldest_open_ms,
        };
        let shards = [counts(2, Some(7_000)), counts(1, Some(5_500)), counts(0, None)];
        metrics::with_local_recorder(&recorder, || report(&shards, 10_000));
        let shown = page.render();
        assert!(
            shown.contains("ottla_transaction_oldest_open_seconds 4.5\n"),
            "{shown}"
        );
        assert!(
            shown.contains("ottla_transactional_ids{state=\"Ongoing\"} 3\n"),
            "{shown}"
        );
        assert!(
            shown.contains("ottla_transactional_ids{state=\"Empty\"} 0\n"),
            "{shown}"
        );
    }
}
