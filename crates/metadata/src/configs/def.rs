//! Definitions of configuration keys, and validation of their values.

/// The placeholder that is shown instead of a secret.
pub const HIDDEN: &str = "[hidden]";

/// Kafka's type of a key; the discriminants are those of DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigType {
    /// `true` or `false`.
    Boolean = 1,
    /// A string.
    String = 2,
    /// A 32-bit number.
    Int = 3,
    /// A 64-bit number.
    Long = 5,
    /// A floating-point number.
    Double = 6,
    /// A comma-separated list.
    List = 7,
    /// A string that is never displayed.
    Password = 9,
}

/// The values that a key accepts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ValidValues {
    /// Any value of the key's type.
    Any,
    /// Any non-empty value.
    NonEmpty,
    /// Numbers at or above this minimum.
    AtLeast(i64),
    /// Numbers in this inclusive range.
    Between(i64, i64),
    /// Fractions from 0 to 1.
    Ratio,
    /// −1, which selects a default, or a number in this inclusive range.
    DefaultOr(i64, i64),
    /// One of these strings. For a list, a non-empty selection without duplicates.
    OneOf(&'static [&'static str]),
    /// The mode of an Iceberg table, which may have an option.
    TableMode,
    /// For a list, any selection of these strings without duplicates, including the empty one.
    AnyOf(&'static [&'static str]),
    /// Only the listed values are accepted, because they leave a feature off that Ottla does not support. The second
    /// field explains why other values are rejected.
    Only(&'static [&'static str], &'static str),
    /// Replicas as `partition:broker`, or `*` for all.
    Replicas,
    /// One of these strings, case-insensitive.
    OneOfAnyCase(&'static [&'static str]),
    /// A [`ShareOffsetReset`](super::ShareOffsetReset).
    OffsetReset,
    /// The name of a topic that is not internal, or the empty string.
    DeadLetterTopic,
    /// A list of metric name prefixes, or `*`.
    MetricPrefixes,
    /// A list of distinct names, none of which is empty.
    DistinctNames,
    /// A list of `selector=pattern`, as [`ClientMatcher`](super::ClientMatcher) parses it.
    ClientPatterns,
}

/// When a changed value takes effect, in Kafka's terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateMode {
    /// The change takes effect at the next start. The value comes from the node's file, environment or command line.
    ReadOnly,
    /// The change takes effect immediately, and may be set for one broker or for all.
    PerBroker,
    /// The change has no effect. A runtime change for one broker or for all is still accepted and displayed, because
    /// Kafka's tools expect that.
    Ignored,
    /// The change takes effect immediately, and may be set only for all brokers together.
    ClusterWide,
}

/// A broker configuration key that provides the default for a topic configuration key, as `log.retention.ms` does for
/// `retention.ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerSynonym {
    /// The name of the broker configuration key.
    pub key: &'static str,
    /// The factor that converts a value of the broker configuration key to the unit of the topic configuration key,
    /// such as 3,600,000 from `log.retention.hours` to `retention.ms`. Negative values mean "no limit" and are not
    /// multiplied.
    pub scale: i64,
}

impl BrokerSynonym {
    /// Creates a synonym for a broker configuration key that has the same unit of measure as the topic configuration
    /// key.
    pub const fn of(key: &'static str) -> Self {
        Self { key, scale: 1 }
    }

    /// Creates a synonym for a broker configuration key that has a larger unit than the topic configuration key, such
    /// as hours instead of milliseconds.
    pub const fn scaled(key: &'static str, scale: i64) -> Self {
        Self { key, scale }
    }

    /// Converts a value of the broker configuration key to the unit of the topic configuration key, such as from hours
    /// to milliseconds.
    pub(crate) fn convert(self, value: &str) -> String {
        match value.trim().parse::<i64>() {
            Ok(number) if self.scale != 1 && number > 0 => number.saturating_mul(self.scale).to_string(),
            _ => value.to_owned(),
        }
    }
}

/// One configuration key.
#[derive(Clone, Copy, Debug)]
pub struct ConfigDef {
    /// The key's name, as in Kafka. Keys that only Ottla has begin with `ottla.`.
    pub name: &'static str,
    /// The type of its values.
    pub kind: ConfigType,
    /// The built-in default. `None` if there is none, or if it depends on something else that `doc` explains.
    pub default: Option<&'static str>,
    /// When a change takes effect. Topic keys always use `ClusterWide`.
    pub update: UpdateMode,
    /// For a topic configuration key, the broker configuration keys that provide its default. The first one that is set
    /// applies.
    pub synonyms: &'static [BrokerSynonym],
    /// The accepted values.
    pub valid: ValidValues,
    /// The key's description for users, in one or two sentences.
    pub doc: &'static str,
}

/// Why a key or value was rejected. Kafka clients receive `INVALID_CONFIG`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// No such key.
    #[error("unknown configuration key {key:?} for {scope}{}", suggestion(.nearest.as_deref()))]
    UnknownKey {
        /// The key.
        key: String,
        /// The kind of resource on which the key was set, such as "a topic".
        scope: &'static str,
        /// The most similar known key.
        nearest: Option<String>,
    },
    /// The key exists in Kafka but has no equivalent in Ottla.
    #[error("configuration {key} is an Apache Kafka key that Ottla does not support")]
    UnsupportedKafkaKey {
        /// The key.
        key: String,
    },
    /// The value is invalid for the key.
    #[error("invalid value {value:?} for configuration {key}: {why}")]
    InvalidValue {
        /// The key.
        key: String,
        /// The value.
        value: String,
        /// The constraint that the value violates.
        why: String,
    },
    /// The key cannot be changed while the node runs.
    #[error("configuration {key} cannot be changed at runtime: set it in the node's file and restart")]
    ReadOnly {
        /// The key.
        key: String,
    },
    /// The key cannot be set for a single broker.
    #[error("configuration {key} cannot be set for a single broker: set the cluster-wide default")]
    ClusterWideOnly {
        /// The key.
        key: String,
    },
    /// A required key is missing.
    #[error("required configuration {key} is missing")]
    Missing {
        /// The key.
        key: String,
    },
    /// Two keys conflict.
    #[error("{0}")]
    Conflict(String),
}

fn suggestion(nearest: Option<&str>) -> String {
    nearest.map_or_else(String::new, |key| format!("; did you mean {key}?"))
}

impl ConfigDef {
    /// Validates `value` for this key.
    pub fn check(&self, value: &str) -> Result<(), ConfigError> {
        let value_trimmed = value.trim();
        let result = match self.kind {
            _ if matches!(self.valid, ValidValues::Only(..)) => self.check_neutral(value_trimmed),
            ConfigType::Boolean => match value_trimmed.to_ascii_lowercase().as_str() {
                "true" | "false" => Ok(()),
                _ => Err("expected true or false".to_owned()),
            },
            ConfigType::String | ConfigType::Password => self.check_text(value_trimmed),
            ConfigType::Int => match value_trimmed.parse::<i32>() {
                Ok(number) => self.check_number(number.into()),
                Err(_) => Err("expected a 32-bit integer".to_owned()),
            },
            ConfigType::Long => match value_trimmed.parse::<i64>() {
                Ok(number) => self.check_number(number),
                Err(_) => Err("expected a 64-bit integer".to_owned()),
            },
            ConfigType::Double => match value_trimmed.parse::<f64>() {
                Ok(number) if number.is_finite() => match self.valid {
                    ValidValues::Ratio if !(0.0..=1.0).contains(&number) => {
                        Err("expected a number from 0 to 1".to_owned())
                    }
                    _ => Ok(()),
                },
                _ => Err("expected a number".to_owned()),
            },
            ConfigType::List => self.check_list(value_trimmed),
        };
        result.map_err(|why| ConfigError::InvalidValue {
            key: self.name.to_owned(),
            value: match self.kind {
                ConfigType::Password => HIDDEN.to_owned(),
                _ => value.chars().take(200).collect(),
            },
            why,
        })
    }

    /// Reads `value` as a `T`. `None` if it is invalid for this key.
    pub(super) fn parse<T: std::str::FromStr>(&self, value: &str) -> Option<T> {
        self.check(value).ok()?;
        match self.kind {
            ConfigType::Boolean => value.trim().to_ascii_lowercase().parse().ok(),
            _ => value.trim().parse().ok(),
        }
    }

    fn check_neutral(&self, text: &str) -> Result<(), String> {
        match self.valid {
            ValidValues::Only(neutral, why) if !neutral.iter().any(|one| one.eq_ignore_ascii_case(text)) => {
                Err(format!("{why}; it can only be {:?}", neutral.join(", ")))
            }
            _ => Ok(()),
        }
    }

    fn check_number(&self, number: i64) -> Result<(), String> {
        match self.valid {
            ValidValues::DefaultOr(least, limit) if number != -1 && !(least..=limit).contains(&number) => {
                Err(format!("must be -1 or from {least} to {limit}"))
            }
            ValidValues::AtLeast(least) if number < least => Err(format!("must be at least {least}")),
            ValidValues::Between(least, limit) if !(least..=limit).contains(&number) => {
                Err(format!("must be from {least} to {limit}"))
            }
            _ => Ok(()),
        }
    }

    fn check_text(&self, text: &str) -> Result<(), String> {
        match self.valid {
            ValidValues::TableMode => super::table_settings::check_mode(text),
            ValidValues::OneOf(allowed) if !allowed.contains(&text) => {
                Err(format!("must be one of {}", allowed.join(", ")))
            }
            ValidValues::OneOfAnyCase(allowed)
                if !allowed.iter().any(|one| one.eq_ignore_ascii_case(text)) =>
            {
                Err(format!("must be one of {}", allowed.join(", ")))
            }
            ValidValues::OffsetReset => text.parse::<super::ShareOffsetReset>().map(drop),
            ValidValues::DeadLetterTopic if text.starts_with("__") => {
                Err("must not start with __, which marks internal topics".to_owned())
            }
            ValidValues::DeadLetterTopic if !text.is_empty() => protocol::TopicName::new(text)
                .map(drop)
                .map_err(|error| error.to_string()),
            ValidValues::NonEmpty if text.is_empty() => Err("must not be empty".to_owned()),
            _ => Ok(()),
        }
    }

    fn check_list(&self, text: &str) -> Result<(), String> {
        let items = list_items(text);
        match self.valid {
            ValidValues::NonEmpty if items.is_empty() => Err("must not be empty".to_owned()),
            ValidValues::MetricPrefixes => super::client_metrics::check_length(text),
            ValidValues::DistinctNames
                if !text.trim().is_empty()
                    && items.iter().collect::<std::collections::BTreeSet<_>>().len()
                        < text.split(',').count() =>
            {
                Err("must not contain empty or duplicate values".to_owned())
            }
            ValidValues::ClientPatterns => text.parse::<super::ClientMatcher>().map(drop),
            ValidValues::Replicas if !are_replicas(&items) => {
                Err("must be *, or a list of partition:broker".to_owned())
            }
            ValidValues::OneOf(allowed) | ValidValues::AnyOf(allowed) => {
                let none = items.is_empty() && matches!(self.valid, ValidValues::OneOf(_));
                if none || items.iter().any(|item| !allowed.contains(item)) {
                    return Err(format!("must be a list of {}", allowed.join(", ")));
                }
                let repeated = items
                    .iter()
                    .enumerate()
                    .any(|(i, item)| items.get(..i).is_some_and(|before| before.contains(item)));
                if repeated {
                    Err("must not contain duplicate values".to_owned())
                } else {
                    Ok(())
                }
            }
            _ => Ok(()),
        }
    }
}

/// Whether a list names replicas as `partition:broker`, or all of them as `*`.
fn are_replicas(items: &[&str]) -> bool {
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    items == ["*"]
        || items.iter().all(|item| {
            item.split_once(':')
                .is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
        })
}

/// The items of a comma-separated list, with surrounding whitespace removed.
pub fn list_items(text: &str) -> Vec<&str> {
    text.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
        .collect()
}
