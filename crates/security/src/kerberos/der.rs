//! The subset of DER that Kerberos messages use: one-byte tags and definite lengths. Reading borrows and never recurses.

pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OBJECT_IDENTIFIER: u8 = 0x06;
pub(super) const GENERALIZED_TIME: u8 = 0x18;
pub(super) const GENERAL_STRING: u8 = 0x1b;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const APPLICATION: u8 = 0x60;
const CONTEXT: u8 = 0xa0;

pub(super) const fn application(number: u8) -> u8 {
    APPLICATION | number
}

/// Takes the element with this tag from the front of `input`, and returns its content.
pub(super) fn take<'a>(input: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let (&first, rest) = input.strip_prefix(&[tag])?.split_first()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x84 => {
            let (bytes, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (
                bytes.iter().fold(0, |sum, &byte| sum << 8 | usize::from(byte)),
                rest,
            )
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    *input = rest;
    Some(content)
}

/// Returns the content of the DER element at the start of `input`, if it has this tag.
pub(super) fn content(mut input: &[u8], tag: u8) -> Option<&[u8]> {
    take(&mut input, tag)
}

/// The fields of a SEQUENCE, by their context tags. Each is a complete element.
pub(super) struct DerFields<'a>([Option<&'a [u8]>; 16]);

impl<'a> DerFields<'a> {
    pub(super) fn of_sequence(element: &'a [u8]) -> Option<Self> {
        let (mut rest, mut fields) = (content(element, SEQUENCE)?, [None; 16]);
        while let Some(&tag) = rest.first() {
            let field = fields.get_mut(usize::from(tag.checked_sub(CONTEXT)?))?;
            if field.replace(take(&mut rest, tag)?).is_some() {
                return None;
            }
        }
        Some(Self(fields))
    }

    pub(super) fn of_application(element: &'a [u8], number: u8) -> Option<Self> {
        Self::of_sequence(content(element, application(number))?)
    }

    pub(super) fn element(&self, number: usize) -> Option<&'a [u8]> {
        self.0[number]
    }

    pub(super) fn content(&self, number: usize, tag: u8) -> Option<&'a [u8]> {
        content(self.element(number)?, tag)
    }

    pub(super) fn sequence(&self, number: usize) -> Option<Self> {
        Self::of_sequence(self.element(number)?)
    }

    pub(super) fn integer(&self, number: usize) -> Option<i64> {
        let bytes = self.content(number, INTEGER).filter(|bytes| bytes.len() <= 5)?;
        let (&first, rest) = bytes.split_first()?;
        Some(
            rest.iter()
                .fold(i64::from(first as i8), |sum, &byte| sum << 8 | i64::from(byte)),
        )
    }

    /// Reads an optional field. The outer `None` means that the field is present and malformed.
    #[expect(clippy::option_option, reason = "callers apply `?` to the outer one")]
    pub(super) fn optional<T>(
        &self,
        number: usize,
        read: fn(&Self, usize) -> Option<T>,
    ) -> Option<Option<T>> {
        self.element(number)
            .map_or(Some(None), |_| read(self, number).map(Some))
    }
}

/// Encodes one element.
pub(super) fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let length = &length[content.len().leading_zeros() as usize / 8..];
    match content.len() {
        short @ 0..=0x7f => [&[tag, short as u8], content].concat(),
        _ => [&[tag, 0x80 | length.len() as u8], length, content].concat(),
    }
}

/// Encodes a non-negative INTEGER.
pub(super) fn integer(value: u32) -> Vec<u8> {
    let value = u64::from(value);
    // One more bit than the value needs, for the sign.
    let unused = (value.leading_zeros() as usize - 1) / 8;
    element(INTEGER, &value.to_be_bytes()[unused..])
}

/// Encodes a SEQUENCE of elements with context tags.
pub(super) fn sequence(fields: &[(u8, Vec<u8>)]) -> Vec<u8> {
    let fields = fields
        .iter()
        .flat_map(|(number, field)| element(CONTEXT | number, field));
    element(SEQUENCE, &fields.collect::<Vec<u8>>())
}
