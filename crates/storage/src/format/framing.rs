//! The framing of Ottla's own state files: their contents, and a CRC-32C that covers all of them.
//!
//! A file that is flipped, cut or extended fails the check, so a caller parses only what it has written. A version belongs to the
//! contents. A new file uses [`Framing::Lines`]. The other layouts remain because a release to which a node can roll back reads them.

use std::path::Path;

use protocol::checksum::crc32c;

use crate::error::StorageError;
use crate::fs::disk;

/// Where a file has its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// Whole lines, and then `crc32c=` with eight hexadecimal digits and a line break.
    Lines,
    /// The same for one line, whose line break is not part of the contents.
    OneLine,
    /// A line with the checksum in decimal, and then the contents.
    ChecksumFirst,
    /// The contents, and then the checksum as a big-endian `u32`.
    Binary,
}

impl Framing {
    /// The bytes before and after contents that have this checksum.
    fn frame(self, crc: u32) -> (Vec<u8>, Vec<u8>) {
        match self {
            Self::Lines => (Vec::new(), format!("crc32c={crc:08x}\n").into()),
            Self::OneLine => (Vec::new(), format!("\ncrc32c={crc:08x}\n").into()),
            Self::ChecksumFirst => (format!("{crc}\n").into(), Vec::new()),
            Self::Binary => (Vec::new(), crc.to_be_bytes().into()),
        }
    }

    /// The bytes of a file with these contents.
    pub fn encode(self, contents: impl AsRef<[u8]>) -> Vec<u8> {
        let (before, after) = self.frame(crc32c(contents.as_ref()));
        [&before, contents.as_ref(), &after].concat()
    }

    /// The contents of a file, unless it is damaged.
    pub fn decode(self, file: &[u8]) -> Option<&[u8]> {
        let start = match self {
            Self::ChecksumFirst => file.iter().position(|&byte| byte == b'\n')? + 1,
            Self::Lines | Self::OneLine | Self::Binary => 0,
        };
        let contents = file.get(start..file.len().checked_sub(self.frame(0).1.len())?)?;
        let (before, after) = self.frame(crc32c(contents));
        (file.starts_with(&before) && file.ends_with(&after)).then_some(contents)
    }

    /// Like [`Self::decode`], for contents that are text.
    pub fn decode_text(self, file: &[u8]) -> Option<&str> {
        str::from_utf8(self.decode(file)?).ok()
    }

    /// Replaces the file atomically and durably.
    pub(crate) fn store(self, path: &Path, contents: impl AsRef<[u8]>) -> Result<(), StorageError> {
        disk::replace_durably(path, &self.encode(contents))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The contents are those of the algorithm's check value, e3069283.
    const RELEASED: [(Framing, &[u8]); 4] = [
        (Framing::Lines, b"123456789crc32c=e3069283\n"),
        (Framing::OneLine, b"123456789\ncrc32c=e3069283\n"),
        (Framing::ChecksumFirst, b"3808858755\n123456789"),
        (Framing::Binary, b"123456789\xe3\x06\x92\x83"),
    ];

    #[test]
    fn each_layout_has_the_released_bytes() {
        for (framing, file) in RELEASED {
            assert_eq!(framing.encode("123456789"), file);
            assert_eq!(framing.decode_text(file), Some("123456789"));
        }
    }

    #[test]
    fn a_flipped_cut_or_extended_file_has_no_contents() {
        for (framing, file) in RELEASED {
            for bit in 0..file.len() * 8 {
                let mut flipped = file.to_vec();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(framing.decode(&flipped), None, "{framing:?} {bit}");
                assert_eq!(framing.decode(&file[..bit / 8]), None, "{framing:?} {bit}");
            }
            assert_eq!(framing.decode(&[file, b"\n"].concat()), None);
        }
    }
}
