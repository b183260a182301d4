//! Tests the fields of a JSON value without building the whole document, and compares integers without rounding.

use std::cell::Cell;
use std::cmp::Ordering;
use std::fmt;

use human_units::stored_time::TypedTime;
use human_units::timestamp;
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::Payload;
use super::term::{ComparisonOperator, SearchPattern};

/// The path to a field.
#[derive(Debug)]
pub(super) struct JsonPath(Vec<PathStep>);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum PathStep {
    /// An object's key or an array's index.
    Name(String),
    AnyElement,
}

/// A condition on a JSON field.
#[derive(Debug)]
pub(super) enum JsonCondition {
    Compare {
        order: ComparisonOperator,
        /// The value to compare the field with, as written in the filter.
        than: String,
        /// The literal's numeric value, if it is an unquoted number.
        number: Option<ExactNumber>,
        /// Whether only JSON strings and times can match.
        text_alone: bool,
        /// The literal as a time, if it is one.
        time: Option<TypedTime>,
        /// Whether that time is one such as `2h ago`.
        is_relative: bool,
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
    /// A comparison with a literal. Without quotes, it can also be a number, `true` or `null`.
    pub(super) fn compare(order: ComparisonOperator, than: String, quoted: bool, now_ms: i64) -> Self {
        let relative = timestamp::relative(&than, now_ms).map(TypedTime::from_millis);
        Self::Compare {
            order,
            number: ExactNumber::read(&than).filter(|_| !quoted),
            text_alone: quoted,
            time: relative.or_else(|| TypedTime::parse(&than)),
            is_relative: relative.is_some(),
            than,
        }
    }

    /// Tests `found`, which is a part of `payload`.
    pub(super) fn holds(&self, found: &RawValue, payload: &Payload<'_>) -> bool {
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
                time,
                is_relative,
            } => {
                let is_ordered = *order != ComparisonOperator::Equal;
                let by_time = time.and_then(|time| match &text {
                    // The filter expects a time, so the field's name does not matter.
                    None => payload.time_of(raw.as_bytes(), true)?.compare(time),
                    Some(text) if *is_relative || (is_ordered && have_other_separators(text, than)) => {
                        time_in_string(text)?.compare(time)
                    }
                    Some(_) => None,
                });
                if let Some(found) = by_time {
                    return order.holds(found);
                }
                // "never" is not later than `2h ago`. In quotes, "now" may also be an ordinary word.
                let needs_time = *is_relative && is_ordered && !(*text_alone && than == "now");
                if needs_time || (*text_alone && text.is_none()) {
                    return false;
                }
                let written = text.as_deref().unwrap_or(raw);
                if let (Some(number), Some(found)) = (number, ExactNumber::read(written)) {
                    return found.compare(*number).is_some_and(|found| order.holds(found));
                }
                // Only numbers and strings are ordered.
                (text.is_some() || !is_ordered) && order.holds(written.cmp(than))
            }
        }
    }
}

/// Whether one time has a `T` after its date and the other a space, so that their order as text ignores the time of day.
/// Other absolute times are compared with strings as text.
fn have_other_separators(one: &str, other: &str) -> bool {
    let separators = [one, other].map(|time| time.as_bytes().get("2026-12-24".len()));
    matches!(separators, [Some(b'T'), Some(b' ')] | [Some(b' '), Some(b'T')])
}

/// Also reads milliseconds, and Java's `ZonedDateTime`, which ends in a name such as `[Europe/Paris]`.
fn time_in_string(text: &str) -> Option<TypedTime> {
    let millis = Payload::raw(text.as_bytes()).time_of(text.as_bytes(), true);
    millis.or_else(|| TypedTime::parse(text.split('[').next()?))
}

impl JsonPath {
    pub(super) fn new(steps: Vec<PathStep>) -> Self {
        Self(steps)
    }

    /// The first step, if it is a key or an index.
    pub(super) fn first_name(&self) -> Option<&str> {
        match self.0.first()? {
            PathStep::Name(name) => Some(name),
            PathStep::AnyElement => None,
        }
    }

    /// Whether the path leads to at most one field.
    pub(super) fn is_single(&self) -> bool {
        !self.0.contains(&PathStep::AnyElement)
    }

    /// The text of the field at this path, if the whole is JSON and has one.
    pub(super) fn find<'a>(&self, json: &'a [u8]) -> Option<&'a [u8]> {
        let place = Cell::new((0, 0));
        let note = |found: &RawValue| {
            place.set((
                found.get().as_ptr().addr() - json.as_ptr().addr(),
                found.get().len(),
            ));
            true
        };
        self.satisfies(json, &note)
            .then(|| &json[place.get().0..][..place.get().1])
    }

    /// Whether the text is JSON, and has a field at this path that passes the test.
    pub(super) fn satisfies(&self, json: &[u8], test: &dyn Fn(&RawValue) -> bool) -> bool {
        let mut text = serde_json::Deserializer::from_slice(json);
        let found = PathSegments { steps: &self.0, test }.deserialize(&mut text);
        matches!(found, Ok(true)) && text.end().is_ok()
    }
}

/// The segments of a JSON path that remain to be followed while a value is parsed.
#[derive(Clone, Copy)]
struct PathSegments<'p> {
    steps: &'p [PathStep],
    test: &'p dyn Fn(&RawValue) -> bool,
}

impl PathSegments<'_> {
    fn rest(self) -> Self {
        Self {
            steps: &self.steps[1..],
            ..self
        }
    }
}

impl<'de> DeserializeSeed<'de> for PathSegments<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Self::Value, D::Error> {
        if self.steps.is_empty() {
            <&RawValue>::deserialize(json).map(self.test)
        } else {
            json.deserialize_any(self)
        }
    }
}

impl<'de> Visitor<'de> for PathSegments<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut found = false;
        while let Some(is_step) = map.next_key_seed(KeyMatcher(&self.steps[0]))? {
            if is_step {
                found = map.next_value_seed(self.rest())?;
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let mut found = false;
        if let PathStep::Name(step) = &self.steps[0] {
            let before: Option<usize> = step.parse().ok();
            let mut passed = 0;
            while Some(passed) != before && items.next_element::<IgnoredAny>()?.is_some() {
                passed += 1;
            }
            found = items.next_element_seed(self.rest())? == Some(true);
        } else {
            while !found && let Some(passes) = items.next_element_seed(self.rest())? {
                found = passes;
            }
        }
        while items.next_element::<IgnoredAny>()?.is_some() {}
        Ok(found)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self::Value, E> {
        Ok(false)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self::Value, E> {
        Ok(false)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self::Value, E> {
        Ok(false)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self::Value, E> {
        Ok(false)
    }

    fn visit_str<E>(self, _: &str) -> Result<Self::Value, E> {
        Ok(false)
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(false)
    }
}

/// Compares an object's key with a step of a path, without allocating the key.
#[derive(Clone, Copy)]
struct KeyMatcher<'p>(&'p PathStep);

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
        Ok(matches!(self.0, PathStep::Name(name) if name == key))
    }
}
