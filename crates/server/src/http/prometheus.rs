//! The content of `/metrics`: the metrics recorder's series, and series that can disappear with their topics or groups.

use std::{
    borrow::Cow,
    fmt::Write,
    sync::Arc,
    time::{Duration, Instant},
};

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle, PrometheusRecorder};
use parking_lot::{Mutex, RwLock};
use tokio_util::sync::CancellationToken;

use super::kafka_names::KafkaNames;
use crate::metric_names::NAMES_WITHHELD;

/// The bucket bounds of all `_seconds` histograms, from an fsync on an idle disk to a request timeout.
const SECONDS: [f64; 18] = [
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0,
    10.0, 30.0, 60.0,
];
/// How often recorded samples are folded into their histograms; until then each takes memory.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(5);

/// Builds the Prometheus metrics recorder. The binary installs it once, before any metric is recorded.
pub fn recorder() -> PrometheusRecorder {
    super::process::record_start_time();
    PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix(String::from("_seconds")), &SECONDS)
        .expect("the bucket list is not empty")
        .build_recorder()
}

/// Renders the `/metrics` page from the metrics recorder and any additional collectors. Clones share the metrics.
#[derive(Clone, Debug)]
pub struct MetricsPage {
    recorder: PrometheusHandle,
    collectors: Vec<Arc<dyn MetricsCollector>>,
    kafka_names: Option<Arc<Mutex<KafkaNames>>>,
}

/// A source of metric series whose labels contain topic or group names, called at each scrape. Such series must not go
/// to the global recorder, because every caller may read its series.
pub trait MetricsCollector: std::fmt::Debug + Send + Sync + 'static {
    /// Returns complete metric families in Prometheus' text format, ending with a newline.
    fn collect(&self) -> String;
}

/// Metric series that can disappear again, in Prometheus' text format. They bypass the recorder, which never removes a
/// series. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct RemovableMetricSeries(Arc<RwLock<Arc<str>>>);

impl From<PrometheusHandle> for MetricsPage {
    fn from(recorder: PrometheusHandle) -> Self {
        Self {
            recorder,
            collectors: Vec::new(),
            kafka_names: None,
        }
    }
}

impl MetricsPage {
    /// Adds a collector, whose series follow the existing ones.
    pub fn with(mut self, collector: impl MetricsCollector) -> Self {
        self.collectors.push(Arc::new(collector));
        self
    }

    /// Sets whether series also appear under the names that the Prometheus JMX exporter gives to Kafka's metrics.
    pub fn with_kafka_names(mut self, is_enabled: bool) -> Self {
        self.kafka_names = is_enabled.then(Arc::default);
        self
    }

    /// Whether collectors should add Kafka's series too.
    pub fn has_kafka_names(&self) -> bool {
        self.kafka_names.is_some()
    }

    /// Renders the page in Prometheus' text format. The collectors' series, which name topics and groups, are included
    /// only if `with_names` is true.
    pub(super) fn scrape(&self, with_names: bool) -> String {
        let mut page = self.render(with_names) + &super::process::render();
        if let Some(kafka_names) = &self.kafka_names {
            let translated = kafka_names.lock().translate(&page, Instant::now());
            page.push_str(&translated);
        }
        page
    }

    /// Renders the series of the recorder and the collectors.
    fn render(&self, with_names: bool) -> String {
        let mut page = self.recorder.render();
        if self.collectors.is_empty() {
            return page;
        }
        // Writing to a string does not fail.
        let _ = write!(
            page,
            "# HELP {NAMES_WITHHELD} 1 if series that name topics and groups are omitted; they need Describe on the cluster, \
             or ottla.metrics.names.public=true\n# TYPE {NAMES_WITHHELD} gauge\n{NAMES_WITHHELD} {}\n\n",
            u8::from(!with_names)
        );
        for collector in self.collectors.iter().filter(|_| with_names) {
            page.push_str(&collector.collect());
        }
        page
    }
}

impl RemovableMetricSeries {
    /// Replaces the series. `families` must be complete metric families and end with a newline.
    pub fn show(&self, families: &str) {
        *self.0.write() = Arc::from(families);
    }

    /// The current series.
    pub fn text(&self) -> Arc<str> {
        Arc::clone(&self.0.read())
    }
}

impl MetricsCollector for RemovableMetricSeries {
    fn collect(&self) -> String {
        self.text().to_string()
    }
}

/// Escapes a label value. Group ids and paths can contain any character.
pub fn label_value(value: &str) -> Cow<'_, str> {
    if !value.contains(['\\', '"', '\n']) {
        return Cow::Borrowed(value);
    }
    let escaped = value.replace('\\', r"\\").replace('"', "\\\"");
    Cow::Owned(escaped.replace('\n', r"\n"))
}

/// Folds samples into histograms until `stop`, so that memory stays bounded even without scrapes.
pub async fn run_maintenance(metrics: MetricsPage, stop: CancellationToken) {
    let mut ticks = tokio::time::interval(MAINTENANCE_INTERVAL);
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = ticks.tick() => metrics.recorder.run_upkeep(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removable_series_follow_the_recorded_ones() {
        let recorder = recorder();
        metrics::with_local_recorder(&recorder, || metrics::counter!("recorded_total").increment(3));
        let passing = RemovableMetricSeries::default();
        let page = MetricsPage::from(recorder.handle()).with(passing.clone());
        let recorded = page.render(true);
        assert!(recorded.contains("recorded_total 3"), "{recorded}");
        let family = "# TYPE passing gauge\npassing 1\n\n";
        passing.show(family);
        assert_eq!(page.render(true), format!("{recorded}{family}"));
        let withheld = page.render(false);
        assert!(!withheld.contains("passing") && withheld.contains("recorded_total 3"));
        assert!(withheld.contains("\nottla_metrics_names_withheld 1\n"));
        passing.show("");
        assert_eq!(page.render(true), recorded);
    }
}
