//! Writes the values of one row.
//!
//! Every value adds to the output, so the limit on the output also bounds the time.
//!
//! A well-formed value that its column cannot hold becomes null and makes the row partial, so the table keeps the payload.

use std::ops::Range;

use prost_reflect::prost_types::Timestamp;

use super::{DAY, MICROSECOND, Mapping, Primitive, SECOND, Shape, Unfit};
use crate::avro::decimal::to_text;
use crate::json_schema::numbers;
use crate::limits::decoded_bytes;

/// The years 1 to 9999. Some engines fail a query that meets another one.
const YEARS: Range<i128> = -719_162 * DAY..2_932_897 * DAY;

/// The largest row for a payload of this size.
pub fn max_row_bytes(payload_bytes: usize) -> usize {
    decoded_bytes(payload_bytes)
}

#[derive(Default)]
pub(crate) struct RowWriter {
    pub(crate) bytes: Vec<u8>,
    pub(crate) mapping: Mapping,
    pub(crate) limit: usize,
    /// Whether the payload has data that the row lacks.
    pub(crate) is_partial: bool,
}

impl RowWriter {
    pub(super) fn restart(&mut self, payload_bytes: usize) {
        self.bytes.clear();
        self.limit = max_row_bytes(payload_bytes);
        self.is_partial = false;
    }

    pub(crate) fn check_size(&self) -> Result<(), String> {
        if self.bytes.len() > self.limit {
            return Err(format!("its row exceeds {} bytes", self.limit));
        }
        Ok(())
    }

    pub(crate) fn null(&mut self) {
        self.bytes.push(0);
    }

    pub(crate) fn begin_struct(&mut self) {
        self.bytes.push(1);
    }

    pub(crate) fn fixed<const N: usize>(&mut self, value: [u8; N]) {
        self.bytes.push(1);
        self.bytes.extend_from_slice(&value);
    }

    pub(crate) fn binary(&mut self, value: &[u8]) {
        self.fixed((value.len() as u32).to_le_bytes());
        self.bytes.extend_from_slice(value);
    }

    /// Begins a list or a map, and returns the position for [`Self::set_count`].
    pub(crate) fn begin_entries(&mut self) -> usize {
        self.fixed([0; 4]);
        self.bytes.len() - 4
    }

    pub(crate) fn set_count(&mut self, position: usize, count: usize) {
        self.bytes[position..position + 4].copy_from_slice(&(count as u32).to_le_bytes());
    }

    /// Writes null for a value that its column cannot hold.
    pub(crate) fn unfit(&mut self, reason: Unfit) {
        self.is_partial = true;
        self.bytes.push(reason as u8);
    }

    /// Replaces the map at `position` with [`Self::unfit`]. Its bytes still count, to bound the time.
    pub(crate) fn discard_entries(&mut self, position: usize) {
        self.limit = self.limit.saturating_sub(self.bytes.len() - position);
        self.bytes.truncate(position - 1);
        self.unfit(Unfit::RepeatedKey);
    }

    pub(crate) fn fixed_or_unfit<const N: usize>(&mut self, value: Option<[u8; N]>, reason: Unfit) {
        match value {
            Some(value) => self.fixed(value),
            None => self.unfit(reason),
        }
    }

    pub(crate) fn text_or_unfit(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.binary(text.as_bytes()),
            None => self.unfit(Unfit::Text),
        }
    }

    /// Writes the nanoseconds since 1970 or since midnight as a date, a timestamp, or a time of day, which may be text.
    pub(crate) fn time(&mut self, nanos: Option<i128>, shape: Shape) {
        let nanos = nanos.filter(|nanos| match shape {
            Shape::Primitive(Primitive::Time | Primitive::String) => (0..DAY).contains(nanos),
            _ => self.mapping == Mapping::V1 || YEARS.contains(nanos),
        });
        if shape == Shape::Primitive(Primitive::Date) {
            let days = nanos.and_then(|nanos| i32::try_from(nanos.div_euclid(DAY)).ok());
            return self.fixed_or_unfit(days.map(i32::to_le_bytes), Unfit::Time);
        }
        let micros = nanos.and_then(|nanos| i64::try_from(nanos.div_euclid(MICROSECOND)).ok());
        if let (Shape::Primitive(Primitive::String), Some(micros)) = (shape, micros) {
            let (seconds, fraction) = (micros / 1_000_000, micros % 1_000_000);
            let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
            return self.binary(format!("{hour:02}:{minute:02}:{second:02}.{fraction:06}").as_bytes());
        }
        self.fixed_or_unfit(micros.map(i64::to_le_bytes), Unfit::Time);
    }

    /// Writes a date or a timestamp in ISO 8601.
    pub(crate) fn time_text(&mut self, text: &str, shape: Shape) {
        let text = match shape {
            // Debezium appends the offset of UTC to a date.
            Shape::Primitive(Primitive::Date) => {
                format!("{}T00:00:00Z", text.strip_suffix('Z').unwrap_or(text))
            }
            _ => text.to_owned(),
        };
        self.time(instant(text), shape);
    }

    pub(crate) fn unscaled(&mut self, number: Option<i128>, precision: u8) {
        let number = number.filter(|number| number.unsigned_abs() < 10_u128.pow(precision.into()));
        self.fixed_or_unfit(number.map(i128::to_le_bytes), Unfit::Number);
    }

    /// Writes an unscaled value in big-endian two's complement as a decimal, or else as text.
    pub(crate) fn decimal(&mut self, bytes: &[u8], scale: i64, shape: Shape) {
        if let Shape::Primitive(Primitive::Decimal {
            precision,
            scale: places,
        }) = shape
        {
            let number = signed(bytes).and_then(|number| shifted(number, i64::from(places) - scale));
            // A value above 128 bits fits if it ends in enough zeros.
            let number = number.or_else(|| unscaled(&to_text(bytes, scale.try_into().ok()?)?, places));
            return self.unscaled(number, precision);
        }
        let text = match usize::try_from(scale) {
            Ok(scale) => to_text(bytes, scale),
            Err(_) => to_text(bytes, 0).map(|digits| format!("{digits}E+{}", scale.unsigned_abs())),
        };
        self.text_or_unfit(text.as_deref());
    }
}

/// Reads big-endian two's complement. `None` if it is empty or exceeds 128 bits.
fn signed(bytes: &[u8]) -> Option<i128> {
    let (&first, rest) = bytes.split_first()?;
    rest.iter().try_fold(i128::from(first as i8), |number, &byte| {
        Some(number.checked_mul(256)? | i128::from(byte))
    })
}

/// Multiplies by a power of ten. `None` if the result is no integer of 128 bits.
fn shifted(number: i128, exponent: i64) -> Option<i128> {
    let power = 10_i128.checked_pow(exponent.unsigned_abs().try_into().ok()?)?;
    if exponent < 0 {
        (number % power == 0).then_some(number / power)
    } else {
        number.checked_mul(power)
    }
}

/// The exact value of a JSON number, times ten to the power of `scale`.
pub(crate) fn unscaled(text: &str, scale: u8) -> Option<i128> {
    let (digits, exponent) = numbers::decimal(text);
    let sign = if text.starts_with('-') { "-" } else { "" };
    shifted(
        format!("{sign}0{digits}").parse().ok()?,
        exponent + i64::from(scale),
    )
}

/// The nanoseconds since 1970. A time without an offset is in UTC.
fn instant(mut text: String) -> Option<i128> {
    const MINUTES_END: usize = "0000-00-00T00:00".len();
    // Java leaves out seconds that are zero.
    if text.get(MINUTES_END..).is_some_and(|rest| !rest.starts_with(':')) {
        text.insert_str(MINUTES_END, ":00");
    }
    // The parser also accepts years of any length.
    let has_plain_year = text.bytes().take(4).all(|byte| byte.is_ascii_digit());
    let time = has_plain_year.then(|| text.parse::<Timestamp>().ok())??;
    Some(i128::from(time.seconds) * SECOND + i128::from(time.nanos))
}
