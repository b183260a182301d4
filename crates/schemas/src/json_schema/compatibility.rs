//! Checks that a reader's JSON schema accepts the values that a writer's schema allows.
//!
//! A schema is treated as a conjunction of constraints: its own keywords, each `anyOf` or `oneOf`, and the constraints of its
//! `allOf` and `$ref`. Every constraint of the reader must follow from one constraint of the writer. The check is structural,
//! so it can reject a safe change. As in Confluent's registry, a newly required property with a default is accepted, and the
//! branches of a `oneOf` are assumed not to overlap.

use std::collections::{HashMap, HashSet};

use serde_json::Value;

use super::evaluated::{UNEVALUATED_ITEMS, UNEVALUATED_PROPERTIES};
use super::keywords::{self, ANYTHING, JsonTypes, NumberBound, items, members, subschema};
use super::{JsonSchema, PatternCache, address};
use crate::compatibility::{Incompatibilities, StepBudget, TooComplexError};
use crate::json::excerpt;
use crate::limits::COMPARISON_DEPTH;

type CheckResult = Result<Incompatibilities, TooComplexError>;

/// The addresses of a reader's and a writer's subschema, and the types if only their own keywords are compared.
type Pair = (usize, usize, Option<JsonTypes>);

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
}

impl JsonSchema {
    pub(crate) fn check_reads(&self, writer: &Self, budget: &mut StepBudget) -> CheckResult {
        if self.has_dated_draft() != writer.has_dated_draft()
            && self.depends_on_draft
            && writer.depends_on_draft
        {
            return Ok(single(
                "DRAFT_CHANGED",
                "#",
                "only one of the drafts ignores keywords next to $ref, and those added after draft 7",
            ));
        }
        let documents = self.documents.iter().zip(&writer.documents).collect();
        if self.has_same_constraints(writer, documents, budget)? {
            return Ok(Incompatibilities::default());
        }
        let mut comparison = JsonSchemaComparison {
            budget,
            patterns: PatternCache::default(),
            results: HashMap::new(),
            in_progress: HashMap::new(),
            compatible: Vec::new(),
            depth: 0,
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
            if keywords::has_own_constraints(value) {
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
            (address(reader.value), address(writer.value), None),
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

    /// Checks that each of the reader's constraints follows from one of the writer's.
    fn all_follow(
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
                    // A branch with several constraints may need all of them to fit one of the reader's branches.
                    if let (Constraint::Choice(read, keyword), [_, _, ..]) = (reader, &given[..])
                        && self.some_branch(read, keyword, &given, "value", path)?.is_empty()
                    {
                        continue;
                    }
                    found.extend(self.all_follow(&[reader], &given, path)?);
                }
            }
            (Constraint::Choice(read, keyword), Constraint::Keywords(written, types)) => {
                for (name, one_type) in types.split() {
                    let given = Constraint::Keywords(written, one_type);
                    found.extend(self.some_branch(read, keyword, &[given], name, path)?);
                }
            }
            (Constraint::Keywords(read, _), Constraint::Keywords(written, types)) => {
                let pair = (address(read.value), address(written.value), Some(types));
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

    fn keywords(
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
        if keywords::has_dynamic_reference(read) {
            found.add(
                "DYNAMIC_REFERENCE",
                path,
                "its target cannot be compared; use $ref, or set the level to NONE",
            );
        }
        for keyword in [UNEVALUATED_ITEMS, UNEVALUATED_PROPERTIES] {
            // Without subschemas, `properties` has treated the keyword as `additionalProperties`.
            let is_compared = [reader, writer].iter().all(|schema| {
                std::ptr::eq(schema.additional_properties().value, schema.child(keyword).value)
            });
            if *reader.child(keyword).value != true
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
                    .schemas(writer.child("not"), reader.child("not"), path)?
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
                found.extend(self.schemas(reader.child(keyword), writer.child(keyword), &path)?);
                if keyword == "if" || (keyword == "contains" && read.get("maxContains").is_some()) {
                    found.extend(self.schemas(writer.child(keyword), reader.child(keyword), &path)?);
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

    fn properties(&mut self, reader: Subschema<'a>, writer: Subschema<'a>, path: &str) -> CheckResult {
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
    fn presence(&mut self, reader: Subschema<'a>, writer: Subschema<'a>, path: &str) -> CheckResult {
        let mut found = Incompatibilities::default();
        let names = |list: &'a Value| items(list).iter().filter_map(Value::as_str);
        let (read, written) = (&reader.value["required"], &writer.value["required"]);
        self.budget.spend(items(read).len() + items(written).len())?;
        let always: HashSet<&str> = names(written).collect();
        for name in names(read).filter(|name| !always.contains(name)) {
            if reader.value["properties"][name].get("default").is_none() {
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
fn literal_prefix(pattern: &str) -> &str {
    let anchored = pattern
        .strip_prefix('^')
        .filter(|rest| !rest.contains('|'))
        .unwrap_or_default();
    let rest = anchored.trim_start_matches(|next: char| next.is_ascii_alphanumeric() || "_-".contains(next));
    let is_last_optional = rest.starts_with(['?', '*', '{']);
    &anchored[..(anchored.len() - rest.len()).saturating_sub(is_last_optional.into())]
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
