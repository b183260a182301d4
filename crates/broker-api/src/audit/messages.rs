//! Reads an event's arguments and outcome from protobuf messages.
//!
//! Numbers, booleans and enums are shown. Bytes never are, and a string only if its field's name is listed here. A new
//! field is therefore hidden until someone decides otherwise.

use metadata::configs::HIDDEN;
use prost::Message;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use protocol::grpc::v1::KafkaError;
use serde_json::{Map, Value};

use super::wire::{WireValue, values};
use broker::audit::{Arguments, AuditResult, Outcome};

/// The fields that name an event's resources.
const RESOURCES: &[&str] = &[
    "broker_id",
    "client_id",
    "cluster",
    "connector",
    "deleted_topics",
    "group_id",
    "group_ids",
    "ip",
    "link",
    "more_topics",
    "name",
    "names",
    "new_name",
    "node_id",
    "resource_name",
    "to_topic",
    "topic",
    "topics",
    "transactional_id",
    "user",
];
/// The other string fields that are shown.
const PUBLIC_TEXT: &[&str] = &[
    "address",
    "delete",
    "directory_id",
    "exclude_topics",
    "excluded_topics",
    "groups",
    "host",
    "id",
    "mechanism",
    "mechanisms",
    "operation",
    "own_topics",
    "pattern_type",
    "permission",
    "principal",
    "remove",
    "resource_type",
    "source",
    "source_servers",
    "source_topic_id",
    "topic_id",
    "topic_ids",
    "uncopied_topics",
];
/// The string fields in which a response lists the work that it has left undone.
const UNDONE_WORK: [&str; 3] = ["backup_error", "failures", "problems"];

/// A message as JSON, without its secrets, empty strings and empty lists.
pub(super) fn object(
    arguments: &mut Arguments,
    kind: &MessageDescriptor,
    message: &[u8],
) -> Map<String, Value> {
    let descriptors: Vec<_> = kind.fields().collect();
    let fields = descriptors
        .iter()
        .map(|field| (field.name(), field_value(arguments, field, message)))
        .collect();
    arguments.object(fields)
}

fn field_value(arguments: &mut Arguments, field: &FieldDescriptor, message: &[u8]) -> Value {
    let is_repeated = field.is_list() || field.is_map();
    let count = values(field, message).count();
    if count == 0
        && (is_repeated || field.supports_presence() || matches!(field.kind(), Kind::String | Kind::Bytes))
    {
        return Value::Null;
    }
    let mut items = values(field, message);
    if is_repeated {
        arguments.list(count, &mut |arguments, _| {
            single_value(arguments, field, items.next().unwrap_or_default())
        })
    } else {
        single_value(arguments, field, items.next().unwrap_or_default())
    }
}

fn single_value(arguments: &mut Arguments, field: &FieldDescriptor, value: WireValue<'_>) -> Value {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => map_entry(arguments, &entry, value.bytes),
        Kind::Message(kind) => object(arguments, &kind, value.bytes).into(),
        _ if RESOURCES.contains(&field.name()) => arguments.resource(scalar(field, value)),
        Kind::String if !PUBLIC_TEXT.contains(&field.name()) => HIDDEN.into(),
        _ => arguments.scalar(scalar(field, value)),
    }
}

/// An entry with a string value is treated as a configuration, so the value of an unknown key is hidden.
fn map_entry(arguments: &mut Arguments, entry: &MessageDescriptor, message: &[u8]) -> Value {
    let (key_field, value_field) = (entry.map_entry_key_field(), entry.map_entry_value_field());
    let key = scalar(&key_field, first(&key_field, message));
    let value = first(&value_field, message);
    let value = match value_field.kind() {
        Kind::String => arguments.config(key.as_str().unwrap_or_default(), str::from_utf8(value.bytes).ok()),
        _ => single_value(arguments, &value_field, value),
    };
    let key = arguments.scalar(key);
    arguments.object(vec![("name", key), ("value", value)]).into()
}

fn first<'a>(field: &FieldDescriptor, message: &'a [u8]) -> WireValue<'a> {
    values(field, message).next().unwrap_or_default()
}

fn scalar(field: &FieldDescriptor, value: WireValue<'_>) -> Value {
    match field.kind() {
        Kind::Bool => (value.bits != 0).into(),
        Kind::Int32 | Kind::Int64 => (value.bits as i64).into(),
        Kind::Uint32 | Kind::Uint64 | Kind::Fixed32 | Kind::Fixed64 => value.bits.into(),
        Kind::Double => f64::from_bits(value.bits).into(),
        Kind::Enum(kind) => match kind.get_value(value.bits as i32) {
            Some(known) => known.name().into(),
            None => (value.bits as i32).into(),
        },
        Kind::String => String::from_utf8_lossy(value.bytes).into(),
        _ => HIDDEN.into(),
    }
}

/// The results in a response: its `KafkaError`s, and the string fields that report failures.
pub(super) fn outcome(kind: &MessageDescriptor, response: &[u8]) -> Outcome {
    let (mut outcome, mut overall) = (Outcome::default(), 0);
    for field in kind.fields() {
        let name = field.name();
        for (index, value) in values(&field, response).enumerate() {
            match field.kind() {
                Kind::Message(item) if item.name() != "KafkaError" => {
                    add_item(&mut outcome, &item, value.bytes);
                }
                Kind::Message(_) if field.is_list() => outcome.add_item(code(value), &|| index.to_string()),
                Kind::Message(_) => overall = code(value),
                Kind::String if UNDONE_WORK.contains(&name) => {
                    outcome.add_success();
                    outcome.add_failure(AuditResult::Failed, "INCOMPLETE", &|| name.to_owned());
                }
                Kind::String if index == 0 && matches!(name, "error" | "blockers") => {
                    outcome.add_failure(AuditResult::Failed, "INCOMPLETE", &String::new);
                }
                _ => {}
            }
        }
    }
    outcome.add_overall(overall);
    outcome
}

fn add_item(outcome: &mut Outcome, kind: &MessageDescriptor, item: &[u8]) {
    let Some(field) = kind
        .get_field_by_name("error")
        .or_else(|| kind.get_field_by_name("problem"))
    else {
        return;
    };
    let name = || {
        let parts = kind
            .fields()
            .filter(|part| matches!(part.name(), "name" | "group_id" | "topic" | "partition"))
            .map(|part| match scalar(&part, first(&part, item)) {
                Value::String(text) => text,
                number => number.to_string(),
            });
        parts.collect::<Vec<_>>().join("-")
    };
    let error = first(&field, item);
    match field.kind() {
        Kind::Message(_) => outcome.add_item(code(error), &name),
        _ if error.bytes.is_empty() => outcome.add_success(),
        _ => outcome.add_failure(AuditResult::Failed, "INCOMPLETE", &name),
    }
}

fn code(error: WireValue<'_>) -> i16 {
    KafkaError::decode(error.bytes).map_or(-1, |error| error.code as i16)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, proptest};
    use prost_reflect::DynamicMessage;
    use serde_json::json;

    use super::*;
    use crate::audit::methods;
    use crate::reflection::DESCRIPTORS;

    fn encoded(name: &str, message: Value) -> (MessageDescriptor, Vec<u8>) {
        let kind = DESCRIPTORS
            .get_message_by_name(&format!("ottla.v1.{name}"))
            .unwrap();
        let bytes = DynamicMessage::deserialize(kind.clone(), message)
            .unwrap()
            .encode_to_vec();
        (kind, bytes)
    }

    fn shown(name: &str, message: Value) -> Value {
        let (kind, bytes) = encoded(name, message);
        object(&mut Arguments::default(), &kind, &bytes).into()
    }

    #[test]
    fn zeros_negative_numbers_and_packed_lists_are_shown() {
        let reset = json!({
            "group_id": "billing",
            "topics": [{ "topic": "orders", "partitions": [0, 300] }],
            "shift_by": -5,
            "execute": false,
            "read_committed": true,
            "remove_members": false,
        });
        assert_eq!(shown("ResetGroupOffsetsRequest", reset.clone()), reset);
    }

    #[test]
    fn secrets_and_record_contents_are_hidden() {
        for (name, message, path) in [
            (
                "SetPasswordRequest",
                json!({ "keys": [{ "salt": "AAAA" }] }),
                "/keys/0/salt",
            ),
            ("SearchRequest", json!({ "filter": "x" }), "/filter"),
            (
                "AdminAlterConfigsRequest",
                json!({ "set": { "ssl.key.password": "x" } }),
                "/set/0/value",
            ),
            (
                "CreateMirrorLinkRequest",
                json!({ "settings": { "source_config": "x" } }),
                "/settings/source_config",
            ),
            (
                "SkipRecordResponse",
                json!({ "error": { "message": "x" } }),
                "/error/message",
            ),
        ] {
            assert_eq!(shown(name, message).pointer(path).unwrap(), HIDDEN, "{name}");
        }
    }

    #[test]
    fn an_outcome_names_the_failed_items() {
        let topics = json!([{ "name": "new" }, { "name": "old", "error": { "code": 36, "message": "x" } }]);
        let (kind, bytes) = encoded("AdminCreateTopicsResponse", json!({ "topics": topics }));
        let outcome = outcome(&kind, &bytes);
        assert_eq!(outcome.result(), AuditResult::Partial);
        assert_eq!(outcome.error().unwrap(), "old: TOPIC_ALREADY_EXISTS");
    }

    proptest! {
        #[test]
        fn any_bytes_give_small_arguments(bytes in vec(0_u8..40, 0..100), pick in any::<usize>()) {
            let method = methods::all().nth(pick % methods::all().count()).unwrap();
            let fields = object(&mut Arguments::default(), &method.input(), &bytes);
            assert!(Value::Object(fields).to_string().len() < 32 << 10);
        }
    }
}
