//! Exports the stray replicas in this broker's log directories as metrics. They use disk space that is not accounted
//! for, and only an operator can decide whether they are still needed.

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use protocol::PartitionIndex;
use replication::ReplicaManager;
use storage::StrayLog;
use tokio_util::sync::CancellationToken;

use crate::metric_names;
use server::http::{RemovableMetricSeries, label_value};

/// How often the metrics for stray replicas are refreshed.
const INTERVAL: Duration = Duration::from_secs(5);

/// Refreshes `shown` with the current stray replicas until `stop` is cancelled.
pub async fn show(replicas: Arc<ReplicaManager>, shown: RemovableMetricSeries, stop: CancellationToken) {
    let mut clock = tokio::time::interval(INTERVAL);
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = clock.tick() => shown.show(&render(&replicas.strays(&replicas.image()))),
        }
    }
}

/// Renders one series per stray directory in Prometheus' text format, or an empty string if there are none.
fn render(aside: &[StrayLog]) -> String {
    if aside.is_empty() {
        return String::new();
    }
    let (name, help) = (metric_names::STRAY_BYTES, metric_names::STRAY_BYTES_HELP);
    let mut text = format!("# HELP {name} {help}\n# TYPE {name} gauge\n");
    for log in aside {
        let path = log.path.display().to_string();
        let topic = log.topic.as_ref().map(ToString::to_string).unwrap_or_default();
        // Writing to a string does not fail.
        let _ = writeln!(
            text,
            r#"{name}{{path="{}",topic="{}",partition="{}",reason="{}"}} {}"#,
            label_value(&path),
            label_value(&topic),
            log.partition.map_or(-1, PartitionIndex::get),
            log.reason.code(),
            log.bytes,
        );
    }
    text.push('\n');
    text
}
