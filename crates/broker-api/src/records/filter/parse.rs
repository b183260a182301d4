//! The parser for record filters.

use std::cmp::Ordering;

use chrono::DateTime;

use super::FilterExpression;
use super::json::{JsonCondition, JsonPath};
use super::term::{
    BytesCondition, BytesField, ComparisonOperator, FilterCondition, NumericField, SearchPattern,
};

/// The maximum length of a filter in characters.
pub const MAX_CHARS: usize = 4096;
/// The maximum nesting depth of parentheses and `not`.
pub const MAX_DEPTH: usize = 32;
/// The maximum number of terms in a filter.
pub const MAX_TERMS: usize = 64;

/// A syntax error in a filter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the filter is invalid at character {at}: {why}")]
pub struct FilterError {
    /// The character position, counted from 1.
    pub at: usize,
    /// A description of the syntax error.
    pub why: String,
}

/// The list of fields, for error messages.
const FIELDS: &str = "key, value, header.NAME, json.FIELD, offset, partition or time";

/// The comparison operators. Longer ones come first, so that `<=` is not parsed as `<`.
const OPERATORS: [(&str, FilterOperator); 8] = [
    (
        "!=",
        FilterOperator::Compare(ComparisonOperator::Equal, Negation::Opposite),
    ),
    (
        "<=",
        FilterOperator::Compare(ComparisonOperator::LessOrEqual, Negation::AsIs),
    ),
    (
        ">=",
        FilterOperator::Compare(ComparisonOperator::GreaterOrEqual, Negation::AsIs),
    ),
    (
        "=",
        FilterOperator::Compare(ComparisonOperator::Equal, Negation::AsIs),
    ),
    (
        "<",
        FilterOperator::Compare(ComparisonOperator::Less, Negation::AsIs),
    ),
    (
        ">",
        FilterOperator::Compare(ComparisonOperator::Greater, Negation::AsIs),
    ),
    (":", FilterOperator::Contains),
    ("~", FilterOperator::Matches),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FilterOperator {
    Compare(ComparisonOperator, Negation),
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
    Json(JsonPath),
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
}

pub(super) fn parse(text: &str) -> Result<FilterExpression, FilterError> {
    let mut parser = FilterParser {
        text,
        at: 0,
        depth: 0,
        terms: 0,
    };
    if text.chars().count() > MAX_CHARS {
        return Err(parser.error(format!("it has more than {MAX_CHARS} characters")));
    }
    parser.skip_space();
    if parser.rest().is_empty() {
        return Ok(FilterExpression::All(Vec::new()));
    }
    let whole = parser.any()?;
    if parser.rest().is_empty() {
        Ok(whole)
    } else {
        Err(parser.error("this `)` has no matching `(`"))
    }
}

impl<'a> FilterParser<'a> {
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
                || self.word() == Some(FilterKeyword::Or);
            if ends && !joined {
                return Ok(only(parts, FilterExpression::All));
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
            Some((field, operator)) => self.comparison(field, operator)?,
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
        let is_bare_operator = !quoted && bytes.iter().all(|byte| b"=!<>:~".contains(byte));
        if bytes.is_empty() || is_bare_operator {
            self.at = began;
            return Err(self.error(match self.rest().chars().next() {
                None => "expected a condition after this".to_owned(),
                Some(')') => "expected a condition before `)`".to_owned(),
                Some('"') => "the quoted text is empty".to_owned(),
                Some(_) => format!(
                    "an operator must follow {FIELDS}; put text that contains operator characters \
                 in quotes"
                ),
            }));
        }
        Ok(bytes)
    }

    /// Parses a field and its operator. Consumes nothing if the input is only a word that resembles a field.
    fn field(&mut self) -> Result<Option<(FilterField, FilterOperator)>, FilterError> {
        let began = self.at;
        let name = self.run(|sign| sign.is_ascii_alphabetic());
        let field = match name {
            "key" => Some(FilterField::Bytes(BytesField::Key)),
            "value" => Some(FilterField::Bytes(BytesField::Value)),
            "offset" => Some(FilterField::Number(NumericField::Offset)),
            "partition" => Some(FilterField::Number(NumericField::Partition)),
            "time" => Some(FilterField::Number(NumericField::Time)),
            "header" if self.take(".") => {
                let name = self.name(|_| false)?;
                Some(FilterField::Bytes(BytesField::Header(name.into_bytes())))
            }
            "json" if self.take(".") => {
                let mut steps = vec![self.name(|sign| sign == '.')?];
                while self.take(".") {
                    steps.push(self.name(|sign| sign == '.')?);
                }
                Some(FilterField::Json(JsonPath::new(steps)))
            }
            _ => None,
        };
        self.skip_space();
        let operator = OPERATORS.iter().find(|(sign, _)| self.rest().starts_with(sign));
        if let (Some(field), Some(&(sign, operator))) = (field, operator) {
            self.at += sign.len();
            return Ok(Some((field, operator)));
        }
        self.at = began;
        Ok(None)
    }

    /// Parses one path segment, which must be quoted if it contains special characters.
    fn name(&mut self, ends: fn(char) -> bool) -> Result<String, FilterError> {
        if self.rest().starts_with('"') {
            let at = self.at;
            let name = String::from_utf8(self.quoted()?);
            return name.map_err(|_| self.error_at(at, "a name must be text"));
        }
        let name = self.run(|sign| !sign.is_whitespace() && !"=!<>:~()\"".contains(sign) && !ends(sign));
        Ok(name.to_owned())
    }

    fn comparison(
        &mut self,
        field: FilterField,
        operator: FilterOperator,
    ) -> Result<FilterExpression, FilterError> {
        self.skip_space();
        let literal = self.literal()?;
        if literal.bytes.is_empty() && !literal.quoted {
            return Err(self.error("a value is missing; an empty one is written \"\""));
        }
        let negation = match operator {
            FilterOperator::Compare(_, negation) => negation,
            FilterOperator::Contains | FilterOperator::Matches => Negation::AsIs,
        };
        let term = FilterExpression::Term(match field {
            FilterField::Bytes(part) => FilterCondition::Bytes(part, self.bytes_test(operator, literal)?),
            FilterField::Number(number) => self.number(number, operator, &literal)?,
            FilterField::Json(path) => FilterCondition::Json(path, self.json_test(operator, literal)?),
        });
        Ok(match negation {
            Negation::AsIs => term,
            Negation::Opposite => FilterExpression::Not(Box::new(term)),
        })
    }

    fn bytes_test(
        &self,
        operator: FilterOperator,
        literal: FilterLiteral,
    ) -> Result<BytesCondition, FilterError> {
        Ok(match operator {
            FilterOperator::Compare(ComparisonOperator::Equal, _)
                if !literal.quoted && literal.bytes == b"null" =>
            {
                BytesCondition::Null
            }
            FilterOperator::Compare(ComparisonOperator::Equal, _) => BytesCondition::Equal(literal.bytes),
            FilterOperator::Compare(..) => {
                let why = "keys, values and headers are compared with =, !=, : (contains) and ~ (regular expression)";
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
        let FilterOperator::Compare(order, _) = operator else {
            return Ok(JsonCondition::Pattern(self.pattern(operator, &literal)?));
        };
        let FilterLiteral { bytes, quoted, at } = literal;
        let text = String::from_utf8(bytes)
            .map_err(|_| self.error_at(at, "JSON values can only be compared with text"))?;
        Ok(if quoted {
            JsonCondition::text(order, text)
        } else {
            JsonCondition::bare(order, text)
        })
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
        let FilterOperator::Compare(order, _) = operator else {
            return Err(self.error_at(
                literal.at,
                "numbers and times are compared with =, !=, <, <=, > and >=",
            ));
        };
        let text = String::from_utf8_lossy(&literal.bytes);
        let than = text.parse().ok().or_else(|| match number {
            NumericField::Time => moment(&text),
            NumericField::Offset | NumericField::Partition => None,
        });
        let than = than.ok_or_else(|| {
            let expected = match number {
                NumericField::Time => "a time such as 2026-12-24T10:00:00Z, or milliseconds since 1970",
                NumericField::Offset | NumericField::Partition => "a whole number",
            };
            self.error_at(literal.at, format!("{text:?} is not {expected}"))
        })?;
        Ok(FilterCondition::Number(number, order, than))
    }

    fn literal(&mut self) -> Result<FilterLiteral, FilterError> {
        let at = self.at;
        if self.rest().starts_with('"') {
            let bytes = self.quoted()?;
            return Ok(FilterLiteral {
                bytes,
                quoted: true,
                at,
            });
        }
        let bare = self.run(|sign| !sign.is_whitespace() && !"()\"".contains(sign));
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

    /// Parses a quoted string. `\"`, `\\`, `\n`, `\r`, `\t` and `\xFF` (a byte) are the usual escapes. Any other
    /// character keeps its backslash, as regular expressions need.
    fn quoted(&mut self) -> Result<Vec<u8>, FilterError> {
        let began = self.at;
        let mut bytes = Vec::new();
        let mut signs = self.text[began + 1..].char_indices();
        while let Some((at, sign)) = signs.next() {
            match sign {
                '"' => {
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
                        (Some(sign @ ('"' | '\\')), _) => bytes.push(sign as u8),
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

    /// The keyword at the current position, if any.
    fn word(&self) -> Option<FilterKeyword> {
        let rest = self.rest();
        let end = rest.find(|sign: char| sign.is_whitespace() || "()\"".contains(sign));
        let word = &rest[..end.unwrap_or(rest.len())];
        let words = [
            ("and", FilterKeyword::And),
            ("or", FilterKeyword::Or),
            ("not", FilterKeyword::Not),
        ];
        let found = words.iter().find(|(name, _)| word.eq_ignore_ascii_case(name));
        found.map(|&(_, word)| word)
    }

    fn take_word(&mut self, word: FilterKeyword) -> bool {
        let there = self.word() == Some(word);
        if there {
            self.run(|sign| sign.is_ascii_alphabetic());
            self.skip_space();
        }
        there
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

fn put(bytes: &mut Vec<u8>, sign: char) {
    bytes.extend_from_slice(sign.encode_utf8(&mut [0; 4]).as_bytes());
}

/// Parses an ISO 8601 time to milliseconds since the Unix epoch. Omitted trailing parts default to zero and UTC.
fn moment(text: &str) -> Option<i64> {
    let whole = ["", "Z", ":00Z", "T00:00:00Z"].iter().find_map(|end| {
        let time = DateTime::parse_from_rfc3339(&format!("{text}{end}"));
        time.ok()
    })?;
    Some(whole.timestamp_millis())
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
