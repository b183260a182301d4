//! Proves that no value of the writer matches two branches of a reader's `oneOf`, which would make it invalid.

use std::collections::HashMap;

use serde_json::Value;

use super::objects::literal_prefix;
use super::{CheckResult, Constraint, JsonSchemaComparison, Subschema, single};
use crate::compatibility::{Incompatibilities, TooComplexError};
use crate::json_schema::address;
use crate::json_schema::keywords::{self, JsonTypes, NumberBound, items, members};

/// How many properties and choices deep a contradiction is searched for.
const PROOF_DEPTH: usize = 5;

/// The positions of the branches of a writer's `oneOf` that include a reader's branch, by the addresses of both.
type IncludingBranches = HashMap<(usize, usize), Vec<usize>>;

impl<'a> JsonSchemaComparison<'a, '_> {
    pub(super) fn one_branch_at_most(
        &mut self,
        reader: Subschema<'a>,
        writer: &[Constraint<'a>],
        path: &str,
    ) -> CheckResult {
        let branches = items(&reader.value["oneOf"]);
        let constraints = branches
            .iter()
            .map(|branch| self.constraints(reader.with(branch)));
        let constraints = constraints.collect::<Result<Vec<_>, _>>()?;
        let mut including = IncludingBranches::new();
        for second in 0..branches.len() {
            for first in 0..second {
                let both = [&constraints[first][..], &constraints[second]].concat();
                let pair = [first, second].map(|position| reader.with(&branches[position]));
                if !(self.contradict(&both, 1)?
                    || self.writer_separates(pair, writer, &mut including, path)?
                    || self.contradict(&[&both[..], writer].concat(), PROOF_DEPTH)?)
                {
                    let detail = format_args!(
                        "a value of the writer may match both branch {first} and branch {second} of the reader's oneOf; use anyOf, \
                         or give the branches different types or a required property with different constants"
                    );
                    return Ok(single("ONE_OF_BRANCHES_OVERLAP", path, detail));
                }
            }
        }
        Ok(Incompatibilities::default())
    }

    /// Whether a value that matches both of the reader's branches would also match two branches of a writer's `oneOf`.
    fn writer_separates(
        &mut self,
        pair: [Subschema<'a>; 2],
        writer: &[Constraint<'a>],
        including: &mut IncludingBranches,
        path: &str,
    ) -> Result<bool, TooComplexError> {
        for &given in writer {
            let Constraint::Choice(written, "oneOf") = given else {
                continue;
            };
            let mut positions = [Vec::new(), Vec::new()];
            for (read, positions) in pair.into_iter().zip(&mut positions) {
                let key = (address(written.value), address(read.value));
                if let Some(known) = including.get(&key) {
                    positions.clone_from(known);
                    continue;
                }
                // These comparisons can recurse, and their stack frames are large.
                self.depth += 2;
                for (position, branch) in items(&written.value["oneOf"]).iter().enumerate() {
                    if positions.len() < 2 && self.conditions(written.with(branch), read, path)?.is_empty() {
                        positions.push(position);
                    }
                }
                self.depth -= 2;
                including.insert(key, positions.clone());
            }
            let [first, second] = positions;
            if first.iter().any(|one| second.iter().any(|other| one != other)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether it is certain that no value meets all of the constraints.
    fn contradict(&mut self, all: &[Constraint<'a>], depth: usize) -> Result<bool, TooComplexError> {
        let (mut schemas, mut types, mut choice) = (Vec::new(), JsonTypes::ALL, None);
        self.budget.spend(all.len())?;
        for (position, &constraint) in all.iter().enumerate() {
            match constraint {
                Constraint::Keywords(schema, possible) => {
                    schemas.push(schema);
                    types = types.intersection(possible);
                }
                Constraint::Choice(schema, keyword) => {
                    choice.get_or_insert((position, schema, keyword));
                }
            }
        }
        let mut remaining = types
            .split()
            .map(|(_, one)| one)
            .filter(|&one| !bounds_contradict(&schemas, one));
        // Objects come last, so they are first only if no other type remains.
        let Some(first) = remaining.next() else {
            return Ok(true);
        };
        if self.lists_contradict(&schemas)? {
            return Ok(true);
        }
        let Some(depth) = depth.checked_sub(1) else {
            return Ok(false);
        };
        if first == JsonTypes::OBJECT && self.properties_contradict(&schemas, depth)? {
            return Ok(true);
        }
        let Some((position, schema, keyword)) = choice else {
            return Ok(false);
        };
        for branch in items(&schema.value[keyword]) {
            let chosen = self.constraints(schema.with(branch))?;
            if !self.contradict(&[&all[..position], &all[position + 1..], &chosen].concat(), depth)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the schemas' `const` and `enum` have no value in common.
    fn lists_contradict(&mut self, schemas: &[Subschema<'a>]) -> Result<bool, TooComplexError> {
        let mut lists = schemas
            .iter()
            .filter_map(|schema| keywords::allowed_values(schema.value));
        let Some(first) = lists.next() else {
            return Ok(false);
        };
        let mut common: Vec<&Value> = first.iter().collect();
        for list in lists {
            self.budget.spend(common.len() * list.len() / 16)?;
            // Objects and arrays may be large, so they are assumed to be common.
            common.retain(|value| {
                value.is_object()
                    || value.is_array()
                    || list.iter().any(|other| keywords::is_equal(value, other))
            });
        }
        Ok(common.is_empty())
    }

    /// Whether one of the schemas requires a property for which they allow no common value.
    fn properties_contradict(
        &mut self,
        schemas: &[Subschema<'a>],
        depth: usize,
    ) -> Result<bool, TooComplexError> {
        let required = schemas.iter().flat_map(|schema| items(&schema.value["required"]));
        for name in required.filter_map(Value::as_str) {
            let mut all = Vec::new();
            for schema in schemas {
                let has_patterns = members(&schema.value["patternProperties"]).next().is_some();
                let additional = schema.value.get("additionalProperties").filter(|_| !has_patterns);
                if let Some(property) = schema.value["properties"].get(name).or(additional) {
                    all.extend(self.constraints(schema.with(property))?);
                }
            }
            if self.contradict(&all, depth)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Whether the schemas' bounds and patterns leave no value of one type.
fn bounds_contradict(schemas: &[Subschema<'_>], one_type: JsonTypes) -> bool {
    let any_pair = |excludes: &dyn Fn(&Value, &Value) -> bool| {
        schemas
            .iter()
            .any(|one| schemas.iter().any(|other| excludes(one.value, other.value)))
    };
    let counts = |least: &str, most: &str| {
        any_pair(&|one, other| other[most].is_number() && one[least].as_f64() > other[most].as_f64())
    };
    match one_type {
        JsonTypes::INTEGER | JsonTypes::NUMBER => any_pair(&|one, other| {
            let (least, negated_most) = (NumberBound::Minimum.of(one), NumberBound::Maximum.of(other));
            (least.0, least.1, least.2 || negated_most.2) > (-negated_most.0, -negated_most.1, false)
        }),
        JsonTypes::STRING => {
            counts("minLength", "maxLength")
                || any_pair(&|one, other| {
                    let [one, other] = [one, other]
                        .map(|schema| literal_prefix(schema["pattern"].as_str().unwrap_or_default()));
                    !one.starts_with(other) && !other.starts_with(one)
                })
        }
        JsonTypes::ARRAY => counts("minItems", "maxItems"),
        JsonTypes::OBJECT => counts("minProperties", "maxProperties"),
        _ => false,
    }
}
