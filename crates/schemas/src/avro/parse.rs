//! Parses an Avro schema and builds its normalized text.

use std::collections::{HashMap, HashSet};

use serde_json::{Map, Value};

use super::{AvroField, AvroName, AvroSchema, AvroType, LogicalUnit, TypeIndex, identity};
use crate::json::{self, excerpt};
use crate::source::{ReferencedSchema, SchemaOrigin};

/// The longest name or namespace. Every type in a namespace holds a copy of it.
const MAX_NAME_BYTES: usize = 500;
/// The total size of the full names of all aliases in a schema and its references.
const MAX_ALIAS_BYTES: usize = 1 << 20;

type Attributes = Map<String, Value>;
/// A type and its normalized JSON.
type ParseResult = Result<(TypeIndex, Value), String>;

struct AvroParser {
    types: Vec<AvroType>,
    names: HashMap<String, TypeIndex>,
    /// The first type of the current text. Referenced schemas may repeat each other's types.
    first_own_type: TypeIndex,
    origin: SchemaOrigin,
    alias_bytes: usize,
    attributes: HashMap<TypeIndex, String>,
    units: HashMap<TypeIndex, LogicalUnit>,
}

impl AvroSchema {
    pub(crate) fn parse(
        text: &str,
        references: &[ReferencedSchema],
        origin: SchemaOrigin,
    ) -> Result<Self, String> {
        let mut parser = AvroParser {
            types: Vec::new(),
            names: HashMap::new(),
            first_own_type: 0,
            alias_bytes: 0,
            attributes: HashMap::new(),
            units: HashMap::new(),
            origin: SchemaOrigin::Stored,
        };
        for reference in references {
            let parsed = parser.document(&reference.text);
            parsed.map_err(|reason| format!("reference {:?}: {reason}", reference.name))?;
        }
        parser.origin = origin;
        let (root, normalized) = parser.document(text)?;
        Ok(Self {
            types: parser.types,
            attributes: parser.attributes,
            units: parser.units,
            root,
            normalized: normalized.to_string(),
        })
    }
}

fn primitive(name: &str) -> Option<AvroType> {
    Some(match name {
        "null" => AvroType::Null,
        "boolean" => AvroType::Boolean,
        "int" => AvroType::Int,
        "long" => AvroType::Long,
        "float" => AvroType::Float,
        "double" => AvroType::Double,
        "string" => AvroType::String,
        "bytes" => AvroType::Bytes { decimal_scale: None },
        _ => return None,
    })
}

fn qualify(namespace: &str, name: &str) -> String {
    match name.strip_prefix('.') {
        Some(name) => name.to_owned(),
        None if namespace.is_empty() || name.contains('.') => name.to_owned(),
        None => format!("{namespace}.{name}"),
    }
}

fn namespace_of(full_name: &str) -> &str {
    full_name.rsplit_once('.').map_or("", |(namespace, _)| namespace)
}

fn take(attributes: &mut Attributes, key: &str) -> Result<Value, String> {
    attributes
        .remove(key)
        .ok_or_else(|| format!("{key:?} is missing"))
}

fn text<'a>(attributes: &'a Attributes, key: &str) -> Result<Option<&'a str>, String> {
    match attributes.get(key) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) if text.len() <= MAX_NAME_BYTES => Ok(Some(text)),
        Some(other) => Err(format!(
            "{key:?} must be a string of at most {MAX_NAME_BYTES} bytes, not {}",
            excerpt(other)
        )),
    }
}

fn texts(attributes: &Attributes, key: &str) -> Result<Option<Vec<String>>, String> {
    let Some(list) = attributes.get(key).filter(|list| !list.is_null()) else {
        return Ok(None);
    };
    let items = list.as_array().and_then(|items| {
        items
            .iter()
            .map(|item| item.as_str().map(str::to_owned))
            .collect()
    });
    items
        .map(Some)
        .ok_or_else(|| format!("{key:?} must be an array of strings"))
}

fn decimal_scale(attributes: &Attributes) -> Option<usize> {
    let scale = attributes.get("scale").map_or(Some(0), Value::as_u64)?;
    (*attributes.get("logicalType")? == "decimal").then_some(scale as usize)
}

fn logical_unit(attributes: &Attributes, kind: &str) -> Option<LogicalUnit> {
    let name = attributes.get("logicalType")?.as_str()?;
    let is_time = name == "date"
        || matches!(
            name.rsplit_once('-'),
            Some((
                "time" | "timestamp" | "local-timestamp",
                "millis" | "micros" | "nanos"
            ))
        );
    match kind {
        "bytes" | "fixed" => Some(LogicalUnit::Decimal {
            precision: attributes.get("precision").and_then(Value::as_u64).unwrap_or(0),
            scale: decimal_scale(attributes)?,
        }),
        "int" | "long" if is_time => Some(LogicalUnit::Time(name.to_owned())),
        _ => None,
    }
}

fn first_duplicate<'a>(mut names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let mut seen = HashSet::new();
    names.find(|name| !seen.insert(*name))
}

impl AvroParser {
    fn document(&mut self, text: &str) -> ParseResult {
        self.first_own_type = self.types.len();
        self.schema(json::parse(text)?, "")
    }

    fn add(&mut self, added: AvroType) -> TypeIndex {
        self.types.push(added);
        self.types.len() - 1
    }

    fn schema(&mut self, schema: Value, namespace: &str) -> ParseResult {
        match schema {
            Value::String(name) => self.by_name(&name, namespace),
            Value::Array(branches) => self.union(branches, namespace),
            Value::Object(attributes) => self.with_attributes(attributes, namespace),
            other => Err(format!("a type is a name, an object or an array, not {other}")),
        }
    }

    fn by_name(&mut self, name: &str, namespace: &str) -> ParseResult {
        if let Some(primitive) = primitive(name) {
            return Ok((self.add(primitive), name.into()));
        }
        let found = self.names.get_key_value(&qualify(namespace, name));
        match found.or_else(|| self.names.get_key_value(name)) {
            Some((full_name, &index)) => Ok((index, full_name.as_str().into())),
            None => Err(format!(
                "the type {name:?} is not defined: define it before its use, or add a reference"
            )),
        }
    }

    fn union(&mut self, branches: Vec<Value>, namespace: &str) -> ParseResult {
        let branches = branches.into_iter().map(|branch| self.schema(branch, namespace));
        let (branches, normalized): (Vec<_>, Vec<_>) = branches.collect::<Result<_, _>>()?;
        let types = branches.iter().map(|&branch| &self.types[branch]);
        if types.clone().any(|branch| matches!(branch, AvroType::Union(_))) {
            return Err("a union cannot contain a union".to_owned());
        }
        if let Some(name) = first_duplicate(types.map(AvroType::name)) {
            return Err(format!("a union contains {name} twice"));
        }
        Ok((self.add(AvroType::Union(branches)), normalized.into()))
    }

    fn with_attributes(&mut self, mut attributes: Attributes, namespace: &str) -> ParseResult {
        let kind = text(&attributes, "type")?
            .ok_or("\"type\" is missing")?
            .to_owned();
        if primitive(&kind).is_some() {
            // Avro libraries drop these attributes of a primitive type.
            attributes.retain(|key, _| !["aliases", "doc", "name", "namespace"].contains(&key.as_str()));
        }
        let index = match kind.as_str() {
            "record" | "error" | "enum" | "fixed" => {
                let name = self
                    .name(&mut attributes, namespace)
                    .map_err(|reason| format!("{kind}: {reason}"))?;
                let place = format!("{kind} {}", name.full);
                let defined = self.define(&kind, name, &mut attributes);
                defined.map_err(|reason| format!("{place}: {reason}"))?
            }
            "array" | "map" => {
                let key = if kind == "array" { "items" } else { "values" };
                let (element, normalized) = self.schema(take(&mut attributes, key)?, namespace)?;
                attributes.insert(key.to_owned(), normalized);
                self.add(if kind == "array" {
                    AvroType::Array(element)
                } else {
                    AvroType::Map(element)
                })
            }
            _ if attributes.len() == 1 || primitive(&kind).is_none() => {
                return self.by_name(&kind, namespace);
            }
            "bytes" => self.add(AvroType::Bytes {
                decimal_scale: decimal_scale(&attributes),
            }),
            _ => self.by_name(&kind, namespace)?.0,
        };
        self.attributes
            .insert(index, identity::own_attributes(&attributes, &kind).to_string());
        self.units
            .extend(logical_unit(&attributes, &kind).map(|unit| (index, unit)));
        Ok((index, attributes.into()))
    }

    fn check_identifier(&self, name: &str) -> Result<(), String> {
        let is_valid = name.starts_with(|first: char| first.is_alphabetic() || first == '_')
            && name
                .chars()
                .all(|character| character.is_alphanumeric() || character == '_');
        if is_valid || self.origin == SchemaOrigin::Stored {
            return Ok(());
        }
        Err(format!(
            "{name:?} is not a valid name: use letters, digits and '_', and do not start with a digit"
        ))
    }

    /// Reads the name of a named type, and normalizes it in `attributes`.
    fn name(&mut self, attributes: &mut Attributes, enclosing: &str) -> Result<AvroName, String> {
        let namespace = text(attributes, "namespace")?.unwrap_or(enclosing);
        let full = qualify(namespace, text(attributes, "name")?.ok_or("\"name\" is missing")?);
        let aliases = texts(attributes, "aliases")?.unwrap_or_default();
        self.alias_bytes += aliases.len() * full.len();
        if self.alias_bytes > MAX_ALIAS_BYTES {
            return Err(format!(
                "the full names of the aliases exceed {MAX_ALIAS_BYTES} bytes in total"
            ));
        }
        let aliases = aliases
            .iter()
            .map(|alias| qualify(namespace_of(&full), alias))
            .collect();
        let name = AvroName { full, aliases };
        self.check_identifier(name.unqualified())?;
        let is_defined = self
            .names
            .get(&name.full)
            .is_some_and(|&index| index >= self.first_own_type);
        if is_defined || primitive(&name.full).is_some() {
            return Err(format!("the type {} is already defined", name.full));
        }
        attributes.insert("name".to_owned(), name.full.as_str().into());
        attributes.remove("namespace");
        if !name.full.contains('.') && !enclosing.is_empty() {
            attributes.insert("namespace".to_owned(), "".into());
        }
        if !name.aliases.is_empty() {
            let absolute = |alias: &String| {
                let needs_dot = !alias.contains('.') && name.full.contains('.');
                if needs_dot {
                    format!(".{alias}")
                } else {
                    alias.clone()
                }
            };
            let mut aliases: Vec<String> = name.aliases.iter().map(absolute).collect();
            aliases.sort();
            attributes.insert("aliases".to_owned(), aliases.into());
        }
        Ok(name)
    }

    fn define(
        &mut self,
        kind: &str,
        name: AvroName,
        attributes: &mut Attributes,
    ) -> Result<TypeIndex, String> {
        // A record's fields may refer to the record, so it is added without them first.
        let index = self.add(AvroType::Record {
            name: name.clone(),
            fields: Vec::new(),
        });
        self.names.insert(name.full.clone(), index);
        self.types[index] = match kind {
            "enum" => self.enumeration(name, attributes)?,
            "fixed" => {
                let size = attributes
                    .get("size")
                    .and_then(Value::as_u64)
                    .and_then(|size| i32::try_from(size).ok());
                AvroType::Fixed {
                    name,
                    size: size.ok_or("\"size\" must be a number of bytes")? as usize,
                    decimal_scale: decimal_scale(attributes),
                }
            }
            _ => {
                let Value::Array(fields) = take(attributes, "fields")? else {
                    return Err("\"fields\" must be an array".to_owned());
                };
                let fields = fields
                    .into_iter()
                    .map(|field| self.field(field, namespace_of(&name.full)));
                let (fields, normalized): (Vec<_>, Vec<_>) = fields.collect::<Result<_, _>>()?;
                if let Some(field) = first_duplicate(fields.iter().map(|field| field.name.as_str())) {
                    return Err(format!("the field {field} is defined twice"));
                }
                attributes.insert("fields".to_owned(), normalized.into());
                AvroType::Record { name, fields }
            }
        };
        Ok(index)
    }

    fn enumeration(&self, name: AvroName, attributes: &Attributes) -> Result<AvroType, String> {
        let symbols = texts(attributes, "symbols")?.ok_or("\"symbols\" is missing")?;
        symbols
            .iter()
            .try_for_each(|symbol| self.check_identifier(symbol))?;
        if let Some(symbol) = first_duplicate(symbols.iter().map(String::as_str)) {
            return Err(format!("the symbol {symbol} is listed twice"));
        }
        let default = text(attributes, "default")?;
        let has_default = symbols.iter().any(|symbol| Some(symbol.as_str()) == default);
        match default {
            Some(default) if !has_default && self.origin == SchemaOrigin::Submitted => {
                Err(format!("the default {default:?} is not one of the symbols"))
            }
            _ => Ok(AvroType::Enum {
                name,
                symbols,
                has_default,
            }),
        }
    }

    /// Parses a field. As in Confluent's registry, its default is not validated, because many schemas in use have a wrong one.
    fn field(&mut self, field: Value, namespace: &str) -> Result<(AvroField, Value), String> {
        let Value::Object(mut attributes) = field else {
            return Err(format!("a field must be an object, not {}", excerpt(&field)));
        };
        let name = text(&attributes, "name")?
            .ok_or("a field has no \"name\"")?
            .to_owned();
        self.check_identifier(&name)?;
        let in_field = |reason| format!("field {name}: {reason}");
        let parsed = take(&mut attributes, "type").and_then(|schema| self.schema(schema, namespace));
        let (type_index, normalized) = parsed.map_err(in_field)?;
        attributes.insert("type".to_owned(), normalized);
        if attributes.get("order").is_some_and(|order| order == "ascending") {
            attributes.remove("order");
        }
        let field = AvroField {
            aliases: texts(&attributes, "aliases")
                .map_err(in_field)?
                .unwrap_or_default(),
            default: attributes.get("default").cloned(),
            name,
            type_index,
        };
        Ok((field, attributes.into()))
    }
}
