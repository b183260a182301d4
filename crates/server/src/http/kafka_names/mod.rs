//! Derives the series that the Prometheus JMX exporter produces for Kafka from Ottla's own series.
//!
//! The input is the page that the caller gets. A series that is withheld from a caller therefore has no Kafka name either.

mod quantiles;
mod table;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::time::Instant;

use super::MetricFamily;
use quantiles::RecentQuantiles;
use table::{Derivation, Mapping, ROLES};

/// A series' labels as they are written between the braces, and its value.
type Sample<'a> = (&'a str, f64);

/// Translates pages. It remembers earlier histograms, because Kafka's quantiles describe recent events.
#[derive(Debug, Default)]
pub(super) struct KafkaNames {
    quantiles: RecentQuantiles,
}

impl KafkaNames {
    /// Returns the metric families to append to `page`.
    pub(super) fn translate(&mut self, page: &str, now: Instant) -> String {
        let samples = samples_by_name(page);
        let roles = ROLES.iter().filter(|(marker, _)| samples.contains_key(marker));
        let (mut text, mut previous) = (String::new(), "");
        for mapping in roles.flat_map(|(_, mappings)| *mappings) {
            let &(name, source, _) = mapping;
            let sources = samples.get(source).map_or(&[][..], Vec::as_slice);
            let help = format_args!("Derived from {source}");
            let family = if name.ends_with("_total") {
                MetricFamily::counter(name, help)
            } else {
                MetricFamily::gauge(name, help)
            };
            for (labels, value) in self.derive(mapping, sources, now) {
                if std::mem::replace(&mut previous, name) != name {
                    family.write_header(&mut text);
                }
                if labels.is_empty() {
                    family.write_sample(&mut text, "", value);
                } else {
                    family.write_sample(&mut text, format_args!("{{{labels}}}"), value);
                }
            }
        }
        text
    }

    fn derive(&mut self, mapping: &Mapping, samples: &[Sample<'_>], now: Instant) -> Vec<(String, f64)> {
        let &(_, source, derivation) = mapping;
        let each = samples.iter().map(|&(labels, value)| (labels.to_owned(), value));
        let sum = |is_selected: &dyn Fn(&str) -> bool| {
            // Kafka's counters start at 0, while many of Ottla's appear with their first event. A missing gauge is unknown.
            if samples.is_empty() && !source.ends_with("_total") {
                return Vec::new();
            }
            let selected = samples.iter().filter(|(labels, _)| is_selected(labels));
            vec![(String::new(), selected.fold(0.0, |sum, (_, value)| sum + value))]
        };
        match derivation {
            Derivation::Same => each.collect(),
            Derivation::Sum => sum(&|_| true),
            Derivation::Only(name, value) => sum(&|labels| label(labels, name) == Some(value)),
            Derivation::SumIf(is_selected) => sum(&is_selected),
            Derivation::Convert(convert) => each.map(|(labels, value)| (labels, convert(value))).collect(),
            Derivation::Relabel(relabel) => each
                .filter_map(|(labels, value)| Some((relabel(&labels)?, value)))
                .collect(),
            Derivation::ByRequest => with_consumer_fetches(each.collect()),
            Derivation::Quantiles => with_consumer_fetches(self.quantiles.estimate(source, samples, now)),
        }
    }
}

fn samples_by_name(page: &str) -> HashMap<&str, Vec<Sample<'_>>> {
    let mut samples = HashMap::<_, Vec<_>>::new();
    let lines = page.lines().filter(|line| line.starts_with("ottla_"));
    for (series, value) in lines.filter_map(|line| line.rsplit_once(' ')) {
        let labelled = series.strip_suffix('}').and_then(|series| series.split_once('{'));
        let (name, labels) = labelled.unwrap_or((series, ""));
        if let Ok(value) = value.parse::<f64>() {
            samples.entry(name).or_default().push((labels, value));
        }
    }
    samples
}

/// The value of one label. It is only for series whose label values are Ottla's own words, which contain no comma.
fn label<'a>(labels: &'a str, name: &str) -> Option<&'a str> {
    labels
        .split(',')
        .find_map(|pair| pair.strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"'))
}

/// Kafka reports a consumer's request both as `Fetch` and as `FetchConsumer`. Ottla's followers send no Fetch requests.
fn with_consumer_fetches(mut series: Vec<(String, f64)>) -> Vec<(String, f64)> {
    let fetches: Vec<_> = series
        .iter()
        .filter(|(labels, _)| label(labels, "request") == Some("Fetch"))
        .map(|(labels, value)| (labels.replace("Fetch", "FetchConsumer"), *value))
        .collect();
    series.extend(fetches);
    series
}
