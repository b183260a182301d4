//! Translates the parts of Java's regular expression syntax that the `regex` crate lacks and real rules use.

/// Replaces each quotation `\Q…\E` with its escaped text. A quotation without `\E` extends to the end.
pub fn expand_quotations(pattern: &str) -> String {
    let (mut expanded, mut rest) = (String::new(), pattern);
    while let Some((before, escaped)) = rest.split_once('\\') {
        expanded.push_str(before);
        if let Some(quoted) = escaped.strip_prefix('Q') {
            let (text, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            expanded.push_str(&regex::escape(text));
            rest = after;
        } else {
            let (character, after) = escaped.split_at(escaped.chars().next().map_or(0, char::len_utf8));
            expanded.push('\\');
            expanded.push_str(character);
            rest = after;
        }
    }
    expanded + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_quotations_are_changed() {
        for (java, expected) in [
            (r".*@\QEXAMPLE.COM\E$", r".*@EXAMPLE\.COM$"),
            (r"\Qa+\E\d\Q(", r"a\+\d\("),
            (r"\\Q.\é\", r"\\Q.\é\"),
        ] {
            assert_eq!(expand_quotations(java), expected);
        }
    }
}
