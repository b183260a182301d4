//! Adds the key and a remedy to the errors of the YAML parser. It quotes no value, because the file may hold Secrets.

use std::sync::LazyLock;

use regex::Regex;
use serde_saphyr::{Error, UserMessageFormatter};

pub(super) fn describe(error: &Error, source: &str) -> String {
    static LAST_KEY: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"(?:^|[\s{,])["']?([A-Za-z][A-Za-z0-9._/-]{0,99})["']?:[\s\[-]*$"#)
            .expect("a valid pattern")
    });
    let message = error.render_with_formatter(&UserMessageFormatter);
    let Some(location) = error.location() else {
        return message;
    };
    let at = source.char_indices().nth(location.span().offset() as usize);
    let (before, after) = source.split_at(at.map_or(source.len(), |(at, _)| at));
    let remedy = if after.starts_with(['*', '@', '%', '`']) {
        "; put a value that begins with a symbol in quotes, as in \"*\""
    } else if message.contains("expected sequence") {
        "; write a list, with `- ` before each entry"
    } else if message.contains("expected mapping") {
        "; write `key: value` pairs"
    } else {
        ""
    };
    // For a blank value, the parser's position is that of the colon.
    let before = &source[..before.len() + usize::from(after.starts_with(':'))];
    match LAST_KEY.captures(before) {
        Some(key) => format!("in `{}`: {message}{remedy}", &key[1]),
        None => format!("{message}{remedy}"),
    }
}
