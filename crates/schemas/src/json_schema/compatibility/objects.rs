//! Compares the properties of two object schemas.

use std::collections::HashSet;

use serde_json::Value;

use super::{CheckResult, JsonSchemaComparison, Subschema, child_path};
use crate::compatibility::{Incompatibilities, TooComplexError};
use crate::json_schema::keywords::{self, ANYTHING, items, members};

impl<'a> JsonSchemaComparison<'a, '_> {
    /// The schemas that apply to a property: those that certainly do, and those that may, because a pattern is unsupported.
    fn applying(
        &mut self,
        schema: Subschema<'a>,
        name: &str,
    ) -> Result<[Vec<Subschema<'a>>; 2], TooComplexError> {
        let (mut certain, mut possible) = (Vec::new(), Vec::new());
        certain.extend(
            schema.value["properties"]
                .get(name)
                .map(|value| schema.with(value)),
        );
        for (pattern, value) in members(&schema.value["patternProperties"]) {
            // A short pattern can have thousands of states, all of which each byte may visit.
            self.budget.spend(32 * name.len())?;
            match self.patterns.is_match(pattern, name, self.budget)? {
                Some(true) => certain.push(schema.with(value)),
                Some(false) => {}
                None => possible.push(schema.with(value)),
            }
        }
        if certain.is_empty() {
            possible.push(schema.additional_properties());
        }
        Ok([certain, possible])
    }

    /// Whether `reader` accepts each value that the object `writer` allows for a property.
    fn accepts_property(
        &mut self,
        reader: Subschema<'a>,
        writer: Subschema<'a>,
        name: &str,
        path: &str,
    ) -> Result<bool, TooComplexError> {
        let [certain, possible] = self.applying(writer, name)?;
        let mut accepts_all = certain.is_empty();
        for written in certain {
            if self.schemas(reader, written, path)?.is_empty() {
                return Ok(true);
            }
        }
        for written in possible {
            accepts_all = accepts_all && self.schemas(reader, written, path)?.is_empty();
        }
        Ok(accepts_all)
    }

    /// Compares a pattern that only the reader has with the writer's properties and patterns that it may cover.
    fn added_pattern(
        &mut self,
        pattern: &'a str,
        reader: Subschema<'a>,
        writer: Subschema<'a>,
        path: &str,
    ) -> CheckResult {
        let mut found = Incompatibilities::default();
        for (name, property) in members(&writer.value["properties"]) {
            self.budget.spend(32 * name.len())?;
            if self.patterns.is_match(pattern, name, self.budget)? != Some(false) {
                found.extend(self.schemas(reader, writer.with(property), path)?);
            }
        }
        let own = literal_prefix(pattern);
        for (other, property) in members(&writer.value["patternProperties"]) {
            self.budget.spend(1 + other.len() / 16)?;
            let other = literal_prefix(other);
            if own.starts_with(other) || other.starts_with(own) {
                found.extend(self.schemas(reader, writer.with(property), path)?);
            }
        }
        Ok(found)
    }

    pub(super) fn properties(
        &mut self,
        reader: Subschema<'a>,
        writer: Subschema<'a>,
        path: &str,
    ) -> CheckResult {
        let mut found = Incompatibilities::default();
        let (read, written) = (&reader.value["properties"], &writer.value["properties"]);
        for (name, property) in members(read) {
            let (path, property) = (child_path(path, "properties", name), reader.with(property));
            if let Some(written) = written.get(name) {
                found.extend(self.schemas(property, writer.with(written), &path)?);
            } else if !self.accepts_property(property, writer, name, &path)? {
                let detail = "the writer does not list this property, and allows other values for it; only an object with \
                    \"additionalProperties\": false can gain properties";
                found.add("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", path, detail);
            }
        }
        for (name, _) in members(written).filter(|(name, _)| read.get(name).is_none()) {
            let path = child_path(path, "properties", name);
            for read in self.applying(reader, name)?.concat() {
                if !self.accepts_property(read, writer, name, &path)? {
                    let detail = "the reader neither lists this property nor accepts it as an additional one";
                    found.add("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", &path, detail);
                }
            }
        }
        found.extend(self.unlisted_properties(reader, writer, path)?);
        Ok(found)
    }

    fn unlisted_properties(
        &mut self,
        reader: Subschema<'a>,
        writer: Subschema<'a>,
        path: &str,
    ) -> CheckResult {
        let mut found = Incompatibilities::default();
        let (read, written) = (
            &reader.value["patternProperties"],
            &writer.value["patternProperties"],
        );
        let (read_rest, written_rest) = (reader.additional_properties(), writer.additional_properties());
        for (pattern, _) in
            members(read).chain(members(written).filter(|(pattern, _)| read.get(pattern).is_none()))
        {
            let read = read.get(pattern).map_or(read_rest, |value| reader.with(value));
            let path = child_path(path, "patternProperties", pattern);
            if written.get(pattern).is_none() {
                found.extend(self.added_pattern(pattern, read, writer, &path)?);
            }
            let written = written
                .get(pattern)
                .map_or(written_rest, |value| writer.with(value));
            found.extend(self.schemas(read, written, &path)?);
        }
        let path = format!("{path:.300}/additionalProperties");
        let errors = self.schemas(read_rest, written_rest, &path)?;
        if *read_rest.value == false && !errors.is_empty() {
            found.add(
                "ADDITIONAL_PROPERTIES_REMOVED",
                path,
                "only the writer allows properties that it does not list",
            );
        } else {
            found.extend(errors);
        }
        Ok(found)
    }

    /// Compares the properties that must be present.
    pub(super) fn presence(
        &mut self,
        reader: Subschema<'a>,
        writer: Subschema<'a>,
        path: &str,
    ) -> CheckResult {
        let mut found = Incompatibilities::default();
        let names = |list: &'a Value| items(list).iter().filter_map(Value::as_str);
        let (read, written) = (&reader.value["required"], &writer.value["required"]);
        self.budget.spend(items(read).len() + items(written).len())?;
        let always: HashSet<&str> = names(written).collect();
        for name in names(read).filter(|name| !always.contains(name)) {
            if !self.applies_defaults || reader.value["properties"][name].get("default").is_none() {
                let detail =
                    "the writer may omit this property, and the reader requires it without a default";
                found.add(
                    "REQUIRED_ATTRIBUTE_ADDED",
                    child_path(path, "properties", name),
                    detail,
                );
            }
        }
        for (name, required) in keywords::dependencies(reader.value) {
            let path = child_path(path, "dependencies", name);
            let given = ["dependencies", "dependentRequired", "dependentSchemas"].into_iter();
            let mut given = given.filter_map(|keyword| writer.value[keyword].get(name));
            let given = given
                .find(|given| given.is_array() == required.is_array())
                .unwrap_or(&ANYTHING);
            self.budget
                .spend(1 + items(required).len() + items(given).len())?;
            if !required.is_array() {
                found.extend(self.schemas(reader.with(required), writer.with(given), &path)?);
            }
            let given: HashSet<&str> = names(given).collect();
            for other in names(required).filter(|other| !given.contains(other) && !always.contains(other)) {
                found.add(
                    "DEPENDENCY_ARRAY_EXTENDED",
                    &path,
                    format_args!("only the reader requires {other:?} with it"),
                );
            }
        }
        Ok(found)
    }
}

/// A text with which every match of a pattern starts. It may be empty.
pub(super) fn literal_prefix(pattern: &str) -> &str {
    let anchored = pattern
        .strip_prefix('^')
        .filter(|rest| !rest.contains('|'))
        .unwrap_or_default();
    let rest = anchored.trim_start_matches(|next: char| next.is_ascii_alphanumeric() || "_-".contains(next));
    let is_last_optional = rest.starts_with(['?', '*', '{']);
    &anchored[..(anchored.len() - rest.len()).saturating_sub(is_last_optional.into())]
}
