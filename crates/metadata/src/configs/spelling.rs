//! The different ways to write one value: those that Kafka accepts, and the one that it describes.

use super::def::{ConfigDef, ConfigType, ValidValues, list_items};
use super::{node_keys, topic_keys};

/// The keys for which Kafka reads every negative number as "no limit".
const UNLIMITED_IF_NEGATIVE: [&str; 5] = [
    node_keys::LOG_RETENTION_BYTES.name,
    node_keys::LOG_RETENTION_HOURS.name,
    node_keys::LOG_RETENTION_MINUTES.name,
    node_keys::LOG_RETENTION_MS.name,
    topic_keys::RETENTION_BYTES.name,
];

/// The usual spelling of a value that Kafka accepts and [`ConfigDef::check`] does not, if there is one. Only the usual
/// spelling may be stored, because an older node skips a value that it rejects, and applies the next source.
pub(super) fn respelled(def: &ConfigDef, value: &str) -> Option<String> {
    if def.check(value).is_ok() {
        return None;
    }
    let usual = match (def.kind, def.valid) {
        (ConfigType::Double, _) => java_double(parse_java_double(value.trim())?),
        (ConfigType::List, ValidValues::OneOf(_) | ValidValues::AnyOf(_)) => distinct_items(value).join(","),
        _ if UNLIMITED_IF_NEGATIVE.contains(&def.name) && value.trim().parse::<i64>().ok()? < 0 => {
            "-1".to_owned()
        }
        _ => return None,
    };
    def.check(&usual).is_ok().then_some(usual)
}

/// A value as Kafka describes it, which is parsed and then printed. A value of the wrong type is only trimmed.
pub(super) fn described_spelling(key: &str, kind: ConfigType, value: &str) -> String {
    let value = value.trim();
    let parsed = match kind {
        ConfigType::Boolean => Some(value.to_ascii_lowercase()),
        ConfigType::Int | ConfigType::Long => value.parse::<i64>().ok().map(|number| number.to_string()),
        ConfigType::Double => parse_java_double(value).map(java_double),
        // These are the only lists in which Kafka keeps duplicates and empty items.
        ConfigType::List if key.ends_with(".throttled.replicas") => {
            Some(value.split(',').map(str::trim).collect::<Vec<_>>().join(","))
        }
        ConfigType::List => Some(distinct_items(value).join(",")),
        ConfigType::String | ConfigType::Password => None,
    };
    parsed.unwrap_or_else(|| value.to_owned())
}

fn distinct_items(list: &str) -> Vec<&str> {
    let mut seen = std::collections::BTreeSet::new();
    let mut items = list_items(list);
    items.retain(|&item| seen.insert(item));
    items
}

/// Reads a finite number as `Double.parseDouble` does, which allows a type suffix and hexadecimal digits.
fn parse_java_double(text: &str) -> Option<f64> {
    let text = text.to_ascii_lowercase();
    let text = text.strip_suffix(['d', 'f']).unwrap_or(&text);
    let number = match text.split_once("0x") {
        None => text.parse().ok()?,
        Some((sign @ ("" | "+" | "-"), hexadecimal)) => {
            let (digits, exponent) = hexadecimal.split_once('p')?;
            let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
            let digits = u64::from_str_radix(&format!("{whole}{fraction}"), 16).ok()?;
            let exponent = f64::from(exponent.parse::<i32>().ok()?) - 4.0 * fraction.len() as f64;
            digits as f64 * exponent.exp2() * if sign == "-" { -1.0 } else { 1.0 }
        }
        Some(_) => return None,
    };
    Some(number).filter(|number: &f64| number.is_finite())
}

/// Prints a number as `Double.toString` does.
fn java_double(number: f64) -> String {
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    if text.contains('.') {
        text
    } else {
        text.replace('E', ".0E")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configs::{ConfigScope, stored_value};

    #[test]
    fn a_value_is_stored_in_a_spelling_that_older_nodes_read() {
        for (key, given, stored) in [
            ("cleanup.policy", "delete, compact,delete", Some("delete,compact")),
            ("cleanup.policy", "compact, delete", Some("compact, delete")),
            ("cleanup.policy", "delete,remove", None),
            ("retention.bytes", " -9223372036854775808", Some("-1")),
            ("retention.ms", "-2", None),
            ("min.cleanable.dirty.ratio", "0.25F", Some("0.25")),
            ("min.cleanable.dirty.ratio", "0x1.8p-1d", Some("0.75")),
            ("min.cleanable.dirty.ratio", "2d", None),
            ("min.cleanable.dirty.ratio", "NaN", None),
        ] {
            assert_eq!(
                stored_value(ConfigScope::Topic, key, given).ok().as_deref(),
                stored,
                "{key}={given}"
            );
        }
        assert_eq!(
            stored_value(ConfigScope::Broker, "log.retention.ms", "-2").as_deref(),
            Ok("-1")
        );
    }

    #[test]
    fn a_value_is_described_as_java_prints_it() {
        for (kind, given, described) in [
            (ConfigType::Boolean, " TRUE\t", "true"),
            (ConfigType::Long, "+007", "7"),
            (ConfigType::Int, "-0", "0"),
            (ConfigType::List, "b , a,b", "b,a"),
            (ConfigType::Double, "1", "1.0"),
            (ConfigType::Double, "-0", "-0.0"),
            (ConfigType::Double, ".001", "0.001"),
            (ConfigType::Double, "0.0001", "1.0E-4"),
            (ConfigType::Double, "123456789.5", "1.234567895E8"),
        ] {
            assert_eq!(described_spelling("key", kind, given), described);
        }
    }
}
