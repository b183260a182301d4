//! The counts and bounds of a column. Engines skip files by them, so a bound is true or absent.

use parquet::basic::{LogicalType, Type as PhysicalType};
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::schema::types::ColumnDescriptor;

use super::ColumnStats;
use super::leaf::{Leaf, array};

/// The longest bound of a string or a binary. A string's last character may add a byte.
const BOUND_BYTES: usize = 32;

/// The smallest and the largest value so far.
#[derive(Debug, Default)]
enum Range {
    #[default]
    Empty,
    Integers(i128, i128),
    Floats(f64, f64),
    /// One byte more than a bound is kept, which shows that the value was longer.
    Prefixes(Vec<u8>, Vec<u8>),
}

/// Collects the statistics of a column outside lists and maps, one row group at a time.
#[derive(Debug, Default)]
pub(super) struct Bounds {
    bytes: i64,
    present: i64,
    nans: i64,
    range: Range,
}

impl Bounds {
    /// Adds a row group before it is written. Parquet's statistics then cover all types but floats.
    pub(super) fn add_rows(&mut self, leaf: &Leaf) {
        if matches!(leaf.physical_type, PhysicalType::FLOAT | PhysicalType::DOUBLE) {
            self.present += leaf.values().count() as i64;
            self.add_values(leaf.physical_type, leaf.values());
        }
    }

    /// Adds the same row group after it is written.
    pub(super) fn add_chunk(&mut self, chunk: &ColumnChunkMetaData) {
        self.bytes += chunk.compressed_size();
        if let Some(statistics) = chunk.statistics() {
            let nulls = statistics.null_count_opt().expect("the library counts nulls");
            self.present += chunk.num_values() - nulls as i64;
            let extremes = [statistics.min_bytes_opt(), statistics.max_bytes_opt()];
            self.add_values(chunk.column_type(), extremes.into_iter().flatten());
        }
    }

    fn add_values<'a>(&mut self, physical_type: PhysicalType, values: impl Iterator<Item = &'a [u8]>) {
        for value in values {
            match physical_type {
                PhysicalType::INT32 => self.add_integer(i32::from_le_bytes(array(value)).into()),
                PhysicalType::INT64 => self.add_integer(i64::from_le_bytes(array(value)).into()),
                PhysicalType::FLOAT => self.add_float(f32::from_le_bytes(array(value)).into()),
                PhysicalType::DOUBLE => self.add_float(f64::from_le_bytes(array(value))),
                PhysicalType::BYTE_ARRAY => self.add_prefix(&value[..value.len().min(BOUND_BYTES + 1)]),
                // A boolean, or a decimal in big-endian two's complement.
                _ => {
                    let sign = i128::from(value[0] as i8 >> 7);
                    self.add_integer(
                        value
                            .iter()
                            .fold(sign, |number, &byte| number << 8 | i128::from(byte)),
                    );
                }
            }
        }
    }

    fn add_integer(&mut self, number: i128) {
        match &mut self.range {
            Range::Integers(min, max) => (*min, *max) = (number.min(*min), number.max(*max)),
            range => *range = Range::Integers(number, number),
        }
    }

    fn add_float(&mut self, number: f64) {
        self.nans += i64::from(number.is_nan());
        match &mut self.range {
            Range::Floats(min, max) => {
                (*min, *max) = (std::cmp::min_by(number, *min, f64::total_cmp), number.max(*max));
            }
            range => *range = Range::Floats(number, number),
        }
    }

    fn add_prefix(&mut self, prefix: &[u8]) {
        match &mut self.range {
            Range::Prefixes(min, _) if prefix < min.as_slice() => prefix.clone_into(min),
            Range::Prefixes(_, max) if prefix > max.as_slice() => prefix.clone_into(max),
            Range::Prefixes(..) => {}
            range => *range = Range::Prefixes(prefix.to_vec(), prefix.to_vec()),
        }
    }

    pub(super) fn finish(self, column: &ColumnDescriptor, rows: i64) -> ColumnStats {
        let physical_type = column.physical_type();
        let is_text = column.logical_type_ref() == Some(&LogicalType::String);
        let float = |number: f64| match physical_type {
            PhysicalType::FLOAT => (number as f32).to_le_bytes().to_vec(),
            _ => number.to_le_bytes().to_vec(),
        };
        let (lower, upper) = match self.range {
            Range::Integers(min, max) => (Some(integer(min, column)), Some(integer(max, column))),
            // Most engines order NaN above all numbers, but skip files without looking at its count. Iceberg orders -0 before
            // +0, and SQL finds them equal, so an upper bound of zero covers both. Spark returns the lower one as the minimum.
            Range::Floats(min, max) if self.nans == 0 => {
                (Some(float(min)), Some(float(if max == 0.0 { 0.0 } else { max })))
            }
            Range::Prefixes(min, max) => (Some(shorten(&min, is_text).to_vec()), upper_bound(max, is_text)),
            Range::Floats(..) | Range::Empty => (None, None),
        };
        ColumnStats {
            id: column.get_basic_info().id(),
            bytes: Some(self.bytes),
            values: rows,
            nulls: rows - self.present,
            nans: matches!(physical_type, PhysicalType::FLOAT | PhysicalType::DOUBLE).then_some(self.nans),
            lower,
            upper,
        }
    }
}

fn integer(number: i128, column: &ColumnDescriptor) -> Vec<u8> {
    match (column.logical_type_ref(), column.physical_type()) {
        (Some(LogicalType::Decimal(_)), _) => {
            let sign_bits = if number < 0 {
                number.leading_ones()
            } else {
                number.leading_zeros()
            };
            number.to_be_bytes()[(sign_bits as usize - 1) / 8..].to_vec()
        }
        (_, PhysicalType::BOOLEAN) => vec![number as u8],
        (_, PhysicalType::INT32) => (number as i32).to_le_bytes().to_vec(),
        _ => (number as i64).to_le_bytes().to_vec(),
    }
}

/// The start of a value, without a part of a character.
fn shorten(value: &[u8], is_text: bool) -> &[u8] {
    let start = &value[..value.len().min(BOUND_BYTES)];
    match str::from_utf8(start) {
        Err(error) if is_text => &start[..error.valid_up_to()],
        _ => start,
    }
}

/// The value itself if it is short, or else the successor of its start. A start of only the highest characters has none.
fn upper_bound(prefix: Vec<u8>, is_text: bool) -> Option<Vec<u8>> {
    if prefix.len() <= BOUND_BYTES {
        return Some(prefix);
    }
    let start = shorten(&prefix, is_text);
    if is_text {
        let mut text = str::from_utf8(start).ok()?.trim_end_matches(char::MAX).to_owned();
        let next = (text.pop()?..=char::MAX).nth(1)?;
        text.push(next);
        return Some(text.into_bytes());
    }
    let last = start.iter().rposition(|&byte| byte < u8::MAX)?;
    Some([&start[..last], &[start[last] + 1]].concat())
}
