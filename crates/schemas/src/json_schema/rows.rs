//! Converts JSON payloads to [rows](crate::rows). A value must have the type of its column, and is not validated further.

use std::collections::{BTreeMap, HashSet};
use std::fmt;

use prost_reflect::prost_types::Timestamp;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use super::{JsonSchema, address, numbers};
use crate::json;
use crate::rows::{Primitive, RowField, RowFormat, RowWriter, Shape, TreeBuilder};

/// A type is identified by the addresses of the subschemas that describe its parts.
type JsonTree = TreeBuilder<Vec<usize>>;

const SECONDS_PER_DAY: i64 = 86_400;

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The only type other than null that a subschema allows, if it says so.
fn declared_type(schema: &Value) -> Option<&str> {
    let names = items(&schema["type"]).iter().chain([&schema["type"]]);
    let names: Vec<&str> = names
        .filter_map(Value::as_str)
        .filter(|&name| name != "null")
        .collect();
    match names[..] {
        [] => None,
        [name] => Some(name),
        ["integer", "number"] | ["number", "integer"] => Some("number"),
        _ => Some("several"),
    }
}

/// The type that a subschema without `type` is meant to have.
fn implied_type(schema: &Value) -> Option<&'static str> {
    let mut constants = items(&schema["enum"]).iter().chain(schema.get("const"));
    if schema["properties"].is_object() {
        Some("object")
    } else if constants.clone().any(Value::is_string)
        && constants.all(|value| value.is_string() || value.is_null())
    {
        Some("string")
    } else {
        None
    }
}

impl JsonSchema {
    /// The subschemas that apply to every value of `schemas` other than null.
    fn applicable<'a>(&'a self, mut schemas: Vec<&'a Value>) -> Vec<&'a Value> {
        let (mut seen, mut found) = (HashSet::new(), Vec::new());
        schemas.reverse();
        while let Some(schema) = schemas.pop() {
            if !seen.insert(address(schema)) {
                continue;
            }
            found.push(schema);
            for keyword in ["oneOf", "anyOf"] {
                let mut branches = items(&schema[keyword])
                    .iter()
                    .filter(|branch| branch["type"] != "null");
                if let (Some(branch), None) = (branches.next(), branches.next()) {
                    schemas.push(branch);
                }
            }
            schemas.extend(items(&schema["allOf"]).iter().rev());
            schemas.extend(self.target(schema));
        }
        found
    }

    fn row_type(&self, schemas: Vec<&Value>, tree: &mut JsonTree) -> Result<RowField, String> {
        let parts = self.applicable(schemas);
        let with = |keyword: &str| -> Vec<&Value> {
            let values = parts.iter().filter_map(|part| part.get(keyword));
            values.filter(|value| value.is_object()).collect()
        };
        let key = |values: &[&Value]| Some(values.iter().copied().map(address).collect());
        let declared = parts.iter().find_map(|part| declared_type(part));
        let primitive = match declared.or_else(|| parts.iter().find_map(|part| implied_type(part))) {
            Some("boolean") => Primitive::Boolean,
            Some("integer") => Primitive::Long,
            Some("number") => Primitive::Double,
            Some("string") => match parts.iter().find_map(|part| part["format"].as_str()) {
                Some("date-time") => Primitive::TimestampTz,
                Some("date") => Primitive::Date,
                _ => Primitive::String,
            },
            Some("array") if parts.iter().all(|part| part.get("prefixItems").is_none()) => {
                let elements = with("items");
                return tree.nested(Shape::List, key(&elements), |tree| {
                    Ok(vec![self.row_type(elements, tree)?])
                });
            }
            Some("object") => {
                let (declarations, values) = (with("properties"), with("additionalProperties"));
                let mut properties = BTreeMap::<&str, Vec<&Value>>::new();
                for (name, schema) in declarations.iter().filter_map(|all| all.as_object()).flatten() {
                    properties.entry(name).or_default().push(schema);
                }
                if !properties.is_empty() {
                    return tree.nested(Shape::Struct, key(&declarations), |tree| {
                        let members = properties.into_iter().map(|(name, schemas)| {
                            let member = self.row_type(schemas, tree)?;
                            tree.member(member, name, &[""; 0], None)
                        });
                        members.collect()
                    });
                }
                if !values.is_empty() && with("patternProperties").is_empty() {
                    return tree.nested(Shape::Map, key(&values), |tree| {
                        Ok(vec![
                            tree.primitive(Primitive::String)?,
                            self.row_type(values, tree)?,
                        ])
                    });
                }
                Primitive::Json
            }
            _ => Primitive::Json,
        };
        tree.primitive(primitive)
    }
}

impl RowFormat for JsonSchema {
    type Root = ();

    fn root_of(&self, _: &mut &[u8], _: bool) -> Result<(), String> {
        Ok(())
    }

    fn tree(&self, (): &()) -> Result<(RowField, bool), String> {
        let tree = self.row_type(vec![self.root()], &mut TreeBuilder::new())?;
        let is_record = tree.shape == Shape::Struct;
        Ok((tree, is_record))
    }

    fn write(&self, (): &(), tree: &RowField, body: &[u8], row: &mut RowWriter) -> Result<(), String> {
        let value: &RawValue = serde_json::from_slice(body).map_err(json::not_json)?;
        write_value(value.get(), tree, row)
    }
}

/// Reads the members of an object, and whether it repeats a key. The last value counts, as in most parsers.
struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = (BTreeMap<String, &'de RawValue>, bool);

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let (mut members, mut has_repeated_key) = (BTreeMap::new(), false);
        while let Some((key, value)) = object.next_entry()? {
            has_repeated_key |= members.insert(key, value).is_some();
        }
        Ok((members, has_repeated_key))
    }
}

/// Writes valid JSON. It is parsed a level at a time, so that numbers and untyped values keep their text.
fn write_value(text: &str, field: &RowField, row: &mut RowWriter) -> Result<(), String> {
    let expected = |what: &str| format!("{text:.60} is not {what}");
    let string = || serde_json::from_str::<String>(text).ok();
    match field.shape {
        _ if text == "null" => row.null(),
        Shape::Struct | Shape::Map => {
            let members = serde_json::Deserializer::from_str(text).deserialize_map(Members);
            let (members, has_repeated_key) = members.map_err(|_| expected("an object"))?;
            row.is_partial |= has_repeated_key;
            write_members(members, field, row)?;
        }
        Shape::List => {
            let items: Vec<&RawValue> = serde_json::from_str(text).map_err(|_| expected("an array"))?;
            let position = row.begin_entries();
            row.set_count(position, items.len());
            for item in items {
                write_value(item.get(), &field.children[0], row)?;
            }
        }
        Shape::Primitive(Primitive::Boolean) => {
            row.fixed([u8::from(text.parse::<bool>().map_err(|_| expected("a boolean"))?)]);
        }
        Shape::Primitive(Primitive::Long) => {
            row.fixed(
                integer(text)
                    .ok_or_else(|| expected("an integer of 64 bits"))?
                    .to_le_bytes(),
            );
        }
        Shape::Primitive(Primitive::Double) => {
            let number = text.parse::<f64>().ok().filter(|number| number.is_finite());
            let number = number.ok_or_else(|| expected("a number in the range of a double"))?;
            let may_be_rounded = text.len() > f64::DIGITS as usize || !number.is_normal();
            row.is_partial |=
                may_be_rounded && numbers::decimal(text) != numbers::decimal(&format!("{number:e}"));
            row.fixed(number.to_le_bytes());
        }
        Shape::Primitive(Primitive::String) => {
            row.binary(string().ok_or_else(|| expected("a string"))?.as_bytes());
        }
        Shape::Primitive(Primitive::Date) => {
            let midnight = string().and_then(|date| instant(&format!("{date}T00:00:00Z")));
            let days = midnight.ok_or_else(|| expected("a date"))?.seconds / SECONDS_PER_DAY;
            row.fixed((days as i32).to_le_bytes());
        }
        Shape::Primitive(Primitive::TimestampTz) => {
            let time = string().and_then(|time| instant(&time));
            let time = time.ok_or_else(|| expected("a date and time with an offset, as in RFC 3339"))?;
            row.instant(time.seconds, time.nanos)?;
        }
        Shape::Primitive(_) => row.binary(json::minify(text).as_bytes()),
    }
    row.check_size()
}

fn write_members(
    mut members: BTreeMap<String, &RawValue>,
    field: &RowField,
    row: &mut RowWriter,
) -> Result<(), String> {
    if field.shape == Shape::Map {
        let position = row.begin_entries();
        row.set_count(position, members.len());
        return members.iter().try_for_each(|(key, value)| {
            row.binary(key.as_bytes());
            write_value(value.get(), &field.children[1], row)
        });
    }
    row.begin_struct();
    for member in &field.children {
        let text = members.remove(&member.name).map_or("null", RawValue::get);
        write_value(text, member, row).map_err(|reason| format!("{:.60}: {reason}", member.name))?;
    }
    row.is_partial |= !members.is_empty();
    Ok(())
}

/// JSON Schema also counts `1.0` and `1e3` as integers.
fn integer(text: &str) -> Option<i64> {
    text.parse().ok().or_else(|| {
        text.parse::<f64>().ok().filter(|number| number.is_finite())?;
        let (digits, exponent) = numbers::decimal(text);
        let magnitude = if digits.is_empty() {
            0
        } else {
            digits.parse::<i128>().ok()?
        };
        let magnitude = magnitude.checked_mul(10_i128.checked_pow(exponent.try_into().ok()?)?)?;
        (if text.starts_with('-') {
            -magnitude
        } else {
            magnitude
        })
        .try_into()
        .ok()
    })
}

/// The parser would take a time without an offset as UTC, and also accepts years of any length.
fn instant(text: &str) -> Option<Timestamp> {
    let text = text.to_ascii_uppercase();
    let has_offset = text.get("0000-00-00T00:00:00".len()..)?.contains(['Z', '+', '-']);
    let has_plain_year = text.bytes().take(4).all(|byte| byte.is_ascii_digit());
    (has_offset && has_plain_year).then(|| text.parse().ok())?
}
