//! Checks that a reader's JSON schema accepts the values that a writer's schema allows.
//!
//! A schema is treated as a conjunction of constraints: its own keywords, each `anyOf` or `oneOf`, and the constraints of its
//! `allOf` and `$ref`. Every constraint of the reader must follow from one constraint of the writer. The check is structural,
//! so it can reject a safe change. As in Confluent's registry, a newly required property with a default is accepted.

mod objects;
mod one_of;
mod own_keywords;

use std::collections::{HashMap, HashSet};

use serde_json::Value;

use super::keywords::{self, ANYTHING, JsonTypes, items, members, subschema};
use super::{JsonSchema, PatternCache, address};
use crate::compatibility::{Incompatibilities, StepBudget, TooComplexError};
use crate::limits::COMPARISON_DEPTH;

type CheckResult = Result<Incompatibilities, TooComplexError>;

/// The addresses of a reader's and a writer's subschema, the types if only their own keywords are compared, and whether
/// defaults apply.
type Pair = (usize, usize, Option<JsonTypes>, bool);

/// A subschema, with the schema that resolves its `$ref`.
#[derive(Clone, Copy)]
struct Subschema<'a> {
    owner: &'a JsonSchema,
    value: &'a Value,
}

impl<'a> Subschema<'a> {
    fn with(self, value: &'a Value) -> Self {
        Self { value, ..self }
    }

    /// The schema of the properties that are neither listed nor matched by a pattern.
    fn additional_properties(self) -> Self {
        let evaluating = [
            "additionalProperties",
            "allOf",
            "anyOf",
            "oneOf",
            "$ref",
            "if",
            "dependentSchemas",
        ];
        let is_plain = evaluating.iter().all(|keyword| self.value.get(keyword).is_none());
        self.child(if is_plain {
            "unevaluatedProperties"
        } else {
            "additionalProperties"
        })
    }

    fn child(self, keyword: &str) -> Self {
        // Without a condition, these two have no effect.
        if ["then", "else"].contains(&keyword) && self.value.get("if").is_none() {
            return self.with(&ANYTHING);
        }
        self.with(subschema(self.value, keyword))
    }
}

#[derive(Clone, Copy)]
enum Constraint<'a> {
    /// The schema's own keywords, for values of these types.
    Keywords(Subschema<'a>, JsonTypes),
    /// The schema's `anyOf` or `oneOf`.
    Choice(Subschema<'a>, &'static str),
}

struct JsonSchemaComparison<'a, 'b> {
    budget: &'b mut StepBudget,
    patterns: PatternCache<'a>,
    results: HashMap<Pair, Incompatibilities>,
    /// The pairs that are being compared, and whether a recursive schema has assumed them to be compatible.
    in_progress: HashMap<Pair, bool>,
    /// The compatible pairs in `results`, oldest first.
    compatible: Vec<Pair>,
    depth: usize,
    /// Whether a default stands in for a required property.
    applies_defaults: bool,
    /// Whether the rules apply that Confluent's registry and earlier releases lack.
    is_strict: bool,
}

impl JsonSchema {
    /// Some validators apply every keyword that they know, and others only those of the schema's draft. The change must be safe for both.
    pub(crate) fn check_reads(&self, writer: &Self, budget: &mut StepBudget) -> CheckResult {
        if (self.draft(0) > 7) != (writer.draft(0) > 7) && self.depends_on_draft && writer.depends_on_draft {
            return Ok(single(
                "DRAFT_CHANGED",
                "#",
                "only one of the drafts ignores keywords next to $ref, and those added after draft 7",
            ));
        }
        if self.evaluates_contains_unlike(writer) {
            return Ok(single(
                "DRAFT_CHANGED",
                "#",
                "only draft 2020-12 exempts the items that match contains from unevaluatedItems",
            ));
        }
        let is_equivalent = self.is_equivalent(writer, budget)?;
        if let Some(number) = self.incomparable_number(writer, is_equivalent) {
            let detail = format!(
                "{number:.100} has too many digits to be compared exactly; set the level to NONE for this change"
            );
            return Ok(single("NUMBER_TOO_PRECISE", "#", detail));
        }
        if is_equivalent {
            if self.all_drafts().eq(writer.all_drafts()) {
                return Ok(Incompatibilities::default());
            }
        } else {
            let found = self.compare(writer, true, budget)?;
            if !found.is_empty() {
                return Ok(found);
            }
        }
        let [read, written] = [self, writer].map(Self::without_ignored_keywords);
        let (reader, writer) = (read.as_ref().unwrap_or(self), written.as_ref().unwrap_or(writer));
        if (read.is_none() && written.is_none()) || reader.is_equivalent(writer, budget)? {
            return Ok(Incompatibilities::default());
        }
        let mut found = reader.compare(writer, true, budget)?;
        if !found.is_empty() {
            found.add(
                "KEYWORD_IGNORED",
                "#",
                "a draft ignores the keywords of other drafts, and up to draft 7, the default, also those next to $ref",
            );
        }
        Ok(found)
    }

    /// Like [`Self::check_reads`] without the stricter rules, at whose violation that comparison may stop.
    pub(crate) fn check_basic_rules(&self, writer: &Self, budget: &mut StepBudget) -> CheckResult {
        if self.is_equivalent(writer, budget)? {
            return Ok(Incompatibilities::default());
        }
        self.compare(writer, false, budget)
    }

    fn is_equivalent(&self, other: &Self, budget: &mut StepBudget) -> Result<bool, TooComplexError> {
        let documents = self.documents.iter().zip(&other.documents).collect();
        self.has_same_constraints(other, documents, budget)
    }

    fn compare(&self, writer: &Self, is_strict: bool, budget: &mut StepBudget) -> CheckResult {
        let mut comparison = JsonSchemaComparison {
            budget,
            patterns: PatternCache::default(),
            results: HashMap::new(),
            in_progress: HashMap::new(),
            compatible: Vec::new(),
            depth: 0,
            applies_defaults: true,
            is_strict,
        };
        let [reader, writer] = [self, writer].map(|owner| Subschema {
            owner,
            value: owner.root(),
        });
        comparison.schemas(reader, writer, "#")
    }
}

fn single(rule: &'static str, path: &str, detail: impl std::fmt::Display) -> Incompatibilities {
    let mut found = Incompatibilities::default();
    found.add(rule, path, detail);
    found
}

fn child_path(path: &str, keyword: &str, name: &str) -> String {
    format!("{path:.300}/{keyword}/{name:.100}")
}

impl<'a> JsonSchemaComparison<'a, '_> {
    fn constraints(&mut self, schema: Subschema<'a>) -> Result<Vec<Constraint<'a>>, TooComplexError> {
        let (mut found, mut seen, mut pending) = (Vec::new(), HashSet::new(), vec![schema.value]);
        while let Some(value) = pending.pop() {
            self.budget.spend(
                4 + members(value).count() + items(&value["enum"]).len() + items(&value["type"]).len(),
            )?;
            if !seen.insert(address(value)) {
                continue;
            }
            if keywords::has_own_constraints(value) || schema.owner.has_unknown_target(value) {
                found.push(Constraint::Keywords(
                    schema.with(value),
                    JsonTypes::possible(value),
                ));
            }
            let choices = ["anyOf", "oneOf"]
                .into_iter()
                .filter(|keyword| value[keyword].is_array());
            found.extend(choices.map(|keyword| Constraint::Choice(schema.with(value), keyword)));
            pending.extend(items(&value["allOf"]).iter().chain(schema.owner.target(value)));
        }
        if found.is_empty() {
            found.push(Constraint::Keywords(schema.with(&ANYTHING), JsonTypes::ALL));
        }
        Ok(found)
    }

    /// Returns the known or assumed result for a pair, or else starts its comparison.
    fn begin(&mut self, pair: Pair) -> Option<Incompatibilities> {
        if let Some(known) = self.results.get(&pair) {
            return Some(known.clone());
        }
        let is_assumed = self.in_progress.contains_key(&pair);
        self.in_progress.insert(pair, is_assumed);
        is_assumed.then(Incompatibilities::default)
    }

    /// Stores a result. If it refutes an assumption, the pairs that were found compatible since `start` are forgotten.
    fn finish(&mut self, pair: Pair, start: usize, found: &Incompatibilities) {
        let was_assumed = self.in_progress.remove(&pair) == Some(true);
        if found.is_empty() {
            self.compatible.push(pair);
        } else if was_assumed {
            for dependent in self.compatible.drain(start..) {
                self.results.remove(&dependent);
            }
        }
        self.results.insert(pair, found.clone());
    }

    fn schemas(&mut self, reader: Subschema<'a>, writer: Subschema<'a>, path: &str) -> CheckResult {
        let (pair, start) = (
            (
                address(reader.value),
                address(writer.value),
                None,
                self.applies_defaults,
            ),
            self.compatible.len(),
        );
        if let Some(known) = self.begin(pair) {
            self.budget.spend(1 + known.0.len())?;
            return Ok(known);
        }
        let (required, given) = (self.constraints(reader)?, self.constraints(writer)?);
        let found = self.all_follow(&required, &given, path)?;
        self.finish(pair, start, &found);
        Ok(found)
    }

    /// Like [`Self::schemas`], for subschemas that only test a value. No reader fills in their defaults.
    fn conditions(&mut self, wider: Subschema<'a>, narrower: Subschema<'a>, path: &str) -> CheckResult {
        let outer = std::mem::replace(&mut self.applies_defaults, false);
        let found = self.schemas(wider, narrower, path);
        self.applies_defaults = outer;
        found
    }

    /// Checks that the reader's constraints follow from the writer's.
    fn all_follow(
        &mut self,
        reader: &[Constraint<'a>],
        writer: &[Constraint<'a>],
        path: &str,
    ) -> CheckResult {
        let mut found = self.each_follows(reader, writer, path)?;
        for &required in reader {
            if self.is_strict
                && found.is_empty()
                && let Constraint::Choice(read, "oneOf") = required
            {
                found = self.one_branch_at_most(read, writer, path)?;
            }
        }
        Ok(found)
    }

    /// Checks that each of the reader's constraints follows from one of the writer's. A `oneOf` counts as an `anyOf`.
    fn each_follows(
        &mut self,
        reader: &[Constraint<'a>],
        writer: &[Constraint<'a>],
        path: &str,
    ) -> CheckResult {
        self.depth += 1;
        if self.depth > COMPARISON_DEPTH {
            return Err(TooComplexError);
        }
        let mut found = Incompatibilities::default();
        for (position, &required) in reader.iter().enumerate() {
            // The constraint at the same position is usually the earlier form of this one, so its errors are reported.
            let likely = position.min(writer.len() - 1);
            let mut errors = self.follows(required, writer[likely], path)?;
            for (_, &given) in writer.iter().enumerate().filter(|(other, _)| *other != likely) {
                if errors.is_empty() || self.follows(required, given, path)?.is_empty() {
                    errors = Incompatibilities::default();
                    break;
                }
            }
            found.extend(errors);
        }
        self.depth -= 1;
        Ok(found)
    }

    fn follows(&mut self, reader: Constraint<'a>, writer: Constraint<'a>, path: &str) -> CheckResult {
        self.budget.spend(10)?;
        let mut found = Incompatibilities::default();
        match (reader, writer) {
            (Constraint::Keywords(read, _), _) if *read.value == true => {}
            (Constraint::Choice(read, "oneOf"), Constraint::Choice(written, "anyOf"))
                if items(&read.value["oneOf"])
                    .len()
                    .min(items(&written.value["anyOf"]).len())
                    > 1 =>
            {
                found.add(
                    "COMBINED_TYPE_CHANGED",
                    path,
                    "the reader has oneOf, and the writer has anyOf",
                );
            }
            (_, Constraint::Choice(written, keyword)) => {
                for branch in items(&written.value[keyword]) {
                    let given = self.constraints(written.with(branch))?;
                    // A branch with several constraints may need all of them to fit one of the reader's branches, and a
                    // `oneOf` says more than its branches do.
                    if let (Constraint::Choice(read, keyword), [_, _, ..] | [Constraint::Choice(_, "oneOf")]) =
                        (reader, &given[..])
                        && self.some_branch(read, keyword, &given, "value", path)?.is_empty()
                    {
                        continue;
                    }
                    found.extend(self.each_follows(&[reader], &given, path)?);
                }
            }
            (Constraint::Choice(read, keyword), Constraint::Keywords(written, types)) => {
                for (name, one_type) in types.split() {
                    let given = Constraint::Keywords(written, one_type);
                    found.extend(self.some_branch(read, keyword, &[given], name, path)?);
                }
            }
            (Constraint::Keywords(read, _), Constraint::Keywords(written, types)) => {
                let pair = (
                    address(read.value),
                    address(written.value),
                    Some(types),
                    self.applies_defaults,
                );
                if let Some(known) = self.begin(pair) {
                    return Ok(known);
                }
                self.budget
                    .spend(keywords::weight(read.value) + keywords::weight(written.value))?;
                let start = self.compatible.len();
                found = self.keywords(read, written, types, path)?;
                self.finish(pair, start, &found);
            }
        }
        Ok(found)
    }

    /// Checks that one of the reader's branches accepts the writer's values of one type.
    fn some_branch(
        &mut self,
        reader: Subschema<'a>,
        keyword: &str,
        given: &[Constraint<'a>],
        name: &str,
        path: &str,
    ) -> CheckResult {
        let mut closest: Option<Incompatibilities> = None;
        for branch in items(&reader.value[keyword]) {
            let required = self.constraints(reader.with(branch))?;
            let errors = self.all_follow(&required, given, path)?;
            if errors.is_empty() {
                return Ok(errors);
            }
            let has_the_type = errors
                .0
                .iter()
                .all(|error| error.path != path || !error.rule.starts_with("TYPE_"));
            if has_the_type
                && closest
                    .as_ref()
                    .is_none_or(|closest| errors.0.len() < closest.0.len())
            {
                closest = Some(errors);
            }
        }
        let detail = format_args!("no branch of the reader's {keyword} accepts the writer's {name}");
        Ok(closest.unwrap_or_else(|| single("SUM_TYPE_NARROWED", path, detail)))
    }
}
