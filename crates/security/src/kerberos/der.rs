//! The shapes of DER that Kerberos messages use. Reading borrows and never recurses.

use der::asn1::{AnyRef, GeneralizedTime};
use der::{Decode, Encode, Tag, TagNumber, Tagged};

pub(super) fn application(number: u32) -> Tag {
    TagNumber(number).application(true)
}

/// Takes the element with this tag from the front of `input`, and returns its content.
pub(super) fn take<'a>(input: &mut &'a [u8], tag: Tag) -> Option<&'a [u8]> {
    let (element, rest) = AnyRef::from_der_partial(input).ok()?;
    *input = rest;
    (element.tag() == tag).then_some(element.value())
}

/// Returns the content of the DER element at the start of `input`, if it has this tag.
pub(super) fn content(mut input: &[u8], tag: Tag) -> Option<&[u8]> {
    take(&mut input, tag)
}

/// The fields of a SEQUENCE, by their context tags. Each is a complete element.
pub(super) struct DerFields<'a>([Option<&'a [u8]>; 16]);

impl<'a> DerFields<'a> {
    pub(super) fn of_sequence(element: &'a [u8]) -> Option<Self> {
        let (mut rest, mut fields) = (content(element, Tag::Sequence)?, [None; 16]);
        while !rest.is_empty() {
            let (field, after) = AnyRef::from_der_partial(rest).ok()?;
            rest = after;
            let slot = fields.get_mut(field.tag().number().value() as usize)?;
            if !field.tag().is_context_specific() || slot.replace(field.value()).is_some() {
                return None;
            }
        }
        Some(Self(fields))
    }

    pub(super) fn of_application(element: &'a [u8], number: u32) -> Option<Self> {
        Self::of_sequence(content(element, application(number))?)
    }

    pub(super) fn element(&self, number: usize) -> Option<&'a [u8]> {
        self.0[number]
    }

    pub(super) fn content(&self, number: usize, tag: Tag) -> Option<&'a [u8]> {
        content(self.element(number)?, tag)
    }

    pub(super) fn sequence(&self, number: usize) -> Option<Self> {
        Self::of_sequence(self.element(number)?)
    }

    pub(super) fn integer(&self, number: usize) -> Option<i64> {
        i64::from_der(self.element(number)?).ok()
    }

    /// A time, in seconds since the Unix epoch.
    pub(super) fn time(&self, number: usize) -> Option<i64> {
        let time = GeneralizedTime::from_der(self.element(number)?).ok()?;
        time.to_unix_duration().as_secs().try_into().ok()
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
pub(super) fn element(tag: Tag, content: &[u8]) -> Vec<u8> {
    let encoded = AnyRef::new(tag, content).and_then(|element| element.to_der());
    encoded.expect("a token is far below DER's largest length")
}

pub(super) fn integer(value: u32) -> Vec<u8> {
    value.to_der().expect("every integer has an encoding")
}

/// Encodes a SEQUENCE of elements with context tags.
pub(super) fn sequence(fields: &[(u8, Vec<u8>)]) -> Vec<u8> {
    let fields = fields
        .iter()
        .flat_map(|(number, field)| element(TagNumber((*number).into()).context_specific(true), field));
    element(Tag::Sequence, &fields.collect::<Vec<u8>>())
}
