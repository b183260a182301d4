//! Whether two schemas read the same payload alike. Avro data does not show which schema wrote it, and often fits several.

use serde::{Deserialize, Serialize};

use super::{Primitive, Row, RowField, Shape};

/// The order and the types of the fields in an Avro payload, as a hash of each prefix. The other formats have none.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout(pub(crate) Option<Vec<u64>>);

impl Layout {
    /// Whether a payload that fits both schemas could give different rows. It cannot if one only appends fields to the other.
    pub fn may_disagree_with(&self, other: &Self) -> bool {
        let (Some(own), Some(other)) = (&self.0, &other.0) else {
            return true;
        };
        let last_shared = own.iter().zip(other).next_back();
        last_shared.is_some_and(|(own, other)| own != other)
    }
}

impl Row<'_> {
    /// Whether both rows have the same values in the same order, under the same names or aliases. A null equals an absent
    /// field, and Avro's promotions that keep the bytes make no difference.
    pub fn agrees_with(self, other: Row<'_>) -> bool {
        let (mut left, mut right) = (Cursor(self.bytes), Cursor(other.bytes));
        self.is_partial == other.is_partial
            && match (left.is_present(), right.is_present()) {
                (true, true) => same_members((self.fields, &mut left), (other.fields, &mut right)),
                (left, right) => left == right,
            }
    }
}

/// The unread bytes of a row.
pub(super) struct Cursor<'a>(pub(super) &'a [u8]);

/// A primitive value, without the width of an integer and the precision of a decimal.
#[derive(PartialEq)]
pub(super) enum Scalar<'a> {
    Integer(i64),
    Other(Primitive, &'a [u8]),
}

impl<'a> Cursor<'a> {
    pub(super) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    pub(super) fn is_present(&mut self) -> bool {
        self.array() == Some([1])
    }

    pub(super) fn count(&mut self) -> Option<usize> {
        Some(u32::from_le_bytes(self.array()?) as usize)
    }

    pub(super) fn scalar(&mut self, primitive: Primitive) -> Option<Scalar<'a>> {
        let (kind, length) = match primitive {
            Primitive::Int => return Some(Scalar::Integer(i32::from_le_bytes(self.array()?).into())),
            Primitive::Long => return Some(Scalar::Integer(i64::from_le_bytes(self.array()?))),
            Primitive::Boolean => (primitive, 1),
            Primitive::Float | Primitive::Date => (primitive, 4),
            Primitive::Double | Primitive::Time | Primitive::Timestamp | Primitive::TimestampTz => {
                (primitive, 8)
            }
            Primitive::Decimal { scale, .. } => (Primitive::Decimal { precision: 0, scale }, 16),
            Primitive::String | Primitive::Binary => (Primitive::Binary, self.count()?),
            Primitive::Json => (primitive, self.count()?),
        };
        Some(Scalar::Other(kind, self.0.split_off(..length)?))
    }
}

/// Compares the members of two structs, or the parts of two entries of a list or a map.
fn same_members(
    (left_fields, left): (&[RowField], &mut Cursor<'_>),
    (right_fields, right): (&[RowField], &mut Cursor<'_>),
) -> bool {
    let (mut left_fields, mut right_fields) = (left_fields.iter(), right_fields.iter());
    loop {
        let (a, b) = match (
            left_fields.find(|_| left.is_present()),
            right_fields.find(|_| right.is_present()),
        ) {
            (Some(a), Some(b)) => (a, b),
            (a, b) => return a.is_none() && b.is_none(),
        };
        let is_same = (a.name == b.name || a.aliases.contains(&b.name) || b.aliases.contains(&a.name))
            && match (a.shape, b.shape) {
                (Shape::Primitive(a), Shape::Primitive(b)) => left.scalar(a) == right.scalar(b),
                (Shape::Struct, Shape::Struct) => same_members((&a.children, left), (&b.children, right)),
                (Shape::List, Shape::List) | (Shape::Map, Shape::Map) => {
                    let count = left.count();
                    count == right.count()
                        && (0..count.unwrap_or(0))
                            .all(|_| same_members((&a.children, left), (&b.children, right)))
                }
                _ => false,
            };
        if !is_same {
            return false;
        }
    }
}
