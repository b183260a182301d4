//! Writes the values of one row.
//!
//! Every value adds to the output, so the limit on the output also bounds the time.
//!
//! A well-formed value that its column cannot hold becomes null and makes the row partial, so the table keeps the payload.

use super::{DAY, MICROSECOND, Primitive, Shape};
use crate::avro::decimal::to_text;
use crate::limits::decoded_bytes;

/// The largest row for a payload of this size.
pub fn max_row_bytes(payload_bytes: usize) -> usize {
    decoded_bytes(payload_bytes)
}

#[derive(Default)]
pub(crate) struct RowWriter {
    pub(super) bytes: Vec<u8>,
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
    pub(crate) fn unfit(&mut self) {
        self.is_partial = true;
        self.null();
    }

    /// Replaces the list or the map at `position` with [`Self::unfit`]. Its bytes still count, to bound the time.
    pub(crate) fn discard_entries(&mut self, position: usize) {
        self.limit = self.limit.saturating_sub(self.bytes.len() - position);
        self.bytes.truncate(position - 1);
        self.unfit();
    }

    pub(crate) fn fixed_or_unfit<const N: usize>(&mut self, value: Option<[u8; N]>) {
        match value {
            Some(value) => self.fixed(value),
            None => self.unfit(),
        }
    }

    pub(crate) fn text_or_unfit(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.binary(text.as_bytes()),
            None => self.unfit(),
        }
    }

    /// Writes the nanoseconds since 1970 or since midnight as a date, a time or a timestamp.
    pub(crate) fn time(&mut self, nanos: Option<i128>, shape: Shape) {
        if shape == Shape::Primitive(Primitive::Date) {
            let days = nanos.and_then(|nanos| i32::try_from(nanos.div_euclid(DAY)).ok());
            return self.fixed_or_unfit(days.map(i32::to_le_bytes));
        }
        let nanos =
            nanos.filter(|nanos| shape != Shape::Primitive(Primitive::Time) || (0..DAY).contains(nanos));
        let micros = nanos.and_then(|nanos| i64::try_from(nanos.div_euclid(MICROSECOND)).ok());
        self.fixed_or_unfit(micros.map(i64::to_le_bytes));
    }

    pub(crate) fn unscaled(&mut self, number: Option<i128>, precision: u8) {
        let number = number.filter(|number| number.unsigned_abs() < 10_u128.pow(precision.into()));
        self.fixed_or_unfit(number.map(i128::to_le_bytes));
    }

    /// Writes an unscaled value in big-endian two's complement as a decimal, or else as text.
    pub(crate) fn decimal(&mut self, bytes: &[u8], scale: i64, shape: Shape) {
        if let Shape::Primitive(Primitive::Decimal {
            precision,
            scale: places,
        }) = shape
        {
            let number = signed(bytes).and_then(|number| shifted(number, i64::from(places) - scale));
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
pub(crate) fn shifted(number: i128, exponent: i64) -> Option<i128> {
    let power = 10_i128.checked_pow(exponent.unsigned_abs().try_into().ok()?)?;
    if exponent < 0 {
        (number % power == 0).then_some(number / power)
    } else {
        number.checked_mul(power)
    }
}
