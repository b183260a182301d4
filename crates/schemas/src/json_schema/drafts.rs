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
            && self
                .draft_4_subschemas
                .get_or_init(|| self.find_draft_4_subschemas())
                .contains(&address(schema))
    }

    fn find_draft_4_subschemas(&self) -> HashSet<usize> {
        let documents = self.documents.iter().enumerate();
        let mut pending: Vec<_> = documents
            .map(|(index, document)| (self.draft(index), document))
            .collect();
        let mut found = HashSet::new();
        while let Some((mut draft, value)) = pending.pop() {
            if self.subschemas.contains(&address(value)) {
                draft = named_draft(value).unwrap_or(draft);
                found.extend((draft == 4).then(|| address(value)));
            }
            let children = items(value)
                .iter()
                .chain(members(value).map(|(_, member)| member));
            pending.extend(children.map(|child| (draft, child)));
        }
        found
    }

    /// Whether `draft` ignores a member of `value`.
    fn ignores(&self, draft: u16, value: &Value, name: &str) -> bool {
        self.subschemas.contains(&address(value))
            && match name {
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
                "prefixItems" => draft < 2020,
                "dependencies" => draft >= 2019,
                _ => false,
            }
    }

    fn ignores_any(&self, draft: u16, value: &Value) -> bool {
        items(value).iter().any(|item| self.ignores_any(draft, item))
            || members(value)
                .any(|(name, member)| self.ignores(draft, value, name) || self.ignores_any(draft, member))
    }

    fn name_in_copy(&self, draft: u16, value: &Value, name: &str) -> String {
        let is_renamed = self.ignores(draft, value, name)
            || name.starts_with(DISABLED) && self.subschemas.contains(&address(value));
        [if is_renamed { DISABLED } else { "" }, name].concat()
    }

    fn copy(&self, draft: u16, value: &Value) -> Value {
        match value {
            Value::Array(items) => items.iter().map(|item| self.copy(draft, item)).collect(),
            Value::Object(_) => members(value)
                .map(|(name, member)| (self.name_in_copy(draft, value, name), self.copy(draft, member)))
                .collect(),
            other => other.clone(),
        }
    }

    fn pointer_in_copy(&self, document: usize, pointer: &str) -> String {
        let (draft, mut value, mut copy) = (self.draft(document), &self.documents[document], String::new());
        for segment in pointer.split('/').skip(1) {
            copy.push('/');
            copy.push_str(&self.name_in_copy(draft, value, segment));
            value = value
                .pointer(&format!("/{segment}"))
                .unwrap_or(&keywords::ANYTHING);
        }
        copy
    }

    /// The schema as a validator sees it that follows its draft exactly, or `None` if that makes no difference.
    pub(super) fn without_ignored_keywords(&self) -> Option<Self> {
        let originals = self
            .documents
            .iter()
            .enumerate()
            .map(|(index, document)| (self.draft(index), document));
        if !originals
            .clone()
            .any(|(draft, document)| self.ignores_any(draft, document))
        {
            return None;
        }
        let documents: Box<[Value]> = originals
            .clone()
            .map(|(draft, document)| self.copy(draft, document))
            .collect();
        let (mut targets, mut subschemas) = (HashMap::new(), HashSet::new());
        for ((draft, original), copy) in originals.zip(documents.iter()) {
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
                    pending.push((member, &copy[self.name_in_copy(draft, original, name)]));
                }
            }
        }
        Some(Self {
            documents,
            targets,
            depends_on_draft: self.depends_on_draft,
            has_dynamic_reference: self.has_dynamic_reference,
            subschemas,
            draft_4_subschemas: OnceLock::new(),
            // The original has been checked for them.
            rounded: HashMap::new(),
            validator: OnceLock::new(),
        })
    }
}
