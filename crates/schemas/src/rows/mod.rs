//! Payloads as typed rows, for tables. A worker converts them, so that the broker needs no parsed schema.
//!
//! A [`Mapping`] from a schema's types to [`Shape`]s decides the columns of existing tables, so a released one must never change.
//!
//! A row is a struct with the fields of its tree. Each value starts with a byte: 0 for null, an [`Unfit`] for a null that
//! replaces a value, or 1 followed by:
//!
//! | Shape | Bytes, with little-endian numbers |
//! |---|---|
//! | `Boolean` | 1 |
//! | `Int`, `Date`, `Float` | 4 |
//! | `Long`, `Double`, and the times in microseconds | 8 |
//! | `Decimal` | 16, the unscaled value |
//! | `String`, `Json`, `Binary` | A length of 4 bytes, and the contents |
//! | `Struct` | A value per child |
//! | `List`, `Map` | A count of 4 bytes, and that many times a value per child |

mod agreement;
mod batch;
mod encoding;
#[cfg(test)]
mod tests;
mod tree;
mod unfit;
mod writer;

pub use crate::json_schema::envelope::without_envelope;
pub use agreement::Layout;
pub(crate) use batch::{JsonRows, RowFormat, RowRequest};
pub use batch::{Row, RowBatch, RowOptions};
pub use encoding::Mapping;
pub(crate) use encoding::{
    DAY, Encoding, MICROSECOND, MILLISECOND, SECOND, VARIABLE_DECIMAL, VARIABLE_DECIMAL_NAME,
};
pub(crate) use tree::TreeBuilder;
pub use tree::{FieldTag, MAX_COLUMNS, MAX_NAME_BYTES, Primitive, RowField, Shape};
pub use unfit::Unfit;
pub use writer::max_row_bytes;
pub(crate) use writer::{RowWriter, unscaled};
