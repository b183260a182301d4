//! A form of a schema that is the same whether its types are inline or referenced, and before and after Java prints it.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde_json::{Map, Value};

use super::{AvroSchema, AvroType, TypeIndex};

/// The normalized attributes of a type, without the types within it and without those that Java's parser drops.
pub(super) fn own_attributes(attributes: &Map<String, Value>, kind: &str) -> Value {
    let mut own = Map::new();
    for (key, value) in attributes {
        let kept = match (kind, key.as_str(), value) {
            ("array" | "map", "aliases" | "doc" | "items" | "name" | "values", _)
            | ("field", "type", _)
            | (_, "aliases" | "doc", Value::Null) => continue,
            (_, "namespace", _) if kind != "field" => continue,
            (_, "aliases", Value::Array(aliases)) if aliases.is_empty() => continue,
            ("record" | "error", "fields", Value::Array(fields)) => fields
                .iter()
                .filter_map(Value::as_object)
                .map(|field| own_attributes(field, "field"))
                .collect(),
            _ => value.clone(),
        };
        own.insert(key.clone(), kept);
    }
    own.into()
}

impl AvroSchema {
    /// Lists the types that the root reaches. A named type is described at its first use.
    pub(crate) fn comparable(&self) -> String {
        self.describe(self.root, &mut HashSet::new())
    }

    /// For each field of the root record, a hash of it and of the fields before it. Another root counts as one field.
    pub(crate) fn layout(&self) -> Vec<u64> {
        let fields = match &self.types[self.root] {
            AvroType::Record { fields, .. } => fields
                .iter()
                .map(|field| (Some(&field.name), field.type_index))
                .collect(),
            _ => vec![(None, self.root)],
        };
        let (mut hasher, mut described) = (DefaultHasher::new(), HashSet::new());
        let hashes = fields.into_iter().map(|(name, index)| {
            (name, self.describe(index, &mut described)).hash(&mut hasher);
            hasher.finish()
        });
        hashes.collect()
    }

    fn describe<'a>(&'a self, root: TypeIndex, described: &mut HashSet<&'a str>) -> String {
        let (mut text, mut pending) = (String::new(), vec![root]);
        while let Some(index) = pending.pop() {
            let current = &self.types[index];
            text.extend(["\n", current.name()]);
            let is_named = matches!(
                current,
                AvroType::Record { .. } | AvroType::Enum { .. } | AvroType::Fixed { .. }
            );
            if is_named && !described.insert(current.name()) {
                continue;
            }
            text.extend(self.attributes.get(&index).map(String::as_str));
            match current {
                AvroType::Record { fields, .. } => {
                    pending.extend(fields.iter().map(|field| field.type_index));
                }
                AvroType::Array(element) | AvroType::Map(element) => pending.push(*element),
                AvroType::Union(branches) => {
                    text.extend([" ", &branches.len().to_string()]);
                    pending.extend(branches);
                }
                _ => {}
            }
        }
        text
    }
}
