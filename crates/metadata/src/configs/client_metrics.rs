//! Client metrics subscriptions (KIP-714): the configuration resource `CLIENT_METRICS`.

use std::{collections::BTreeMap, str::FromStr};

use regex::{Regex, RegexBuilder};

use super::def::{ConfigDef, ConfigType, UpdateMode, ValidValues, list_items};
use crate::{ClusterImage, ConfigResource};

/// The maximum number of subscriptions in a cluster. Every broker matches every client against all of them.
pub const MAX_SUBSCRIPTIONS: usize = 100;
/// The push interval of a subscription that sets none, and of a client that matches no subscription.
pub const DEFAULT_PUSH_INTERVAL_MS: i32 = 300_000;
/// The maximum length of the values of `metrics` and `match`.
const MAX_VALUE_BYTES: usize = 16 * 1024;
/// The maximum memory for one compiled pattern, and again for its search cache.
const MAX_PATTERN_BYTES: usize = 256 * 1024;

const fn key(
    name: &'static str,
    kind: ConfigType,
    default: &'static str,
    valid: ValidValues,
    doc: &'static str,
) -> ConfigDef {
    ConfigDef {
        name,
        kind,
        default: Some(default),
        update: UpdateMode::ClusterWide,
        synonyms: &[],
        valid,
        doc,
    }
}

/// The keys of a client metrics subscription, sorted by name.
pub static CLIENT_METRICS_CONFIGS: &[ConfigDef] = &[
    key(
        "interval.ms",
        ConfigType::Int,
        "300000",
        ValidValues::Between(100, 3_600_000),
        "How often matching clients push their metrics. If several subscriptions match, the shortest interval applies.",
    ),
    key(
        "match",
        ConfigType::List,
        "",
        ValidValues::ClientPatterns,
        "The clients that the subscription applies to. Every regular expression must match the whole value of its \
         selector: `client_id`, `client_instance_id`, `client_software_name`, `client_software_version`, \
         `client_source_address` or `client_source_port`. Empty matches all clients.",
    ),
    key(
        "metrics",
        ConfigType::List,
        "",
        ValidValues::MetricPrefixes,
        "The prefixes of the names of the metrics that clients push. `*` requests all metrics, and empty requests none.",
    ),
];

/// A property of a client that a subscription can match.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientSelector {
    /// `client_id`.
    ClientId,
    /// `client_instance_id`.
    InstanceId,
    /// `client_software_name`.
    SoftwareName,
    /// `client_software_version`.
    SoftwareVersion,
    /// `client_source_address`.
    SourceAddress,
    /// `client_source_port`.
    SourcePort,
}

const SELECTORS: [(&str, ClientSelector); 6] = [
    ("client_id", ClientSelector::ClientId),
    ("client_instance_id", ClientSelector::InstanceId),
    ("client_software_name", ClientSelector::SoftwareName),
    ("client_software_version", ClientSelector::SoftwareVersion),
    ("client_source_address", ClientSelector::SourceAddress),
    ("client_source_port", ClientSelector::SourcePort),
];

/// The compiled value of `match`. As in Kafka, the last pattern for a selector replaces earlier ones.
#[derive(Clone, Debug, Default)]
pub struct ClientMatcher(BTreeMap<ClientSelector, Regex>);

impl ClientMatcher {
    /// Whether every pattern matches the client's value for its selector.
    pub fn matches(&self, value_of: impl Fn(ClientSelector) -> String) -> bool {
        self.0
            .iter()
            .all(|(&selector, pattern)| pattern.is_match(&value_of(selector)))
    }
}

impl FromStr for ClientMatcher {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        check_length(text)?;
        let mut patterns = BTreeMap::new();
        for item in list_items(text) {
            let parsed = item.split_once('=').and_then(|(name, pattern)| {
                let (_, selector) = SELECTORS.iter().find(|(known, _)| *known == name.trim())?;
                Some((*selector, pattern.trim())).filter(|(_, pattern)| !pattern.is_empty())
            });
            let (selector, pattern) = parsed.ok_or_else(|| {
                let names = SELECTORS.map(|(name, _)| name).join(", ");
                format!("each item must be selector=pattern, with one of the selectors {names}")
            })?;
            patterns.insert(selector, pattern);
        }
        let compiled = patterns
            .into_iter()
            .map(|(selector, pattern)| Ok((selector, compile(pattern)?)));
        compiled.collect::<Result<_, String>>().map(Self)
    }
}

/// Compiles a Java pattern so that it matches only a whole value.
fn compile(pattern: &str) -> Result<Regex, String> {
    let build = |pattern: &str| {
        let mut builder = RegexBuilder::new(pattern);
        let built = builder
            .size_limit(MAX_PATTERN_BYTES)
            .dfa_size_limit(MAX_PATTERN_BYTES)
            .build();
        built.map_err(|error| {
            // The other lines of a syntax error repeat the pattern.
            let error = error.to_string();
            format!(
                "a regular expression is not usable: {}",
                error.lines().last().unwrap_or_default()
            )
        })
    };
    let pattern = security::java_regex::expand_quotations(pattern);
    // An unbalanced pattern such as `a)|(b` would compile inside the group, and escape the anchors.
    build(&pattern)?;
    build(&format!("^(?:{pattern})$"))
}

pub(super) fn check_length(text: &str) -> Result<(), String> {
    if text.len() > MAX_VALUE_BYTES {
        return Err(format!("must have at most {MAX_VALUE_BYTES} bytes"));
    }
    Ok(())
}

/// One subscription, with its patterns compiled.
#[derive(Clone, Debug)]
pub struct MetricsSubscription {
    /// The resource's name.
    pub name: String,
    /// `metrics`.
    pub metrics: Vec<String>,
    /// `interval.ms`.
    pub interval_ms: i32,
    /// `match`, as written.
    pub patterns: Vec<String>,
    /// `match`, compiled.
    pub matcher: ClientMatcher,
}

impl MetricsSubscription {
    /// All subscriptions, by name. One whose `match` this version cannot compile applies to no client and is omitted.
    pub fn all(image: &ClusterImage) -> Vec<Self> {
        let read = |name: &str| {
            let resource = ConfigResource::ClientMetrics(name.to_owned());
            let value = |key| image.config(&resource, key).unwrap_or_default();
            let list = |key| list_items(value(key)).into_iter().map(str::to_owned).collect();
            Some(Self {
                name: name.to_owned(),
                metrics: list("metrics"),
                interval_ms: value("interval.ms")
                    .trim()
                    .parse()
                    .unwrap_or(DEFAULT_PUSH_INTERVAL_MS),
                patterns: list("match"),
                matcher: value("match").trim().parse().ok()?,
            })
        };
        subscription_names(image).filter_map(read).collect()
    }
}

/// The names of all subscriptions, sorted.
pub fn subscription_names(image: &ClusterImage) -> impl Iterator<Item = &str> {
    let from_first = image
        .configs
        .range(ConfigResource::ClientMetrics(String::new())..);
    from_first.map_while(|(resource, _)| match resource {
        ConfigResource::ClientMetrics(name) => Some(name.as_str()),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pattern_must_match_a_whole_value() {
        let matches = |text: &str| {
            let matcher: ClientMatcher = text.parse().expect("valid");
            matcher.matches(|selector| {
                if selector == ClientSelector::ClientId {
                    "app-1"
                } else {
                    "9.9"
                }
                .to_owned()
            })
        };
        for text in [
            "",
            "client_id=app-.*",
            r" client_id = x|app-1 , client_software_version=\Q9.9\E",
        ] {
            assert!(matches(text), "{text}");
        }
        for text in [
            "client_id=app",
            "client_id=app|x",
            "client_id=app-1,client_source_port=1",
        ] {
            assert!(!matches(text), "{text}");
        }
    }

    #[test]
    fn invalid_and_oversized_patterns_are_rejected() {
        let long = format!("client_id={}", "a".repeat(MAX_VALUE_BYTES));
        for text in [
            "client_id",
            "client_id=",
            "id=a",
            "client_id=(",
            "client_id=a)|(b",
            "client_id=(a{999}){999}",
            &long,
        ] {
            assert!(text.parse::<ClientMatcher>().is_err(), "{text}");
        }
    }
}
