//! A table's columns, and their form in Iceberg's metadata.

use std::collections::BTreeMap;

use schemas::rows::{FieldTag, Mapping, Primitive, Shape};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::DataError;

/// The field id of `kafka_timestamp`.
pub const TIMESTAMP_COLUMN: i32 = 3;
/// The number of primitive columns within the `kafka_*` columns of every mapping.
pub(super) const KAFKA_LEAVES: usize = 8;

/// Iceberg's names of the types without parameters.
const TYPE_NAMES: [(Primitive, &str); 12] = [
    (Primitive::Boolean, "boolean"),
    (Primitive::Int, "int"),
    (Primitive::Long, "long"),
    (Primitive::Float, "float"),
    (Primitive::Double, "double"),
    (Primitive::Date, "date"),
    (Primitive::Time, "time"),
    (Primitive::Timestamp, "timestamp"),
    (Primitive::TimestampTz, "timestamptz"),
    (Primitive::Binary, "binary"),
    (Primitive::String, "string"),
    (Primitive::Json, "string"),
];

/// The current columns of a table. The default is a new table of mapping 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableSchema {
    mapping: Mapping,
    pub(super) id: i32,
    pub(super) last_column_id: i32,
    pub(super) columns: Vec<Column>,
}

/// A column, or a part of one. Only the key of a map is required.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Column {
    pub(super) id: i32,
    pub(super) name: String,
    pub(super) shape: Shape,
    pub(super) children: Vec<Self>,
    pub(super) origin: Origin,
}

/// The source fields that a member of a struct holds. It is empty for the `kafka_*` columns, so they match none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Origin {
    /// Their names, with the newest last.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) names: Vec<String>,
    /// The types that declare them. With more than one, the column is shared.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) tags: Vec<FieldTag>,
    /// The highest id in the registry of a schema with the newest name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) named_by: Option<i32>,
    /// Whether one of them has a default, which a consumer sees in records that lack the field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_default: bool,
}

/// What Iceberg's schema does not say, by field id.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredOrigins {
    /// Absent in the tables of Ottla 0.4.0, which have mapping 1.
    mapping: Option<u8>,
    fields: BTreeMap<i32, Origin>,
    /// The string columns that hold JSON.
    json: Vec<i32>,
}

/// The names that Iceberg and Parquet give the children of a list or a map.
pub(super) fn part_names(shape: Shape) -> &'static [&'static str] {
    match shape {
        Shape::List => &["element"],
        Shape::Map => &["key", "value"],
        Shape::Struct | Shape::Primitive(_) => &[],
    }
}

impl Column {
    pub(super) fn new(id: i32, name: &str, shape: Shape, children: Vec<Self>) -> Self {
        Self {
            id,
            name: name.to_owned(),
            shape,
            children,
            origin: Origin::default(),
        }
    }

    /// The number of primitive columns within it.
    pub(super) fn leaves(&self) -> usize {
        self.children.iter().map(Self::leaves).sum::<usize>().max(1)
    }

    fn iceberg_type(&self) -> Value {
        match (self.shape, &self.children[..]) {
            (Shape::Primitive(Primitive::Decimal { precision, scale }), _) => {
                format!("decimal({precision}, {scale})").into()
            }
            (Shape::Primitive(primitive), _) => {
                let named = TYPE_NAMES.iter().find(|(known, _)| *known == primitive);
                named.expect("every other type has a name").1.into()
            }
            (Shape::List, [element]) => json!({
                "type": "list",
                "element-id": element.id,
                "element": element.iceberg_type(),
                "element-required": false,
            }),
            (Shape::Map, [key, value]) => json!({
                "type": "map",
                "key-id": key.id,
                "key": key.iceberg_type(),
                "value-id": value.id,
                "value": value.iceberg_type(),
                "value-required": false,
            }),
            (_, members) => iceberg_struct(members),
        }
    }
}

fn iceberg_struct(members: &[Column]) -> Value {
    let fields = members
        .iter()
        .map(|member| json!({"id": member.id, "name": member.name, "required": false, "type": member.iceberg_type()}));
    json!({"type": "struct", "fields": fields.collect::<Value>()})
}

fn parse_primitive(name: &str) -> Option<Primitive> {
    let Some(parameters) = name.strip_prefix("decimal(") else {
        return Some(TYPE_NAMES.iter().find(|(_, known)| *known == name)?.0);
    };
    let (precision, scale) = parameters.strip_suffix(')')?.split_once(',')?;
    let (precision, scale) = (precision.trim().parse().ok()?, scale.trim().parse().ok()?);
    ((1..=38).contains(&precision) && scale <= precision).then_some(Primitive::Decimal { precision, scale })
}

impl StoredOrigins {
    fn collect(&mut self, columns: &[Column]) {
        for column in columns {
            if column.origin != Origin::default() {
                self.fields.insert(column.id, column.origin.clone());
            }
            if column.shape == Shape::Primitive(Primitive::Json) {
                self.json.push(column.id);
            }
            self.collect(&column.children);
        }
    }

    fn parse_members(&self, parent: &Value, last_id: i32) -> Option<Vec<Column>> {
        let fields = parent["fields"].as_array().filter(|fields| !fields.is_empty())?;
        let members = fields
            .iter()
            .map(|field| self.parse_column(&field["id"], field["name"].as_str()?, &field["type"], last_id));
        members.collect()
    }

    fn parse_column(&self, id: &Value, name: &str, kind: &Value, last_id: i32) -> Option<Column> {
        let id = i32::try_from(id.as_i64()?).ok().filter(|&id| id <= last_id)?;
        let shape = match (kind.as_str(), kind["type"].as_str()) {
            (Some("string"), _) if self.json.contains(&id) => Shape::Primitive(Primitive::Json),
            (Some(name), _) => Shape::Primitive(parse_primitive(name)?),
            (_, Some("struct")) => Shape::Struct,
            (_, Some("list")) => Shape::List,
            (_, Some("map")) => Shape::Map,
            _ => return None,
        };
        let children = if shape == Shape::Struct {
            self.parse_members(kind, last_id)?
        } else {
            let parts = part_names(shape)
                .iter()
                .map(|part| self.parse_column(&kind[format!("{part}-id")], part, &kind[part], last_id));
            parts.collect::<Option<_>>()?
        };
        Some(Column {
            origin: self.fields.get(&id).cloned().unwrap_or_default(),
            ..Column::new(id, name, shape, children)
        })
    }
}

impl Default for TableSchema {
    fn default() -> Self {
        Self::new(Mapping::V1)
    }
}

impl TableSchema {
    /// The schema of a new table, which has only the `kafka_*` columns.
    pub fn new(mapping: Mapping) -> Self {
        let leaf = |id, name, primitive| Column::new(id, name, Shape::Primitive(primitive), Vec::new());
        let header = vec![
            leaf(9, "key", Primitive::String),
            leaf(10, "value", Primitive::Binary),
        ];
        let header = Column::new(8, "element", Shape::Struct, header);
        let mut schema = Self {
            mapping,
            id: 0,
            last_column_id: 10,
            columns: vec![
                leaf(1, "kafka_partition", Primitive::Int),
                leaf(2, "kafka_offset", Primitive::Long),
                leaf(TIMESTAMP_COLUMN, "kafka_timestamp", Primitive::TimestampTz),
                leaf(4, "kafka_key", Primitive::Binary),
                Column::new(5, "kafka_headers", Shape::List, vec![header]),
                leaf(6, "kafka_value", Primitive::Binary),
                leaf(7, "kafka_error", Primitive::String),
            ],
        };
        if mapping >= Mapping::V2 {
            schema.last_column_id = 11;
            schema.columns.push(leaf(11, "kafka_key_text", Primitive::String));
        }
        schema
    }

    /// How fields become columns. It never changes.
    pub fn mapping(&self) -> Mapping {
        self.mapping
    }

    /// The number of primitive columns before those of the value.
    pub(super) fn kafka_leaves(&self) -> usize {
        KAFKA_LEAVES + usize::from(self.mapping >= Mapping::V2)
    }

    /// Iceberg's schema id. It grows with each change of the columns. The [origins](Self::origins) can change without it.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// The highest field id.
    pub fn last_column_id(&self) -> i32 {
        self.last_column_id
    }

    /// The entry for the `schemas` of the table's metadata.
    pub fn to_iceberg(&self) -> Value {
        let mut schema = iceberg_struct(&self.columns);
        schema["schema-id"] = self.id.into();
        schema
    }

    /// The mapping and the source fields of each column, for the table property `ottla.columns`.
    pub fn origins(&self) -> String {
        let mut origins = StoredOrigins {
            mapping: Some(self.mapping.number()),
            ..StoredOrigins::default()
        };
        origins.collect(&self.columns);
        serde_json::to_string(&origins).expect("numbers are valid keys")
    }

    /// Restores a schema from the results of the methods above.
    pub fn from_iceberg(schema: &Value, last_column_id: i32, origins: &str) -> Result<Self, DataError> {
        let origins: StoredOrigins = serde_json::from_str(origins)
            .map_err(|error| DataError(format!("the table property ottla.columns is invalid: {error}")))?;
        let mapping = Mapping::from_number(origins.mapping.unwrap_or(1))
            .ok_or_else(|| DataError("the table has a mapping of a newer Ottla".to_owned()))?;
        let id = schema["schema-id"].as_i64().and_then(|id| i32::try_from(id).ok());
        let columns = origins.parse_members(schema, last_column_id);
        let columns = columns.filter(|columns| columns.starts_with(&Self::new(mapping).columns));
        let (id, columns) = id
            .zip(columns)
            .ok_or_else(|| DataError("the table's schema is not one that Ottla writes".to_owned()))?;
        Ok(Self {
            mapping,
            id,
            last_column_id,
            columns,
        })
    }
}
