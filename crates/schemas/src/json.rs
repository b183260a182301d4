//! JSON helpers for schemas and payloads.

use std::collections::HashSet;

use serde_json::Value;

use crate::limits::JSON_DEPTH;

/// Calls `visit` with each character, and with whether it belongs to a string.
fn scan(text: &str, mut visit: impl FnMut(char, bool)) {
    let (mut in_string, mut is_escaped) = (false, false);
    for character in text.chars() {
        visit(character, in_string || character == '"');
        in_string ^= character == '"' && !is_escaped;
        is_escaped = in_string && character == '\\' && !is_escaped;
    }
}

/// Fails if objects and arrays are nested too deeply.
pub(crate) fn check_depth(text: &str) -> Result<(), String> {
    let (mut depth, mut deepest) = (0_usize, 0);
    scan(text, |character, in_string| match character {
        '{' | '[' if !in_string => {
            depth += 1;
            deepest = deepest.max(depth);
        }
        '}' | ']' if !in_string => depth = depth.saturating_sub(1),
        _ => {}
    });
    if deepest > JSON_DEPTH {
        return Err(format!(
            "it is nested {deepest} levels deep, and the limit is {JSON_DEPTH}"
        ));
    }
    Ok(())
}

/// The number of objects, arrays and further members in a document, which determines its size in memory.
pub(crate) fn count_parts(text: &str) -> usize {
    let mut parts = 0;
    scan(text, |character, in_string| {
        parts += usize::from(!in_string && matches!(character, '{' | '[' | ','));
    });
    parts
}

/// Parses a document of limited depth.
pub(crate) fn parse(text: &str) -> Result<Value, String> {
    check_depth(text)?;
    serde_json::from_str(text).map_err(not_json)
}

/// Fails if an object in valid JSON has a key twice. [`parse`] keeps only the last value, and other readers the first.
pub(crate) fn check_unique_keys(text: &str) -> Result<(), String> {
    let (mut objects, mut string, mut repeated) = (Vec::<HashSet<String>>::new(), String::new(), None);
    scan(text, |character, in_string| match character {
        _ if in_string => string.push(character),
        '{' => objects.push(HashSet::new()),
        '}' => drop(objects.pop()),
        ',' => string.clear(),
        ':' => {
            if let (Some(keys), Ok(key)) = (objects.last_mut(), serde_json::from_str(&string))
                && repeated.is_none()
            {
                repeated = keys.replace(key);
            }
            string.clear();
        }
        _ => {}
    });
    repeated.map_or(Ok(()), |key| {
        Err(format!(
            "an object has the key {} twice; keep one of them",
            excerpt(&Value::String(key))
        ))
    })
}

pub(crate) fn not_json(error: serde_json::Error) -> String {
    format!("it is not JSON: {error}")
}

/// The bits of the doubles to which [`parse`] rounds the numbers that have too many digits for one.
pub(crate) fn rounded_numbers(text: &str) -> HashSet<u64> {
    let mut unquoted = String::new();
    scan(text, |character, in_string| {
        unquoted.extend((!in_string).then_some(character));
    });
    let digits = |number: &str| {
        let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
        mantissa.replace(['-', '.'], "").trim_matches('0').to_owned()
    };
    let tokens = unquoted.split(['[', ']', '{', '}', ',', ':']).map(str::trim);
    tokens
        .filter_map(|token| {
            let number: f64 = token.parse().ok()?;
            (digits(token) != digits(&format!("{number:e}"))).then_some(number.to_bits())
        })
        .collect()
}

/// Turns the chosen numbers and literals of valid JSON into strings.
pub(crate) fn quote_tokens(text: &str, is_chosen: impl Fn(&str) -> bool) -> String {
    let (mut quoted, mut start) = (String::with_capacity(text.len()), 0);
    let end_token = |output: &mut String, from: usize| {
        if from < output.len() && is_chosen(&output[from..]) {
            output.insert(from, '"');
            output.push('"');
        }
    };
    scan(text, |character, in_string| {
        if in_string || !(character.is_ascii_alphanumeric() || matches!(character, '+' | '-' | '.')) {
            end_token(&mut quoted, start);
            start = quoted.len() + character.len_utf8();
        }
        quoted.push(character);
    });
    end_token(&mut quoted, start);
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
pub(crate) fn minify(text: &str) -> String {
    let mut minified = String::with_capacity(text.len());
    scan(text, |character, in_string| {
        if in_string || !character.is_ascii_whitespace() {
            minified.push(character);
        }
    });
    minified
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

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]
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
