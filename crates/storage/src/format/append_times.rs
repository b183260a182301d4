//! The `append-times` file. A leader sends the same bytes to a follower that catches up.
//!
//! ```text
//! version u8 (1) | count u8 | leader epoch i32 | end of the expired prefix i64
//! | count × (end offset i64 | time i64) | crc32c u32
//! ```
//! The file is padded to a fixed size within one page and overwritten in place. It thus needs no sync, and no space on a
//! full disk. Losing it only makes records appear younger.

use std::{fs::OpenOptions, io, os::unix::fs::FileExt, path::Path};

use bytes::{Buf, BufMut};
use protocol::{LeaderEpoch, Offset};

use super::framing::Framing;
use crate::append_times::{AppendTimes, MAX_SAMPLES, Sample};
use crate::fs::read::read_verifiable;

const FILE: &str = "append-times";
const VERSION: u8 = 1;

const fn encoded_len(samples: usize) -> usize {
    18 + 16 * samples
}

impl AppendTimes {
    /// Encodes the times for the file or for a follower.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION, self.samples.len() as u8];
        bytes.put_i32(LeaderEpoch::to_wire(self.expired.epoch));
        bytes.put_i64(self.expired.end.get());
        for sample in &self.samples {
            bytes.put_i64(sample.end.get());
            bytes.put_i64(sample.time_ms);
        }
        Framing::Binary.encode(bytes)
    }

    /// Returns `None` if the bytes are damaged or have another version.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let &[VERSION, count, ..] = bytes else {
            return None;
        };
        let mut fields = &Framing::Binary.decode(bytes.get(..encoded_len(count.into()))?)?[2..];
        let mut times = Self::default();
        times.expired.epoch = LeaderEpoch::from_wire(fields.get_i32());
        times.expired.end = Offset(fields.get_i64());
        for _ in 0..count {
            times.record(Sample {
                end: Offset(fields.get_i64()),
                time_ms: fields.get_i64(),
            });
        }
        Some(times)
    }

    /// Reads the file in `dir`. No time is known if it is missing, unreadable or damaged.
    pub(crate) fn load(dir: &Path) -> Self {
        let bytes = read_verifiable(&dir.join(FILE)).ok().flatten();
        bytes
            .and_then(|bytes| Self::from_bytes(&bytes))
            .unwrap_or_default()
    }

    pub(crate) fn store(&self, dir: &Path) -> io::Result<()> {
        let mut bytes = self.to_bytes();
        bytes.resize(encoded_len(MAX_SAMPLES), 0);
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(dir.join(FILE))?;
        file.write_all_at(&bytes, 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_intact_bytes_are_decoded() {
        let mut times = AppendTimes::default();
        times.record(Sample {
            end: Offset(7),
            time_ms: 9,
        });
        times.expire(9, Offset(7));
        let bytes = times.to_bytes();
        assert_eq!(AppendTimes::from_bytes(&bytes), Some(times));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(AppendTimes::from_bytes(&flipped), None);
            assert_eq!(AppendTimes::from_bytes(&bytes[..bit / 8]), None);
        }
    }
}
