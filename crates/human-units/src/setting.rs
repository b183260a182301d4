//! The values of configuration keys and quotas. A key's name gives its unit, so this also works for keys of a newer cluster.

use anyhow::{Context, ensure};

use crate::size;
use crate::timestamp::{self, HOUR, MINUTE, SECOND};

enum SettingUnit {
    /// This many milliseconds.
    Time(i64),
    Bytes,
    BytesPerSecond,
}

fn unit_of(key: &str) -> Option<SettingUnit> {
    let words: Vec<&str> = key.split(['.', '_']).collect();
    Some(match words[..] {
        [.., "ms"] => SettingUnit::Time(1),
        [.., "seconds"] => SettingUnit::Time(SECOND),
        [.., "minutes"] => SettingUnit::Time(MINUTE),
        [.., "hours"] => SettingUnit::Time(HOUR),
        [.., "byte" | "throttled", "rate"] | [.., "bytes", "per", "second"] => SettingUnit::BytesPerSecond,
        [.., "bytes"] | [.., "buffer", "size"] => SettingUnit::Bytes,
        _ => return None,
    })
}

/// Converts a value with a unit, such as `7d` for `retention.ms`, to Kafka's number. Any other value is returned as it is,
/// for the cluster to validate.
pub fn to_kafka(key: &str, value: &str) -> anyhow::Result<String> {
    let text = value.trim();
    let has_unit = text.starts_with(|sign: char| sign.is_ascii_digit() || "Pp".contains(sign))
        && text.ends_with(char::is_alphabetic);
    let number = match unit_of(key).filter(|_| has_unit) {
        None => return Ok(value.to_owned()),
        Some(SettingUnit::Time(unit)) => timestamp::duration(text).and_then(|millis| {
            ensure!(
                millis % unit == 0,
                "{text:?} is not a whole number in this key's unit"
            );
            Ok(millis / unit)
        }),
        Some(SettingUnit::Bytes) => size::parse(text),
        Some(SettingUnit::BytesPerSecond) => size::parse_rate(text),
    };
    Ok(number.with_context(|| key.to_owned())?.to_string())
}

/// The value with a unit, if that is exact. [`to_kafka`] converts it back to the same text.
pub fn with_unit(key: &str, value: &str) -> Option<String> {
    let number = value.parse::<i64>().ok();
    let number = number.filter(|number| *number > 0 && number.to_string() == value)?;
    match unit_of(key)? {
        SettingUnit::Time(unit) => timestamp::format_duration(number.checked_mul(unit)?),
        SettingUnit::Bytes | SettingUnit::BytesPerSecond => size::format_exactly(number.unsigned_abs()),
    }
}

/// The value in both forms, as in `604800000 (7d)`.
pub fn annotated(key: &str, value: &str) -> String {
    with_unit(key, value).map_or_else(|| value.to_owned(), |short| format!("{value} ({short})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_convert_in_both_directions() {
        for (key, typed, number, shown) in [
            ("retention.ms", "7d", "604800000", Some("7d")),
            ("retention.ms", "2 weeks", "1209600000", Some("14d")),
            ("retention.ms", "P1D", "86400000", Some("1d")),
            ("segment.ms", "1.5h", "5400000", Some("1h30m")),
            ("segment.ms", "1s 5ms", "1005", None),
            ("log.retention.hours", "7d", "168", Some("7d")),
            ("retention.bytes", "10GiB", "10737418240", Some("10GiB")),
            ("retention.bytes", "10 gb", "10000000000", Some("10GB")),
            ("segment.bytes", "1.5Gi", "1610612736", Some("1536MiB")),
            ("producer_byte_rate", "1MiB/s", "1048576", Some("1MiB")),
            ("retention.ms", "-1", "-1", None),
            ("retention.ms", "1000000000000000", "1000000000000000", None),
            ("retention.ms", "01000", "01000", None),
            ("errors.deadletterqueue.topic.name", "7d", "7d", None),
        ] {
            assert_eq!(to_kafka(key, typed).expect(typed), number);
            assert_eq!(with_unit(key, number).as_deref(), shown);
            assert_eq!(to_kafka(key, shown.unwrap_or(number)).expect(typed), number);
        }
    }

    #[test]
    fn an_ambiguous_or_wrong_unit_names_the_key() {
        for (key, values) in [
            (
                "retention.ms",
                &["3M", "1 month", "10GiB", "1,5h", "1.000s", "0.1ms", "1.2.3h"][..],
            ),
            ("retention.bytes", &["10G", "7d", "1MB/s", "99999PiB", "0.1B"]),
            ("log.retention.hours", &["90m"]),
        ] {
            for value in values {
                let error = format!("{:#}", to_kafka(key, value).expect_err(value));
                assert!(error.starts_with(key) && error.contains(value), "{error}");
            }
        }
    }
}
