//! Finds one field in a JSON value without building the whole document, and compares integers without rounding.

use std::cmp::Ordering;
use std::fmt;

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::term::{ComparisonOperator, SearchPattern};

/// The path to a field: object keys and array indexes.
#[derive(Debug)]
pub(super) struct JsonPath(Vec<String>);

/// A condition on a JSON field.
#[derive(Debug)]
pub(super) enum JsonCondition {
    Compare {
        order: ComparisonOperator,
        /// The value to compare the field with, as written in the filter.
        than: String,
        /// The literal's numeric value, if it is an unquoted number.
        number: Option<ExactNumber>,
        /// Whether only JSON strings can match.
        text_alone: bool,
    },
    Pattern(SearchPattern),
}

/// A number in a JSON value or a filter. Integers are kept exact instead of being rounded to floating point.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum ExactNumber {
    Whole(i128),
    Other(f64),
}

impl ExactNumber {
    fn read(text: &str) -> Option<Self> {
        let begins = text
            .strip_prefix('-')
            .unwrap_or(text)
            .starts_with(|sign: char| sign.is_ascii_digit());
        if !begins {
            return None;
        }
        let whole = text.parse().ok().map(Self::Whole);
        whole.or_else(|| text.parse().ok().map(Self::Other))
    }

    fn compare(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Whole(one), Self::Whole(other)) => Some(one.cmp(&other)),
            (one, other) => one.rounded().partial_cmp(&other.rounded()),
        }
    }

    fn rounded(self) -> f64 {
        match self {
            Self::Whole(whole) => whole as f64,
            Self::Other(other) => other,
        }
    }
}

impl JsonCondition {
    /// A comparison with a quoted string.
    pub(super) fn text(order: ComparisonOperator, than: String) -> Self {
        Self::Compare {
            order,
            than,
            number: None,
            text_alone: true,
        }
    }

    /// A comparison with an unquoted literal: a number, `true`, `null` or plain text.
    pub(super) fn bare(order: ComparisonOperator, than: String) -> Self {
        Self::Compare {
            order,
            number: ExactNumber::read(&than),
            than,
            text_alone: false,
        }
    }

    pub(super) fn holds(&self, found: &RawValue) -> bool {
        let raw = found.get();
        let text: Option<String> = raw
            .starts_with('"')
            .then(|| serde_json::from_str(raw).ok())
            .flatten();
        match self {
            Self::Pattern(pattern) => pattern.is_in(text.as_deref().unwrap_or(raw).as_bytes()),
            Self::Compare {
                order,
                than,
                number,
                text_alone,
            } => {
                if *text_alone && text.is_none() {
                    return false;
                }
                let written = text.as_deref().unwrap_or(raw);
                if let (Some(number), Some(found)) = (number, ExactNumber::read(written)) {
                    return found.compare(*number).is_some_and(|found| order.holds(found));
                }
                // Only numbers and strings are ordered.
                (text.is_some() || *order == ComparisonOperator::Equal) && order.holds(written.cmp(than))
            }
        }
    }
}

impl JsonPath {
    pub(super) fn new(steps: Vec<String>) -> Self {
        Self(steps)
    }

    /// The field's raw JSON, or `None` if it is missing or the value is not JSON.
    pub(super) fn find<'a>(&self, json: &'a [u8]) -> Option<&'a RawValue> {
        let mut text = serde_json::Deserializer::from_slice(json);
        let found = PathSegments(&self.0).deserialize(&mut text).ok()?;
        text.end().ok()?;
        found
    }
}

/// The segments of a JSON path that remain to be followed while a value is parsed.
#[derive(Clone, Copy)]
struct PathSegments<'p>(&'p [String]);

impl<'de> DeserializeSeed<'de> for PathSegments<'_> {
    type Value = Option<&'de RawValue>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Self::Value, D::Error> {
        if self.0.is_empty() {
            <&RawValue>::deserialize(json).map(Some)
        } else {
            json.deserialize_any(self)
        }
    }
}

impl<'de> Visitor<'de> for PathSegments<'_> {
    type Value = Option<&'de RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let Some((step, rest)) = self.0.split_first() else {
            return Ok(None);
        };
        let mut found = None;
        while let Some(is_it) = map.next_key_seed(KeyMatcher(step))? {
            if is_it {
                found = map.next_value_seed(PathSegments(rest))?;
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let Some((step, rest)) = self.0.split_first() else {
            return Ok(None);
        };
        let before: Option<usize> = step.parse().ok();
        let mut passed = 0;
        while Some(passed) != before && items.next_element::<IgnoredAny>()?.is_some() {
            passed += 1;
        }
        let found = items.next_element_seed(PathSegments(rest))?.flatten();
        while items.next_element::<IgnoredAny>()?.is_some() {}
        Ok(found)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_str<E>(self, _: &str) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }
}

/// Compares a JSON object key with a path segment without allocating the key.
#[derive(Clone, Copy)]
struct KeyMatcher<'p>(&'p str);

impl<'de> DeserializeSeed<'de> for KeyMatcher<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, key: D) -> Result<bool, D::Error> {
        key.deserialize_str(self)
    }
}

impl Visitor<'_> for KeyMatcher<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    fn visit_str<E>(self, key: &str) -> Result<bool, E> {
        Ok(key == self.0)
    }
}
