//! Decides what a key, a value or a header is. The console shows the result, and filters match it.

use std::borrow::Cow;
use std::ops::Range;

use human_units::stored_time::{TimeField, TimeUnit, TypedTime};
use serde::de::IgnoredAny;

/// The numbers that can be milliseconds since 1970 although no schema says so: the years 2001 to 2065.
const LIKELY_MILLIS: Range<i64> = 1_000_000_000_000..3_000_000_000_000;
/// The most times that are shown in one key or value.
const MAX_SHOWN_TIMES: usize = 1000;

/// The most likely format of some bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PayloadFormat {
    /// Readable UTF-8.
    Text,
    /// A JSON object, array or string.
    Json,
    /// Four or eight bytes, as Kafka's `IntegerSerializer` and `LongSerializer` write them.
    Integer(i64),
    /// Anything else. It is shown in hexadecimal.
    Bytes,
}

impl PayloadFormat {
    /// Detects the format.
    pub fn of(bytes: &[u8]) -> Self {
        // A binary number is often valid UTF-8.
        let controls = bytes.iter().filter(|byte| matches!(byte, 0..=8 | 14..=31 | 127));
        if str::from_utf8(bytes).is_ok() && !bytes.contains(&0) && controls.count() * 4 < bytes.len().max(1) {
            let is_json = matches!(bytes.trim_ascii_start(), [b'{' | b'[' | b'"', ..])
                && serde_json::from_slice::<IgnoredAny>(bytes).is_ok();
            return if is_json { Self::Json } else { Self::Text };
        }
        binary_integer(bytes).map_or(Self::Bytes, Self::Integer)
    }

    /// The bytes as text, in their most likely format.
    pub fn shown(bytes: &[u8]) -> String {
        match Self::of(bytes) {
            Self::Text | Self::Json => String::from_utf8_lossy(bytes).into(),
            Self::Integer(number) => number.to_string(),
            Self::Bytes => {
                let pairs: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
                pairs.join(" ")
            }
        }
    }
}

/// A key or a value, after any decoding with a schema.
#[derive(Clone, Debug)]
pub struct Payload<'a> {
    pub(super) bytes: Cow<'a, [u8]>,
    /// The times that the schema declares, in ascending order of position.
    times: &'a [TimeField],
}

impl<'a> Payload<'a> {
    /// Stored bytes without a schema.
    pub fn raw(bytes: &'a [u8]) -> Self {
        Self {
            bytes: bytes.into(),
            times: &[],
        }
    }

    /// The JSON that a schema has decoded. A JSON string stands for its own text.
    pub fn decoded(json: &'a str, times: &'a [TimeField]) -> Self {
        let text = json
            .starts_with('"')
            .then(|| serde_json::from_str::<String>(json).ok())
            .flatten();
        Self {
            bytes: text.map_or_else(|| json.as_bytes().into(), |text| text.into_bytes().into()),
            times,
        }
    }

    /// The payload as a binary or decimal integer.
    pub(super) fn integer(&self) -> Option<i64> {
        match PayloadFormat::of(&self.bytes) {
            PayloadFormat::Integer(number) => Some(number),
            _ => decimal(&self.bytes),
        }
    }

    /// The number in `field`, which is a slice of this payload, with its unit if it is a time.
    fn stored_time(&self, field: &[u8], may_guess: bool) -> Option<(TimeUnit, i64)> {
        let number = decimal(field)?;
        let position = field.as_ptr().addr() - self.bytes.as_ptr().addr();
        match self
            .times
            .binary_search_by_key(&position, |&(position, _)| position)
        {
            Ok(index) => Some((self.times[index].1, number)),
            Err(_) => {
                (may_guess && LIKELY_MILLIS.contains(&number)).then_some((TimeUnit::Timestamp(3), number))
            }
        }
    }

    /// The time in `field`, which is a slice of this payload. `may_guess` includes one that no schema declares.
    pub(super) fn time_of(&self, field: &[u8], may_guess: bool) -> Option<TypedTime> {
        self.stored_time(field, may_guess)
            .map(|(unit, number)| unit.time(number))
    }

    /// The times that the schema declares in the first `limit` bytes. Each has its index among the JSON's numbers.
    pub fn shown_times(&self, limit: usize) -> Vec<(u32, String)> {
        let (mut rest, mut times, mut index) = (&*self.bytes, Vec::new(), 0);
        while let Some(first) = rest.first()
            && times.len() < self.times.len().min(MAX_SHOWN_TIMES)
        {
            let (token, after) = rest.split_at(token_length(rest));
            if self.bytes.len() - after.len() > limit {
                break;
            }
            if matches!(first, b'-' | b'0'..=b'9') {
                let time = self.stored_time(token, false);
                times.extend(time.and_then(|(unit, number)| Some((index, unit.format(number)?))));
                index += 1;
            }
            rest = after;
        }
        times
    }
}

/// Four or eight bytes as a big-endian integer, even if they also are text.
pub(super) fn binary_integer(bytes: &[u8]) -> Option<i64> {
    let narrow = bytes.try_into().map(|bytes| i64::from(i32::from_be_bytes(bytes)));
    narrow.or_else(|_| bytes.try_into().map(i64::from_be_bytes)).ok()
}

fn decimal(bytes: &[u8]) -> Option<i64> {
    str::from_utf8(bytes).ok()?.parse().ok()
}

/// The length of the string or number at the start of JSON text, or else 1. The text is not empty.
fn token_length(json: &[u8]) -> usize {
    match json[0] {
        b'"' => {
            let mut end = 1;
            while end < json.len() && json[end] != b'"' {
                end += if json[end] == b'\\' { 2 } else { 1 };
            }
            json.len().min(end + 1)
        }
        b'-' | b'0'..=b'9' => json
            .iter()
            .take_while(|byte| b"0123456789+-.eE".contains(byte))
            .count(),
        _ => 1,
    }
}
