//! Writes the gauges that have the names of Kafka's exporters.

use std::fmt::Display;

use server::http::{BoundedSeries, MetricFamily};

/// Adds such gauges to a set of series.
#[derive(Debug)]
pub(super) struct GaugeFamilies<'a>(pub(super) &'a mut BoundedSeries);

impl GaugeFamilies<'_> {
    /// Adds a sample. `labels` is empty, or has its braces and escaped values.
    pub(super) fn add(&mut self, name: &'static str, labels: &str, value: impl Display) {
        let help = "The series of this name that Kafka's exporters produce";
        self.0.add(MetricFamily::gauge(name, help), labels, value);
    }
}
