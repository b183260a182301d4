//! A checksum over a whole data file, in its own footer.
//!
//! The `parquet` crate writes no checksums, and a merge deletes its inputs. Without this, it would turn a damaged file into an
//! intact one with other rows. The footer is written with a placeholder, which [`seal`] then overwrites.

use std::ops::Range;

use parquet::file::metadata::KeyValue;

const PREFIX: &str = "crc32c=";
const DIGITS: usize = 8;

pub(super) fn placeholder() -> KeyValue {
    KeyValue::new("ottla.checksum".to_owned(), format!("{PREFIX}{:0DIGITS$}", 0))
}

/// The place of the digits, and their correct value. No data and no name of a column follows them in a footer.
fn compute(file: &[u8]) -> Option<(Range<usize>, String)> {
    let start = file
        .windows(PREFIX.len())
        .rposition(|window| window == PREFIX.as_bytes())?
        + PREFIX.len();
    let crc = crc32c::crc32c_append(crc32c::crc32c(&file[..start]), file.get(start + DIGITS..)?);
    Some((start..start + DIGITS, format!("{crc:0DIGITS$x}")))
}

pub(super) fn seal(file: &mut [u8]) {
    let (place, digits) = compute(file).expect("the footer has the placeholder");
    file[place].copy_from_slice(digits.as_bytes());
}

pub(super) fn is_intact(file: &[u8]) -> bool {
    compute(file).is_some_and(|(place, digits)| file[place] == *digits.as_bytes())
}
