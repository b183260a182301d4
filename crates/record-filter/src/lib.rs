//! The filter language for record searches. A filter is parsed once and then evaluated for each record.
//!
//! ```text
//! word  "two words"          in key, value or a header
//! key = k1                   also `!=`; `key = null`; `value : part` contains, `value ~ regex`; also `header.NAME`
//! json.customer.id >= 17     a field of a value that is JSON
//! offset > 5 and partition = 0 and time < 2026-12-24T10:00:00Z
//! not (a or b) c             adjacent terms are joined by `and`; also `==`, `&&`, `||` and `!`
//! ```
//!
//! Any client with read access can send a filter. Recursion is therefore limited to [`MAX_DEPTH`], and matching never
//! backtracks, so its time is linear in the record's size.

mod foreign_syntax;
mod json;
mod parse;
mod term;

use std::borrow::Cow;

pub use parse::{FilterError, MAX_CHARS, MAX_DEPTH, MAX_TERMS};
use term::FilterCondition;

/// A parsed record filter.
#[derive(Debug)]
pub struct RecordFilter(FilterExpression);

/// The parts of a record that a filter can test.
#[derive(Clone, Copy, Debug)]
pub struct FilterInput<'a> {
    /// The record's partition.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// Milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
    /// The key, or `None` if it is null.
    pub key: Option<&'a [u8]>,
    /// The value, or `None` if it is null.
    pub value: Option<&'a [u8]>,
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
    /// Parses a filter. An empty one matches every record.
    pub fn parse(text: &str) -> Result<Self, FilterError> {
        parse::parse(text).map(Self)
    }

    /// Whether the record matches the filter.
    pub fn matches(&self, record: &FilterInput<'_>) -> bool {
        self.0.matches(record)
    }
}

/// The bytes that a filter sees of a key or value that was decoded with a schema: its JSON, or a JSON string's own text.
pub fn decoded_bytes(json: &str) -> Cow<'_, [u8]> {
    let text = json
        .starts_with('"')
        .then(|| serde_json::from_str::<String>(json).ok())
        .flatten();
    text.map_or_else(|| json.as_bytes().into(), |text| text.into_bytes().into())
}

impl FilterExpression {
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
