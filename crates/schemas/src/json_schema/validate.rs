//! Validates a value with the `jsonschema` crate before it is written. `format` and the content keywords are annotations.
//!
//! The crate gets a copy of the schema in which each `$ref` names the target that the registry has resolved. So validation and
//! compatibility checks agree, and a reference's name need not be a valid URL. Nothing is ever retrieved.

use std::error::Error;

use jsonschema::{Draft, Registry, Validator};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value, json};

use super::{JsonSchema, address};

/// The characters of a JSON pointer that are escaped in a URL.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'~');

fn document_url(document: usize) -> String {
    format!("ottla://schemas/{document}")
}

fn draft_of(document: &Value, default: Draft) -> Draft {
    match default.detect(document) {
        Draft::Unknown => default,
        known => known,
    }
}

impl JsonSchema {
    pub(crate) fn validate(&self, value: &Value) -> Result<(), String> {
        let validator = self.validator.get_or_init(|| {
            // This draft applies if a document names none.
            let usual = if self.root()["$recursiveAnchor"] == true {
                Draft::Draft201909
            } else if self.depends_on_draft || self.has_dynamic_reference {
                Draft::Draft202012
            } else {
                Draft::Draft7
            };
            self.compile(usual).map_err(|error| {
                let (reason, advice) = (
                    error.to_string(),
                    "write this record with a serializer, or as bytes",
                );
                format!("the schema cannot check values: {reason:.300}; {advice}")
            })
        });
        validator.as_ref()?.validate(value).map_err(|error| {
            let reason = error
                .masked_with(crate::json::excerpt(error.instance()))
                .to_string();
            match error.instance_path().as_str() {
                "" => format!("{reason:.300}"),
                path => format!("{path:.300}: {reason:.300}"),
            }
        })
    }

    fn compile(&self, default_draft: Draft) -> Result<Validator, Box<dyn Error>> {
        let draft = draft_of(self.root(), default_draft);
        let mut registry = Registry::new();
        for (index, document) in self.documents.iter().enumerate() {
            let own = draft_of(document, draft);
            registry = registry.add(
                document_url(index),
                own.create_resource(self.resolved(document, own)),
            )?;
        }
        let registry = registry.prepare()?;
        let options = jsonschema::options()
            .offline()
            .with_registry(&registry)
            .with_draft(draft);
        // Behind a `$ref`, the schema is not checked against its meta-schema, which also rejects harmless annotations.
        Ok(options
            .should_validate_formats(false)
            .build(&json!({"$ref": document_url(0)}))?)
    }

    /// Copies a part of a document for the validator.
    fn resolved(&self, value: &Value, draft: Draft) -> Value {
        let members = match value {
            Value::Object(members) => members,
            Value::Array(items) => return items.iter().map(|item| self.resolved(item, draft)).collect(),
            other => {
                return self.targets.get(&address(other)).map_or_else(
                    || other.clone(),
                    |(document, pointer)| {
                        format!(
                            "{}#{}",
                            document_url(*document),
                            utf8_percent_encode(pointer, ESCAPED)
                        )
                        .into()
                    },
                );
            }
        };
        let is_schema = self.subschemas.contains(&address(value));
        let kept = members.iter().filter(|(keyword, member)| match keyword.as_str() {
            _ if !is_schema || member.is_object() => true,
            "$id" | "id" => self.has_dynamic_reference,
            "$schema" => Draft::Unknown.detect(value) != Draft::Unknown,
            "contentEncoding" | "contentMediaType" | "format" => false,
            _ => true,
        });
        let mut copy: Map<String, Value> = kept
            .map(|(name, member)| (name.clone(), self.resolved(member, draft)))
            .collect();
        // Schemas without `$schema` often have the boolean exclusive bounds of draft 4.
        for (exclusive, bound) in [("exclusiveMinimum", "minimum"), ("exclusiveMaximum", "maximum")] {
            if is_schema
                && draft != Draft::Draft4
                && let Some(is_exclusive) = value[exclusive].as_bool()
            {
                copy.remove(exclusive);
                copy.extend(
                    value
                        .get(bound)
                        .filter(|_| is_exclusive)
                        .map(|limit| (exclusive.to_owned(), limit.clone())),
                );
            }
        }
        copy.into()
    }
}
