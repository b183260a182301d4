//! The fields of a row that are null although its payload has a value.

use std::collections::BTreeSet;

use super::agreement::Cursor;
use super::{Row, RowField, Shape};

/// Why a column cannot hold a value. A row has its number in place of the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Unfit {
    /// Such as PostgreSQL's `infinity`, or the time 24:00.
    #[error("a date or time is invalid or out of range")]
    Time = 2,
    /// It would overflow, or be rounded.
    #[error("a number has more digits or places than the column")]
    Number,
    /// Such as a string for an integer.
    #[error("a JSON value does not have the type that its schema declares")]
    Type,
    /// Such as half of a surrogate pair.
    #[error("a value cannot be written as text")]
    Text,
    /// Some engines would fail the whole query.
    #[error("a map has a key twice")]
    RepeatedKey,
}

impl Unfit {
    fn from_byte(byte: u8) -> Option<Self> {
        let all = [
            Self::Time,
            Self::Number,
            Self::Type,
            Self::Text,
            Self::RepeatedKey,
        ];
        all.into_iter().find(|&reason| reason as u8 == byte)
    }
}

impl Row<'_> {
    /// The fields with an unfit value. Each is given by its index in [`Self::fields`], and then among the children.
    pub fn unfit_fields(self) -> Vec<(Vec<usize>, Unfit)> {
        let (mut cursor, mut found) = (Cursor(self.bytes), BTreeSet::new());
        if self.is_partial && cursor.is_present() {
            find(self.fields, &mut cursor, &mut Vec::new(), &mut found);
        }
        found.into_iter().collect()
    }
}

fn find(
    fields: &[RowField],
    cursor: &mut Cursor<'_>,
    path: &mut Vec<usize>,
    found: &mut BTreeSet<(Vec<usize>, Unfit)>,
) -> Option<()> {
    for (index, field) in fields.iter().enumerate() {
        path.push(index);
        match (cursor.array::<1>()?, field.shape) {
            ([1], Shape::Primitive(primitive)) => cursor.scalar(primitive).map(drop)?,
            ([1], Shape::Struct) => find(&field.children, cursor, path, found)?,
            ([1], _) => (0..cursor.count()?).try_for_each(|_| find(&field.children, cursor, path, found))?,
            ([byte], _) => found.extend(Unfit::from_byte(byte).map(|reason| (path.clone(), reason))),
        }
        path.pop();
    }
    Some(())
}
