//! Sizes in bytes.

use anyhow::Context;

use crate::quantity::split_quantity;

/// From the largest to the smallest.
const UNITS: [(&str, i64); 10] = [
    ("PiB", 1 << 50),
    ("PB", 1_000_000_000_000_000),
    ("TiB", 1 << 40),
    ("TB", 1_000_000_000_000),
    ("GiB", 1 << 30),
    ("GB", 1_000_000_000),
    ("MiB", 1 << 20),
    ("MB", 1_000_000),
    ("KiB", 1 << 10),
    ("kB", 1000),
];

/// Parses a size such as `10GiB`, `1.5 MB` or Kubernetes' `10Gi`. `10G` is rejected, because tools disagree about it.
pub fn parse(text: &str) -> anyhow::Result<i64> {
    let size = split_quantity(text.trim(), factor_of).filter(|(_, rest)| rest.is_empty());
    size.map(|(bytes, _)| bytes).with_context(|| {
        format!("{text:?} is not a size such as 512MiB or 10GiB (powers of 1024), or 10GB (powers of 1000)")
    })
}

/// Parses bytes per second, which is a size with an optional `/s`.
pub fn parse_rate(text: &str) -> anyhow::Result<i64> {
    parse(text.strip_suffix("/s").unwrap_or(text))
}

fn factor_of(unit: &str) -> Option<i64> {
    let is = |name: &str| unit.eq_ignore_ascii_case(name);
    if is("B") || is("bytes") {
        return Some(1);
    }
    let found = UNITS
        .iter()
        .find(|(name, _)| is(name) || name.ends_with("iB") && is(&name[..2]));
    found.map(|&(_, factor)| factor)
}

/// Formats a positive size in the largest unit that divides it, if there is one.
pub(crate) fn format_exactly(bytes: i64) -> Option<String> {
    let (name, factor) = UNITS.iter().find(|(_, factor)| bytes % factor == 0)?;
    Some(format!("{}{name}", bytes / factor))
}
