//! Work on JSON text that must not change its numbers or the order of its members. `serde_json` validates the text.

use std::borrow::Cow;

/// Tracks whether the bytes of a JSON text belong to a string.
#[derive(Debug, Default)]
struct StringTracker {
    is_inside: bool,
    is_escaped: bool,
}

impl StringTracker {
    fn is_in_string(&mut self, byte: u8) -> bool {
        let was_inside = self.is_inside;
        self.is_inside ^= byte == b'"' && !self.is_escaped;
        self.is_escaped = byte == b'\\' && was_inside && !self.is_escaped;
        was_inside
    }
}

/// Removes the whitespace between the tokens of valid JSON, and the escapes that its strings do not need. JSON libraries
/// differ in both, and equal keys must have equal bytes.
pub(crate) fn compact(text: &str) -> Cow<'_, [u8]> {
    let bytes: Cow<'_, [u8]> = match schemas::minify(text) {
        Cow::Borrowed(text) => text.as_bytes().into(),
        Cow::Owned(text) => text.into_bytes().into(),
    };
    if !bytes.contains(&b'\\') {
        return bytes;
    }
    let (mut plain, mut start) = (Vec::with_capacity(bytes.len()), 0);
    let mut strings = StringTracker::default();
    for &byte in bytes.iter() {
        plain.push(byte);
        if !strings.is_in_string(byte) {
            start = plain.len() - 1;
        } else if !strings.is_inside
            // A string with half of a surrogate pair stays as it is.
            && let Ok(string) = serde_json::from_slice::<String>(&plain[start..])
        {
            plain.truncate(start);
            serde_json::to_writer(&mut plain, &string).expect("writing to memory does not fail");
        }
    }
    plain.into()
}

/// A stream has something other than an object at its top level.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct NotAnObjectError;

/// Finds the ends of concatenated objects. It reads each byte once, however slowly they arrive, which `serde_json` cannot do
/// without blocking a thread.
#[derive(Debug, Default)]
pub(crate) struct ObjectSplitter {
    scanned: usize,
    depth: usize,
    strings: StringTracker,
}

impl ObjectSplitter {
    /// The length of the first object in `buffer`, once it is complete. The caller then removes that many bytes.
    pub(crate) fn next_length(&mut self, buffer: &[u8]) -> Result<Option<usize>, NotAnObjectError> {
        for &byte in &buffer[self.scanned..] {
            // Each of several concatenated files may begin with a byte order mark.
            if self.depth == 0
                && byte != b'{'
                && !byte.is_ascii_whitespace()
                && !"\u{feff}".as_bytes().contains(&byte)
            {
                return Err(NotAnObjectError);
            }
            self.scanned += 1;
            match byte {
                _ if self.strings.is_in_string(byte) => {}
                b'{' => self.depth += 1,
                b'}' if self.depth == 1 => return Ok(Some(std::mem::take(self).scanned)),
                b'}' => self.depth -= 1,
                _ => {}
            }
        }
        Ok(None)
    }

    pub(crate) fn is_inside_object(&self) -> bool {
        self.depth > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compacting_keeps_strings_digits_and_order() {
        assert_eq!(
            &*compact("{ \"b \\\" \\\\\" : 1.10,\r\n\t\"a\": [ 1e400 ] }"),
            br#"{"b \" \\":1.10,"a":[1e400]}"#
        );
    }

    #[test]
    fn an_object_ends_at_the_same_byte_however_it_arrives() {
        let text = br#" {"a":"}\"{\\","b":{}}{"#;
        for cut in 0..text.len() - 1 {
            let mut splitter = ObjectSplitter::default();
            assert_eq!(splitter.next_length(&text[..cut]), Ok(None));
            assert_eq!(splitter.next_length(text), Ok(Some(text.len() - 1)));
            assert_eq!(splitter.next_length(b"}"), Err(NotAnObjectError));
        }
    }
}
