//! Validates a value before `ottla produce` writes it with a JSON schema.
//!
//! `format` is an annotation. A value that meets a dynamic reference or an unsupported pattern is refused.

use std::collections::HashSet;

use serde_json::{Map, Value};

use super::evaluated::{self, Evaluated, UNEVALUATED_ITEMS, UNEVALUATED_PROPERTIES};
use super::keywords::{self, JsonTypes, NumberBound, items, members, subschema};
use super::{JsonSchema, PatternCache};
use crate::compatibility::{StepBudget, TooComplexError};
use crate::json::excerpt;
use crate::limits::JSON_DEPTH;

#[derive(Debug, thiserror::Error)]
enum ValidationError {
    #[error("{0}")]
    Invalid(String),
    #[error("{0} cannot be checked; write this record with a serializer, or as Base64")]
    Unsupported(String),
    #[error(transparent)]
    TooComplex(#[from] TooComplexError),
}

type ValidationResult<T = ()> = Result<T, ValidationError>;

fn require(is_met: bool, reason: impl FnOnce() -> String) -> ValidationResult {
    if is_met {
        Ok(())
    } else {
        Err(ValidationError::Invalid(reason()))
    }
}

fn within(place: impl std::fmt::Display, result: ValidationResult) -> ValidationResult {
    match result {
        Err(ValidationError::Invalid(reason)) => Err(ValidationError::Invalid(format!("{place}: {reason}"))),
        other => other,
    }
}

/// Checks `minNOUN` and `maxNOUN`.
fn count(schema: &Value, noun: &str, count: usize) -> ValidationResult {
    let [least, most] = ["min", "max"].map(|end| schema[format!("{end}{noun}")].as_f64());
    require(least.is_none_or(|least| count as f64 >= least), || {
        format!("{count} is less than min{noun}")
    })?;
    require(most.is_none_or(|most| count as f64 <= most), || {
        format!("{count} is more than max{noun}")
    })
}

struct JsonValidator<'a> {
    schema: &'a JsonSchema,
    patterns: PatternCache<'a>,
    budget: StepBudget,
}

impl JsonSchema {
    pub(crate) fn validate(&self, value: &Value) -> Result<(), String> {
        let mut validator = JsonValidator {
            schema: self,
            patterns: PatternCache::default(),
            budget: StepBudget::default(),
        };
        validator
            .check(self.root(), value, 0)
            .map_err(|error| error.to_string())
    }
}

impl<'a> JsonValidator<'a> {
    fn matches(&mut self, schema: &'a Value, value: &Value, depth: usize) -> ValidationResult<bool> {
        match self.check(schema, value, depth) {
            Err(ValidationError::Invalid(_)) => Ok(false),
            other => other.map(|()| true),
        }
    }

    fn check(&mut self, schema: &'a Value, value: &Value, depth: usize) -> ValidationResult {
        self.budget.spend(1)?;
        if depth > 2 * JSON_DEPTH {
            return Err(TooComplexError.into());
        }
        let (depth, types) = (depth + 1, JsonTypes::declared(schema));
        require(types.contains(JsonTypes::of(value)), || {
            format!("expected {types}, found {}", excerpt(value))
        })?;
        if !schema.is_object() {
            return Ok(());
        }
        if keywords::has_dynamic_reference(schema) {
            return Err(ValidationError::Unsupported("a dynamic reference".to_owned()));
        }
        let is_equal = |allowed: &Value| keywords::is_equal(allowed, value);
        let is_listed = keywords::allowed_values(schema).is_none_or(|allowed| allowed.iter().any(is_equal));
        require(is_listed, || {
            format!("{} is not one of the allowed values", excerpt(value))
        })?;
        self.combinations(schema, value, depth)?;
        self.unevaluated(schema, value, depth)?;
        match value {
            Value::Number(_) => {
                for bound in [NumberBound::Minimum, NumberBound::Maximum] {
                    let is_within = bound.tightness(value, false) >= Some(bound.of(schema));
                    require(is_within, || format!("{value} is beyond the {}", bound.keyword()))?;
                }
                let factor = &schema["multipleOf"];
                let is_multiple = !factor.is_number() || keywords::is_multiple(value, factor);
                require(is_multiple, || format!("{value} is not a multiple of {factor}"))
            }
            Value::String(text) => {
                count(schema, "Length", text.chars().count())?;
                let Some(pattern) = schema["pattern"].as_str() else {
                    return Ok(());
                };
                require(self.is_match(pattern, text)?, || {
                    format!("{} does not match {pattern:?}", excerpt(value))
                })
            }
            Value::Array(array) => self.array(schema, array, depth),
            Value::Object(object) => self.object(schema, value, object, depth),
            Value::Null | Value::Bool(_) => Ok(()),
        }
    }

    fn is_match(&mut self, pattern: &'a str, text: &str) -> ValidationResult<bool> {
        let is_match = self.patterns.is_match(pattern, text, &mut self.budget)?;
        is_match.ok_or_else(|| ValidationError::Unsupported(format!("the pattern {pattern:?}")))
    }

    /// What `root`, and those of its subschemas that `value` matches, evaluate.
    fn evaluated(
        &mut self,
        root: &'a Value,
        keyword: &str,
        value: &Value,
        depth: usize,
    ) -> ValidationResult<Vec<Evaluated<'a>>> {
        let (mut found, mut pending) = (Vec::new(), vec![root]);
        while let Some(schema) = pending.pop() {
            self.budget.spend(1 + keywords::weight(schema))?;
            found.extend(evaluated::own(schema, keyword, !std::ptr::eq(schema, root)));
            pending.extend(items(&schema["allOf"]).iter().chain(self.schema.target(schema)));
            pending.extend(
                keywords::dependencies(schema)
                    .filter_map(|(name, dependent)| value.get(name).map(|_| dependent)),
            );
            for branch in items(&schema["anyOf"]).iter().chain(items(&schema["oneOf"])) {
                pending.extend(self.matches(branch, value, depth)?.then_some(branch));
            }
            match schema.get("if") {
                Some(condition) if self.matches(condition, value, depth)? => {
                    pending.extend([condition, subschema(schema, "then")]);
                }
                Some(_) => pending.extend(schema.get("else")),
                None => {}
            }
        }
        Ok(found)
    }

    fn unevaluated(&mut self, schema: &'a Value, value: &Value, depth: usize) -> ValidationResult {
        let keyword = if value.is_array() {
            UNEVALUATED_ITEMS
        } else {
            UNEVALUATED_PROPERTIES
        };
        let Some(rest) = schema.get(keyword) else {
            return Ok(());
        };
        let evaluated = self.evaluated(schema, keyword, value, depth)?;
        let parts = members(value).chain(items(value).iter().map(|item| ("", item)));
        'parts: for (index, (name, part)) in parts.enumerate() {
            self.budget.spend(evaluated.len() / 16)?;
            for known in &evaluated {
                let is_evaluated = match *known {
                    Evaluated::Property(listed) => listed == name,
                    Evaluated::Pattern(pattern) => self.is_match(pattern, name)?,
                    Evaluated::Item(position) => position == index,
                    Evaluated::Matching(wanted) => self.matches(wanted, part, depth)?,
                    Evaluated::All => true,
                };
                if is_evaluated {
                    continue 'parts;
                }
            }
            let place = if value.is_array() {
                format!("item {index}")
            } else {
                format!("property {name:?}")
            };
            within(place, self.check(rest, part, depth))?;
        }
        Ok(())
    }

    fn combinations(&mut self, schema: &'a Value, value: &Value, depth: usize) -> ValidationResult {
        for part in items(&schema["allOf"]).iter().chain(self.schema.target(schema)) {
            self.check(part, value, depth)?;
        }
        for keyword in ["anyOf", "oneOf"]
            .into_iter()
            .filter(|keyword| schema[keyword].is_array())
        {
            let mut matching = 0;
            for branch in items(&schema[keyword]) {
                matching += usize::from(self.matches(branch, value, depth)?);
            }
            let is_met = matching == 1 || (matching > 1 && keyword == "anyOf");
            require(is_met, || {
                format!("{} matches {matching} branches of {keyword}", excerpt(value))
            })?;
        }
        if let Some(excluded) = schema.get("not") {
            require(!self.matches(excluded, value, depth)?, || {
                format!("\"not\" excludes {}", excerpt(value))
            })?;
        }
        if let Some(condition) = schema.get("if") {
            let branch = if self.matches(condition, value, depth)? {
                "then"
            } else {
                "else"
            };
            self.check(subschema(schema, branch), value, depth)?;
        }
        Ok(())
    }

    fn array(&mut self, schema: &'a Value, array: &[Value], depth: usize) -> ValidationResult {
        count(schema, "Items", array.len())?;
        let (first, rest) = keywords::item_schemas(schema);
        for (index, item) in array.iter().enumerate() {
            within(
                format_args!("item {index}"),
                self.check(first.get(index).unwrap_or(rest), item, depth),
            )?;
        }
        if schema["uniqueItems"] == true {
            let distinct: HashSet<String> = array.iter().map(Value::to_string).collect();
            require(distinct.len() == array.len(), || {
                "the items are not unique".to_owned()
            })?;
        }
        if let Some(wanted) = schema.get("contains") {
            let mut matching = 0;
            for item in array {
                matching += usize::from(self.matches(wanted, item, depth)?);
            }
            require(matching > 0 || schema["minContains"] == 0, || {
                "no item matches \"contains\"".to_owned()
            })?;
            count(schema, "Contains", matching)?;
        }
        Ok(())
    }

    fn object(
        &mut self,
        schema: &'a Value,
        value: &Value,
        object: &Map<String, Value>,
        depth: usize,
    ) -> ValidationResult {
        count(schema, "Properties", object.len())?;
        let dependencies = keywords::dependencies(schema).filter(|(name, _)| object.contains_key(*name));
        for required in dependencies
            .map(|(_, required)| required)
            .chain(schema.get("required"))
        {
            for name in items(required).iter().filter_map(Value::as_str) {
                require(object.contains_key(name), || {
                    format!("the property {name:?} is missing")
                })?;
            }
            self.check(required, value, depth)?;
        }
        for (name, member) in object {
            let mut applying: Vec<&Value> = schema["properties"].get(name).into_iter().collect();
            for (pattern, subschema) in members(&schema["patternProperties"]) {
                applying.extend(self.is_match(pattern, name)?.then_some(subschema));
            }
            if applying.is_empty() {
                require(schema["additionalProperties"] != false, || {
                    format!("the property {name:?} is not allowed")
                })?;
                applying.push(subschema(schema, "additionalProperties"));
            }
            if let Some(names) = schema.get("propertyNames") {
                within(
                    "a property's name",
                    self.check(names, &name.as_str().into(), depth),
                )?;
            }
            for subschema in applying {
                within(
                    format_args!("property {name:?}"),
                    self.check(subschema, member, depth),
                )?;
            }
        }
        Ok(())
    }
}
