//! What the encoders for Avro and Protobuf share that convert JSON while it is parsed.

use std::fmt;
use std::ops::Range;

use serde::de::{DeserializeSeed, Deserializer, Error, Visitor};

/// The most fields of a record whose members may come in any order. Finding each takes time in proportion to them.
const MAX_UNORDERED_FIELDS: usize = 64;

/// Ends the parsing. The text then goes to the encoder that builds a tree, which explains any error.
pub(crate) fn give_up<E: Error>() -> E {
    E::custom("")
}

/// Rearranges the bytes from `start` on, which consist of the `written` ranges, into the order of those ranges.
pub(crate) fn put_in_order(out: &mut Vec<u8>, start: usize, written: &[Option<Range<usize>>]) {
    if !written.iter().flatten().is_sorted_by_key(|range| range.start) {
        let unordered = out.split_off(start);
        for range in written.iter().flatten() {
            out.extend(&unordered[range.start - start..range.end - start]);
        }
    }
}

/// The next key of a record, which becomes the position of its field. The search begins at `expected`.
pub(crate) struct NextKey<'a, Field, F> {
    pub(crate) fields: &'a [Field],
    pub(crate) expected: usize,
    pub(crate) is_named: F,
}

impl<'de, Field, F: Fn(&Field, &str) -> bool> DeserializeSeed<'de> for NextKey<'_, Field, F> {
    type Value = usize;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<usize, D::Error> {
        parser.deserialize_str(self)
    }
}

impl<Field, F: Fn(&Field, &str) -> bool> Visitor<'_> for NextKey<'_, Field, F> {
    type Value = usize;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the name of a field")
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<usize, E> {
        let Self {
            fields,
            expected,
            is_named,
        } = self;
        let earlier = if fields.len() <= MAX_UNORDERED_FIELDS {
            0..expected
        } else {
            0..0
        };
        let mut positions = (expected..fields.len()).chain(earlier);
        positions
            .find(|&position| is_named(&fields[position], key))
            .ok_or_else(give_up)
    }
}
