//! Finds the properties and items that `unevaluatedProperties` and `unevaluatedItems` do not apply to.

use std::collections::HashSet;

use serde_json::Value;

use super::keywords::{self, items, members};
use super::{JsonSchema, address};
use crate::compatibility::{StepBudget, TooComplexError};

pub(super) const UNEVALUATED_ITEMS: &str = "unevaluatedItems";
pub(super) const UNEVALUATED_PROPERTIES: &str = "unevaluatedProperties";

/// Some of a value's properties or items.
#[derive(PartialEq, Eq, Hash)]
enum Evaluated<'a> {
    Property(&'a str),
    Pattern(&'a str),
    Item(usize),
    /// The items that match a `contains`.
    Matching(&'a Value),
    All,
}

/// What a schema's own keywords evaluate. `keyword` itself counts only in a nested schema.
fn own<'a>(schema: &'a Value, keyword: &str, is_nested: bool) -> Vec<Evaluated<'a>> {
    let mut found = Vec::new();
    let rest = if keyword == UNEVALUATED_ITEMS {
        found.extend((0..keywords::item_schemas(schema).0.len()).map(Evaluated::Item));
        found.extend(schema.get("contains").map(Evaluated::Matching));
        if schema["items"].is_array() {
            "additionalItems"
        } else {
            "items"
        }
    } else {
        found.extend(members(&schema["properties"]).map(|(name, _)| Evaluated::Property(name)));
        found.extend(members(&schema["patternProperties"]).map(|(pattern, _)| Evaluated::Pattern(pattern)));
        "additionalProperties"
    };
    let allows = |keyword| schema.get(keyword).is_some_and(|rest| *rest != false);
    found.extend((allows(rest) || (is_nested && allows(keyword))).then_some(Evaluated::All));
    found
}

/// The subschemas that apply to the same value under some condition, with their paths.
fn conditional(schema: &Value) -> impl Iterator<Item = (String, &Value)> {
    let starts = ["/anyOf", "/oneOf", "/if", "/then", "/else", "/dependen"];
    keywords::subschemas(schema)
        .into_iter()
        .filter(move |(path, _)| starts.iter().any(|start| path.starts_with(start)))
}

impl JsonSchema {
    /// What `root` always evaluates, or what it may evaluate `with_conditional` subschemas.
    fn evaluated<'a>(
        &'a self,
        root: &'a Value,
        keyword: &str,
        with_conditional: bool,
        budget: &mut StepBudget,
    ) -> Result<HashSet<Evaluated<'a>>, TooComplexError> {
        let (mut found, mut seen, mut pending) = (HashSet::new(), HashSet::new(), vec![root]);
        while let Some(schema) = pending.pop() {
            if seen.insert(address(schema)) {
                budget.spend(1 + keywords::weight(schema))?;
                found.extend(own(schema, keyword, seen.len() > 1));
                pending.extend(items(&schema["allOf"]).iter().chain(self.target(schema)));
                if with_conditional {
                    pending.extend(conditional(schema).map(|(_, branch)| branch));
                }
            }
        }
        Ok(found)
    }

    /// Whether this schema's `read` evaluates everything that the writer's `written` does.
    pub(super) fn evaluates_as_much(
        &self,
        read: &Value,
        writer: &Self,
        written: &Value,
        keyword: &str,
        budget: &mut StepBudget,
    ) -> Result<bool, TooComplexError> {
        let certain = self.evaluated(read, keyword, false, budget)?;
        if certain.contains(&Evaluated::All)
            || writer
                .evaluated(written, keyword, true, budget)?
                .is_subset(&certain)
        {
            return Ok(true);
        }
        // Unchanged subschemas evaluate the same parts of each value.
        let [(paths, left), (written_paths, right)]: [(Vec<_>, Vec<_>); 2] =
            [(self, read), (writer, written)].map(|(owner, schema)| {
                let parts = items(&schema["allOf"]).iter().chain(owner.target(schema));
                parts
                    .map(|part| (String::new(), part))
                    .chain(conditional(schema))
                    .unzip()
            });
        Ok(paths == written_paths
            && own(written, keyword, false)
                .iter()
                .all(|part| certain.contains(part))
            && self.has_same_constraints(writer, left.into_iter().zip(right).collect(), budget)?)
    }
}
