//! Reads and writes the JSON of requests and responses.

use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::str::FromStr;

use bytes::Bytes;
use chrono::DateTime;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use crate::error::{RestErrorCode, RestResult};

/// Parses a request's body. An empty one counts as an empty object.
pub(crate) fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> RestResult<T> {
    let body = body
        .trim_ascii_start()
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(body);
    let body = match body.trim_ascii_start() {
        [] | b"null" => b"{}",
        [b'{', ..] => body,
        _ => {
            return Err(RestErrorCode::BadRequest.error("The request's body must be a JSON object in UTF-8."));
        }
    };
    serde_json::from_slice(body).map_err(|error| {
        let code = if error.is_data() {
            RestErrorCode::Unprocessable
        } else {
            RestErrorCode::BadRequest
        };
        code.error(format!("The request's body is invalid: {error}."))
    })
}

/// The milliseconds since 1970 of a time in RFC 3339.
pub(crate) fn timestamp_ms(text: &str) -> RestResult<i64> {
    let time = DateTime::parse_from_rfc3339(text).map_err(|_| {
        RestErrorCode::BadRequest.error(format!(
            "The timestamp {text:?} must have the form 2026-01-31T12:00:00Z."
        ))
    })?;
    Ok(time.timestamp_millis())
}

pub(crate) fn to_json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value)
        .expect("all JSON keys are strings")
        .into()
}

/// A number or a boolean, which clients may also send as a string.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quotable<T>(pub(crate) T);

impl<'de, T: FromStr<Err: Display>> Deserialize<'de> for Quotable<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <&RawValue>::deserialize(deserializer)?.get();
        let parsed = text.trim_matches('"').to_ascii_lowercase().parse::<T>();
        parsed
            .map(Self)
            .map_err(|error| D::Error::custom(format!("{text:.60}: {error}")))
    }
}

/// An array that is rejected as soon as it has more than `MAX` items, before they take up memory.
#[derive(Debug)]
pub(crate) struct BoundedList<T, const MAX: usize>(pub(crate) Vec<T>);

impl<'de, T: Deserialize<'de>, const MAX: usize> Deserialize<'de> for BoundedList<T, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer
            .deserialize_seq(ListVisitor::<T, MAX>(PhantomData))
            .map(Self)
    }
}

struct ListVisitor<T, const MAX: usize>(PhantomData<T>);

impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for ListVisitor<T, MAX> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Vec<T>, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = array.next_element()? {
            if items.len() == MAX {
                return Err(A::Error::custom(format!(
                    "an array exceeds its limit of {MAX} items"
                )));
            }
            items.push(item);
        }
        Ok(items)
    }
}
