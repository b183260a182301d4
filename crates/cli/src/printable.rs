//! Makes untrusted text safe to print in a terminal or a log.

use std::io::Write;

use record_filter::export::INVISIBLE;
pub use record_filter::export::escape_json;
use regex::Captures;

/// Whether the text has only spaces and visible ASCII characters, which is much quicker to check than [`INVISIBLE`].
pub(crate) fn is_visible_ascii(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
}

/// Returns the text on one line, with control and other invisible characters escaped, as in `\n` or `\u{202e}`.
pub fn printable(text: &str) -> String {
    if is_visible_ascii(text) {
        return text.to_owned();
    }
    let escape = |found: &Captures<'_>| found[0].escape_default().to_string();
    INVISIBLE.replace_all(text, escape).into_owned()
}

/// Formats a record for a terminal. Tabs and line breaks are kept, and other control or invisible characters are
/// escaped.
pub fn printable_record(bytes: &[u8]) -> String {
    let escape = |found: &Captures<'_>| match &found[0] {
        kept @ ("\t" | "\n") => kept.to_owned(),
        other => other.escape_default().to_string(),
    };
    INVISIBLE
        .replace_all(&String::from_utf8_lossy(bytes), escape)
        .into_owned()
}

/// Formats indented JSON in which control and other invisible characters are `\u` escapes. `serde_json` itself escapes
/// only those below U+0020.
pub fn printable_json(value: &serde_json::Value) -> String {
    escape_json(&format!("{value:#}")).into_owned()
}

/// Writes one escaped line to standard error. A failure is ignored, because there is nowhere to report it.
pub fn write_error_line(text: &str) {
    let _ = writeln!(std::io::stderr(), "{}", printable(text));
}

/// Prints a multi-line report to standard error, escaping all invisible characters except line breaks.
pub fn eprint_report(report: &str) {
    for line in report.lines() {
        write_error_line(line);
    }
}

/// `println!` for one line of escaped text.
#[macro_export]
macro_rules! print_line {
    ($($format:tt)+) => {
        $crate::standard_output::print(&$crate::printable::printable(&std::fmt::format(format_args!($($format)+))))
    };
}

/// `eprintln!` for one line of escaped text.
#[macro_export]
macro_rules! eprint_line {
    ($($format:tt)+) => {
        $crate::printable::write_error_line(&std::fmt::format(format_args!($($format)+)))
    };
}

pub use crate::{eprint_line, print_line};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_keeps_its_layout_and_loses_its_control_sequences() {
        assert_eq!(
            printable_record(b"k\tv\x1b[2J\r\n\xff"),
            "k\tv\\u{1b}[2J\\r\n\u{fffd}"
        );
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let value = serde_json::json!(["a\n\u{9b}2J\u{202e}\u{e0041}ü"]);
        let text = printable_json(&value);
        assert_eq!(text, "[\n  \"a\\n\\u009b2J\\u202e\\udb40\\udc41ü\"\n]");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&text).ok(), Some(value));
    }

    #[test]
    fn only_control_and_invisible_characters_are_escaped() {
        assert_eq!(
            printable("\x1b[2J\u{9b}\r\n\u{202e}\u{2066}\u{200b}\u{2028}"),
            r"\u{1b}[2J\u{9b}\r\n\u{202e}\u{2066}\u{200b}\u{2028}"
        );
        assert_eq!(printable("Grüße \"注文\" it's"), "Grüße \"注文\" it's");
    }
}
