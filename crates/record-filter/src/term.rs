//! The individual conditions of a record filter.

use human_units::stored_time::TypedTime;
use memchr::memmem::Finder;
use regex::bytes::{Regex, RegexBuilder};

use super::json::{JsonCondition, JsonPath};
use super::payload::binary_integer;
use super::{FilterInput, Payload, PayloadFormat};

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
    Json(BytesField, JsonPath, JsonCondition),
}

/// A part of a record that consists of bytes: the key, the value or a header.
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
    Equal(Vec<u8>, ShownValue),
    Ordered(ComparisonOperator, ShownValue),
    Pattern(SearchPattern),
}

/// What a literal stands for if it is the shown form of a payload other than text.
#[derive(Debug)]
pub(super) struct ShownValue {
    pub(super) integer: Option<i64>,
    pub(super) time: Option<TypedTime>,
    /// The bytes of hexadecimal text such as `ff 00`.
    pub(super) binary: Option<Vec<u8>>,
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

impl ShownValue {
    fn time_holds(&self, order: ComparisonOperator, payload: &Payload<'_>) -> bool {
        // Text is shown as it is, so it equals only the same text.
        let may_guess = order != ComparisonOperator::Equal;
        let found = self
            .time
            .and_then(|time| payload.time_of(&payload.bytes, may_guess)?.compare(time));
        found.is_some_and(|found| order.holds(found))
    }
}

impl BytesCondition {
    fn holds(&self, payload: Option<&Payload<'_>>) -> bool {
        let Some(payload) = payload else {
            return matches!(self, Self::Null);
        };
        let bytes = &*payload.bytes;
        match self {
            Self::Null => false,
            Self::Equal(expected, shown) => {
                bytes == expected.as_slice()
                    || (shown.integer.is_some() && shown.integer == binary_integer(bytes))
                    || (shown.binary.as_deref() == Some(bytes)
                        && PayloadFormat::of(bytes) == PayloadFormat::Bytes)
                    || shown.time_holds(ComparisonOperator::Equal, payload)
            }
            Self::Ordered(order, shown) => match shown.integer {
                Some(than) => payload
                    .integer()
                    .is_some_and(|found| order.holds(found.cmp(&than))),
                None => shown.time_holds(*order, payload),
            },
            Self::Pattern(pattern) => pattern.is_in(bytes),
        }
    }
}

impl BytesField {
    fn satisfies(&self, record: &FilterInput<'_>, test: impl Fn(Option<&Payload<'_>>) -> bool) -> bool {
        match self {
            Self::Key => test(record.key.as_ref()),
            Self::Value => test(record.value.as_ref()),
            Self::Header(wanted) => record
                .headers
                .iter()
                .any(|(name, value)| name == wanted && test(value.map(Payload::raw).as_ref())),
        }
    }
}

impl FilterCondition {
    pub(super) fn matches(&self, record: &FilterInput<'_>) -> bool {
        match self {
            Self::Text(pattern) => {
                let main = [&record.key, &record.value]
                    .into_iter()
                    .flatten()
                    .map(|payload| &*payload.bytes);
                let headers = record.headers.iter();
                let headers = headers.flat_map(|(name, value)| [Some(*name), *value]).flatten();
                main.chain(headers).any(|bytes| pattern.is_in(bytes))
            }
            Self::Bytes(field, test) => field.satisfies(record, |payload| test.holds(payload)),
            Self::Number(number, order, than) => {
                let found = match number {
                    NumericField::Offset => record.offset,
                    NumericField::Partition => record.partition.into(),
                    NumericField::Time => record.timestamp_ms,
                };
                order.holds(found.cmp(than))
            }
            Self::Json(field, path, test) => field.satisfies(record, |payload| {
                payload.is_some_and(|payload| {
                    path.satisfies(&payload.bytes, &|found| test.holds(found, payload))
                })
            }),
        }
    }
}
