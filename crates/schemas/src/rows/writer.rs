//! Writes the values of one row.
//!
//! Every value adds to the output, so the limit on the output also bounds the time.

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

    /// Writes a point in time, cut to microseconds.
    pub(crate) fn instant(&mut self, seconds: i64, nanos: i32) -> Result<(), String> {
        let micros = seconds
            .checked_mul(1_000_000)
            .and_then(|micros| micros.checked_add((nanos / 1000).into()))
            .filter(|_| (0..1_000_000_000).contains(&nanos))
            .ok_or("a timestamp is out of range")?;
        self.fixed(micros.to_le_bytes());
        Ok(())
    }
}
