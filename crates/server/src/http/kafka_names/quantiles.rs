//! Estimates the quantiles of recent events from histograms that count all events since the start.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use super::Sample;

/// The quantiles of Kafka's histograms, as the JMX exporter's rules spell them.
const QUANTILES: [(&str, f64); 6] = [
    ("0.50", 0.5),
    ("0.75", 0.75),
    ("0.95", 0.95),
    ("0.98", 0.98),
    ("0.99", 0.99),
    ("0.999", 0.999),
];
/// The shortest time that an estimate covers, however many callers scrape the page.
const WINDOW: Duration = Duration::from_secs(60);

/// Each bucket's upper bound in seconds and its cumulative count, in ascending order.
type Buckets = Vec<(f64, f64)>;

/// Earlier readings of each histogram, by name and labels.
#[derive(Debug, Default)]
pub(super) struct RecentQuantiles(HashMap<(&'static str, String), Readings>);

#[derive(Debug)]
struct Readings {
    /// The events to leave out. It is empty at first.
    baseline: Buckets,
    /// The reading that becomes the baseline once it is [`WINDOW`] old.
    next: Buckets,
    next_read_at: Instant,
}

impl RecentQuantiles {
    /// Returns the labels and the milliseconds of each quantile, given the `_bucket` samples of the histogram `name`.
    pub(super) fn estimate(
        &mut self,
        name: &'static str,
        samples: &[Sample<'_>],
        now: Instant,
    ) -> Vec<(String, f64)> {
        let mut histograms = BTreeMap::<&str, Buckets>::new();
        for &(labels, count) in samples {
            // The recorder writes `le` last, so the other labels keep their trailing comma.
            if let Some((others, bound)) = labels.rsplit_once("le=")
                && let Ok(bound) = bound.trim_matches('"').parse::<f64>()
            {
                histograms.entry(others).or_default().push((bound, count));
            }
        }
        let mut series = Vec::new();
        for (labels, mut buckets) in histograms {
            let readings = self
                .0
                .entry((name, labels.to_owned()))
                .or_insert_with(|| Readings {
                    baseline: Vec::new(),
                    next: buckets.clone(),
                    next_read_at: now,
                });
            if now.saturating_duration_since(readings.next_read_at) >= WINDOW {
                readings.baseline = std::mem::replace(&mut readings.next, buckets.clone());
                readings.next_read_at = now;
            }
            for (bucket, earlier) in buckets.iter_mut().zip(&readings.baseline) {
                bucket.1 -= earlier.1;
            }
            for (text, share) in QUANTILES {
                series.push((
                    format!("{labels}quantile=\"{text}\""),
                    quantile(&buckets, share) * 1000.0,
                ));
            }
        }
        series
    }
}

/// Interpolates within a bucket, like Prometheus' `histogram_quantile`. Without events it is 0, as in Kafka.
fn quantile(buckets: &[(f64, f64)], share: f64) -> f64 {
    let rank = buckets.last().map_or(0.0, |(_, total)| total * share);
    let (mut lower, mut below) = (0.0, 0.0);
    for &(upper, count) in buckets {
        if rank <= 0.0 || upper.is_infinite() {
            break;
        }
        if count >= rank {
            return lower + (upper - lower) * (rank - below) / (count - below);
        }
        (lower, below) = (upper, count);
    }
    lower
}
