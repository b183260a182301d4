//! The individual conditions of a record filter.

use memchr::memmem::Finder;
use regex::bytes::{Regex, RegexBuilder};

use super::FilterInput;
use super::json::{JsonCondition, JsonPath};

/// The maximum size of a compiled regular expression, which bounds its work per byte.
const REGEX_BYTES: usize = 1 << 20;
/// The number of leading bytes of a key, value or header that a regular expression searches.
const REGEX_SEARCH_BYTES: usize = 64 << 10;

/// One condition of a record filter, such as a text search or a field comparison.
#[derive(Debug)]
pub(super) enum FilterCondition {
    /// Matches text in the key, the value or any header.
    Text(SearchPattern),
    Bytes(BytesField, BytesCondition),
    Number(NumericField, ComparisonOperator, i64),
    Json(JsonPath, JsonCondition),
}

/// The record field that a filter compares as bytes: the key, the value or a header.
#[derive(Debug)]
pub(super) enum BytesField {
    Key,
    Value,
    /// The value of any record header with this name.
    Header(Vec<u8>),
}

#[derive(Debug)]
pub(super) enum BytesCondition {
    Null,
    Equal(Vec<u8>),
    Pattern(SearchPattern),
}

/// A numeric field of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NumericField {
    Offset,
    Partition,
    Time,
}

/// A comparison operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ComparisonOperator {
    Equal,
    Less,
    /// Less than or equal.
    LessOrEqual,
    Greater,
    /// Greater than or equal.
    GreaterOrEqual,
}

/// A substring or regular expression to search for.
#[derive(Debug)]
pub(super) enum SearchPattern {
    Contains(Box<Finder<'static>>),
    Regex(Regex),
}

impl SearchPattern {
    pub(super) fn containing(bytes: &[u8]) -> Self {
        Self::Contains(Box::new(Finder::new(bytes).into_owned()))
    }

    pub(super) fn regex(text: &str) -> Result<Self, String> {
        let regex = RegexBuilder::new(text).size_limit(REGEX_BYTES).build();
        regex.map(Self::Regex).map_err(|error| match error {
            regex::Error::CompiledTooBig(_) => "this regular expression is too large".to_owned(),
            error => format!("not a regular expression: {error}"),
        })
    }

    pub(super) fn is_in(&self, bytes: &[u8]) -> bool {
        match self {
            Self::Contains(finder) => finder.find(bytes).is_some(),
            Self::Regex(regex) => regex.is_match(&bytes[..bytes.len().min(REGEX_SEARCH_BYTES)]),
        }
    }
}

impl BytesCondition {
    fn holds(&self, bytes: Option<&[u8]>) -> bool {
        match self {
            Self::Null => bytes.is_none(),
            Self::Equal(expected) => bytes == Some(expected),
            Self::Pattern(pattern) => bytes.is_some_and(|bytes| pattern.is_in(bytes)),
        }
    }
}

impl FilterCondition {
    pub(super) fn matches(&self, record: &FilterInput<'_>) -> bool {
        match self {
            Self::Text(pattern) => {
                let main = [record.key, record.value].into_iter().flatten();
                let headers = record.headers.iter();
                let headers = headers.flat_map(|(name, value)| [Some(*name), *value]).flatten();
                main.chain(headers).any(|bytes| pattern.is_in(bytes))
            }
            Self::Bytes(BytesField::Key, test) => test.holds(record.key),
            Self::Bytes(BytesField::Value, test) => test.holds(record.value),
            Self::Bytes(BytesField::Header(wanted), test) => {
                let named = record.headers.iter().filter(|(name, _)| name == wanted);
                named.into_iter().any(|(_, value)| test.holds(*value))
            }
            Self::Number(number, order, than) => {
                let found = match number {
                    NumericField::Offset => record.offset,
                    NumericField::Partition => record.partition.into(),
                    NumericField::Time => record.timestamp_ms,
                };
                order.holds(found.cmp(than))
            }
            Self::Json(path, test) => {
                let found = record.value.and_then(|value| path.find(value));
                found.is_some_and(|found| test.holds(found))
            }
        }
    }
}
