//! Converts JSON without a registry to [rows](crate::rows).
//!
//! Kafka Connect's `JsonConverter` writes each value as an envelope of a `schema` and a `payload`, which gives typed fields.
//! All other JSON stays text, also if it has members with those names.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::rows::write_root;
use crate::rows::{
    Encoding, FieldTag, Mapping, Primitive, RowField, RowFormat, RowWriter, Shape, TreeBuilder,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope<'a> {
    #[serde(borrow)]
    schema: &'a RawValue,
    #[serde(borrow)]
    payload: &'a RawValue,
}

impl<'a> Envelope<'a> {
    fn parse(json: &'a [u8]) -> Option<Self> {
        // serde also reads a struct from an array. Its error for any other first key would cost more than most records.
        let first_key = json.trim_ascii_start().strip_prefix(b"{")?.trim_ascii_start();
        let may_fit = matches!(
            first_key,
            [b'"', b's', b'c' | b'\\', ..] | [b'"', b'p', b'a' | b'\\', ..] | [b'"', b'\\', ..]
        );
        may_fit.then(|| serde_json::from_slice(json).ok())?
    }

    /// Whether the schema is one of Kafka Connect. A broker calls this for each key, so it builds no tree.
    fn is_from_connect(&self) -> bool {
        #[derive(Deserialize)]
        struct Root<'a> {
            r#type: &'a str,
        }
        let text = self.schema.get();
        text.starts_with('{')
            && serde_json::from_str(text).is_ok_and(|root: Root<'_>| base_type(root.r#type).is_some())
    }
}

/// The payload of a key in Kafka Connect's envelope, or else the key itself.
pub fn without_envelope(key: &str) -> &str {
    if key.starts_with('{')
        && let Some(envelope) = Envelope::parse(key.as_bytes())
        && envelope.is_from_connect()
    {
        return envelope.payload.get();
    }
    key
}

/// The base for [`Mapping::connect_type`], and the shape without a logical type.
fn base_type(name: &str) -> Option<(&'static str, Shape)> {
    let (base, primitive) = match name {
        "struct" => return Some(("object", Shape::Struct)),
        "array" => return Some(("array", Shape::List)),
        "map" => return Some(("array", Shape::Map)),
        "boolean" => ("boolean", Primitive::Boolean),
        "int8" | "int16" | "int32" => ("integer", Primitive::Int),
        "int64" => ("integer", Primitive::Long),
        "float" => ("number", Primitive::Float),
        "double" => ("number", Primitive::Double),
        "string" => ("string", Primitive::String),
        "bytes" => ("bytes", Primitive::Binary),
        _ => return None,
    };
    Some((base, Shape::Primitive(primitive)))
}

fn member(name: &str, schema: &Value, tree: &mut TreeBuilder<()>) -> Result<RowField, String> {
    let mut field = row_type(schema, tree)?;
    field.has_default = !schema["default"].is_null();
    tree.member(field, name, &[""; 0], FieldTag::default())
}

fn row_type(schema: &Value, tree: &mut TreeBuilder<()>) -> Result<RowField, String> {
    let Some((base, shape)) = schema["type"].as_str().and_then(base_type) else {
        return tree.primitive(Primitive::Json);
    };
    let name = schema["name"].as_str().unwrap_or_default();
    if let Some(logical) = tree.mapping.connect_type(name, base, &schema["parameters"]) {
        return tree.encoded(logical);
    }
    let (keys, values) = (&schema["keys"], &schema["values"]);
    match shape {
        Shape::Primitive(primitive) => tree.primitive(primitive),
        Shape::Struct => tree.nested(shape, None, |tree| {
            let fields = schema["fields"].as_array().into_iter().flatten();
            fields
                .map(|field| member(field["field"].as_str().unwrap_or_default(), field, tree))
                .collect()
        }),
        Shape::List => tree.nested(shape, None, |tree| Ok(vec![row_type(&schema["items"], tree)?])),
        Shape::Map if keys["type"] == "string" => tree.nested(shape, None, |tree| {
            Ok(vec![tree.primitive(Primitive::String)?, row_type(values, tree)?])
        }),
        // The converters for Avro and JSON Schema also make such a map a list of its entries.
        Shape::Map => tree.nested(Shape::List, None, |tree| {
            let mut entry = tree.nested(Shape::Struct, None, |tree| {
                Ok(vec![member("key", keys, tree)?, member("value", values, tree)?])
            })?;
            entry.encoding = Encoding::Pair;
            Ok(vec![entry])
        }),
    }
}

/// The schemas in the envelopes of one task, by their text.
#[derive(Default)]
pub(crate) struct EmbeddedSchemas(RefCell<HashMap<String, Option<Rc<Value>>>>);

impl RowFormat for EmbeddedSchemas {
    type Root = Option<Rc<Value>>;

    fn root_of(&self, body: &mut &[u8]) -> Result<Self::Root, String> {
        let Some(envelope) = Envelope::parse(body) else {
            return Ok(None);
        };
        let (mut known, text) = (self.0.borrow_mut(), envelope.schema.get());
        let schema = known.get(text).cloned().unwrap_or_else(|| {
            let schema = serde_json::from_str::<Value>(text)
                .ok()
                .filter(|_| envelope.is_from_connect())
                .map(Rc::new);
            known.insert(text.to_owned(), schema.clone());
            schema
        });
        if schema.is_some() {
            *body = envelope.payload.get().as_bytes();
        }
        Ok(schema)
    }

    fn tree(&self, root: &Self::Root, mapping: Mapping) -> Result<(RowField, bool), String> {
        let tree = TreeBuilder::build(mapping, |tree| {
            row_type(root.as_deref().unwrap_or(&Value::Null), tree)
        })?;
        let is_record = tree.shape == Shape::Struct;
        Ok((tree, is_record))
    }

    fn write(&self, _: &Self::Root, tree: &RowField, body: &[u8], row: &mut RowWriter) -> Result<(), String> {
        write_root(body, tree, row)
    }
}
