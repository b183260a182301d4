//! Numbers that the libraries for durations and sizes accept, but that a person may have meant otherwise.

use std::sync::LazyLock;

use regex::Regex;

/// In many countries `1.000` or `1,000` is a thousand. `10:00:00` may be a time of day, and `1.5` has no unit.
static AMBIGUOUS: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?-u)[1-9]\d*\.\d{3} *[[:alpha:]]|,\d|[\d.]$").expect("a valid pattern"));

/// Whether `text` can only mean the `value` that a library has read. That excludes a fraction which was rounded to 0.
pub(crate) fn is_unambiguous(text: &str, value: i64) -> bool {
    !AMBIGUOUS.is_match(text) && (value > 0 || !text.contains(|digit| matches!(digit, '1'..='9')))
}
