//! JSON helpers for schemas and payloads.

use std::borrow::Cow;
use std::collections::HashSet;

use serde_json::Value;

use crate::limits::JSON_DEPTH;

/// Splits text into its strings, with their quotes, and the runs between them. Each piece says whether it is a string.
fn pieces(mut rest: &str) -> impl Iterator<Item = (&str, bool)> {
    std::iter::from_fn(move || {
        let bytes = rest.as_bytes();
        let is_string = *bytes.first()? == b'"';
        let length = if is_string {
            string_length(bytes)
        } else {
            bytes.iter().position(|&byte| byte == b'"').unwrap_or(bytes.len())
        };
        let piece;
        (piece, rest) = rest.split_at(length);
        Some((piece, is_string))
    })
}

/// The length of the string at the start of `json`, or of all of it if the string does not end.
fn string_length(json: &[u8]) -> usize {
    let mut end = 1;
    while let Some(found) = json
        .get(end..)
        .and_then(|rest| memchr::memchr2(b'"', b'\\', rest))
    {
        end += found + 1;
        if json[end - 1] == b'"' {
            return end;
        }
        end += 1;
    }
    json.len()
}

/// The runs of text outside of strings.
fn unquoted(text: &str) -> impl Iterator<Item = &str> {
    pieces(text).filter_map(|(piece, is_string)| (!is_string).then_some(piece))
}

/// What one look at the text outside of the strings shows about a document, which need not be valid.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Outline {
    depth: usize,
    /// The number of objects, arrays and further members, which determines the document's size in memory.
    pub(crate) parts: usize,
    /// The number of members of all objects.
    pub(crate) members: usize,
    /// Whether a number has an exponent, or more digits than every double keeps.
    pub(crate) may_round: bool,
}

impl Outline {
    pub(crate) fn of(text: &str) -> Self {
        let (mut outline, mut depth) = (Self::default(), 0_usize);
        for run in unquoted(text) {
            let mut digits = 0;
            for byte in run.bytes() {
                match byte {
                    b'{' | b'[' => {
                        depth += 1;
                        outline.depth = outline.depth.max(depth);
                        outline.parts += 1;
                    }
                    b'}' | b']' => depth = depth.saturating_sub(1),
                    b',' => outline.parts += 1,
                    b':' => outline.members += 1,
                    b'e' | b'E' => outline.may_round |= digits > 0,
                    b'0'..=b'9' => {
                        digits += 1;
                        outline.may_round |= digits > f64::DIGITS;
                        continue;
                    }
                    b'.' => continue,
                    _ => {}
                }
                digits = 0;
            }
        }
        outline
    }

    /// Fails if objects and arrays are nested too deeply.
    pub(crate) fn check_depth(self) -> Result<(), String> {
        let depth = self.depth;
        if depth > JSON_DEPTH {
            return Err(format!(
                "it is nested {depth} levels deep, and the limit is {JSON_DEPTH}"
            ));
        }
        Ok(())
    }
}

/// Parses a document of limited depth.
pub(crate) fn parse(text: &str) -> Result<Value, String> {
    Outline::of(text).check_depth()?;
    serde_json::from_str(text).map_err(not_json)
}

/// Like [`parse`], for a key or a value with this outline. It fails if an object has a key twice, because the parser keeps only
/// the last value, and other readers the first.
pub(crate) fn parse_unambiguous(text: &str, outline: Outline) -> Result<Value, String> {
    outline.check_depth()?;
    let value = serde_json::from_str(text).map_err(not_json)?;
    if count_members(&value) != outline.members
        && let Some(key) = repeated_key(text)
    {
        let key = excerpt(&Value::String(key));
        return Err(format!("an object has the key {key} twice; keep one of them"));
    }
    Ok(value)
}

/// The number of members of all objects in a value.
pub(crate) fn count_members(value: &Value) -> usize {
    match value {
        Value::Object(members) => members.len() + members.values().map(count_members).sum::<usize>(),
        Value::Array(items) => items.iter().map(count_members).sum(),
        _ => 0,
    }
}

/// The first key that an object in valid JSON repeats.
fn repeated_key(text: &str) -> Option<String> {
    let (mut objects, mut string) = (Vec::<HashSet<String>>::new(), "");
    for (piece, is_string) in pieces(text) {
        if is_string {
            string = piece;
            continue;
        }
        for byte in piece.bytes() {
            match byte {
                b'{' => objects.push(HashSet::new()),
                b'}' => drop(objects.pop()),
                b':' => {
                    if let Some(key) = objects.last_mut()?.replace(serde_json::from_str(string).ok()?) {
                        return Some(key);
                    }
                }
                _ => {}
            }
        }
    }
    None
}

pub(crate) fn not_json(error: serde_json::Error) -> String {
    format!("it is not JSON: {error}")
}

/// The bits of the doubles to which [`parse`] rounds the numbers that have too many digits for one.
pub(crate) fn rounded_numbers(text: &str) -> HashSet<u64> {
    if !Outline::of(text).may_round {
        return HashSet::new();
    }
    let digits = |number: &str| {
        let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
        mantissa.replace(['-', '.'], "").trim_matches('0').to_owned()
    };
    let tokens = unquoted(text)
        .flat_map(|run| run.split(['[', ']', '{', '}', ',', ':']))
        .map(str::trim);
    tokens
        .filter_map(|token| {
            let number: f64 = token.parse().ok()?;
            (digits(token) != digits(&format!("{number:e}"))).then_some(number.to_bits())
        })
        .collect()
}

/// Turns the chosen numbers and literals of valid JSON into strings.
pub(crate) fn quote_tokens(text: &str, is_chosen: impl Fn(&str) -> bool) -> String {
    let mut quoted = String::with_capacity(text.len());
    let ends_token =
        |character: char| !(character.is_ascii_alphanumeric() || matches!(character, '+' | '-' | '.'));
    for (piece, is_string) in pieces(text) {
        if is_string {
            quoted.push_str(piece);
            continue;
        }
        for part in piece.split_inclusive(ends_token) {
            let (token, end) = part.split_at(part.trim_end_matches(ends_token).len());
            let quote = if !token.is_empty() && is_chosen(token) {
                "\""
            } else {
                ""
            };
            quoted.extend([quote, token, quote, end]);
        }
    }
    quoted
}

/// The approximate heap memory of a parsed value, in bytes.
pub(crate) fn heap_bytes(value: &Value) -> usize {
    /// Even an object with one member allocates a whole B-tree node.
    const NODE_BYTES: usize = 640;
    /// A member's share of further, half-filled nodes, and the allocation of its name.
    const MEMBER_BYTES: usize = 160;
    match value {
        Value::Object(members) => {
            NODE_BYTES
                + members
                    .iter()
                    .map(|(name, member)| MEMBER_BYTES + name.len() + heap_bytes(member))
                    .sum::<usize>()
        }
        Value::Array(items) => {
            size_of::<Value>() * (4 + 2 * items.len()) + items.iter().map(heap_bytes).sum::<usize>()
        }
        Value::String(text) => 32 + text.len(),
        _ => 0,
    }
}

/// Removes the whitespace between the tokens of valid JSON, and keeps the order of its members.
pub fn minify(text: &str) -> Cow<'_, str> {
    let (mut minified, mut kept_from, mut at) = (String::new(), 0, 0);
    while let Some(&byte) = text.as_bytes().get(at) {
        if byte.is_ascii_whitespace() {
            minified.reserve(text.len() - kept_from);
            minified.push_str(&text[kept_from..at]);
            kept_from = at + 1;
        }
        at += if byte == b'"' {
            string_length(&text.as_bytes()[at..])
        } else {
            1
        };
    }
    if kept_from == 0 {
        return text.into();
    }
    (minified + &text[kept_from..]).into()
}

/// Replaces the `/* */` and `//` comments outside of strings with whitespace. An unterminated comment is kept.
pub(crate) fn without_comments(text: &str) -> String {
    let (mut kept, mut rest) = (String::with_capacity(text.len()), text);
    let (mut in_string, mut is_escaped) = (false, false);
    while let Some(character) = rest.chars().next() {
        if !in_string && rest.starts_with("//") {
            rest = &rest[rest.find(['\n', '\r']).unwrap_or(rest.len())..];
        } else if !in_string && let Some(comment) = rest.strip_prefix("/*") {
            let Some((comment, after)) = comment.split_once("*/") else {
                break;
            };
            kept.push(' ');
            kept.extend(comment.matches('\n'));
            rest = after;
        } else {
            in_string ^= character == '"' && !is_escaped;
            is_escaped = in_string && character == '\\' && !is_escaped;
            kept.push(character);
            rest = &rest[character.len_utf8()..];
        }
    }
    kept + rest
}

/// The beginning of a value, for a message.
pub(crate) fn excerpt(value: &Value) -> String {
    match value {
        Value::Object(_) => "an object".to_owned(),
        Value::Array(_) => "an array".to_owned(),
        Value::String(text) => format!("{:?}", format!("{text:.60}")),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn strings_are_left_alone() {
        assert_eq!(
            minify(r#"{ "b \" [" : "\\" ,  "a": [ 1 ] }"#),
            r#"{"b \" [":"\\","a":[1]}"#
        );
        assert!(parse(&format!("{:?}", "[".repeat(500))).is_ok());
        assert!(parse(&"[".repeat(101)).unwrap_err().contains("the limit is 100"));
    }

    #[test]
    fn the_outline_counts_only_what_is_outside_of_strings() {
        let outline = Outline::of(r#"{"a:\"{":[true,false,{"b":"1e5\\"}],"é":-12345.6789012345} "\é"#);
        assert_eq!((outline.depth, outline.parts, outline.members), (3, 6, 3));
        assert!(!outline.may_round);
        for number in ["1e5", "[1.5E-400]", "1234567890.123456"] {
            assert!(Outline::of(number).may_round, "{number}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]
        #[test]
        fn a_number_that_may_not_round_keeps_its_digits(digits in 0..10_u64.pow(14), places in 1..15_usize) {
            let mut text = format!("{digits:0width$}", width = places + 1);
            text.insert(text.len() - places, '.');
            prop_assert!(!Outline::of(&text).may_round);
            let decimal = crate::json_schema::numbers::decimal;
            prop_assert_eq!(decimal(&parse(&text).unwrap().to_string()), decimal(&text));
        }

        #[test]
        fn doubles_keep_every_bit(number in proptest::num::f64::NORMAL) {
            let parsed = parse(&format!(" [{number:?}]")).unwrap();
            prop_assert_eq!(parsed[0].as_f64().map(f64::to_bits), Some(number.to_bits()));
        }
    }

    #[test]
    fn comments_are_removed_outside_of_strings() {
        assert_eq!(without_comments("/* \" */[1, // one\n2]"), " [1, \n2]");
        for kept in [r#""a\"//b/*c*/""#, "1 /* open"] {
            assert_eq!(without_comments(kept), kept);
        }
    }
}
