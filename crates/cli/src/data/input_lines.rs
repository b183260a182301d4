//! Splits the standard input of `ottla produce` into lines.

use std::io::{BufRead, Read};

use anyhow::{Context, ensure};

/// A reader of lines of bounded length. It accepts CRLF line ends and a byte order mark.
pub(super) struct InputLines<R> {
    input: R,
    max_bytes: u64,
    number: u64,
    line: Vec<u8>,
}

impl<R: BufRead> InputLines<R> {
    pub(super) fn new(input: R, max_bytes: u64) -> Self {
        Self {
            input,
            max_bytes,
            number: 0,
            line: Vec::new(),
        }
    }

    /// The number of the line that was read last, starting at 1.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Reads the next line, without its end.
    pub(super) fn read(&mut self) -> anyhow::Result<Option<&str>> {
        self.number += 1;
        self.line.clear();
        let mut limited = Read::take(&mut self.input, self.max_bytes + 1);
        let length = limited.read_until(b'\n', &mut self.line);
        ensure!(
            length.context("cannot read standard input")? as u64 <= self.max_bytes,
            "the line is longer than {} bytes: raise the limit with -X message.max.bytes=N",
            self.max_bytes
        );
        let text = str::from_utf8(&self.line).ok().context(
            "the line is not UTF-8: convert the file, or write binary data as value_base64 with --input json",
        )?;
        let text = match text.strip_prefix('\u{feff}') {
            Some(rest) if self.number == 1 => rest,
            _ => text,
        };
        let line = text.strip_suffix("\r\n").or_else(|| text.strip_suffix('\n'));
        Ok((!text.is_empty()).then_some(line.unwrap_or(text)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_all(input: &[u8]) -> anyhow::Result<Vec<String>> {
        let mut lines = InputLines::new(input, 8);
        std::iter::from_fn(|| lines.read().map(|line| line.map(str::to_owned)).transpose()).collect()
    }

    #[test]
    fn line_ends_and_a_byte_order_mark_are_removed() {
        let lines = read_all("\u{feff}a\r\n\n\u{feff}b\nc".as_bytes()).expect("valid");
        assert_eq!(lines, ["a", "", "\u{feff}b", "c"]);
        assert!(read_all("\u{feff}".as_bytes()).expect("valid").is_empty());
    }

    #[test]
    fn long_and_binary_lines_are_rejected() {
        let error = |input| read_all(input).expect_err("invalid").to_string();
        assert!(error(&b"123456789"[..]).contains("longer than 8 bytes"));
        assert!(error(&b"\xff\n"[..]).contains("not UTF-8"));
    }
}
