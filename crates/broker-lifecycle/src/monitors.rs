//! Background tasks that connect the monitoring modules to a running broker.

use std::sync::Arc;

use server::http::{RemovableMetricSeries, SeriesBudget};
use tokio_util::sync::CancellationToken;

use broker::context::BrokerContext;
use broker::monitoring::group_lag::{self, LagMeasurementDependencies};
use broker::service::{ForwardingPolicy, LeaderOffsetLookup, count_dead_letters, throttled_consumers};

/// Periodically measures the lag of the consumer groups that this broker coordinates, until `stop` is cancelled.
pub(super) async fn measure_lag(
    broker: Arc<BrokerContext>,
    series: RemovableMetricSeries,
    budget: SeriesBudget,
    with_kafka_names: bool,
    stop: CancellationToken,
) {
    let sources = LagMeasurementDependencies {
        config: &broker.config,
        groups: &broker.groups,
        clock: &broker.clock,
        images: &broker.images,
        history: &broker.lag_history,
        find_offsets: |queries| LeaderOffsetLookup(&broker).find_offsets(queries, ForwardingPolicy::Cluster),
        throttled_consumers: || throttled_consumers(&broker),
        count_dead_letters: |topics| count_dead_letters(&broker, topics),
    };
    group_lag::measure(sources, series, budget, with_kafka_names, stop).await;
}

/// Samples the size of each log directory until `stop`.
pub(super) async fn sample_disks(broker: Arc<BrokerContext>, stop: CancellationToken) {
    broker.diagnostics.sample_disks(stop).await;
}

/// Samples this broker's throughput and its groups' lag.
pub(super) async fn sample_activity(broker: Arc<BrokerContext>) {
    broker
        .activity
        .sample(&broker.replicas, &broker.lag_history, &broker.clock)
        .await;
}
