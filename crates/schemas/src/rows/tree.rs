//! The type of a row. A schema is a graph whose expansion can double at each level, so a tree is built within limits.

use serde::{Deserialize, Serialize};

/// The most primitive fields of a tree, at any depth.
pub const MAX_COLUMNS: usize = 1000;
/// The total size of the names in a tree.
pub const MAX_NAME_BYTES: usize = 512 << 10;
/// The most structs, lists and maps within each other. Iceberg's JSON takes three levels for each, and serde reads 128.
const MAX_DEPTH: usize = 32;
/// Further aliases of a field are ignored, because the broker compares each with every column.
const MAX_ALIASES: usize = 16;

/// A type without parts. All but `Json` are Iceberg's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Primitive {
    /// True or false.
    Boolean,
    /// A signed integer of 32 bits.
    Int,
    /// A signed integer of 64 bits.
    Long,
    /// A floating-point number of 32 bits.
    Float,
    /// A floating-point number of 64 bits.
    Double,
    /// A fixed-point number.
    Decimal {
        /// The most digits, from 1 to 38.
        precision: u8,
        /// The digits after the point.
        scale: u8,
    },
    /// Days since 1970.
    Date,
    /// Microseconds since midnight.
    Time,
    /// Microseconds since 1970 in an unknown time zone.
    Timestamp,
    /// Microseconds since 1970 in UTC.
    TimestampTz,
    /// UTF-8 text.
    String,
    /// The JSON text of a value that has no other type.
    Json,
    /// Bytes.
    Binary,
}

/// The kind of a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shape {
    /// It has no children.
    Primitive(Primitive),
    /// It has at least one child, and each has a name.
    Struct,
    /// Its child is the element.
    List,
    /// Its children are a primitive key, which is unique and never null, and the value.
    Map,
}

/// The identity of a Protobuf field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldTag {
    /// The full name of its message.
    pub message: String,
    /// Its number.
    pub number: u32,
}

/// A node of a row's type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowField {
    /// The name in the schema, for a member of a struct.
    pub name: String,
    /// Avro's earlier names.
    pub aliases: Vec<String>,
    /// Protobuf's identity.
    pub tag: Option<FieldTag>,
    /// The kind of its type.
    pub shape: Shape,
    /// The parts of its type.
    pub children: Vec<Self>,
}

/// Builds one tree. `K` identifies a type of the schema that may contain itself.
pub(crate) struct TreeBuilder<K> {
    ancestors: Vec<Option<K>>,
    columns: usize,
    name_bytes: usize,
}

fn unnamed(shape: Shape, children: Vec<RowField>) -> RowField {
    RowField {
        name: String::new(),
        aliases: Vec::new(),
        tag: None,
        shape,
        children,
    }
}

impl<K: PartialEq> TreeBuilder<K> {
    pub(crate) fn new() -> Self {
        Self {
            ancestors: Vec::new(),
            columns: 0,
            name_bytes: 0,
        }
    }

    pub(crate) fn primitive(&mut self, primitive: Primitive) -> Result<RowField, String> {
        self.columns += 1;
        if self.columns > MAX_COLUMNS {
            return Err(format!("its schema needs more than {MAX_COLUMNS} columns"));
        }
        Ok(unnamed(Shape::Primitive(primitive), Vec::new()))
    }

    /// A type with parts. It becomes JSON where it occurs within itself, and if it is empty, which Parquet cannot store.
    pub(crate) fn nested(
        &mut self,
        shape: Shape,
        key: Option<K>,
        children: impl FnOnce(&mut Self) -> Result<Vec<RowField>, String>,
    ) -> Result<RowField, String> {
        if key.is_some() && self.ancestors.contains(&key) {
            return self.primitive(Primitive::Json);
        }
        if self.ancestors.len() == MAX_DEPTH {
            return Err(format!("its schema is nested more than {MAX_DEPTH} levels deep"));
        }
        self.ancestors.push(key);
        let children = children(self)?;
        self.ancestors.pop();
        if children.is_empty() && !self.ancestors.is_empty() {
            return self.primitive(Primitive::Json);
        }
        Ok(unnamed(shape, children))
    }

    /// Makes a type a member of a struct.
    pub(crate) fn member(
        &mut self,
        field: RowField,
        name: &str,
        aliases: &[impl AsRef<str>],
        tag: Option<FieldTag>,
    ) -> Result<RowField, String> {
        let aliases = aliases.iter().take(MAX_ALIASES).map(AsRef::as_ref);
        self.name_bytes += name.len()
            + aliases.clone().map(str::len).sum::<usize>()
            + tag.as_ref().map_or(0, |tag| tag.message.len());
        if self.name_bytes > MAX_NAME_BYTES {
            return Err(format!("the names of its fields exceed {MAX_NAME_BYTES} bytes"));
        }
        Ok(RowField {
            name: name.to_owned(),
            aliases: aliases.map(str::to_owned).collect(),
            tag,
            ..field
        })
    }
}
