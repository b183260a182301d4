//! The content of `/metrics`: the metrics recorder's series, and series that can disappear with their topics or groups.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle, PrometheusRecorder};
use parking_lot::{Mutex, RwLock};
use tokio_util::sync::CancellationToken;

use super::kafka_names::KafkaNames;
use super::series::{MetricFamily, RenderedSeries, SeriesBudget, SeriesKind};
use crate::metric_names::{NAMES_WITHHELD, SERIES_OMITTED};

/// The bucket bounds of all `_seconds` histograms, from an fsync on an idle disk to a request timeout.
const SECONDS: [f64; 18] = [
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0,
    10.0, 30.0, 60.0,
];
/// How often recorded samples are folded into their histograms; until then each takes memory.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(5);

const WITHHELD: MetricFamily = MetricFamily::gauge(
    NAMES_WITHHELD,
    "1 if series that name topics and groups are omitted; they need Describe on the cluster, or ottla.metrics.names.public=true",
);
const OMITTED: MetricFamily = MetricFamily::gauge(
    SERIES_OMITTED,
    "Series that exceed their share of ottla.metrics.max.bytes",
);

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
    max_bytes: usize,
}

/// A source of metric series whose labels contain topic or group names, called at each scrape. Such series must not go
/// to the global recorder, because every caller may read its series.
pub trait MetricsCollector: std::fmt::Debug + Send + Sync + 'static {
    /// Returns the current series. Unless their number is fixed, they come from a [`BoundedSeries`](super::BoundedSeries).
    fn collect(&self) -> RenderedSeries;
}

/// Metric series that can disappear again, in Prometheus' text format. They bypass the recorder, which never removes a
/// series. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct RemovableMetricSeries(Arc<RwLock<RenderedSeries>>);

impl From<PrometheusHandle> for MetricsPage {
    fn from(recorder: PrometheusHandle) -> Self {
        Self {
            recorder,
            collectors: Vec::new(),
            kafka_names: None,
            max_bytes: usize::MAX,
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

    /// Sets `ottla.metrics.max.bytes`.
    pub fn with_max_bytes(mut self, max_bytes: usize) -> Self {
        self.max_bytes = max_bytes;
        self
    }

    /// The share of the page that one kind of series may fill.
    pub fn budget(&self, kind: SeriesKind) -> SeriesBudget {
        kind.budget(self.max_bytes)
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
        WITHHELD.write(&mut page, [("", u8::from(!with_names))]);
        let mut omissions = Vec::new();
        for collector in self.collectors.iter().filter(|_| with_names) {
            let series = collector.collect();
            page.push_str(&series.text);
            if let Some((kind, count)) = series.omitted {
                omissions.push((format!(r#"{{kind="{}"}}"#, kind.name()), count));
            }
        }
        if !omissions.is_empty() {
            OMITTED.write(&mut page, omissions);
        }
        page
    }
}

impl RemovableMetricSeries {
    /// Replaces the series.
    pub fn show(&self, series: RenderedSeries) {
        *self.0.write() = series;
    }
}

impl MetricsCollector for RemovableMetricSeries {
    fn collect(&self) -> RenderedSeries {
        self.0.read().clone()
    }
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
        passing.show(family.to_owned().into());
        assert_eq!(page.render(true), format!("{recorded}{family}"));
        let withheld = page.render(false);
        assert!(!withheld.contains("passing") && withheld.contains("recorded_total 3"));
        assert!(withheld.contains("\nottla_metrics_names_withheld 1\n"));
        passing.show(RenderedSeries::default());
        assert_eq!(page.render(true), recorded);
        passing.show(RenderedSeries {
            omitted: Some((SeriesKind::Groups, 7)),
            ..RenderedSeries::default()
        });
        assert!(
            page.render(true)
                .contains("\nottla_metrics_series_omitted{kind=\"groups\"} 7\n")
        );
    }
}
