//! Determines the encoding of CSV without reading ahead, and never replaces a character silently.

use std::io::{Cursor, Read};

use anyhow::{Context, ensure};
use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use csv::ByteRecord;
use encoding_rs::{Encoding, IBM866, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use encoding_rs_io::DecodeReaderBytesBuilder;

use crate::printable::eprint_line;

/// The first bytes of .xlsx and .ods files, and of .xls files.
const WORKBOOK_SIGNATURES: [&[u8]; 2] = [b"PK\x03\x04", b"\xD0\xCF\x11\xE0"];

/// The memory that a cell keeps for the next row. Each column could otherwise keep that of its longest cell.
const KEPT_CELL_BYTES: usize = 256;

pub(super) fn parse_encoding(name: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(name.as_bytes())
        .ok_or("use a name such as utf-8, windows-1251, shift_jis or macintosh")
}

fn guess_encoding(row: &[u8]) -> &'static Encoding {
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(row, false);
    // The last row may lack a line break, and the library would not judge its last word.
    detector.feed(b"\n", false);
    // Without a Western domain as its hint, the library takes `£5` for Polish.
    detector.guess(Some(b"fr"), Utf8Detection::Deny)
}

/// Stops at a row in another legacy encoding. One row is too little evidence to write records by the guess.
fn ensure_windows_1252(row: &[u8]) -> anyhow::Result<()> {
    let mut guess = guess_encoding(row);
    if guess == IBM866 {
        // The euro sign and the no-break space are letters there, so `5\u{a0}€` looks like a word.
        let blank = |&byte: &u8| if matches!(byte, 0x80 | 0xA0) { b' ' } else { byte };
        guess = guess_encoding(&row.iter().map(blank).collect::<Vec<_>>());
    }
    ensure!(
        guess == WINDOWS_1252,
        "the row is not UTF-8, and may be {0}: name its encoding, as in --encoding {0}, or save the file as UTF-8",
        guess.name()
    );
    // Windows-1252 has no characters for these bytes. The encodings of DOS and the Mac do, and the library does not know them.
    ensure!(
        !row.iter()
            .any(|byte| matches!(byte, 0x81 | 0x8D | 0x8F | 0x90 | 0x9D)),
        "the row is neither UTF-8 nor Windows-1252: name its encoding with --encoding, or save the file as UTF-8"
    );
    Ok(())
}

/// What is known about the encoding of the rows.
#[derive(Clone, Copy)]
pub(super) enum Charset {
    /// All rows so far were ASCII. The first other one decides between UTF-8 and Windows-1252.
    Undecided,
    Utf8,
    Windows1252,
    /// The reader converts this encoding to UTF-8, with U+FFFD for invalid bytes.
    Converted(&'static Encoding),
}

impl Charset {
    /// Returns the input without its byte order mark, in an encoding in which separators and quotes are ASCII.
    pub(super) fn detect<'a>(
        mut input: impl Read + 'a,
        given: Option<&'static Encoding>,
    ) -> anyhow::Result<(Self, impl Read + 'a)> {
        let mut start = Vec::new();
        input.by_ref().take(4).read_to_end(&mut start)?;
        ensure!(
            !WORKBOOK_SIGNATURES.contains(&start.as_slice()),
            "the input is a workbook or an archive: save the sheet as CSV"
        );
        let (encoding, mark_bytes) = match (Encoding::for_bom(&start), given, start.as_slice()) {
            (Some((encoding, length)), ..) => (Some(encoding), length),
            (None, None, [_, 0, ..]) => (Some(UTF_16LE), 0),
            (None, None, [0, ..]) => (Some(UTF_16BE), 0),
            _ => (given, 0),
        };
        let charset = match encoding {
            None => Self::Undecided,
            Some(encoding) if encoding == UTF_8 => Self::Utf8,
            Some(encoding) => Self::Converted(encoding),
        };
        let reader = DecodeReaderBytesBuilder::new()
            .bom_sniffing(false)
            .encoding(encoding.filter(|&encoding| encoding != UTF_8))
            .build(Cursor::new(start.split_off(mark_bytes)).chain(input));
        Ok((charset, reader))
    }

    /// Checks the bytes of a row before its cells are decoded.
    pub(super) fn check(&mut self, row: &[u8]) -> anyhow::Result<()> {
        if row.is_ascii() {
            return Ok(());
        }
        let text = str::from_utf8(row).ok();
        match *self {
            Self::Undecided if text.is_some() => *self = Self::Utf8,
            Self::Undecided => {
                ensure_windows_1252(row)?;
                eprint_line!(
                    "ottla: the input is not UTF-8, so it is read as Windows-1252; choose another with --encoding"
                );
                *self = Self::Windows1252;
            }
            Self::Utf8 => {
                text.context("the row is not valid UTF-8: save the whole file in one encoding, and name it with --encoding")?;
            }
            Self::Windows1252 => {
                ensure!(
                    text.is_none(),
                    "the row is UTF-8, but an earlier one was not: save the whole file in one encoding, and name it with --encoding"
                );
                ensure_windows_1252(row)?;
            }
            Self::Converted(encoding) => ensure!(
                text.is_some_and(|text| !text.contains(char::REPLACEMENT_CHARACTER)),
                "the row is not valid {}: check --encoding, or save the file as UTF-8",
                encoding.name()
            ),
        }
        Ok(())
    }

    /// Replaces `cells` with those of a checked row, and reuses their memory.
    pub(super) fn decode(self, row: &ByteRecord, cells: &mut Vec<String>) {
        let encoding = if matches!(self, Self::Windows1252) {
            WINDOWS_1252
        } else {
            UTF_8
        };
        let bytes = row.as_slice();
        let whole = str::from_utf8(bytes)
            .ok()
            .filter(|text| encoding == UTF_8 || text.is_ascii());
        cells.resize_with(row.len(), String::new);
        for (range, cell) in (0..).map_while(|index| row.range(index)).zip(cells) {
            cell.clear();
            cell.shrink_to(KEPT_CELL_BYTES);
            match whole.and_then(|text| text.get(range.clone())) {
                Some(text) => cell.push_str(text),
                None => cell.push_str(&encoding.decode_without_bom_handling(&bytes[range]).0),
            }
        }
    }
}
