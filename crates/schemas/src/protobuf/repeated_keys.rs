//! Finds different JSON keys that name the same field or map entry. The encoder would keep only one of their values.

use std::collections::HashMap;

use prost_reflect::{Kind, MessageDescriptor};
use serde_json::Value;

/// Checks the JSON of a message, of a list of them, or of a map with such entries. Other errors are left to the encoder.
pub(super) fn check(message: &MessageDescriptor, json: &Value) -> Result<(), String> {
    let members = match (json, message.full_name()) {
        (_, "google.protobuf.Struct" | "google.protobuf.Value" | "google.protobuf.ListValue") => {
            return Ok(());
        }
        (Value::Array(items), _) => return items.iter().try_for_each(|item| check(message, item)),
        (Value::Object(_), "google.protobuf.Any") => {
            let name = json["@type"].as_str().and_then(|url| url.rsplit('/').next());
            return match name.and_then(|name| message.parent_pool().get_message_by_name(name)) {
                Some(inner) if inner == *message => check(&inner, &json["value"]),
                Some(inner) => check(&inner, json),
                None => Ok(()),
            };
        }
        (Value::Object(members), _) => members,
        _ => return Ok(()),
    };
    let mut seen = HashMap::new();
    for (key, member) in members {
        let (number, kind) = if message.is_map_entry() {
            let is_text = message.map_entry_key_field().kind() == Kind::String;
            (
                key.parse::<i128>().ok().filter(|_| !is_text),
                message.map_entry_value_field().kind(),
            )
        } else if let Some(field) = message
            .get_field_by_json_name(key)
            .or_else(|| message.get_field_by_name(key))
        {
            (Some(field.number().into()), field.kind())
        } else if let Some(extension) = message.get_extension_by_json_name(key) {
            (None, extension.kind())
        } else {
            continue;
        };
        if let Some(earlier) = number.and_then(|number| seen.insert(number, key)) {
            return Err(format!(
                "the keys \"{earlier:.60}\" and \"{key:.60}\" name the same field or entry; keep one of them"
            ));
        }
        if let Kind::Message(inner) = kind {
            check(&inner, member)?;
        }
    }
    Ok(())
}
