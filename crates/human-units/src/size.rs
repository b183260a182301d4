//! Sizes in bytes.

use anyhow::Context;
use bytesize::{ParseOptions, Unit};

use crate::quantity::is_unambiguous;

/// From the largest to the smallest.
const UNITS: [Unit; 10] = [
    Unit::PebiByte,
    Unit::PetaByte,
    Unit::TebiByte,
    Unit::TeraByte,
    Unit::GibiByte,
    Unit::GigaByte,
    Unit::MebiByte,
    Unit::MegaByte,
    Unit::KibiByte,
    Unit::KiloByte,
];

/// Parses a size such as `10GiB`, `1.5 MB` or Kubernetes' `10Gi`. `10G` is rejected, because tools disagree about it.
pub fn parse(text: &str) -> anyhow::Result<i64> {
    let size = ParseOptions::default().reject_short_units().parse(text);
    let bytes = size.ok().and_then(|size| size.as_u64().try_into().ok());
    bytes
        .filter(|&bytes| is_unambiguous(text.trim(), bytes))
        .with_context(|| {
            format!(
                "{text:?} is not a size such as 512MiB or 10GiB (powers of 1024), or 10GB (powers of 1000)"
            )
        })
}

/// Parses bytes per second, which is a size with an optional `/s`.
pub fn parse_rate(text: &str) -> anyhow::Result<i64> {
    parse(text.strip_suffix("/s").unwrap_or(text))
}

/// Formats a size in the largest unit that divides it, if there is one.
pub(crate) fn format_exactly(bytes: u64) -> Option<String> {
    let unit = UNITS
        .into_iter()
        .find(|unit| bytes.is_multiple_of(unit.bytes()))?;
    Some(format!("{}{}", bytes / unit.bytes(), unit.symbol()))
}
