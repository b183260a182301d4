//! Converts ordinary messages between Protobuf and JSON in one pass, without building a tree.
//!
//! [`super::payload`] has the rules, and explains errors. This module gives the same result for the data that it knows, and gives
//! up on all other data, such as a map's entries, an `Any`, an unknown field, or anything invalid.

mod decode;
mod encode;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use prost_reflect::{Cardinality, DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

use super::rows::{well_known_name, wrapped_field};
use super::similar_names;

/// The deepest nesting of messages. It is well within the limits of the tree.
const MAX_DEPTH: usize = 16;

/// What the conversions need to know about the messages of a schema. Asking the descriptors costs more than converting.
#[derive(Clone, Debug)]
pub(super) struct MessagePlans {
    /// The fields of each message, by ascending number.
    messages: Vec<Vec<FieldPlan>>,
    /// The position of each message in `messages`, by its full name.
    positions: BTreeMap<String, usize>,
}

#[derive(Clone, Debug)]
struct FieldPlan {
    number: u32,
    kind: Kind,
    content: Content,
    shape: FieldShape,
    /// A bit for the oneof that the field shares with others, or 0.
    oneof: u64,
    /// The keys that name the field in JSON.
    keys: Vec<String>,
    /// Its name in the readable style.
    name: String,
    /// Its name in the readable and in the standard style, as JSON and with a colon.
    prefixes: [String; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Content {
    Scalar,
    /// The message at this position.
    Message(usize),
    /// A message whose JSON is one string or number, such as a `Timestamp`. The library converts it.
    WellKnown,
    /// The field is converted only while it is absent.
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FieldShape {
    /// An absent field has its type's zero value.
    Implicit,
    Optional,
    Required,
    List {
        is_packed: bool,
    },
    Map,
}

impl MessagePlans {
    pub(super) fn new(pool: &DescriptorPool) -> Self {
        let ordinary: Vec<_> = pool
            .all_messages()
            .filter(|message| well_known_name(message).is_none() && !message.is_map_entry())
            .collect();
        let names = ordinary.iter().map(|message| message.full_name().to_owned());
        let positions = names.zip(0..).collect();
        let fields = |message: &MessageDescriptor| {
            let mut fields: Vec<_> = message
                .fields()
                .map(|field| FieldPlan::new(&field, &positions))
                .collect();
            fields.sort_by_key(|field| field.number);
            fields
        };
        Self {
            messages: ordinary.iter().map(fields).collect(),
            positions,
        }
    }
}

impl FieldPlan {
    fn new(field: &FieldDescriptor, positions: &BTreeMap<String, usize>) -> Self {
        let (kind, message, declared) = (
            field.kind(),
            field.parent_message(),
            field.field_descriptor_proto(),
        );
        let shape = match field.cardinality() {
            _ if field.is_map() => FieldShape::Map,
            Cardinality::Repeated => FieldShape::List {
                is_packed: field.is_packed(),
            },
            Cardinality::Required => FieldShape::Required,
            Cardinality::Optional if field.supports_presence() => FieldShape::Optional,
            Cardinality::Optional => FieldShape::Implicit,
        };
        let is_shared = field
            .containing_oneof()
            .is_some_and(|oneof| oneof.fields().len() > 1);
        let oneof = if is_shared {
            1_u64.checked_shl(declared.oneof_index() as u32)
        } else {
            Some(0)
        };
        let content = match &kind {
            _ if oneof.is_none() || field.is_group() => Content::Other,
            _ if shape == FieldShape::Implicit && declared.default_value.is_some() => Content::Other,
            Kind::Enum(values) if values.full_name() == "google.protobuf.NullValue" => Content::Other,
            Kind::Enum(values) if shape == FieldShape::Implicit && values.default_value().number() != 0 => {
                Content::Other
            }
            Kind::Message(inner) => match positions.get(inner.full_name()) {
                Some(&position) => Content::Message(position),
                None if matches!(well_known_name(inner), Some("Timestamp" | "Duration"))
                    || wrapped_field(inner).is_some() =>
                {
                    Content::WellKnown
                }
                None => Content::Other,
            },
            _ => Content::Scalar,
        };
        let is_own = |key: &&str| {
            let named = message
                .get_field_by_json_name(key)
                .or_else(|| message.get_field_by_name(key));
            named.as_ref() == Some(field)
        };
        let mut keys: Vec<_> = [field.name(), field.json_name()]
            .into_iter()
            .filter(is_own)
            .map(str::to_owned)
            .collect();
        keys.dedup();
        let name = similar_names::restore(field.name().to_owned());
        Self {
            number: field.number(),
            kind,
            content,
            shape,
            oneof: oneof.unwrap_or(0),
            keys,
            prefixes: [&name, field.json_name()].map(|name| format!("{}:", serde_json::Value::from(name))),
            name,
        }
    }

    /// Adds the field's oneof to the `used` ones. Fails if another of its fields has a value.
    fn claim_oneof(&self, used: &mut u64) -> Option<()> {
        (*used & self.oneof == 0).then(|| *used |= self.oneof)
    }
}
