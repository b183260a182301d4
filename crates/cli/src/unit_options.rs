//! Parsers for options that take a plain number in a fixed unit, or a duration or size with its own unit.

use std::ops::RangeInclusive;

use anyhow::{Context, ensure};
use human_units::setting;

fn number(unit: &str, text: &str) -> anyhow::Result<u64> {
    let number = setting::to_kafka(unit, text)
        .ok()
        .and_then(|number| number.parse().ok());
    number.with_context(|| format!("expected a whole number of {unit}, or a number with its own unit"))
}

/// Parses milliseconds, or a duration such as `30s`.
pub fn millis(text: &str) -> anyhow::Result<u64> {
    number("ms", text)
}

/// Parses bytes, or a size such as `10MiB`.
pub fn bytes(text: &str) -> anyhow::Result<u64> {
    number("bytes", text)
}

/// Parses seconds, or a duration such as `10m`.
pub(crate) fn seconds(text: &str, range: RangeInclusive<u64>) -> anyhow::Result<u64> {
    let seconds = number("seconds", text)?;
    ensure!(range.contains(&seconds), "{seconds} is not in {range:?} seconds");
    Ok(seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_number_keeps_the_unit_of_its_option() {
        assert_eq!(
            ["600", "10m", "11m", "1ms", "-1"].map(|text| seconds(text, 0..=600).ok()),
            [Some(600), Some(600), None, None, None]
        );
        assert_eq!(
            [millis("30s").ok(), bytes("1KiB").ok()],
            [Some(30_000), Some(1024)]
        );
    }
}
