//! The [`FieldType`] of a JSON schema's property.

use std::collections::BTreeSet;

use serde_json::Value;

use super::JsonSchema;
use super::rows::{items, type_names};
use crate::{FieldKind, FieldType};

impl JsonSchema {
    /// A property without a declared type is text. Validation decides whether it is allowed.
    pub(crate) fn field_type(&self, name: Option<&str>) -> FieldType {
        let mut alternatives = self.split(&[vec![self.root()]]);
        let mut is_required = false;
        if let Some(name) = name {
            let parts = alternatives.concat();
            is_required = parts
                .iter()
                .flat_map(|&part| items(&part["required"]))
                .any(|required| required == name);
            let mut declared: Vec<&Value> = parts
                .iter()
                .filter_map(|&part| part["properties"].get(name))
                .collect();
            if declared.is_empty() {
                declared.extend(parts.iter().filter_map(|&part| part.get("additionalProperties")));
            }
            alternatives = self.split(&[declared]);
        }
        let mut names: BTreeSet<&str> = alternatives.iter().flat_map(|parts| type_names(parts)).collect();
        // `split` leaves out the null branches of unions.
        let mut branches = alternatives
            .iter()
            .flatten()
            .flat_map(|&part| items(&part["oneOf"]).iter().chain(items(&part["anyOf"])));
        let is_nullable = names.remove("null") || branches.any(|branch| branch["type"] == "null");
        let kind = match names.iter().copied().collect::<Vec<_>>()[..] {
            ["boolean"] => FieldKind::Boolean,
            ["integer"] => FieldKind::Integer,
            ["number"] | ["integer", "number"] => FieldKind::Number,
            _ if names.is_empty() || names.contains("string") => FieldKind::Text,
            _ => FieldKind::Json,
        };
        FieldType::new(kind, is_nullable, is_required && kind == FieldKind::Text)
    }
}
