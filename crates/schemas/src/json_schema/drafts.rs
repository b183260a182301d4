//! The keywords that each draft ignores, and the copy of a schema in which they have no effect.

use std::collections::{HashMap, HashSet};
use std::sync::OnceLock;

use serde_json::Value;

use super::keywords::{self, JsonTypes, items, members};
use super::{JsonSchema, address};

/// This prefix turns a keyword into an unknown one. It cannot be removed, because a `$ref` may lead into it.
const DISABLED: &str = "\0";

/// The number or the year of the draft that a document names.
fn named_draft(document: &Value) -> Option<u16> {
    let url = document["$schema"].as_str()?;
    let drafts = [
        ("/draft-04", 4),
        ("/draft-06", 6),
        ("/draft-07", 7),
        ("/draft/2019", 2019),
        ("/draft/20", 2020),
    ];
    drafts
        .into_iter()
        .find_map(|(part, draft)| url.contains(part).then_some(draft))
}

impl JsonSchema {
    /// The draft of a document. Serializers assume draft 7 if the schema names none.
    pub(super) fn draft(&self, document: usize) -> u16 {
        named_draft(&self.documents[document])
            .or_else(|| named_draft(self.root()))
            .unwrap_or(7)
    }

    /// Whether a subschema's `type` accepts `1` but not `1.0`, as `integer` does in draft 4.
    pub(super) fn rejects_zero_fraction(&self, schema: &Value) -> bool {
        JsonTypes::declared(schema).intersection(JsonTypes::NUMBER) == JsonTypes::INTEGER
            && self.draft_at(schema) == Some(4)
    }

    /// The draft that applies to a value, if it is a subschema. An embedded schema may name its own.
    fn draft_at(&self, value: &Value) -> Option<u16> {
        self.drafts
            .get_or_init(|| self.find_drafts())
            .get(&address(value))
            .copied()
    }

    /// The drafts of all subschemas. Equivalent schemas list them in the same order.
    pub(super) fn all_drafts(&self) -> impl Iterator<Item = u16> {
        self.all_subschemas().filter_map(|schema| self.draft_at(schema))
    }

    /// Whether the drafts disagree on the items that match a `contains`. Only 2020-12 exempts them from `unevaluatedItems`.
    pub(super) fn evaluates_contains_unlike(&self, other: &Self) -> bool {
        let drafts_with = |keyword: &str| {
            [self, other].map(|owner| {
                let users = owner
                    .all_subschemas()
                    .filter(|schema| schema.get(keyword).is_some());
                users
                    .filter_map(|schema| owner.draft_at(schema))
                    .collect::<HashSet<_>>()
            })
        };
        let [own, others] = drafts_with("contains");
        own != others
            && !own.is_empty()
            && !others.is_empty()
            && !drafts_with("unevaluatedItems").iter().any(HashSet::is_empty)
    }

    fn find_drafts(&self) -> HashMap<usize, u16> {
        let documents = self.documents.iter().enumerate();
        let mut pending: Vec<_> = documents
            .map(|(index, document)| (self.draft(index), document))
            .collect();
        let mut found = HashMap::new();
        while let Some((mut draft, value)) = pending.pop() {
            if self.subschemas.contains(&address(value)) {
                draft = named_draft(value).unwrap_or(draft);
                found.insert(address(value), draft);
            }
            let children = items(value)
                .iter()
                .chain(members(value).map(|(_, member)| member));
            pending.extend(children.map(|child| (draft, child)));
        }
        found
    }

    /// Whether `value` is a subschema whose draft ignores this member.
    fn ignores(&self, value: &Value, name: &str) -> bool {
        self.draft_at(value).is_some_and(|draft| match name {
            "$ref" | "$defs" | "definitions" => false,
            _ if draft <= 7 && value.get("$ref").is_some() => keywords::is_known(name),
            "const" | "contains" | "propertyNames" => draft < 6,
            "if" | "then" | "else" => draft < 7,
            "dependentRequired"
            | "dependentSchemas"
            | "maxContains"
            | "minContains"
            | "unevaluatedItems"
            | "unevaluatedProperties" => draft < 2019,
            "prefixItems" | "$dynamicRef" => draft < 2020,
            "$recursiveRef" => draft != 2019,
            "dependencies" => draft >= 2019,
            _ => false,
        })
    }

    fn ignores_any(&self, value: &Value) -> bool {
        items(value).iter().any(|item| self.ignores_any(item))
            || members(value).any(|(name, member)| self.ignores(value, name) || self.ignores_any(member))
    }

    fn name_in_copy(&self, value: &Value, name: &str) -> String {
        let is_renamed = self.ignores(value, name)
            || name.starts_with(DISABLED) && self.subschemas.contains(&address(value));
        [if is_renamed { DISABLED } else { "" }, name].concat()
    }

    fn copy(&self, value: &Value) -> Value {
        match value {
            Value::Array(items) => items.iter().map(|item| self.copy(item)).collect(),
            Value::Object(_) => members(value)
                .map(|(name, member)| (self.name_in_copy(value, name), self.copy(member)))
                .collect(),
            other => other.clone(),
        }
    }

    fn pointer_in_copy(&self, document: usize, pointer: &str) -> String {
        let (mut value, mut copy) = (&self.documents[document], String::new());
        for segment in pointer.split('/').skip(1) {
            copy.push('/');
            copy.push_str(&self.name_in_copy(value, segment));
            value = value
                .pointer(&format!("/{segment}"))
                .unwrap_or(&keywords::ANYTHING);
        }
        copy
    }

    /// The schema as a validator sees it that follows its draft exactly, or `None` if that makes no difference.
    pub(super) fn without_ignored_keywords(&self) -> Option<Self> {
        if !self.documents.iter().any(|document| self.ignores_any(document)) {
            return None;
        }
        let documents: Box<[Value]> = self
            .documents
            .iter()
            .map(|document| self.copy(document))
            .collect();
        let (mut targets, mut subschemas) = (HashMap::new(), HashSet::new());
        for (original, copy) in self.documents.iter().zip(documents.iter()) {
            let mut pending = vec![(original, copy)];
            while let Some((original, copy)) = pending.pop() {
                if let Some((document, pointer)) = self.targets.get(&address(original)) {
                    targets.insert(
                        address(copy),
                        (*document, self.pointer_in_copy(*document, pointer)),
                    );
                }
                if self.subschemas.contains(&address(original)) {
                    subschemas.insert(address(copy));
                }
                pending.extend(items(original).iter().zip(items(copy)));
                for (name, member) in members(original) {
                    pending.push((member, &copy[self.name_in_copy(original, name)]));
                }
            }
        }
        Some(Self {
            documents,
            targets,
            depends_on_draft: self.depends_on_draft,
            has_dynamic_reference: self.has_dynamic_reference,
            subschemas,
            drafts: OnceLock::new(),
            // The original has been checked for them.
            rounded: HashMap::new(),
            validator: OnceLock::new(),
        })
    }
}
