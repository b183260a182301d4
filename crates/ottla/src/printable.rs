//! Makes untrusted text safe to print in a terminal or a log.

use std::sync::LazyLock;

use regex::{Captures, Regex};

/// Control characters, format characters (direction marks, zero width) and line separators.
static INVISIBLE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]").expect("a valid pattern"));

/// The text on one line, with such characters written out: `\n`, `\u{202e}`.
pub(crate) fn printable(text: &str) -> String {
    let escape = |found: &Captures<'_>| found[0].escape_default().to_string();
    INVISIBLE.replace_all(text, escape).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_terminal_would_obey_or_hide_is_escaped() {
        assert_eq!(
            printable("\x1b[2J\u{9b}\r\n\u{202e}\u{2066}\u{200b}\u{2028}"),
            r"\u{1b}[2J\u{9b}\r\n\u{202e}\u{2066}\u{200b}\u{2028}"
        );
        assert_eq!(printable("Grüße \"注文\" it's"), "Grüße \"注文\" it's");
    }
}
