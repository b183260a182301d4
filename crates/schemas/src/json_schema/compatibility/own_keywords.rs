//! Compares the keywords of two subschemas, apart from `$ref`, `allOf`, `anyOf` and `oneOf`.

use std::collections::HashSet;

use serde_json::Value;

use super::{CheckResult, JsonSchemaComparison, Subschema, child_path, single};
use crate::compatibility::{Incompatibilities, TooComplexError};
use crate::json::excerpt;
use crate::json_schema::evaluated::{UNEVALUATED_ITEMS, UNEVALUATED_PROPERTIES};
use crate::json_schema::keywords::{self, JsonTypes, NumberBound};

impl<'a> JsonSchemaComparison<'a, '_> {
    pub(super) fn keywords(
        &mut self,
        reader: Subschema<'a>,
        writer: Subschema<'a>,
        types: JsonTypes,
        path: &str,
    ) -> CheckResult {
        let (read, written) = (reader.value, writer.value);
        let (mut found, accepted) = (Incompatibilities::default(), JsonTypes::declared(read));
        if types.is_empty() {
            return Ok(found);
        }
        if !accepted.contains(types) {
            let rule = if accepted.overlaps(types) {
                "TYPE_NARROWED"
            } else {
                "TYPE_CHANGED"
            };
            return Ok(single(
                rule,
                path,
                format_args!("the reader accepts {accepted}, and the writer allows {types}"),
            ));
        }
        if self.is_strict
            && types.overlaps(JsonTypes::INTEGER)
            && reader.owner.rejects_zero_fraction(read)
            && !writer.owner.rejects_zero_fraction(written)
        {
            found.add("INTEGER_NARROWED", path, "the writer allows numbers such as 1.0, which are no integers in the reader's draft 4; use a later draft");
        }
        self.listed_values(read, written, types, path, &mut found)?;
        bounds(read, written, types, path, &mut found);
        if types.overlaps(JsonTypes::ARRAY) {
            found.extend(self.arrays(reader, writer, path)?);
        }
        if types.overlaps(JsonTypes::OBJECT) {
            found.extend(self.properties(reader, writer, path)?);
            found.extend(self.presence(reader, writer, path)?);
        }
        found.extend(self.applicators(reader, writer, path)?);
        Ok(found)
    }

    /// Compares the keywords whose subschemas apply under a condition.
    fn applicators(&mut self, reader: Subschema<'a>, writer: Subschema<'a>, path: &str) -> CheckResult {
        let (read, written, mut found) = (reader.value, writer.value, Incompatibilities::default());
        if self.is_strict && keywords::has_dynamic_reference(read) {
            found.add(
                "DYNAMIC_REFERENCE",
                path,
                "its target cannot be compared; use $ref, or set the level to NONE",
            );
        }
        if self.is_strict && reader.owner.has_unknown_target(read) && read["$ref"] != written["$ref"] {
            found.add(
                "UNKNOWN_REFERENCE",
                path,
                format_args!(
                    "only the reader refers to {}; register that schema, and add a reference to it",
                    excerpt(&read["$ref"])
                ),
            );
        }
        for keyword in [UNEVALUATED_ITEMS, UNEVALUATED_PROPERTIES] {
            // Without subschemas, `properties` has treated the keyword as `additionalProperties`.
            let is_compared = [reader, writer].iter().all(|schema| {
                std::ptr::eq(schema.additional_properties().value, schema.child(keyword).value)
            });
            if self.is_strict
                && *reader.child(keyword).value != true
                && !is_compared
                && !reader
                    .owner
                    .evaluates_as_much(read, writer.owner, written, keyword, self.budget)?
            {
                found.add(
                    "UNEVALUATED_EXTENDED",
                    path,
                    format_args!("the reader's {keyword} applies to something that the writer describes"),
                );
            }
        }
        if read.get("not").is_some() {
            // The roles are reversed: the writer must exclude everything that the reader excludes.
            if written.get("not").is_none()
                || !self
                    .conditions(writer.child("not"), reader.child("not"), path)?
                    .is_empty()
            {
                found.add(
                    "NOT_TYPE_EXTENDED",
                    path,
                    "the reader's \"not\" excludes values that the writer allows",
                );
            }
        }
        for keyword in [
            "if",
            "then",
            "else",
            "contains",
            "propertyNames",
            "unevaluatedItems",
            "unevaluatedProperties",
        ] {
            if read.get(keyword).is_some() {
                let path = format!("{path:.300}/{keyword}");
                let compare = if matches!(keyword, "if" | "contains") {
                    Self::conditions
                } else {
                    Self::schemas
                };
                found.extend(compare(
                    self,
                    reader.child(keyword),
                    writer.child(keyword),
                    &path,
                )?);
                if keyword == "if" || (keyword == "contains" && read.get("maxContains").is_some()) {
                    found.extend(self.conditions(writer.child(keyword), reader.child(keyword), &path)?);
                }
                if keyword == "contains" && written.get(keyword).is_none() {
                    found.add("CONTAINS_ADDED", path, "only the reader requires a matching item");
                }
            }
        }
        Ok(found)
    }

    fn listed_values(
        &mut self,
        reader: &Value,
        writer: &Value,
        types: JsonTypes,
        path: &str,
        found: &mut Incompatibilities,
    ) -> Result<(), TooComplexError> {
        let Some(accepted) = keywords::allowed_values(reader) else {
            return Ok(());
        };
        let Some(written) = keywords::allowed_values(writer) else {
            found.add(
                "ENUM_ARRAY_NARROWED",
                path,
                "only the reader restricts the values to a list",
            );
            return Ok(());
        };
        let written = written
            .iter()
            .filter(|value| types.overlaps(JsonTypes::of(value)));
        let mut texts = HashSet::new();
        for value in accepted {
            let text = value.to_string();
            self.budget.spend(1 + text.len() / 16)?;
            texts.insert(text);
        }
        for value in written {
            let text = value.to_string();
            self.budget.spend(1 + text.len() / 16)?;
            if !texts.contains(&text) {
                found.add(
                    "ENUM_ARRAY_NARROWED",
                    path,
                    format_args!("the reader lacks the value {}", excerpt(value)),
                );
            }
        }
        Ok(())
    }

    fn arrays(&mut self, reader: Subschema<'a>, writer: Subschema<'a>, path: &str) -> CheckResult {
        let (read, read_rest) = keywords::item_schemas(reader.value);
        let (written, written_rest) = keywords::item_schemas(writer.value);
        let mut found = Incompatibilities::default();
        for index in 0..read.len().max(written.len()) {
            let (read, written) = (
                read.get(index).unwrap_or(read_rest),
                written.get(index).unwrap_or(written_rest),
            );
            let path = child_path(path, "items", &index.to_string());
            found.extend(self.schemas(reader.with(read), writer.with(written), &path)?);
        }
        found.extend(self.schemas(
            reader.with(read_rest),
            writer.with(written_rest),
            &format!("{path:.300}/items"),
        )?);
        Ok(found)
    }
}

/// Compares the keywords that need no subschema.
fn bounds(reader: &Value, writer: &Value, types: JsonTypes, path: &str, found: &mut Incompatibilities) {
    let mut add = |rule, keyword: &str| {
        let [read, written] =
            [reader, writer].map(|schema| schema.get(keyword).map_or_else(|| "none".to_owned(), excerpt));
        found.add(
            rule,
            path,
            format_args!("{keyword} is {read} in the reader, and {written} in the writer"),
        );
    };
    for (applies_to, keyword, rule) in [
        (JsonTypes::STRING, "minLength", "MIN_LENGTH_INCREASED"),
        (JsonTypes::STRING, "maxLength", "MAX_LENGTH_DECREASED"),
        (JsonTypes::ARRAY, "minItems", "MIN_ITEMS_INCREASED"),
        (JsonTypes::ARRAY, "maxItems", "MAX_ITEMS_DECREASED"),
        (JsonTypes::ARRAY, "minContains", "MIN_CONTAINS_INCREASED"),
        (JsonTypes::ARRAY, "maxContains", "MAX_CONTAINS_DECREASED"),
        (JsonTypes::OBJECT, "minProperties", "MIN_PROPERTIES_INCREASED"),
        (JsonTypes::OBJECT, "maxProperties", "MAX_PROPERTIES_DECREASED"),
    ] {
        let is_minimum = keyword.starts_with("min");
        let missing = match keyword {
            "minContains" if reader.get("contains").is_some() => 1.0,
            _ if is_minimum => 0.0,
            _ => f64::INFINITY,
        };
        let [read, written] = [reader, writer].map(|schema| schema[keyword].as_f64().unwrap_or(missing));
        if types.overlaps(applies_to)
            && if is_minimum {
                read > written
            } else {
                read < written
            }
        {
            add(rule, keyword);
        }
    }
    if types.overlaps(JsonTypes::STRING)
        && reader["pattern"].is_string()
        && reader["pattern"] != writer["pattern"]
    {
        add("PATTERN_CHANGED", "pattern");
    }
    if types.overlaps(JsonTypes::ARRAY) && reader["uniqueItems"] == true && writer["uniqueItems"] != true {
        add("UNIQUE_ITEMS_ADDED", "uniqueItems");
    }
    if !types.overlaps(JsonTypes::NUMBER) {
        return;
    }
    for (bound, rule, exclusive) in [
        (NumberBound::Minimum, "MINIMUM_INCREASED", "exclusiveMinimum"),
        (NumberBound::Maximum, "MAXIMUM_DECREASED", "exclusiveMaximum"),
    ] {
        let limit @ (.., is_exclusive) = bound.of(reader);
        if limit > bound.of(writer) {
            add(rule, if is_exclusive { exclusive } else { bound.keyword() });
        }
    }
    if let Some(factor) = reader.get("multipleOf").filter(|factor| factor.is_number()) {
        let one = Value::from(1);
        let step = writer.get("multipleOf").or_else(|| {
            JsonTypes::INTEGER
                .contains(types.intersection(JsonTypes::NUMBER))
                .then_some(&one)
        });
        if !step.is_some_and(|step| keywords::is_multiple(step, factor)) {
            add("MULTIPLE_OF_CHANGED", "multipleOf");
        }
    }
}
