//! `key=value` files, used for the small identity files of a log directory.
//!
//! Values are ids and numbers, so Java's escapes and continuation lines are not supported. A line that is neither a
//! comment nor `key=value` makes the file malformed. A *checked* file begins with its version and ends with its
//! checksum.

use std::{collections::BTreeMap, io, path::Path};

use super::framing::Framing;
use crate::fs::durable_file::write_atomically;

/// The only format version of properties files that have a checksum.
const VERSION: &str = "1";

/// Parses the text of a properties file into key-value pairs. Returns `None` if a line is malformed or a key is
/// duplicated.
pub(crate) fn parse(bytes: &[u8]) -> Option<BTreeMap<&str, &str>> {
    let mut pairs = BTreeMap::new();
    for line in str::from_utf8(bytes).ok()?.lines() {
        let line = line.trim();
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let (key, value) = line.split_once('=')?;
        if pairs.insert(key.trim(), value.trim()).is_some() {
            return None;
        }
    }
    Some(pairs)
}

/// The text of `pairs`, in their order.
pub(crate) fn render(pairs: &[(&str, String)]) -> String {
    pairs.iter().fold(String::new(), |text, (key, value)| {
        text + key + "=" + value + "\n"
    })
}

/// Durably replaces the file at `path` with `pairs`, preceded by a version line and followed by a checksum line.
pub(crate) fn store_checked(path: &Path, pairs: &[(&str, String)]) -> io::Result<()> {
    write_atomically(path, &render_checked(pairs))
}

/// The text of a properties file that has a version and a checksum.
pub(crate) fn render_checked(pairs: &[(&str, String)]) -> Vec<u8> {
    Framing::Lines.encode(render(&[("version", VERSION.to_owned())]) + &render(pairs))
}

/// Parses a properties file that has a version and a checksum. Returns `None` if it is damaged or has an unknown
/// version.
pub(crate) fn parse_checked(bytes: &[u8]) -> Option<BTreeMap<&str, &str>> {
    parse(Framing::Lines.decode(bytes)?).filter(|pairs| pairs.get("version") == Some(&VERSION))
}
