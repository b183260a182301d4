//! The [`FieldType`] of a Protobuf field.

use prost_reflect::{Cardinality, FieldDescriptor, Kind};

use super::ProtobufSchema;
use super::rows::{well_known_name, wrapped_field};
use crate::{FieldKind, FieldType};

impl ProtobufSchema {
    pub(crate) fn field_type(
        &self,
        message: Option<&str>,
        name: Option<&str>,
    ) -> Result<Option<FieldType>, String> {
        let message = self.message_named(message)?;
        let Some(name) = name else {
            return Ok(Some(FieldType::new(FieldKind::Json, false, false)));
        };
        let field = message
            .get_field_by_json_name(name)
            .or_else(|| message.get_field_by_name(name));
        Ok(field.map(|field| {
            let is_required_text =
                field.cardinality() == Cardinality::Required && field.kind() == Kind::String;
            FieldType::new(field_kind(&field), false, is_required_text)
        }))
    }
}

fn field_kind(field: &FieldDescriptor) -> FieldKind {
    match field.kind() {
        _ if field.is_list() => FieldKind::Json,
        Kind::Bool => FieldKind::Boolean,
        Kind::Float | Kind::Double => FieldKind::Number,
        Kind::String | Kind::Bytes => FieldKind::Text,
        Kind::Message(message) => match (wrapped_field(&message), well_known_name(&message)) {
            (Some(wrapped), _) => field_kind(&wrapped),
            (None, Some("Timestamp" | "Duration" | "FieldMask")) => FieldKind::Text,
            _ => FieldKind::Json,
        },
        // This includes enums, whose values are numbers or names.
        _ => FieldKind::Integer,
    }
}
