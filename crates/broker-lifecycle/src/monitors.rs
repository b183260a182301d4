//! Background tasks that connect the monitoring modules to a running broker.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use broker::context::BrokerContext;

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
