//! Parses times and durations in human-friendly formats and in those of Kafka's tools.

use std::sync::LazyLock;

use anyhow::{Context, bail, ensure};
use chrono::{DateTime, FixedOffset};
use jiff::fmt::friendly::{Spacing, SpanPrinter};
use jiff::{Span, SpanRelativeTo, SpanRound, Unit};
use regex::Regex;

use crate::quantity::is_unambiguous;

pub(crate) const SECOND: i64 = 1000;
pub(crate) const MINUTE: i64 = 60 * SECOND;
pub(crate) const HOUR: i64 = 60 * MINUTE;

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

/// Parses an age such as `20m`, which counts back from `now_ms`, or else a [`time`].
pub fn time_or_age(text: &str, now_ms: i64) -> anyhow::Result<i64> {
    duration(text).map_or_else(|_| time(text), |age| Ok(now_ms.saturating_sub(age).max(0)))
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
    let read = || {
        // Months and years fail here, because their length varies.
        let span = text.parse::<Span>().ok().filter(|span| !span.is_negative())?;
        let length = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
        let millis = length.as_millis().try_into().ok()?;
        // Java writes `PT1.001S`.
        let is_iso_8601 = text.starts_with(['P', 'p']) && !text.contains(',');
        (is_iso_8601 || is_unambiguous(text, millis)).then_some(millis)
    };
    read().with_context(|| {
        format!(
            "{text:?} is not a duration such as 90s, 30m, 2h30m, 7d, PT2H30M or P7D (units in lower case, the largest \
             first, and whole days)"
        )
    })
}

/// Formats a positive duration as in `2h30m`, if it has whole seconds and [`duration`] can read it back.
pub(crate) fn format_duration(millis: i64) -> Option<String> {
    let span = Span::new()
        .try_milliseconds(millis)
        .ok()
        .filter(|_| millis % SECOND == 0)?;
    let span = span
        .round(SpanRound::new().largest(Unit::Day).days_are_24_hours())
        .ok()?;
    Some(SpanPrinter::new().spacing(Spacing::None).span_to_string(&span))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formatted_times_parse_to_the_same_value() {
        assert_eq!(format(1_700_000_000_999), "2023-11-14T22:13:20Z");
        for days in (0..40_000).step_by(13).chain([59, 60, 11_016, 11_017, 19_782]) {
            let millis = (days * 24 + 3) * HOUR + 25 * MINUTE + 45 * SECOND;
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
            ("0s", 0),
            ("0.250s", 250),
            ("1w 2d", 777_600_000),
            ("PT2H30M", 9_000_000),
            ("PT1.001S", 1001),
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
            "-1h",
            "2h ago",
            "10:00:00",
            "1,000s",
            "PT1,000S",
            "9999999999999999d",
            "P",
            "PT",
            "P1DT",
            "PT1M1H",
            "PT-1S",
            "P9999999999999999D",
            "PT1Sx",
            "PTS",
        ] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }
}
