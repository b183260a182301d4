//! Recognizes the syntax of other query languages in unquoted text. It is still read as data, and gets a hint.

use std::sync::LazyLock;

use regex::Regex;

/// The list of fields, for error messages.
const FIELDS: &str = "key, key.FIELD, value, header.NAME, json.FIELD, offset, partition or time";
const PLAIN_FIELDS: [&str; 5] = ["key", "value", "offset", "partition", "time"];

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("a valid pattern")
}

/// The message for text in the place of an operator.
pub(super) fn unknown_operator(text: &str) -> String {
    format!(
        "`{text}` is not an operator: use =, !=, <, <=, >, >=, : (contains), ~ (regular expression), and, or, not. \
         To search for it, put the text in quotes"
    )
}

/// Whether a word has only the characters of operators.
fn is_symbolic(word: &str) -> bool {
    word.chars().all(|sign| "=!<>:~&|^*%?+,;@≠≤≥∧∨¬".contains(sign))
}

/// Checks the unquoted search text `word`, with which `rest` begins. Returns the position in `rest` and the hint.
pub(super) fn in_search_text(word: &str, rest: &str) -> Option<(usize, String)> {
    // A colon is no sign of a comparison, because many keys contain one. Neither is an XML tag.
    static COMPARISON: LazyLock<Regex> =
        LazyLock::new(|| pattern(r"^([^\s()=!<>:~&|/?]+)\s*([=>~≠≤≥]|![=~]|<[\s=>0-9])"));
    static OPERATOR_WORD: LazyLock<Regex> = LazyLock::new(|| {
        pattern(
            r#"(?i)^\s+(?:not\s+)?(in|is|has|like|contains|includes|matches|equals|between|exists|(?:starts|ends)\s+with)(?:$|\)|(\s*["'(\[]|\s+(?:not\s+)?null)|\s)"#,
        )
    });
    static UNSPACED_PATH: LazyLock<Regex> =
        LazyLock::new(|| pattern(r"^(?:key[.\[]|json\[\*)[^\s=!<>:~]+\s*[=!<>:~]"));
    if UNSPACED_PATH.is_match(rest) {
        let why =
            "this is search text. To compare the field, put spaces around the operator, as in key.id = 17";
        return Some((0, why.to_owned()));
    }
    if let Some(found) = COMPARISON.captures(rest).filter(|_| !is_symbolic(word)) {
        let (name, operator) = (&found[1], found.get(2)?);
        let path = ["value.", "$.", "."]
            .iter()
            .find_map(|start| name.strip_prefix(start));
        let why = format!(
            "`{name}` is search text, because operators follow only {FIELDS}. Write json.{} for a field of the value, or put text \
             in quotes",
            path.unwrap_or(name)
        );
        return Some((
            operator.start(),
            if PLAIN_FIELDS.contains(&name) {
                unknown_operator(operator.as_str())
            } else {
                why
            },
        ));
    }
    if is_symbolic(word)
        || ["-", "/"].contains(&word)
        || word.starts_with(['=', '!', '>', '~', '&', '|', ',', ';'])
    {
        return Some((0, unknown_operator(word)));
    }
    if word.starts_with("value.") && word.contains(':') {
        return Some((
            0,
            "a field of the value is written json.FIELD; put other text in quotes".to_owned(),
        ));
    }
    // These words also occur in ordinary text, as in `logged in`.
    let found = OPERATOR_WORD.captures(&rest[word.len()..])?;
    let operator = found.get(1)?;
    let is_field = PLAIN_FIELDS.contains(&word.split('.').next()?);
    (is_field || found.get(2).is_some())
        .then(|| (word.len() + operator.start(), unknown_operator(operator.as_str())))
}

/// Checks the text that follows a condition without `and` or `or`.
pub(super) fn between_conditions(rest: &str) -> Option<String> {
    static OPERATOR: LazyLock<Regex> = LazyLock::new(|| {
        pattern(
            r"(?i)^(-?(?:eq|neq?|[gl]te?|[gl]e|xor|nand|nor|[ir]like|regexp|contains|(?:starts|ends)_?with)|-and|-or)[\s(]",
        )
    });
    OPERATOR.captures(rest).map(|found| unknown_operator(&found[1]))
}

/// Checks the unquoted value of a comparison, which is not empty. `operator` is written before it.
pub(super) fn in_value(operator: &str, value: &str) -> Option<String> {
    static SEPARATOR: LazyLock<Regex> = LazyLock::new(|| {
        pattern(r"([&|,;])(?:$|json\.|header\.|(?:key|value|offset|partition|time)[=!<>:~])")
    });
    if is_symbolic(value) && value != "@" || value.starts_with(['=', '!', '>', '~']) {
        Some(unknown_operator(&format!("{operator} {value}")))
    } else if operator.contains('~') {
        let has_slashes = operator != "~" && value.starts_with('/');
        has_slashes.then(|| "write a regular expression in quotes, not between slashes".to_owned())
    } else if value.starts_with("json.") || value.starts_with("header.") {
        Some("two fields cannot be compared; put text in quotes".to_owned())
    } else if value.starts_with('*') || value.ends_with('*') {
        Some(
            "`*` is not a wildcard: use : (contains) or ~ (regular expression), or put the text in quotes"
                .to_owned(),
        )
    } else {
        SEPARATOR.captures(value).map(|found| unknown_operator(&found[1]))
    }
}

/// Checks whether an unquoted value, with which `rest` begins, is only the first word of a time.
pub(super) fn in_time(rest: &str) -> Option<String> {
    static TIME: LazyLock<Regex> = LazyLock::new(|| {
        pattern(r"^(?:(?:[0-9.]+ ?[a-z]+ ?)+ ago|[0-9]{4}-[0-9-]{5} [0-9]+:[0-9:.]+(?: UTC[0-9:+-]*)?)")
    });
    let time = TIME.find(rest)?.as_str();
    // A field that is a string is compared as text, and usually has a `T`.
    let time = time.replacen(' ', "T", usize::from(time.contains(':')));
    Some(format!(
        "the words after the space are search text. For a time, write \"{time}\" in quotes"
    ))
}

/// Checks the unquoted value with which a JSON field is compared.
pub(super) fn in_json_value(value: &str) -> Option<&'static str> {
    static CALCULATION: LazyLock<Regex> = LazyLock::new(|| pattern(r"^-?[0-9.]+(?:[,*+]|\.\.)[0-9]"));
    let is_list = value.starts_with('[') && serde_json::from_str::<serde_json::Value>(value).is_err();
    if is_list || value.contains('|') {
        Some("join alternatives with `or`, as in json.a = x or json.a = y, or put text in quotes")
    } else if CALCULATION.is_match(value) {
        Some("write a number such as 1000.5, or put text in quotes")
    } else if [
        "True",
        "False",
        "None",
        "TRUE",
        "FALSE",
        "NULL",
        "nil",
        "undefined",
    ]
    .contains(&value)
    {
        Some("write true, false or null, or put text in quotes")
    } else {
        None
    }
}
