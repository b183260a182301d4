//! Avro schemas, their resolution rules and their binary encoding.
//!
//! A schema is a graph, because a record may contain itself. Its types are stored in one vector and refer to each other by
//! index.

mod compatibility;
pub(crate) mod decimal;
mod decode;
mod encode;
mod field_type;
mod identity;
mod parse;
mod rows;
#[cfg(test)]
mod tests;

use std::collections::HashMap;

use human_units::stored_time::TimeUnit;
use serde_json::Value;

/// The most digits that a JSON reader is sure to keep in a number.
const EXACT_DIGITS: usize = 15;

/// The position of a type in [`AvroSchema::types`].
type TypeIndex = usize;

/// A parsed Avro schema.
#[derive(Debug)]
pub(crate) struct AvroSchema {
    types: Vec<AvroType>,
    root: TypeIndex,
    /// The text with sorted attributes, full names, and primitive types in their short form.
    normalized: String,
    /// The [own attributes](identity::own_attributes) of the types that have any.
    attributes: HashMap<TypeIndex, String>,
    units: HashMap<TypeIndex, LogicalUnit>,
}

/// A logical type that determines what a stored number means.
#[derive(Debug)]
enum LogicalUnit {
    Decimal {
        precision: u64,
        scale: usize,
    },
    /// A date, a time or a timestamp, with the name of its logical type.
    Time(String),
}

impl std::fmt::Display for LogicalUnit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Decimal { precision, scale } => write!(f, "decimal({precision}, {scale})"),
            Self::Time(name) => f.write_str(name),
        }
    }
}

#[derive(Debug)]
enum AvroType {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    String,
    Bytes {
        decimal_scale: Option<usize>,
    },
    Fixed {
        name: AvroName,
        size: usize,
        decimal_scale: Option<usize>,
    },
    Enum {
        name: AvroName,
        symbols: Vec<String>,
        has_default: bool,
    },
    Record {
        name: AvroName,
        fields: Vec<AvroField>,
    },
    Array(TypeIndex),
    Map(TypeIndex),
    Union(Vec<TypeIndex>),
}

#[derive(Clone, Debug)]
struct AvroName {
    full: String,
    /// Full names.
    aliases: Vec<String>,
}

#[derive(Debug)]
struct AvroField {
    name: String,
    aliases: Vec<String>,
    type_index: TypeIndex,
    default: Option<Value>,
}

impl AvroName {
    fn unqualified(&self) -> &str {
        self.full.rsplit_once('.').map_or(&self.full, |(_, name)| name)
    }
}

impl AvroType {
    /// The full name of a named type, or else the name of its kind. It is unique within a union.
    fn name(&self) -> &str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::String => "string",
            Self::Bytes { .. } => "bytes",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Fixed { name, .. } | Self::Enum { name, .. } | Self::Record { name, .. } => &name.full,
        }
    }
}

impl AvroSchema {
    pub(crate) fn normalized(&self) -> &str {
        &self.normalized
    }

    pub(crate) fn root_name(&self) -> &str {
        self.types[self.root].name()
    }

    /// The unit of a type that is a date, a time or a timestamp.
    fn time_unit(&self, index: TypeIndex) -> Option<TimeUnit> {
        let LogicalUnit::Time(name) = self.units.get(&index)? else {
            return None;
        };
        // The specification ignores a logical type on the wrong base type.
        if matches!(self.types[index], AvroType::Int) != matches!(name.as_str(), "date" | "time-millis") {
            return None;
        }
        let Some((kind, precision)) = name.rsplit_once('-') else {
            return Some(TimeUnit::Date);
        };
        let places = match precision {
            "millis" => 3,
            "micros" => 6,
            _ => 9,
        };
        Some(match kind {
            "time" => TimeUnit::TimeOfDay(places),
            "timestamp" => TimeUnit::Timestamp(places),
            _ => TimeUnit::LocalTimestamp(places),
        })
    }

    /// Whether the readable form of a union names the branch.
    fn is_wrapped(&self, branches: &[TypeIndex]) -> bool {
        let is_null = |branch: &TypeIndex| matches!(self.types[*branch], AvroType::Null);
        branches.len() > 2 || (branches.len() == 2 && !branches.iter().any(is_null))
    }
}
