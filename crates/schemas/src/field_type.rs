//! The JSON that a field expects, for input such as CSV whose values have no types.

/// The kind of JSON value that a field is encoded from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldKind {
    /// A string.
    Text,
    /// A date as text, or as the days since 1970.
    Date,
    /// True or false.
    Boolean,
    /// A number without a fraction.
    Integer,
    /// Any number.
    Number,
    /// A number in a string, which keeps all its digits.
    Decimal,
    /// An array, an object, or one of several kinds other than a string.
    Json,
}

/// The result of [`ParsedSchema::field_type`](crate::ParsedSchema::field_type).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FieldType {
    /// The kind of its values.
    pub kind: FieldKind,
    /// The JSON for an empty input. `None` omits the field.
    pub empty: Option<&'static str>,
}

impl FieldType {
    pub(crate) fn new(kind: FieldKind, is_nullable: bool, takes_empty_text: bool) -> Self {
        let empty = if is_nullable {
            Some("null")
        } else {
            takes_empty_text.then_some("\"\"")
        };
        Self { kind, empty }
    }
}
