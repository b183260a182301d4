//! Writes gauges in Prometheus' text format, which needs each family's samples to be adjacent.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};

/// The text of each family, by name.
#[derive(Debug, Default)]
pub(super) struct GaugeFamilies(BTreeMap<&'static str, String>);

impl GaugeFamilies {
    /// Adds a sample. `labels` is empty, or has its braces and escaped values.
    pub(super) fn add(&mut self, name: &'static str, labels: &str, value: impl Display) {
        let header = || {
            format!(
                "# HELP {name} The series of this name that Kafka's exporters produce\n# TYPE {name} gauge\n"
            )
        };
        // Writing to a string does not fail.
        let _ = writeln!(
            self.0.entry(name).or_insert_with(header),
            "{name}{labels} {value}"
        );
    }

    pub(super) fn into_text(self) -> String {
        self.0.into_values().collect()
    }
}
