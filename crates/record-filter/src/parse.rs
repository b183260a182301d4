//! The parser for record filters.

use std::cmp::Ordering;
use std::sync::LazyLock;

use human_units::stored_time::TypedTime;
use human_units::timestamp;
use regex::Regex;

use super::foreign_syntax::{self, unknown_operator};
use super::json::{JsonCondition, JsonPath, PathStep};
use super::term::{
    BytesCondition, BytesField, ComparisonOperator, FilterCondition, NumericField, SearchPattern, ShownValue,
};
use super::{FilterExpression, RecordFilter};

/// The maximum length of a filter in characters.
pub const MAX_CHARS: usize = 4096;
/// The maximum nesting depth of parentheses and `not`.
pub const MAX_DEPTH: usize = 32;
/// The maximum number of terms in a filter.
pub const MAX_TERMS: usize = 64;
/// The maximum number of hints about a filter.
const MAX_HINTS: usize = 3;

/// A syntax error in a filter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the filter is invalid at character {at}: {why}")]
pub struct FilterError {
    /// The character position, counted from 1.
    pub at: usize,
    /// A description of the syntax error.
    pub why: String,
}

/// The characters of comparison operators. A run of them is one operator, so that the end of an unknown one is never a value.
const OPERATOR_CHARS: &str = "=!<>:~";
/// The step of a path that stands for any element of an array.
const ANY_ELEMENT: &str = "[*]";

fn operator_of(sign: &str) -> Option<(FilterOperator, Negation)> {
    let operator = match sign {
        "=" | "==" | "===" | "!=" | "!==" | "<>" => FilterOperator::Compare(ComparisonOperator::Equal),
        "<" => FilterOperator::Compare(ComparisonOperator::Less),
        "<=" => FilterOperator::Compare(ComparisonOperator::LessOrEqual),
        ">" => FilterOperator::Compare(ComparisonOperator::Greater),
        ">=" => FilterOperator::Compare(ComparisonOperator::GreaterOrEqual),
        ":" => FilterOperator::Contains,
        "~" | "=~" | "!~" => FilterOperator::Matches,
        _ => return None,
    };
    let is_negated = sign.starts_with('!') || sign == "<>";
    Some((
        operator,
        if is_negated {
            Negation::Opposite
        } else {
            Negation::AsIs
        },
    ))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FilterOperator {
    Compare(ComparisonOperator),
    Contains,
    Matches,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Negation {
    AsIs,
    Opposite,
}

/// The left-hand side of a comparison.
enum FilterField {
    Bytes(BytesField),
    Number(NumericField),
    Json(BytesField, JsonPath),
}

/// A literal value in a filter.
struct FilterLiteral {
    bytes: Vec<u8>,
    /// Whether the literal was quoted. A quoted literal is always text, even if it looks like a number or `null`.
    quoted: bool,
    at: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FilterKeyword {
    And,
    Or,
    Not,
}

struct FilterParser<'a> {
    text: &'a str,
    /// The parser's byte position in the filter text, always on a character boundary.
    at: usize,
    depth: usize,
    terms: usize,
    now_ms: i64,
    /// The places at which something else was probably meant.
    guesses: Vec<FilterError>,
}

pub(super) fn parse(text: &str, now_ms: i64) -> Result<RecordFilter, FilterError> {
    let mut parser = FilterParser::new(text, now_ms);
    let parsed = parser.whole();
    let mut guesses = parser.guesses;
    // In `status = paid`, the guess about `status` explains the error at `=`.
    let expression = parsed.map_err(|error| {
        let guess = guesses.iter().find(|guess| guess.at == error.at);
        guess.cloned().unwrap_or(error)
    })?;
    guesses.dedup_by_key(|guess| guess.at);
    let hints = guesses
        .iter()
        .take(MAX_HINTS)
        .map(|FilterError { at, why }| format!("the filter may have a mistake at character {at}: {why}"));
    Ok(RecordFilter {
        expression,
        hints: hints.collect(),
    })
}

/// Parses the left-hand side of a comparison by itself, unless it is a number of the record, such as its offset.
pub(super) fn payload_field(name: &str) -> Option<(BytesField, Option<JsonPath>)> {
    const REST: &str = "= 0";
    let comparison = format!("{name:.MAX_CHARS$} {REST}");
    let mut parser = FilterParser::new(&comparison, 0);
    match parser
        .field()
        .ok()?
        .filter(|_| parser.rest() == REST && name.len() <= MAX_CHARS)?
    {
        FilterField::Bytes(part) => Some((part, None)),
        FilterField::Json(part, path) => Some((part, Some(path))),
        FilterField::Number(_) => None,
    }
}

impl<'a> FilterParser<'a> {
    fn new(text: &'a str, now_ms: i64) -> Self {
        Self {
            text,
            at: 0,
            depth: 0,
            terms: 0,
            now_ms,
            guesses: Vec::new(),
        }
    }

    fn whole(&mut self) -> Result<FilterExpression, FilterError> {
        if self.text.chars().count() > MAX_CHARS {
            return Err(self.error(format!("it has more than {MAX_CHARS} characters")));
        }
        self.skip_space();
        if self.rest().is_empty() {
            return Ok(FilterExpression::All(Vec::new()));
        }
        let whole = self.any()?;
        if self.rest().is_empty() {
            Ok(whole)
        } else {
            Err(self.error("this `)` has no matching `(`"))
        }
    }

    fn any(&mut self) -> Result<FilterExpression, FilterError> {
        let mut parts = vec![self.all()?];
        while self.take_word(FilterKeyword::Or) {
            parts.push(self.all()?);
        }
        Ok(only(parts, FilterExpression::Any))
    }

    fn all(&mut self) -> Result<FilterExpression, FilterError> {
        let mut parts = vec![self.one()?];
        loop {
            let joined = self.take_word(FilterKeyword::And);
            let ends = self.rest().is_empty()
                || self.rest().starts_with(')')
                || matches!(self.word(), Some((FilterKeyword::Or, _)));
            if ends && !joined {
                return Ok(only(parts, FilterExpression::All));
            }
            if !joined && let Some(why) = foreign_syntax::between_conditions(self.rest()) {
                self.guess(self.at, why);
            }
            parts.push(self.one()?);
        }
    }

    fn one(&mut self) -> Result<FilterExpression, FilterError> {
        self.skip_space();
        if self.take_word(FilterKeyword::Not) {
            return self.deeper(|parser| Ok(FilterExpression::Not(Box::new(parser.one()?))));
        }
        if self.take("(") {
            return self.deeper(|parser| {
                let inside = parser.any()?;
                if parser.take(")") {
                    parser.skip_space();
                    Ok(inside)
                } else {
                    Err(parser.error("a `)` is missing"))
                }
            });
        }
        self.terms += 1;
        if self.terms > MAX_TERMS {
            return Err(self.error(format!("it has more than {MAX_TERMS} terms")));
        }
        let term = match self.field()? {
            Some(field) => self.comparison(field)?,
            None => FilterExpression::Term(FilterCondition::Text(SearchPattern::containing(&self.words()?))),
        };
        self.skip_space();
        Ok(term)
    }

    fn deeper(
        &mut self,
        inside: impl FnOnce(&mut Self) -> Result<FilterExpression, FilterError>,
    ) -> Result<FilterExpression, FilterError> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(self.error(format!(
                "parentheses and `not` are nested more than {MAX_DEPTH} deep"
            )));
        }
        let parsed = inside(self);
        self.depth -= 1;
        parsed
    }

    /// Parses free text, which is searched for in the key, value and headers.
    fn words(&mut self) -> Result<Vec<u8>, FilterError> {
        let began = self.at;
        let FilterLiteral { bytes, quoted, .. } = self.literal()?;
        if bytes.is_empty() {
            self.at = began;
            return Err(self.error(match self.rest().chars().next() {
                None => "expected a condition after this".to_owned(),
                Some(_) if quoted => "the quoted text is empty".to_owned(),
                Some(sign) => format!("expected a condition before `{sign}`"),
            }));
        }
        if !quoted
            && let Some((at, why)) =
                foreign_syntax::in_search_text(&self.text[began..self.at], &self.text[began..])
        {
            self.guess(began + at, why);
        }
        if !quoted && is_operator(&self.text[began..self.at]) {
            return Err(self.error_at(began, unknown_operator(&self.text[began..self.at])));
        }
        Ok(bytes)
    }

    /// Parses a field, up to its operator. Consumes nothing if the input is only a word that resembles a field.
    fn field(&mut self) -> Result<Option<FilterField>, FilterError> {
        let began = self.at;
        let name = self.run(|sign| sign.is_ascii_alphabetic());
        let ends_sentence = self.bare_text() == "." && !self.rest().starts_with(".\"");
        let has_steps = self.rest().starts_with(['.', '[']) && !ends_sentence;
        let field = match name {
            "key" if has_steps => self.path_before_separate_operator(BytesField::Key),
            "json" if self.rest().starts_with(ANY_ELEMENT) => {
                self.path_before_separate_operator(BytesField::Value)
            }
            "key" => Some(FilterField::Bytes(BytesField::Key)),
            "value" => Some(FilterField::Bytes(BytesField::Value)),
            "offset" => Some(FilterField::Number(NumericField::Offset)),
            "partition" => Some(FilterField::Number(NumericField::Partition)),
            "time" => Some(FilterField::Number(NumericField::Time)),
            "header" if has_steps && self.take(".") => {
                let name = self.name(|_| false)?;
                Some(FilterField::Bytes(BytesField::Header(name.into_bytes())))
            }
            "json" if has_steps => Some(FilterField::Json(BytesField::Value, self.json_path()?)),
            _ => None,
        };
        let rest_of_word = self.bare_text();
        self.skip_space();
        if field.is_some() && !self.operator().is_empty() {
            return Ok(field);
        }
        if field.is_some() && matches!(name, "header" | "json") {
            if !rest_of_word.is_empty() {
                return Err(self.error(format!(
                    "`{rest_of_word}` is neither an operator nor part of a name; put search text, or a name with special \
                     characters, in quotes"
                )));
            }
            self.guess(self.at, self.missing_operator());
        }
        self.at = began;
        Ok(None)
    }

    /// The hint for a word such as `header.png`, which would be a field if an operator followed.
    fn missing_operator(&self) -> String {
        let word = self.bare_text();
        if word.is_empty() || matches!(self.word(), Some((FilterKeyword::And | FilterKeyword::Or, _))) {
            "a field needs an operator and a value, as in json.paid = true or json.name : text".to_owned()
        } else {
            unknown_operator(word)
        }
    }

    /// Parses a path if its operator is a word of its own, or is followed by a double quote. Anything else, such as
    /// `key.serializer=x`, is search text.
    fn path_before_separate_operator(&mut self, part: BytesField) -> Option<FilterField> {
        let path = self.json_path().ok()?;
        let has_space = !self.run(char::is_whitespace).is_empty();
        let operator = self.operator();
        let after = &self.rest()[operator.len()..];
        let is_separate = after.starts_with('"') || (has_space && after.starts_with(char::is_whitespace));
        (is_separate && !operator.is_empty()).then_some(FilterField::Json(part, path))
    }

    /// The operator at the current position, which may be unknown or empty.
    fn operator(&self) -> &'a str {
        let mut runs = self.rest().split(|sign| !OPERATOR_CHARS.contains(sign));
        runs.next().unwrap_or_default()
    }

    fn is_at_quote(&self) -> bool {
        self.rest().starts_with(['"', '\''])
    }

    /// Parses steps such as `.items[0]."a b"`.
    fn json_path(&mut self) -> Result<JsonPath, FilterError> {
        let mut steps = Vec::new();
        loop {
            if self.take(".") {
                steps.push(PathStep::Name(self.name(|sign| sign == '.')?));
            } else if self.take(ANY_ELEMENT) {
                steps.push(PathStep::AnyElement);
            } else if self.take("[") {
                steps.push(PathStep::Name(self.name(|sign| !sign.is_ascii_digit())?));
                if !self.take("]") {
                    return Err(self.error("a `]` is missing"));
                }
            } else {
                return Ok(JsonPath::new(steps));
            }
        }
    }

    /// Parses one path segment, which must be quoted if it contains special characters.
    fn name(&mut self, ends: fn(char) -> bool) -> Result<String, FilterError> {
        if self.is_at_quote() {
            let at = self.at;
            let name = String::from_utf8(self.quoted()?);
            return name.map_err(|_| self.error_at(at, "a name must be text"));
        }
        let special = "=!<>:~()\"[&|*^?+%";
        let name = self.run(|sign| !sign.is_whitespace() && !special.contains(sign) && !ends(sign));
        // `$=` means "ends with" in CSS.
        if name.is_empty() || name.ends_with('$') {
            return Err(
                self.error("expected a name, an index or [*]; put a name with special characters in quotes")
            );
        }
        Ok(name.to_owned())
    }

    fn comparison(&mut self, field: FilterField) -> Result<FilterExpression, FilterError> {
        let sign = self.operator();
        let (operator, negation) = operator_of(sign).ok_or_else(|| self.error(unknown_operator(sign)))?;
        self.at += sign.len();
        self.skip_space();
        let mut literal = self.literal()?;
        if !literal.quoted {
            if literal.bytes.is_empty() {
                return Err(self.error("a value is missing; an empty one is written \"\""));
            }
            if let Some(why) = foreign_syntax::in_value(sign, &self.text[literal.at..self.at]) {
                self.guess(literal.at, why);
            }
            let value = &self.text[literal.at..self.at];
            if matches!(
                (&field, operator),
                (FilterField::Json(..), FilterOperator::Compare(_))
            ) && let Some(why) = foreign_syntax::in_json_value(value)
            {
                self.guess(literal.at, why);
            }
            if matches!(field, FilterField::Number(NumericField::Time)) {
                literal.bytes.extend(self.rest_of_time(value).bytes());
            }
            if literal.bytes.len() == value.len()
                && let Some(why) = foreign_syntax::in_time(&self.text[literal.at..])
            {
                self.guess(literal.at, why);
            }
        }
        let term = FilterExpression::Term(match field {
            FilterField::Bytes(part) => FilterCondition::Bytes(part, self.bytes_test(operator, literal)?),
            FilterField::Number(number) => self.number(number, operator, &literal)?,
            FilterField::Json(part, path) => {
                FilterCondition::Json(part, path, self.json_test(operator, literal)?)
            }
        });
        Ok(match negation {
            Negation::AsIs => term,
            Negation::Opposite => FilterExpression::Not(Box::new(term)),
        })
    }

    /// Consumes the time of day and the zone after a date, or `ago` after a duration. They would otherwise be search text.
    fn rest_of_time(&mut self, start: &str) -> String {
        static PART: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r"^(?:[0-9]+:[0-9]|[+-][0-9]|UTC|GMT|(?:Z|[aApP][mM]|[A-Z]{1,2}[SDE]T)$)")
                .expect("a valid pattern")
        });
        let mut text = String::new();
        loop {
            self.skip_space();
            let part = self.bare_text();
            let belongs = if timestamp::duration(start).is_ok() {
                part == "ago" && text.is_empty()
            } else {
                start != "now" && PART.is_match(part)
            };
            if !belongs {
                return text;
            }
            self.at += part.len();
            text.extend([" ", part]);
        }
    }

    fn bytes_test(
        &self,
        operator: FilterOperator,
        literal: FilterLiteral,
    ) -> Result<BytesCondition, FilterError> {
        let text = str::from_utf8(&literal.bytes).unwrap_or_default();
        let byte = |pair: &str| {
            u8::from_str_radix(pair, 16)
                .ok()
                .filter(|byte| format!("{byte:02x}") == pair)
        };
        let shown = ShownValue {
            integer: text
                .parse()
                .ok()
                .filter(|number: &i64| !literal.quoted && number.to_string() == text),
            time: timestamp::relative(text, self.now_ms)
                .map(TypedTime::from_millis)
                .or_else(|| TypedTime::parse(text)),
            binary: text.split(' ').map(byte).collect(),
        };
        Ok(match operator {
            FilterOperator::Compare(ComparisonOperator::Equal)
                if !literal.quoted && literal.bytes == b"null" =>
            {
                BytesCondition::Null
            }
            FilterOperator::Compare(ComparisonOperator::Equal) => BytesCondition::Equal(literal.bytes, shown),
            FilterOperator::Compare(order) if shown.integer.is_some() || shown.time.is_some() => {
                BytesCondition::Ordered(order, shown)
            }
            FilterOperator::Compare(..) => {
                let why = "text in keys, values and headers is compared with =, !=, : (contains) and ~ (regular expression)";
                return Err(self.error_at(literal.at, why));
            }
            FilterOperator::Contains | FilterOperator::Matches => {
                BytesCondition::Pattern(self.pattern(operator, &literal)?)
            }
        })
    }

    fn json_test(
        &self,
        operator: FilterOperator,
        literal: FilterLiteral,
    ) -> Result<JsonCondition, FilterError> {
        let FilterOperator::Compare(order) = operator else {
            return Ok(JsonCondition::Pattern(self.pattern(operator, &literal)?));
        };
        let FilterLiteral { bytes, quoted, at } = literal;
        let text = String::from_utf8(bytes)
            .map_err(|_| self.error_at(at, "JSON values can only be compared with text"))?;
        // Otherwise the field would be compared with this text, in alphabetical order.
        if order != ComparisonOperator::Equal
            && text.starts_with(|sign: char| sign.is_ascii_digit())
            && let Some(age) = text.strip_suffix(" ago")
        {
            timestamp::duration(age).map_err(|error| self.error_at(at, error.to_string()))?;
        }
        Ok(JsonCondition::compare(order, text, quoted, self.now_ms))
    }

    fn pattern(
        &self,
        operator: FilterOperator,
        literal: &FilterLiteral,
    ) -> Result<SearchPattern, FilterError> {
        if operator != FilterOperator::Matches {
            return Ok(SearchPattern::containing(&literal.bytes));
        }
        let text = std::str::from_utf8(&literal.bytes);
        let text = text.map_err(|_| self.error_at(literal.at, "a regular expression must be text"))?;
        SearchPattern::regex(text).map_err(|why| self.error_at(literal.at, why))
    }

    fn number(
        &self,
        number: NumericField,
        operator: FilterOperator,
        literal: &FilterLiteral,
    ) -> Result<FilterCondition, FilterError> {
        let FilterOperator::Compare(order) = operator else {
            return Err(self.error_at(
                literal.at,
                "numbers and times are compared with =, !=, <, <=, > and >=",
            ));
        };
        let text = String::from_utf8_lossy(&literal.bytes);
        let than = match (number, text.parse()) {
            // A record without a timestamp has -1.
            (NumericField::Time, Ok(0..) | Err(_)) => match timestamp::relative(&text, self.now_ms) {
                Some(time) => Ok(time),
                None => timestamp::time(&text)
                    .map_err(|error| format!("{error}. A relative time is written 2h ago")),
            },
            (_, parsed) => parsed.map_err(|_| format!("{text:?} is not a whole number")),
        };
        let than = than.map_err(|why| self.error_at(literal.at, why))?;
        Ok(FilterCondition::Number(number, order, than))
    }

    fn literal(&mut self) -> Result<FilterLiteral, FilterError> {
        let at = self.at;
        if self.is_at_quote() {
            let bytes = self.quoted()?;
            return Ok(FilterLiteral {
                bytes,
                quoted: true,
                at,
            });
        }
        if self.rest().starts_with(['`', '“', '”', '„', '‘', '’', '«']) {
            self.guess(at, "this character is part of the text. To quote, use \" or '");
        }
        let bare = self.bare_text();
        self.at += bare.len();
        let bytes = bare.as_bytes().to_vec();
        if !bytes.is_empty() && self.rest().starts_with(['(', '"']) {
            return Err(self.error("put text that contains parentheses or quotes in quotes"));
        }
        Ok(FilterLiteral {
            bytes,
            quoted: false,
            at,
        })
    }

    /// The unquoted word at the current position.
    fn bare_text(&self) -> &'a str {
        let rest = self.rest();
        let end = rest.char_indices().find(|&(at, sign)| {
            sign.is_whitespace()
                || "()\"".contains(sign)
                || rest[at..].starts_with("&&")
                || rest[at..].starts_with("||")
        });
        end.map_or(rest, |(end, _)| &rest[..end])
    }

    /// Parses a quoted string. `\"`, `\\`, `\n`, `\r`, `\t` and `\xFF` (a byte) are the usual escapes. Any other
    /// character keeps its backslash, as regular expressions need.
    fn quoted(&mut self) -> Result<Vec<u8>, FilterError> {
        let began = self.at;
        let mut bytes = Vec::new();
        let quote = char::from(self.text.as_bytes()[began]);
        let mut signs = self.text[began + 1..].char_indices();
        while let Some((at, sign)) = signs.next() {
            match sign {
                _ if sign == quote => {
                    self.at = began + 1 + at + 1;
                    return Ok(bytes);
                }
                '\\' => {
                    let escaped = signs.next().map(|(_, sign)| sign);
                    let hex = signs
                        .as_str()
                        .get(..2)
                        .and_then(|hex| u8::from_str_radix(hex, 16).ok());
                    match (escaped, hex) {
                        (Some('x'), Some(byte)) => {
                            bytes.push(byte);
                            signs.nth(1);
                        }
                        (Some('n'), _) => bytes.push(b'\n'),
                        (Some('r'), _) => bytes.push(b'\r'),
                        (Some('t'), _) => bytes.push(b'\t'),
                        (Some(sign), _) if sign == quote || sign == '\\' => bytes.push(sign as u8),
                        (Some(sign), _) => {
                            bytes.push(b'\\');
                            put(&mut bytes, sign);
                        }
                        (None, _) => break,
                    }
                }
                sign => put(&mut bytes, sign),
            }
        }
        Err(self.error("the closing quote is missing"))
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// Consumes the longest prefix of characters that satisfy `belongs`.
    fn run(&mut self, belongs: impl Fn(char) -> bool) -> &'a str {
        let rest = &self.text[self.at..];
        let taken = &rest[..rest.find(|sign| !belongs(sign)).unwrap_or(rest.len())];
        self.at += taken.len();
        taken
    }

    fn skip_space(&mut self) {
        self.run(char::is_whitespace);
    }

    fn take(&mut self, sign: &str) -> bool {
        let there = self.rest().starts_with(sign);
        if there {
            self.at += sign.len();
        }
        there
    }

    /// The keyword at the current position, if any, and its length.
    fn word(&self) -> Option<(FilterKeyword, usize)> {
        match self.rest().as_bytes() {
            [b'&', b'&', ..] => Some((FilterKeyword::And, 2)),
            [b'|', b'|', ..] => Some((FilterKeyword::Or, 2)),
            [b'!', b'=' | b'~', ..] => None,
            [b'!', ..] => Some((FilterKeyword::Not, 1)),
            _ => [
                ("and", FilterKeyword::And),
                ("or", FilterKeyword::Or),
                ("not", FilterKeyword::Not),
            ]
            .into_iter()
            .find(|(name, _)| self.bare_text().eq_ignore_ascii_case(name))
            .map(|(name, word)| (word, name.len())),
        }
    }

    fn take_word(&mut self, word: FilterKeyword) -> bool {
        let Some((_, length)) = self.word().filter(|(found, _)| *found == word) else {
            return false;
        };
        self.at += length;
        self.skip_space();
        true
    }

    fn guess(&mut self, at: usize, why: impl Into<String>) {
        self.guesses.push(self.error_at(at, why));
    }

    fn error(&self, why: impl Into<String>) -> FilterError {
        self.error_at(self.at, why)
    }

    fn error_at(&self, at: usize, why: impl Into<String>) -> FilterError {
        FilterError {
            at: self.text[..at].chars().count() + 1,
            why: why.into(),
        }
    }
}

/// Combines the operands of an `and` or `or` into one expression. A single operand is returned unchanged.
fn only(
    mut parts: Vec<FilterExpression>,
    join: fn(Vec<FilterExpression>) -> FilterExpression,
) -> FilterExpression {
    match parts.pop() {
        Some(part) if parts.is_empty() => part,
        last => {
            parts.extend(last);
            join(parts)
        }
    }
}

fn is_operator(word: &str) -> bool {
    word.chars().all(|sign| OPERATOR_CHARS.contains(sign))
}

fn put(bytes: &mut Vec<u8>, sign: char) {
    bytes.extend_from_slice(sign.encode_utf8(&mut [0; 4]).as_bytes());
}

impl ComparisonOperator {
    /// Whether the result of comparing a value with the literal satisfies this operator.
    pub(super) fn holds(self, found: Ordering) -> bool {
        match self {
            Self::Equal => found.is_eq(),
            Self::Less => found.is_lt(),
            Self::LessOrEqual => found.is_le(),
            Self::Greater => found.is_gt(),
            Self::GreaterOrEqual => found.is_ge(),
        }
    }
}
