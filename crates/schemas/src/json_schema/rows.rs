//! Converts JSON payloads to [rows](crate::rows). A value must have the type of its column, and is not validated further.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use super::{JsonSchema, address, numbers};
use crate::json;
use crate::rows::{
    Encoding, FieldTag, Mapping, Primitive, RowField, RowFormat, RowWriter, Shape, TreeBuilder, Unfit,
    unscaled,
};

/// A type is identified by the addresses of the subschemas that describe its parts.
type JsonTree = TreeBuilder<BTreeSet<usize>>;

/// Subschemas that all apply to a value. A type consists of one or more such alternatives.
type Alternative<'a> = Vec<&'a Value>;

pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The branches other than null of a subschema's `oneOf`, and those of its `anyOf`.
fn unions(schema: &Value) -> [Vec<&Value>; 2] {
    ["oneOf", "anyOf"].map(|keyword| {
        items(&schema[keyword])
            .iter()
            .filter(|branch| branch["type"] != "null")
            .collect()
    })
}

/// The values of a keyword that are objects.
fn objects<'a>(parts: &[&'a Value], keyword: &str) -> Vec<&'a Value> {
    let values = parts.iter().filter_map(|part| part.get(keyword));
    values.filter(|value| value.is_object()).collect()
}

/// The types that subschemas declare, or else that they are meant to have. It is empty if they allow any value.
pub(super) fn type_names<'a>(parts: &[&'a Value]) -> Vec<&'a str> {
    let declared = parts.iter().map(|&part| {
        let names = items(&part["type"]).iter().chain([&part["type"]]);
        names.filter_map(Value::as_str).collect::<Vec<_>>()
    });
    let implied = parts.iter().map(|part| {
        let constants = items(&part["enum"]).iter().chain(part.get("const"));
        let names = constants.map(|constant| match constant {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(number) if number.is_i64() => "integer",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        });
        names
            .chain(part["properties"].is_object().then_some("object"))
            .collect::<Vec<&'a str>>()
    });
    declared
        .chain(implied)
        .find(|names| !names.is_empty())
        .unwrap_or_default()
}

/// The column for a logical type of Kafka Connect or Debezium.
fn connect_type(type_name: &str, schema: &Value, mapping: Mapping) -> Option<(Primitive, Encoding)> {
    let name = schema["connect.name"]
        .as_str()
        .or_else(|| schema["title"].as_str())?;
    let column = |base| mapping.connect_type(name, base, &schema["connect.parameters"]);
    // Converters declare a decimal as a number or as a string.
    column(type_name).or_else(|| column("bytes").filter(|_| type_name != "object"))
}

/// The column for one alternative, unless it is no scalar.
fn scalar_type(type_name: &str, parts: &[&Value], mapping: Mapping) -> Option<(Primitive, Encoding)> {
    let is_bytes = mapping != Mapping::V1 && parts.iter().any(|part| part["connect.type"] == "bytes");
    let primitive = match (type_name, parts.iter().find_map(|part| part["format"].as_str())) {
        ("boolean", _) => Primitive::Boolean,
        ("integer", _) => Primitive::Long,
        ("number", _) => Primitive::Double,
        ("string", Some("date-time")) => Primitive::TimestampTz,
        ("string", Some("date")) => Primitive::Date,
        ("string", _) if is_bytes => Primitive::Binary,
        ("string", _) => Primitive::String,
        _ => return None,
    };
    let logical = parts
        .iter()
        .find_map(|part| connect_type(type_name, part, mapping));
    Some(logical.unwrap_or((primitive, Encoding::Plain)))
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
            schemas.extend(
                unions(schema)
                    .into_iter()
                    .filter(|branches| branches.len() == 1)
                    .flatten(),
            );
            schemas.extend(items(&schema["allOf"]).iter().rev());
            schemas.extend(self.target(schema));
        }
        found
    }

    /// Splits alternatives at their unions. Each branch is followed once, so the result is no product of the unions.
    pub(super) fn split<'a>(&'a self, alternatives: &[Alternative<'a>]) -> Vec<Alternative<'a>> {
        let (mut distinct, mut seen, mut found) = (HashSet::new(), HashSet::new(), Vec::new());
        let mut pending: Vec<(Alternative<'a>, Alternative<'a>)> = alternatives
            .iter()
            .filter(|schemas| distinct.insert(schemas.iter().copied().map(address).collect::<Vec<_>>()))
            .map(|schemas| (Vec::new(), schemas.clone()))
            .collect();
        while let Some((mut parts, schemas)) = pending.pop() {
            let own = self.applicable(schemas);
            let all = own.iter().copied().flat_map(unions);
            let mut branches: Vec<&Value> = all.filter(|branches| branches.len() > 1).flatten().collect();
            let is_union = !branches.is_empty();
            branches.retain(|&branch| seen.insert(address(branch)));
            parts.extend(own);
            // A union that is met again adds only what stands beside it.
            if branches.is_empty() && (!is_union || !type_names(&parts).is_empty()) {
                found.push(parts);
            } else {
                pending.extend(branches.into_iter().map(|branch| (parts.clone(), vec![branch])));
            }
        }
        found
    }

    fn row_type<'a>(
        &'a self,
        alternatives: &[Alternative<'a>],
        tree: &mut JsonTree,
    ) -> Result<RowField, String> {
        let (alternatives, mut typed) = (self.split(alternatives), Vec::new());
        for parts in &alternatives {
            let names: BTreeSet<&str> = type_names(parts).into_iter().collect();
            if names.is_empty() {
                return tree.primitive(Primitive::Json);
            }
            typed.extend(
                names
                    .into_iter()
                    .filter(|&name| name != "null")
                    .map(|name| (name, parts)),
            );
        }
        if let [("object", parts)] = typed[..]
            && let Some(logical) = parts
                .iter()
                .find_map(|part| connect_type("object", part, tree.mapping))
        {
            return tree.encoded(logical);
        }
        let are_all =
            |names: &[&str]| !typed.is_empty() && typed.iter().all(|(name, _)| names.contains(name));
        let lacks = |keyword: &str| {
            typed
                .iter()
                .all(|(_, parts)| parts.iter().all(|part| part.get(keyword).is_none()))
        };
        let with = |keyword: &str| -> Vec<Alternative<'a>> {
            typed.iter().map(|(_, parts)| objects(parts, keyword)).collect()
        };
        let key = |values: &[Alternative<'a>]| Some(values.iter().flatten().copied().map(address).collect());
        if are_all(&["array"]) && lacks("prefixItems") {
            let elements = with("items");
            return tree.nested(Shape::List, key(&elements), |tree| {
                Ok(vec![self.row_type(&elements, tree)?])
            });
        }
        if are_all(&["object"]) {
            let (declarations, values) = (with("properties"), with("additionalProperties"));
            // For each name, its subschemas in each alternative that has it.
            let mut properties = BTreeMap::<&str, BTreeMap<usize, Alternative<'a>>>::new();
            for (index, declared) in declarations.iter().enumerate() {
                for (name, schema) in declared.iter().copied().filter_map(Value::as_object).flatten() {
                    properties
                        .entry(name)
                        .or_default()
                        .entry(index)
                        .or_default()
                        .push(schema);
                }
            }
            if !properties.is_empty() {
                return tree.nested(Shape::Struct, key(&declarations), |tree| {
                    let members = properties.iter().map(|(name, schemas)| {
                        let member = self.row_type(&schemas.values().cloned().collect::<Vec<_>>(), tree)?;
                        tree.member(member, name, &[""; 0], FieldTag::default())
                    });
                    members.collect()
                });
            }
            if !values.iter().any(Vec::is_empty) && with("patternProperties").iter().all(Vec::is_empty) {
                return tree.nested(Shape::Map, key(&values), |tree| {
                    Ok(vec![
                        tree.primitive(Primitive::String)?,
                        self.row_type(&values, tree)?,
                    ])
                });
            }
        }
        let scalars: Option<Vec<_>> = typed
            .iter()
            .map(|(name, parts)| scalar_type(name, parts, tree.mapping))
            .collect();
        tree.encoded(match scalars.as_deref() {
            Some([first, rest @ ..]) if rest.iter().all(|other| other == first) => *first,
            Some(_) if are_all(&["integer", "number"]) => (Primitive::Double, Encoding::Plain),
            Some(_) if typed.iter().any(|(name, _)| *name == "string") => {
                (Primitive::String, Encoding::AnyScalar)
            }
            _ => (Primitive::Json, Encoding::Plain),
        })
    }
}

impl RowFormat for JsonSchema {
    type Root = ();

    fn root_of(&self, _: &mut &[u8]) -> Result<(), String> {
        Ok(())
    }

    fn tree(&self, (): &(), mapping: Mapping) -> Result<(RowField, bool), String> {
        let tree = TreeBuilder::build(mapping, |tree| self.row_type(&[vec![self.root()]], tree))?;
        let is_record = tree.shape == Shape::Struct;
        Ok((tree, is_record))
    }

    fn write(&self, (): &(), tree: &RowField, body: &[u8], row: &mut RowWriter) -> Result<(), String> {
        write_root(body, tree, row)
    }
}

pub(super) fn write_root(body: &[u8], tree: &RowField, row: &mut RowWriter) -> Result<(), String> {
    let value: &RawValue = serde_json::from_slice(body).map_err(json::not_json)?;
    write_value(value.get(), tree, row)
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
    match field.shape {
        _ if text == "null" => row.null(),
        Shape::Struct if field.encoding == Encoding::Pair => {
            let Ok([key, value]) = serde_json::from_str::<[&RawValue; 2]>(text) else {
                return wrong_type(text, "a pair", row);
            };
            row.begin_struct();
            write_value(key.get(), &field.children[0], row)?;
            write_value(value.get(), &field.children[1], row)?;
        }
        Shape::Struct | Shape::Map => {
            let members = serde_json::Deserializer::from_str(text).deserialize_map(Members);
            let Ok((members, has_repeated_key)) = members else {
                return wrong_type(text, "an object", row);
            };
            row.is_partial |= has_repeated_key;
            write_members(members, field, row)?;
        }
        Shape::List => {
            let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(text) else {
                return wrong_type(text, "an array", row);
            };
            let position = row.begin_entries();
            row.set_count(position, items.len());
            for item in items {
                write_value(item.get(), &field.children[0], row)?;
            }
        }
        Shape::Primitive(Primitive::Json) => row.binary(json::minify(text).as_bytes()),
        Shape::Primitive(primitive) => {
            write_scalar(text, primitive, field.encoding, row)
                .or_else(|expected| wrong_type(text, expected, row))?;
        }
    }
    row.check_size()
}

/// Makes the field null. It fails for the root, which has no column, and under [`Mapping::V1`].
fn wrong_type(text: &str, expected: &str, row: &mut RowWriter) -> Result<(), String> {
    if row.mapping == Mapping::V1 || row.bytes.is_empty() {
        return Err(format!("{text:.60} is not {expected}"));
    }
    row.unfit(Unfit::Type);
    row.check_size()
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct VariableDecimal {
    scale: i32,
    value: String,
}

/// Fails with the JSON type that the value should have.
fn write_scalar(
    text: &str,
    primitive: Primitive,
    encoding: Encoding,
    row: &mut RowWriter,
) -> Result<(), &'static str> {
    let shape = Shape::Primitive(primitive);
    let (is_string, is_number) = (
        text.starts_with('"'),
        text.starts_with(|first: char| first == '-' || first.is_ascii_digit()),
    );
    // Half of a surrogate pair is valid JSON, but has no UTF-8.
    let string = || serde_json::from_str::<String>(text).ok();
    let bytes = || BASE64.decode(string()?).ok();
    // Java writes these numbers as strings.
    let is_not_finite =
        row.mapping != Mapping::V1 && matches!(text, r#""NaN""# | r#""Infinity""# | r#""-Infinity""#);
    match (primitive, encoding) {
        (_, Encoding::Unscaled(scale)) if is_string => {
            row.decimal(&bytes().ok_or("a decimal")?, scale, shape);
        }
        (_, Encoding::VariableScale) => {
            let VariableDecimal { scale, value } = serde_json::from_str(text).map_err(|_| "a decimal")?;
            row.decimal(
                &BASE64.decode(value).map_err(|_| "a decimal")?,
                scale.into(),
                shape,
            );
        }
        (Primitive::Binary, _) => row.binary(&bytes().ok_or("Base64")?),
        (Primitive::Float, _) if is_number || is_not_finite => {
            let number = text.trim_matches('"').parse::<f32>().ok();
            let number = number.filter(|number| is_not_finite || number.is_finite());
            row.fixed_or_unfit(number.map(f32::to_le_bytes), Unfit::Number);
        }
        (Primitive::Double, _) if is_not_finite => {
            row.fixed(text.trim_matches('"').parse().unwrap_or(f64::NAN).to_le_bytes());
        }
        (Primitive::Float | Primitive::Double, _) | (_, Encoding::Unscaled(_)) if !is_number => {
            return Err("a number");
        }
        (Primitive::Decimal { precision, scale }, _) => row.unscaled(unscaled(text, scale), precision),
        (Primitive::Double, _) => {
            let number = text.parse::<f64>().ok().filter(|number| number.is_finite());
            row.is_partial |= number.is_some_and(|number| {
                let may_be_rounded = text.len() > f64::DIGITS as usize || !number.is_normal();
                may_be_rounded && numbers::decimal(text) != numbers::decimal(&format!("{number:e}"))
            });
            row.fixed_or_unfit(number.map(f64::to_le_bytes), Unfit::Number);
        }
        (Primitive::Int | Primitive::Long, _) | (_, Encoding::Count(_)) => {
            // JSON Schema also counts `1.0` and `1e3` as integers.
            let number = match text.parse::<i64>() {
                Ok(number) => Some(number),
                Err(_) if !is_number || numbers::decimal(text).1 < 0 => return Err("an integer"),
                Err(_) => unscaled(text, 0).and_then(|number| number.try_into().ok()),
            };
            match encoding {
                Encoding::Count(unit) => row.time(number.map(|number| i128::from(number) * unit), shape),
                _ if primitive == Primitive::Int => {
                    let number = number.and_then(|number| i32::try_from(number).ok());
                    row.fixed_or_unfit(number.map(i32::to_le_bytes), Unfit::Number);
                }
                _ => row.fixed_or_unfit(number.map(i64::to_le_bytes), Unfit::Number),
            }
        }
        (Primitive::Boolean, _) => row.fixed([u8::from(text.parse::<bool>().map_err(|_| "a boolean")?)]),
        (_, Encoding::AnyScalar | Encoding::Unscaled(_)) if !text.starts_with(['"', '[', '{']) => {
            row.binary(text.as_bytes());
        }
        _ if !is_string => return Err("a string"),
        (Primitive::String, _) => row.text_or_unfit(string().as_deref()),
        _ => row.time_text(&string().unwrap_or_default(), shape),
    }
    Ok(())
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
