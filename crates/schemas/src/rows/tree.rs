//! The type of a row. A schema is a graph whose expansion can double at each level, so a tree is built within limits.

use std::collections::{HashMap, HashSet};
use std::hash::Hash;

use serde::{Deserialize, Serialize};

use super::{Encoding, Mapping};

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
    /// Microseconds since midnight. Only [`Mapping::V1`] has it, because Spark cannot read a table with this type.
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

/// The type that declares a field. It is empty for JSON, and for the branches of a union.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldTag {
    /// The full name of a Protobuf message, or the name of an Avro record without its namespace, which Avro also ignores.
    pub message: String,
    /// The number of a Protobuf field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<u32>,
}

/// A node of a row's type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowField {
    /// The name in the schema, for a member of a struct.
    pub name: String,
    /// Avro's earlier names.
    pub aliases: Vec<String>,
    /// The type that declares it.
    pub tag: FieldTag,
    /// The kind of its type.
    pub shape: Shape,
    /// The parts of its type.
    pub children: Vec<Self>,
    /// Whether it is a field of Avro or Kafka Connect with a default other than null.
    pub has_default: bool,
    /// Whether its tree has [`Mapping::V1`], and [`Mapping::V2`] gives it another type or chooses another Protobuf message.
    pub differs_in_v2: bool,
    /// Only the worker needs it.
    #[serde(skip)]
    pub(crate) encoding: Encoding,
}

impl RowField {
    pub(super) fn mark_differences(&mut self, v2: &Self) {
        self.differs_in_v2 |= self.shape != v2.shape;
        for (child, v2) in self.children.iter_mut().zip(&v2.children) {
            child.mark_differences(v2);
        }
    }
}

/// Builds one tree. `K` identifies a type of the schema that may contain itself.
pub(crate) struct TreeBuilder<K> {
    pub(crate) mapping: Mapping,
    ancestors: Vec<Option<K>>,
    columns: usize,
    name_bytes: usize,
    /// The number of ancestors at which a type with parts becomes JSON.
    max_depth: usize,
    /// The most ancestors so far.
    deepest: usize,
    /// The results of [`Self::contains_itself`].
    recursive: HashMap<K, bool>,
    /// The types so far, if this builder only searches. It then expands each type once.
    visited: Option<HashSet<K>>,
}

fn unnamed(shape: Shape, children: Vec<RowField>) -> RowField {
    RowField {
        name: String::new(),
        aliases: Vec::new(),
        tag: FieldTag::default(),
        shape,
        children,
        has_default: false,
        differs_in_v2: false,
        encoding: Encoding::Plain,
    }
}

impl<K: Clone + Eq + Hash> TreeBuilder<K> {
    fn new(mapping: Mapping, max_depth: usize) -> Self {
        Self {
            mapping,
            ancestors: Vec::new(),
            columns: 0,
            name_bytes: 0,
            max_depth,
            deepest: 0,
            recursive: HashMap::new(),
            visited: None,
        }
    }

    /// Builds the deepest tree that is within the limits. It fails only if the root's own fields exceed them.
    pub(crate) fn build(
        mapping: Mapping,
        root: impl Fn(&mut Self) -> Result<RowField, String>,
    ) -> Result<RowField, String> {
        let mut tree = Self::new(mapping, MAX_DEPTH);
        loop {
            match root(&mut tree) {
                Err(_) if tree.deepest > 1 => {
                    tree = Self {
                        recursive: tree.recursive,
                        ..Self::new(mapping, tree.deepest - 1)
                    };
                }
                result => return result,
            }
        }
    }

    pub(crate) fn encoded(
        &mut self,
        (primitive, encoding): (Primitive, Encoding),
    ) -> Result<RowField, String> {
        Ok(RowField {
            encoding,
            ..self.primitive(primitive)?
        })
    }

    pub(crate) fn primitive(&mut self, primitive: Primitive) -> Result<RowField, String> {
        self.columns += 1;
        if self.columns > MAX_COLUMNS {
            return Err(format!("its schema needs more than {MAX_COLUMNS} columns"));
        }
        let primitive = match primitive {
            Primitive::Time if self.mapping != Mapping::V1 => Primitive::String,
            other => other,
        };
        Ok(unnamed(Shape::Primitive(primitive), Vec::new()))
    }

    fn contains_itself(
        &mut self,
        key: &K,
        children: &impl Fn(&mut Self) -> Result<Vec<RowField>, String>,
    ) -> bool {
        *self.recursive.entry(key.clone()).or_insert_with(|| {
            let mut search = Self {
                visited: Some(HashSet::new()),
                ..Self::new(self.mapping, MAX_DEPTH)
            };
            // A limit only ends the search.
            let _ = children(&mut search);
            search.visited.is_some_and(|visited| visited.contains(key))
        })
    }

    /// A type with parts. Below the root, it becomes JSON if it is too deep, if it is empty, which Parquet cannot store, or if
    /// it is recursive. Types that refer to each other would otherwise have a column for every path through them.
    pub(crate) fn nested(
        &mut self,
        shape: Shape,
        key: Option<K>,
        children: impl Fn(&mut Self) -> Result<Vec<RowField>, String>,
    ) -> Result<RowField, String> {
        let is_json = self.ancestors.len() == self.max_depth
            || match (&key, &mut self.visited) {
                (None, _) => false,
                (Some(key), Some(visited)) => !visited.insert(key.clone()),
                (Some(key), None) if shape == Shape::Struct => {
                    !self.ancestors.is_empty() && self.contains_itself(key, &children)
                }
                (Some(_), None) => self.ancestors.contains(&key),
            };
        if is_json {
            return self.primitive(Primitive::Json);
        }
        self.ancestors.push(key);
        self.deepest = self.deepest.max(self.ancestors.len());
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
        tag: FieldTag,
    ) -> Result<RowField, String> {
        let aliases = aliases.iter().take(MAX_ALIASES).map(AsRef::as_ref);
        self.name_bytes += name.len() + aliases.clone().map(str::len).sum::<usize>() + tag.message.len();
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
