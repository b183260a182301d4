//! Writes the series whose labels clients choose. Each label is bounded, and so is the text of each kind of series, so
//! that no client can make `/metrics` large, or crowd out the series of another kind.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::sync::Arc;

use sha2::{Digest, Sha256};

/// The longest label value that is shown whole. Every topic name fits.
const MAX_LABEL_BYTES: usize = 256;

/// A kind of series whose number depends on what clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeriesKind {
    /// The lag and the offsets of groups.
    Groups,
    /// The metrics that clients push.
    Clients,
    /// Kafka's series for each topic and partition.
    Partitions,
    /// Stray replicas.
    Strays,
    /// Iceberg tables.
    Tables,
    /// Usage and throttling by user.
    Users,
}

impl SeriesKind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Groups => "groups",
            Self::Clients => "clients",
            Self::Partitions => "partitions",
            Self::Strays => "strays",
            Self::Tables => "tables",
            Self::Users => "users",
        }
    }

    /// This kind's share of a page of `page_bytes`. The shares leave room for the series whose number is fixed.
    pub fn budget(self, page_bytes: usize) -> SeriesBudget {
        let max_bytes = match self {
            Self::Groups | Self::Clients => page_bytes / 8,
            Self::Partitions => page_bytes / 2,
            Self::Strays | Self::Users => page_bytes / 16,
            Self::Tables => page_bytes / 32,
        };
        SeriesBudget {
            kind: self,
            max_bytes,
        }
    }
}

/// The most text that one kind of series may have.
#[derive(Clone, Copy, Debug)]
pub struct SeriesBudget {
    kind: SeriesKind,
    max_bytes: usize,
}

impl SeriesBudget {
    /// The limit in bytes.
    pub fn max_bytes(self) -> usize {
        self.max_bytes
    }
}

/// A metric's name, type and help text. It writes the metric in Prometheus' text format.
#[derive(Clone, Copy, Debug)]
pub struct MetricFamily<Help = &'static str> {
    name: &'static str,
    kind: &'static str,
    help: Help,
}

impl<Help: Display> MetricFamily<Help> {
    /// A family of gauges.
    pub const fn gauge(name: &'static str, help: Help) -> Self {
        Self {
            name,
            kind: "gauge",
            help,
        }
    }

    /// A family of counters.
    pub const fn counter(name: &'static str, help: Help) -> Self {
        Self {
            name,
            kind: "counter",
            help,
        }
    }

    /// Appends the whole family. A sample's labels are empty, or have their braces and values from [`label_value`].
    pub fn write(&self, text: &mut String, samples: impl IntoIterator<Item = (impl Display, impl Display)>) {
        self.write_header(text);
        for (labels, value) in samples {
            self.write_sample(text, labels, value);
        }
        text.push('\n');
    }

    pub(super) fn write_header(&self, text: &mut String) {
        let Self { name, kind, help } = self;
        // Writing to a string does not fail.
        let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    pub(super) fn write_sample(&self, text: &mut String, labels: impl Display, value: impl Display) {
        let _ = writeln!(text, "{}{labels} {value}", self.name);
    }
}

/// Complete metric families in Prometheus' text format.
#[derive(Clone, Debug, Default)]
pub struct RenderedSeries {
    /// It is empty or ends with a newline.
    pub text: Arc<str>,
    /// How many series did not fit their budget, if they have one.
    pub omitted: Option<(SeriesKind, u64)>,
}

impl From<String> for RenderedSeries {
    fn from(text: String) -> Self {
        Self {
            text: text.into(),
            omitted: None,
        }
    }
}

/// Collects series until their budget is spent, and counts all later ones. Add the most important ones first.
#[derive(Debug)]
pub struct BoundedSeries {
    /// The text of each family, because the format needs a family's samples to be adjacent.
    families: BTreeMap<&'static str, String>,
    left: SeriesBudget,
    omitted: u64,
}

impl BoundedSeries {
    /// Starts without any series.
    pub fn new(budget: SeriesBudget) -> Self {
        Self {
            families: BTreeMap::new(),
            left: budget,
            omitted: 0,
        }
    }

    /// Adds a sample. `labels` is empty, or has its braces and values from [`label_value`].
    pub fn add(&mut self, family: MetricFamily, labels: impl Display, value: impl Display) {
        if self.omitted == 0 {
            let text = self.families.entry(family.name).or_default();
            let before = text.len();
            if before == 0 {
                family.write_header(text);
            }
            family.write_sample(text, labels, value);
            if let Some(left) = self.left.max_bytes.checked_sub(text.len() - before) {
                self.left.max_bytes = left;
                return;
            }
            text.truncate(before);
        }
        self.omitted += 1;
    }

    /// Whether all further samples are omitted.
    pub fn is_full(&self) -> bool {
        self.omitted > 0
    }

    /// Counts samples that the caller has not computed because the budget is spent.
    pub fn omit(&mut self, samples: usize) {
        self.omitted += samples as u64;
    }

    /// Returns the families in the order of their names.
    pub fn finish(self) -> RenderedSeries {
        let families = self.families.into_values().filter(|text| !text.is_empty());
        RenderedSeries {
            text: families.map(|text| text + "\n").collect::<String>().into(),
            omitted: Some((self.left.kind, self.omitted)),
        }
    }
}

/// Escapes a label value. A long one is cut and gets the start of its SHA-256, so that it stays distinct. The result is
/// then longer than any value that is shown whole, so that no other value can equal it.
pub fn label_value(value: &str) -> Cow<'_, str> {
    if value.len() <= MAX_LABEL_BYTES {
        return whole_label_value(value);
    }
    let end = (0..=MAX_LABEL_BYTES)
        .rfind(|&end| value.is_char_boundary(end))
        .unwrap_or(0);
    let mut label = whole_label_value(&value[..end]).into_owned() + "...";
    for byte in Sha256::digest(value).iter().take(16) {
        let _ = write!(label, "{byte:02x}");
    }
    Cow::Owned(label)
}

/// Escapes a label value that no client chooses, such as a path.
pub fn whole_label_value(value: &str) -> Cow<'_, str> {
    if !value.contains(['\\', '"', '\n']) {
        return Cow::Borrowed(value);
    }
    let escaped = value.replace('\\', r"\\").replace('"', "\\\"");
    Cow::Owned(escaped.replace('\n', r"\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_labels_are_cut_and_stay_distinct() {
        let whole = "g".repeat(MAX_LABEL_BYTES);
        assert_eq!(label_value(&whole), whole);
        let [one, other] = ["1", "2"].map(|end| format!("\"{}{end}", "€".repeat(10_000)));
        let (one, other) = (label_value(&one), label_value(&other));
        assert!(one.starts_with("\\\"€") && one.len() < 300, "{one}");
        assert_ne!(one, other);
        assert_ne!(label_value(&one), one);
    }

    #[test]
    fn series_beyond_the_budget_are_counted() {
        let mut series = BoundedSeries::new(SeriesKind::Groups.budget(8 * 1000));
        for number in 0..500 {
            for name in ["a", "b"] {
                series.add(
                    MetricFamily::gauge(name, "help"),
                    format_args!("{{n=\"{number}\"}}"),
                    1,
                );
            }
        }
        series.add(MetricFamily::gauge("c", "help"), "", 1);
        let RenderedSeries { text, omitted } = series.finish();
        let shown: Vec<_> = text.lines().filter(|line| line.ends_with("} 1")).collect();
        assert!(
            (900..=1002).contains(&text.len()) && !text.contains("# HELP c"),
            "{text}"
        );
        assert!(shown.is_sorted_by_key(|line| &line[..1]));
        assert_eq!(omitted, Some((SeriesKind::Groups, 1001 - shown.len() as u64)));
    }
}
