//! Finds JSON that the encoder would change silently: two keys for one field or map entry, and numbers that do not fit.

use std::collections::{HashMap, HashSet};

use prost_reflect::{Kind, MessageDescriptor};
use serde_json::Value;

/// Checks the JSON of a message, of a list of them, or of a map with such entries. Other errors are left to the encoder.
/// `rounded` has the bits of the doubles that differ from their text.
pub(super) fn check(message: &MessageDescriptor, json: &Value, rounded: &HashSet<u64>) -> Result<(), String> {
    let members = match (json, message.full_name()) {
        (_, "google.protobuf.Struct" | "google.protobuf.Value" | "google.protobuf.ListValue") => {
            return Ok(());
        }
        (Value::Array(items), _) => return items.iter().try_for_each(|item| check(message, item, rounded)),
        (Value::Object(_), "google.protobuf.Any") => {
            let name = json["@type"].as_str().and_then(|url| url.rsplit('/').next());
            return match name.and_then(|name| message.parent_pool().get_message_by_name(name)) {
                Some(inner) if inner == *message => check(&inner, &json["value"], rounded),
                Some(inner) => check(&inner, json, rounded),
                None => Ok(()),
            };
        }
        (_, "google.protobuf.Duration" | "google.protobuf.Timestamp") => {
            // Within an `Any`, the text is the member `value`.
            return check_nanoseconds(json.get("value").unwrap_or(json).as_str().unwrap_or_default());
        }
        (Value::Object(members), _) => members,
        // A wrapper such as `Int64Value` is written as its only field.
        _ => {
            return message
                .get_field(1)
                .map_or(Ok(()), |field| check_numbers(&field.kind(), json, rounded));
        }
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
            check(&inner, member, rounded)?;
        } else {
            check_numbers(&kind, member, rounded)?;
        }
    }
    Ok(())
}

/// The encoder drops the digits after the ninth place.
fn check_nanoseconds(text: &str) -> Result<(), String> {
    let fraction = text.split_once('.').unwrap_or_default().1;
    if fraction
        .bytes()
        .take_while(u8::is_ascii_digit)
        .skip(9)
        .any(|digit| digit != b'0')
    {
        return Err(format!(
            "\"{text:.60}\" is more precise than a nanosecond; write at most 9 places"
        ));
    }
    Ok(())
}

fn check_numbers(kind: &Kind, json: &Value, rounded: &HashSet<u64>) -> Result<(), String> {
    let values = json
        .as_array()
        .map_or_else(|| std::slice::from_ref(json), Vec::as_slice);
    match kind {
        Kind::Float => check_range(values, |text| text.parse().is_ok_and(f32::is_infinite)),
        Kind::Double => check_range(values, |text| text.parse().is_ok_and(f64::is_infinite)),
        Kind::Bool | Kind::String | Kind::Bytes | Kind::Message(_) => Ok(()),
        _ => check_integers(values, rounded),
    }
}

/// The encoder turns a quoted number that is too large into infinity.
fn check_range(values: &[Value], is_infinite: impl Fn(&str) -> bool) -> Result<(), String> {
    let mut texts = values.iter().filter_map(Value::as_str);
    match texts.find(|text| is_infinite(text) && text.bytes().any(|byte| byte.is_ascii_digit())) {
        Some(text) => Err(format!(
            "the number {text:.60} is out of the field's range; write a smaller one, or \"Infinity\""
        )),
        None => Ok(()),
    }
}

/// A number with a point or an exponent, or beyond 64 bits, is parsed as a double. That may be another integer than the text's.
fn check_integers(values: &[Value], rounded: &HashSet<u64>) -> Result<(), String> {
    for double in values
        .iter()
        .filter(|value| value.is_f64())
        .filter_map(Value::as_f64)
    {
        if rounded.contains(&double.to_bits()) || format!("{double:.0}") != double.to_string() {
            return Err(format!(
                "the number near {double:?} is not an exact integer; write one in the field's range, without a point or an exponent"
            ));
        }
    }
    Ok(())
}
