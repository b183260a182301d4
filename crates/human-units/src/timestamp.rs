//! Parses times and durations in human-friendly formats and in those of Kafka's tools.

use std::sync::LazyLock;

use anyhow::{Context, bail, ensure};
use chrono::{DateTime, FixedOffset};
use regex::Regex;

use crate::quantity::split_quantity;

pub(crate) const SECOND: i64 = 1000;
pub(crate) const MINUTE: i64 = 60 * SECOND;
pub(crate) const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
/// The maximum number of digits in a fraction of a second. Digits beyond milliseconds are ignored.
const FRACTION: usize = 9;

/// Parses a number of milliseconds since 1970, or a time such as `2026-11-21`, `2026-11-21 08:30` or
/// `2026-11-21T08:30:00.250+01:00`, to milliseconds. A time without a zone is UTC, as in `kafka-consumer-groups`.
pub fn time(text: &str) -> anyhow::Result<i64> {
    let millis = match text.trim().parse() {
        Ok(number) => plausible_millis(number)?,
        Err(_) => date_and_time(text.trim())
            .map(|time| time.timestamp_millis())
            .with_context(|| {
                format!(
                    "{text:?} is neither a time such as 2026-11-21, \"2026-11-21 08:30\" (UTC) or \
                 2026-11-21T09:30:00+01:00, nor milliseconds since 1970"
                )
            })?,
    };
    ensure!(millis >= 0, "{text} is before 1970");
    Ok(millis)
}

/// Parses `now`, or a time such as `2h ago`, to milliseconds since 1970.
pub fn relative(text: &str, now_ms: i64) -> Option<i64> {
    if text == "now" {
        return Some(now_ms);
    }
    now_ms.checked_sub(duration(text.strip_suffix(" ago")?).ok()?)
}

/// Rejects a timestamp that is almost certainly in another unit than milliseconds. Seconds would be a time in 1970.
pub fn plausible_millis(number: i64) -> anyhow::Result<i64> {
    let (unit, meant) = match number {
        100_000_000..100_000_000_000 => ("seconds", number * 1000),
        1_000_000_000_000_000..4_000_000_000_000_000 => ("microseconds", number / 1000),
        1_000_000_000_000_000_000..4_000_000_000_000_000_000 => ("nanoseconds", number / 1_000_000),
        _ => return Ok(number),
    };
    bail!(
        "{number} looks like {unit}, but timestamps are milliseconds since 1970: write {meant}, or a time such as {}",
        format(meant)
    )
}

/// The accepted timestamp formats. The year comes first, because `01/02/2026` is ambiguous. `chrono` alone would also
/// accept signs, short fields and leap seconds.
static TIME_SYNTAX: LazyLock<Regex> = LazyLock::new(|| {
    let date = r"(\d{4}[-/]\d\d[-/]\d\d)";
    let clock = r"(\d?\d:\d\d)(:[0-5]\d(?:[.,]\d{1,9})?)?";
    let zone = r"(?:Z|UTC|GMT|(?:UTC|GMT)?([+-]\d\d)(?::?([0-5]\d))?)";
    Regex::new(&format!("(?i-u)^{date}(?:[T ]{clock}(?: ?{zone})?)?$")).expect("a valid pattern")
});
/// The largest UTC offset that Java accepts, in seconds.
const MAX_UTC_OFFSET: i32 = 18 * 3600;

pub(crate) fn date_and_time(text: &str) -> Option<DateTime<FixedOffset>> {
    let parts = TIME_SYNTAX.captures(text)?;
    let part = |index, default| parts.get(index).map_or(default, |part| part.as_str());
    let (date, seconds) = (parts[1].replace('/', "-"), part(3, ":00").replace(',', "."));
    let text = format!(
        "{date}T{:0>5}{seconds}{}:{}",
        part(2, "00:00"),
        part(4, "+00"),
        part(5, "00")
    );
    let time = DateTime::parse_from_rfc3339(&text).ok()?;
    (time.offset().local_minus_utc().abs() <= MAX_UTC_OFFSET).then_some(time)
}

/// Formats milliseconds since 1970 as a UTC time to the second, or as a number if they are out of range.
pub fn format(millis: i64) -> String {
    let time = DateTime::from_timestamp_millis(millis);
    time.map_or_else(
        || millis.to_string(),
        |time| time.format("%Y-%m-%dT%H:%M:%SZ").to_string(),
    )
}

/// Parses a duration to milliseconds. It is written as `90s`, `30m`, `2h30m`, `1.5h`, `7 days` or `250ms`, or in
/// ISO 8601 as `PT2H30M` or `P7D`.
pub fn duration(text: &str) -> anyhow::Result<i64> {
    let iso = text.strip_prefix(['P', 'p']);
    let millis = iso.map_or_else(|| with_units(text), |parts| iso_8601(&parts.to_ascii_uppercase()));
    millis.with_context(|| format!("{text:?} is not a duration such as 90s, 30m, 2h30m, 7d, PT2H30M or P7D"))
}

/// Parses a duration such as `2h30m`: numbers, each followed by its unit, in any order.
fn with_units(text: &str) -> Option<i64> {
    let mut rest = text;
    let mut total = 0_i64;
    while !rest.is_empty() {
        let (millis, after) = split_quantity(rest, millis_of)?;
        total = total.checked_add(millis)?;
        rest = after;
    }
    (!text.is_empty()).then_some(total)
}

fn millis_of(unit: &str) -> Option<i64> {
    Some(match unit.to_ascii_lowercase().as_str() {
        // It often means months.
        _ if unit == "M" => return None,
        "ms" | "millisecond" | "milliseconds" => 1,
        "s" | "sec" | "secs" | "second" | "seconds" => SECOND,
        "m" | "min" | "mins" | "minute" | "minutes" => MINUTE,
        "h" | "hr" | "hrs" | "hour" | "hours" => HOUR,
        "d" | "day" | "days" => DAY,
        "w" | "week" | "weeks" => 7 * DAY,
        _ => return None,
    })
}

/// Formats a positive duration as in `2h30m`, if it has whole seconds.
pub(crate) fn format_duration(millis: i64) -> Option<String> {
    let parts = [
        (millis / DAY, 'd'),
        (millis % DAY / HOUR, 'h'),
        (millis % HOUR / MINUTE, 'm'),
        (millis % MINUTE / SECOND, 's'),
    ];
    let parts = parts.iter().filter(|(count, _)| *count > 0);
    let parts: Vec<String> = parts.map(|(count, unit)| format!("{count}{unit}")).collect();
    (millis % SECOND == 0).then(|| parts.concat())
}

/// Parses the part of an ISO 8601 duration after the `P`: days, then `T` with hours, minutes and seconds, as in Java's
/// `Duration`. Years and months are rejected because their length varies.
fn iso_8601(parts: &str) -> Option<i64> {
    let (days, clock) = match parts.split_once('T') {
        Some((_, "")) => return None,
        Some((days, clock)) => (days, clock),
        None if parts.is_empty() => return None,
        None => (parts, ""),
    };
    let days = of_units(days, &[('D', DAY)])?;
    days.checked_add(of_units(clock, &[('H', HOUR), ('M', MINUTE), ('S', SECOND)])?)
}

fn of_units(text: &str, units: &[(char, i64)]) -> Option<i64> {
    let mut rest = text;
    let mut total = 0_i64;
    for &(letter, unit) in units {
        let Some((number, after)) = rest.split_once(letter) else {
            continue;
        };
        let (number, millis) = match number.split_once('.') {
            Some((number, fraction)) if letter == 'S' => (number, thousandths(fraction)?),
            _ => (number, 0),
        };
        let of_unit = whole(number)?.checked_mul(unit)?.checked_add(millis)?;
        total = total.checked_add(of_unit)?;
        rest = after;
    }
    rest.is_empty().then_some(total)
}

/// Parses an unsigned whole number.
fn whole(text: &str) -> Option<i64> {
    let digits = text.bytes().all(|digit| digit.is_ascii_digit());
    if digits { text.parse().ok() } else { None }
}

/// Converts the digits after a decimal point to thousandths.
fn thousandths(fraction: &str) -> Option<i64> {
    whole(fraction).filter(|_| fraction.len() <= FRACTION)?;
    whole(format!("{fraction:0<3}").get(..3)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formatted_times_parse_to_the_same_value() {
        assert_eq!(format(1_700_000_000_999), "2023-11-14T22:13:20Z");
        for days in (0..40_000).step_by(13).chain([59, 60, 11_016, 11_017, 19_782]) {
            let millis = days * DAY + 3 * HOUR + 25 * MINUTE + 45 * SECOND;
            assert_eq!(time(&format(millis)).ok(), Some(millis), "{}", format(millis));
        }
    }

    #[test]
    fn milliseconds_and_iso_times_are_parsed() {
        for (text, expected) in [
            ("1700000000000", 1_700_000_000_000),
            ("2023-11-14", 1_699_920_000_000),
            ("2023-11-14 22:13", 1_699_999_980_000),
            ("2023/11/14 1:00 +01:00", 1_699_920_000_000),
            ("2023-11-14 22:13:20,250 UTC", 1_700_000_000_250),
            ("1970-01-01T00:00:00Z", 0),
            ("2023-11-14T22:13:20Z", 1_700_000_000_000),
            ("2023-11-14T23:13:20+01:00", 1_700_000_000_000),
            ("2023-11-14T23:13:20+01", 1_700_000_000_000),
            ("2023-11-14T16:43:20.000-0530", 1_700_000_000_000),
            ("2024-02-29T12:00:00.25Z", 1_709_208_000_250),
            // A time without a zone is UTC, as in `kafka-consumer-groups`.
            ("2023-11-14T22:13:20", 1_700_000_000_000),
            ("2024-02-29T12:00:00.250", 1_709_208_000_250),
            ("1970-01-01T01:00:00+01:00", 0),
        ] {
            assert_eq!(time(text).ok(), Some(expected), "{text}");
        }
        for bad in [
            "2023-02-29T00:00:00Z",
            "1700000000",
            "1700000000000000",
            "1700000000000000000",
            "01/02/2023",
            "2023-11-14 1:00 PM",
            "2023-11-14T22:13:20.",
            "2023-11-14T22:13:20.Z",
            "2023-11-14T22:13:20ZZ",
            "2023-11-14T22:13:20+",
            "2023-11-14T22:13:20+1",
            "2023-11-14T22:13:20+01:60",
            "2023-11-14T22:13:20+19:00",
            "2023-11-14T22:13:20 CET",
            "2023-11-14T22:13:60Z",
            "2023-11-14T24:00:00Z",
            "2023-+1-14T22:13:20Z",
            "2023-1-14T22:13:20Z",
            "1970-01-01T00:00:00+01:00",
            "1969-12-31T23:59:59Z",
            "0000-01-01T00:00:00Z",
            "yesterday",
            "T",
            "",
            "-1",
            "é",
            "2023-11-14T22:13:20+é1",
        ] {
            assert!(time(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn duration_units_are_summed() {
        for (text, expected) in [
            ("90s", 90_000),
            ("2h30m", 9_000_000),
            ("7d", 604_800_000),
            ("250ms", 250),
            ("PT2H30M", 9_000_000),
            ("P7D", 604_800_000),
            ("P1DT1S", 86_401_000),
            ("PT0.25S", 250),
            ("pt90s", 90_000),
            ("P0D", 0),
        ] {
            assert_eq!(duration(text).ok(), Some(expected), "{text}");
        }
        for bad in [
            "",
            "90",
            "m",
            "1y",
            "9999999999999999d",
            "P",
            "PT",
            "P1DT",
            "P1Y",
            "P1M",
            "PT1M1H",
            "PT1.5H",
            "PT-1S",
            "P9999999999999999D",
            "PT1Sx",
            "PTS",
        ] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }
}
