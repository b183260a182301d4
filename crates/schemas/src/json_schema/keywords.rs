//! The keywords of JSON Schema, and the differences between its drafts.

use serde_json::Value;

use super::numbers::{decimal, parsed_text};
use crate::json::excerpt;

/// The schema that allows everything.
pub(super) static ANYTHING: Value = Value::Bool(true);

/// The form of a keyword's value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeywordForm {
    Schema,
    SchemaList,
    SchemaOrList,
    SchemaMap,
    /// An object of schemas or of lists of property names.
    Dependencies,
    Number,
    NumberOrBoolean,
    Count,
    Boolean,
    Text,
    Names,
    Types,
    List,
    Any,
}

/// The form of a keyword, or `None` if it is unknown or only an annotation.
fn form(keyword: &str) -> Option<KeywordForm> {
    Some(match keyword {
        "additionalItems"
        | "additionalProperties"
        | "contains"
        | "else"
        | "if"
        | "not"
        | "propertyNames"
        | "then"
        | "unevaluatedItems"
        | "unevaluatedProperties" => KeywordForm::Schema,
        "allOf" | "anyOf" | "oneOf" | "prefixItems" => KeywordForm::SchemaList,
        "items" => KeywordForm::SchemaOrList,
        "$defs" | "definitions" | "dependentSchemas" | "patternProperties" | "properties" => {
            KeywordForm::SchemaMap
        }
        "dependencies" | "dependentRequired" => KeywordForm::Dependencies,
        "maximum" | "minimum" | "multipleOf" => KeywordForm::Number,
        "exclusiveMaximum" | "exclusiveMinimum" => KeywordForm::NumberOrBoolean,
        "maxContains" | "maxItems" | "maxLength" | "maxProperties" | "minContains" | "minItems"
        | "minLength" | "minProperties" => KeywordForm::Count,
        "uniqueItems" => KeywordForm::Boolean,
        "$ref" | "pattern" => KeywordForm::Text,
        "required" => KeywordForm::Names,
        "type" => KeywordForm::Types,
        "enum" => KeywordForm::List,
        "const" | "$dynamicRef" | "$recursiveRef" => KeywordForm::Any,
        _ => return None,
    })
}

/// Whether a keyword is more than an annotation in some draft.
pub(super) fn is_known(keyword: &str) -> bool {
    form(keyword).is_some()
}

/// Whether a schema restricts values by itself, apart from `$ref`, `allOf`, `anyOf` and `oneOf`.
pub(super) fn has_own_constraints(schema: &Value) -> bool {
    let is_constraint = |keyword: &str| {
        form(keyword).is_some()
            && !["$defs", "definitions", "$ref", "allOf", "anyOf", "oneOf"].contains(&keyword)
    };
    *schema == false || members(schema).any(|(keyword, _)| is_constraint(keyword))
}

/// Whether drafts up to 7 ignore some of a schema's own keywords.
pub(super) fn depends_on_draft(schema: &Value) -> bool {
    let has_any = |keywords: &[&str]| keywords.iter().any(|keyword| schema.get(keyword).is_some());
    (has_any(&["$ref"]) && (has_own_constraints(schema) || has_any(&["allOf", "anyOf", "oneOf"])))
        || has_any(&[
            "dependentRequired",
            "dependentSchemas",
            "maxContains",
            "minContains",
            "prefixItems",
            "unevaluatedItems",
            "unevaluatedProperties",
        ])
}

/// Whether a schema has a reference whose target depends on the path to it.
pub(super) fn has_dynamic_reference(schema: &Value) -> bool {
    schema.get("$dynamicRef").is_some() || schema.get("$recursiveRef").is_some()
}

/// A schema's own keywords, without annotations and [subschemas].
pub(super) fn plain_keywords(schema: &Value) -> Vec<(&str, &Value)> {
    use KeywordForm::{Dependencies, Schema, SchemaList, SchemaMap, SchemaOrList};
    let plain = members(schema).filter(|(keyword, value)| match form(keyword) {
        None => ["$dynamicAnchor", "$recursiveAnchor"].contains(keyword),
        Some(SchemaList | SchemaOrList) => value.as_array().is_some_and(Vec::is_empty),
        Some(Schema | SchemaMap | Dependencies) => false,
        Some(_) => true,
    });
    plain.collect()
}

/// The steps that reading a schema's own keywords takes, with the names and texts in them.
pub(super) fn weight(schema: &Value) -> usize {
    let text = |value: &Value| 1 + value.as_str().map_or(0, str::len) / 16;
    let list = |value: &Value| text(value) + items(value).iter().map(text).sum::<usize>();
    let object = |value: &Value| {
        list(value)
            + members(value)
                .map(|(name, member)| name.len() / 16 + list(member))
                .sum::<usize>()
    };
    let own = members(schema).filter(|(keyword, _)| !["$defs", "definitions"].contains(keyword));
    own.map(|(_, value)| object(value)).sum()
}

/// The members of an object. Any other value has none.
pub(super) fn members(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    value
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, member)| (name.as_str(), member))
}

/// The items of an array. Any other value has none.
pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Checks the form of a schema's own keywords.
pub(super) fn check(schema: &Value) -> Result<(), String> {
    let is_schema = |value: &Value| value.is_object() || value.is_boolean();
    if !is_schema(schema) {
        return Err(format!(
            "a schema is an object or a boolean, not {}",
            excerpt(schema)
        ));
    }
    for (keyword, value) in members(schema) {
        let is_type = |name: &Value| name.as_str().and_then(JsonTypes::named).is_some();
        let (is_valid, expected) = match form(keyword) {
            None | Some(KeywordForm::Any) => continue,
            Some(KeywordForm::Schema) => (is_schema(value), "a schema"),
            Some(KeywordForm::SchemaList) => (!items(value).is_empty(), "a non-empty array of schemas"),
            Some(KeywordForm::SchemaOrList) => (
                is_schema(value) || value.is_array(),
                "a schema or an array of schemas",
            ),
            Some(KeywordForm::SchemaMap | KeywordForm::Dependencies) => (value.is_object(), "an object"),
            Some(KeywordForm::Number) if keyword == "multipleOf" => {
                (value.as_f64() > Some(0.0), "a positive number")
            }
            Some(KeywordForm::Number) => (value.is_number(), "a number"),
            Some(KeywordForm::NumberOrBoolean) => (value.is_number() || value.is_boolean(), "a number"),
            Some(KeywordForm::Count) => (
                JsonTypes::of(value) == JsonTypes::INTEGER && value.as_f64() >= Some(0.0),
                "a count",
            ),
            Some(KeywordForm::Boolean) => (value.is_boolean(), "a boolean"),
            Some(KeywordForm::Text) => (value.is_string(), "a string"),
            Some(KeywordForm::Names) => (
                value.is_array() && items(value).iter().all(Value::is_string),
                "an array of names",
            ),
            Some(KeywordForm::List) => (value.is_array(), "an array"),
            Some(KeywordForm::Types) => (
                is_type(value) || (!items(value).is_empty() && items(value).iter().all(is_type)),
                "null, boolean, integer, number, string, array or object, or an array of these",
            ),
        };
        if !is_valid {
            return Err(format!("{keyword:?} must be {expected}, not {}", excerpt(value)));
        }
    }
    Ok(())
}

/// The direct subschemas, each with its JSON pointer relative to `schema`.
pub(super) fn subschemas(schema: &Value) -> Vec<(String, &Value)> {
    let mut found = Vec::new();
    for (keyword, value) in members(schema) {
        match form(keyword) {
            Some(KeywordForm::SchemaList | KeywordForm::SchemaOrList) if value.is_array() => {
                found.extend(
                    items(value)
                        .iter()
                        .enumerate()
                        .map(|(index, item)| (format!("/{keyword}/{index}"), item)),
                );
            }
            Some(KeywordForm::Schema | KeywordForm::SchemaOrList) => {
                found.push((format!("/{keyword}"), value));
            }
            Some(form @ (KeywordForm::SchemaMap | KeywordForm::Dependencies)) => {
                let schemas =
                    members(value).filter(|(_, member)| form == KeywordForm::SchemaMap || !member.is_array());
                let escape = |name: &str| name.replace('~', "~0").replace('/', "~1");
                found.extend(schemas.map(|(name, member)| (format!("/{keyword}/{}", escape(name)), member)));
            }
            _ => {}
        }
    }
    found
}

/// The subschema under `keyword`. A missing one allows everything.
pub(super) fn subschema<'a>(schema: &'a Value, keyword: &str) -> &'a Value {
    schema.get(keyword).unwrap_or(&ANYTHING)
}

/// The schemas of an array's first items, and the schema of its other items.
pub(super) fn item_schemas(schema: &Value) -> (&[Value], &Value) {
    match &schema["items"] {
        Value::Array(first) => (first, subschema(schema, "additionalItems")),
        _ => (items(&schema["prefixItems"]), subschema(schema, "items")),
    }
}

/// The values that `const` or `enum` allows.
pub(super) fn allowed_values(schema: &Value) -> Option<&[Value]> {
    match (schema.get("const"), schema.get("enum").map(items)) {
        (Some(only), Some(listed)) if !listed.iter().any(|value| is_equal(value, only)) => Some(&[]),
        (only, listed) => only.map(std::slice::from_ref).or(listed),
    }
}

/// Whether two values are equal. The numbers 1 and 1.0 are.
pub(super) fn is_equal(one: &Value, other: &Value) -> bool {
    let key = |number| NumberBound::Minimum.tightness(number, false);
    match (one, other) {
        (Value::Array(left), Value::Array(right)) => {
            left.len() == right.len() && left.iter().zip(right).all(|(item, twin)| is_equal(item, twin))
        }
        (Value::Object(left), Value::Object(right)) => {
            left.keys().eq(right.keys())
                && left
                    .values()
                    .zip(right.values())
                    .all(|(member, twin)| is_equal(member, twin))
        }
        _ => one == other || (one.is_number() && key(one) == key(other)),
    }
}

/// Each property whose presence requires other properties or a schema.
pub(super) fn dependencies(schema: &Value) -> impl Iterator<Item = (&str, &Value)> {
    ["dependencies", "dependentRequired", "dependentSchemas"]
        .into_iter()
        .flat_map(|keyword| members(&schema[keyword]))
}

/// One end of a range of numbers.
#[derive(Clone, Copy)]
pub(super) enum NumberBound {
    Minimum,
    Maximum,
}

impl NumberBound {
    pub(super) fn keyword(self) -> &'static str {
        match self {
            Self::Minimum => "minimum",
            Self::Maximum => "maximum",
        }
    }

    /// A key by which a tighter bound is greater: the nearest double, an integer's distance from it, and `is_exclusive`.
    pub(super) fn tightness(self, limit: &Value, is_exclusive: bool) -> Option<(f64, i128, bool)> {
        let nearest = limit.as_f64()?;
        let rest = limit
            .as_number()?
            .as_i128()
            .map_or(0, |exact| exact - nearest as i128);
        Some(match self {
            Self::Minimum => (nearest, rest, is_exclusive),
            Self::Maximum => (-nearest, -rest, is_exclusive),
        })
    }

    /// The [tightness](Self::tightness) of a schema's bound. Draft 4 marks an exclusive bound with a boolean.
    pub(super) fn of(self, schema: &Value) -> (f64, i128, bool) {
        let exclusive = &schema[if matches!(self, Self::Minimum) {
            "exclusiveMinimum"
        } else {
            "exclusiveMaximum"
        }];
        let plain = self.tightness(&schema[self.keyword()], *exclusive == true);
        let exclusive = self.tightness(exclusive, true);
        let tightest = if exclusive > plain { exclusive } else { plain };
        tightest.unwrap_or((f64::NEG_INFINITY, 0, false))
    }
}

/// Whether `number` is a multiple of `factor`, with both read as decimals.
pub(super) fn is_multiple(number: &Value, factor: &Value) -> bool {
    let parts = [number, factor].map(|value| {
        let (digits, exponent) = decimal(&parsed_text(value.as_number()?));
        Some((digits.parse::<u128>().ok()?, exponent))
    });
    let [Some((dividend, high)), Some((divisor, low))] = parts else {
        return false;
    };
    high >= low && (low..high).fold(dividend % divisor, |rest, _| rest * 10 % divisor) == 0
}

/// A set of JSON types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct JsonTypes(u8);

impl JsonTypes {
    pub(super) const INTEGER: Self = Self(4);
    pub(super) const NUMBER: Self = Self(4 | 8);
    pub(super) const STRING: Self = Self(16);
    pub(super) const ARRAY: Self = Self(32);
    pub(super) const OBJECT: Self = Self(64);
    pub(super) const ALL: Self = Self(127);
    const NAMES: [(&str, Self); 7] = [
        ("null", Self(1)),
        ("boolean", Self(2)),
        ("number", Self::NUMBER),
        ("integer", Self::INTEGER),
        ("string", Self::STRING),
        ("array", Self::ARRAY),
        ("object", Self::OBJECT),
    ];

    fn named(name: &str) -> Option<Self> {
        Self::NAMES
            .iter()
            .find(|(known, _)| *known == name)
            .map(|(_, types)| *types)
    }

    pub(super) fn of(value: &Value) -> Self {
        match value {
            Value::Null => Self(1),
            Value::Bool(_) => Self(2),
            Value::Number(number) if number.as_f64().is_some_and(|number| number.fract() == 0.0) => {
                Self::INTEGER
            }
            Value::Number(_) => Self::NUMBER,
            Value::String(_) => Self::STRING,
            Value::Array(_) => Self::ARRAY,
            Value::Object(_) => Self::OBJECT,
        }
    }

    fn union(all: impl Iterator<Item = Self>) -> Self {
        Self(all.fold(0, |bits, types| bits | types.0))
    }

    /// The types that a schema's `type` allows.
    pub(super) fn declared(schema: &Value) -> Self {
        match schema.get("type") {
            _ if *schema == false => Self(0),
            Some(Value::Array(names)) => {
                Self::union(names.iter().filter_map(|name| Self::named(name.as_str()?)))
            }
            name => name
                .and_then(Value::as_str)
                .and_then(Self::named)
                .unwrap_or(Self::ALL),
        }
    }

    /// The types that a schema's `type`, `const` and `enum` allow.
    pub(super) fn possible(schema: &Value) -> Self {
        let listed =
            allowed_values(schema).map_or(Self::ALL, |values| Self::union(values.iter().map(Self::of)));
        Self::declared(schema).intersection(listed)
    }

    pub(super) fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn contains(self, other: Self) -> bool {
        self.intersection(other) == other
    }

    pub(super) fn overlaps(self, other: Self) -> bool {
        !self.intersection(other).is_empty()
    }

    /// The types one by one, with their names.
    pub(super) fn split(self) -> impl Iterator<Item = (&'static str, Self)> {
        let is_covered = move |types| types == Self::INTEGER && self.contains(Self::NUMBER);
        Self::NAMES
            .into_iter()
            .filter(move |&(_, types)| self.contains(types) && !is_covered(types))
    }
}

impl std::fmt::Display for JsonTypes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match *self {
            Self::ALL => f.write_str("any type"),
            Self(0) => f.write_str("no value"),
            _ => f.write_str(
                &self
                    .split()
                    .map(|(name, _)| name)
                    .collect::<Vec<_>>()
                    .join(" or "),
            ),
        }
    }
}
