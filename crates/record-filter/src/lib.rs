//! The filter language for record searches. A filter is parsed once and then evaluated for each record.
//!
//! ```text
//! word  "two words"          in key, value or a header
//! key = k1                   also `!=`; `key = null`; `value : part` contains, `value ~ regex`; also `header.NAME`
//! json.customer.id >= 17     a field of a value that is JSON; `json.items[*].id` for any element; `key.id` for a key
//! offset > 5 and partition = 0 and time < 2026-12-24T10:00:00Z and time > 2h ago
//! not (a or b) c             adjacent terms are joined by `and`; also `==`, `&&`, `||` and `!`
//! ```
//!
//! Any other word is search text. A guess that something else was meant is only a hint.
//!
//! Any client with read access can send a filter. Recursion is therefore limited to [`MAX_DEPTH`], and matching never
//! backtracks, so its time is linear in the record's size.

pub mod export;
mod field;
mod foreign_syntax;
mod json;
mod parse;
mod partition_list;
mod payload;
mod term;

pub use field::RecordField;
pub use parse::{FilterError, MAX_CHARS, MAX_DEPTH, MAX_TERMS};
pub use partition_list::parse_partition_list;
pub use payload::{Payload, PayloadFormat};
use term::{BytesField, FilterCondition};

/// A parsed record filter.
#[derive(Debug)]
pub struct RecordFilter {
    expression: FilterExpression,
    hints: Vec<String>,
}

/// The parts of a record that a filter can test.
#[derive(Clone, Debug)]
pub struct FilterInput<'a> {
    /// The record's partition.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// Milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
    /// The key, or `None` if it is null.
    pub key: Option<Payload<'a>>,
    /// The value, or `None` if it is null.
    pub value: Option<Payload<'a>>,
    /// The headers. Names may repeat.
    pub headers: &'a [(&'a [u8], Option<&'a [u8]>)],
}

#[derive(Debug)]
enum FilterExpression {
    /// Matches if all subexpressions match. An empty list matches every record.
    All(Vec<Self>),
    Any(Vec<Self>),
    Not(Box<Self>),
    Term(FilterCondition),
}

impl RecordFilter {
    /// Parses a filter. An empty one matches every record. Relative times count back from `now_ms`.
    pub fn parse(text: &str, now_ms: i64) -> Result<Self, FilterError> {
        parse::parse(text, now_ms)
    }

    /// Guesses that the filter does not say what was meant, to be shown beside its result.
    pub fn hints(&self) -> &[String] {
        &self.hints
    }

    /// Whether the filter tests a field of the key, and whether it tests one of the value.
    pub fn tests_fields(&self) -> [bool; 2] {
        [
            self.expression
                .has_term(|term| matches!(term, FilterCondition::Json(BytesField::Key, ..))),
            self.expression
                .has_term(|term| matches!(term, FilterCondition::Json(BytesField::Value, ..))),
        ]
    }

    /// Whether the filter reads the key, and whether it reads the value.
    pub fn reads_payloads(&self) -> [bool; 2] {
        use FilterCondition::{Bytes, Json, Text};
        [
            self.expression.has_term(|term| {
                matches!(
                    term,
                    Text(_) | Bytes(BytesField::Key, _) | Json(BytesField::Key, ..)
                )
            }),
            self.expression.has_term(|term| {
                matches!(
                    term,
                    Text(_) | Bytes(BytesField::Value, _) | Json(BytesField::Value, ..)
                )
            }),
        ]
    }

    /// The top-level fields of the value that the filter tests, if it tests some, and needs neither the key nor the rest of
    /// the value.
    pub fn sufficient_fields(&self) -> Option<Vec<String>> {
        let mut names = Vec::new();
        self.expression.add_fields(&mut names)?;
        (!names.is_empty()).then_some(names)
    }

    /// Whether the record matches the filter.
    pub fn matches(&self, record: &FilterInput<'_>) -> bool {
        self.expression.matches(record)
    }
}

impl FilterExpression {
    /// See [`RecordFilter::sufficient_fields`].
    fn add_fields(&self, names: &mut Vec<String>) -> Option<()> {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().try_for_each(|part| part.add_fields(names)),
            Self::Not(part) => part.add_fields(names),
            Self::Term(FilterCondition::Json(BytesField::Value, path, _)) => {
                path.first_name().map(|name| names.push(name.to_owned()))
            }
            Self::Term(FilterCondition::Number(..) | FilterCondition::Bytes(BytesField::Header(_), _)) => {
                Some(())
            }
            Self::Term(_) => None,
        }
    }

    fn has_term(&self, is_wanted: fn(&FilterCondition) -> bool) -> bool {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().any(|part| part.has_term(is_wanted)),
            Self::Not(part) => part.has_term(is_wanted),
            Self::Term(term) => is_wanted(term),
        }
    }

    fn matches(&self, record: &FilterInput<'_>) -> bool {
        match self {
            Self::All(parts) => parts.iter().all(|part| part.matches(record)),
            Self::Any(parts) => parts.iter().any(|part| part.matches(record)),
            Self::Not(part) => !part.matches(record),
            Self::Term(term) => term.matches(record),
        }
    }
}

#[cfg(test)]
mod tests;
