//! Converts service messages to and from protobuf's canonical JSON mapping, using the same descriptors as gRPC
//! reflection.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use prost_reflect::prost_types::method_options::IdempotencyLevel;
use prost_reflect::{
    DeserializeOptions, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions,
};
use serde_json::{Deserializer, Serializer};
use tokio::sync::Semaphore;

use crate::reflection::DESCRIPTORS;

/// The maximum number of object keys, values and array items in a JSON request. Each takes at least a hundred bytes of
/// memory, however short it is.
const MAX_PARTS: usize = 100_000;
/// The largest message that is converted between JSON and protobuf on the async task instead of a blocking thread. This
/// size takes well under a millisecond.
const MAX_INLINE_BYTES: usize = 32 << 10;
/// The maximum number of large messages that are converted between JSON and protobuf concurrently. Each takes many
/// times its size in memory.
const MAX_CONCURRENT_CONVERSIONS: usize = 2;

/// The options for serializing responses as JSON. Fields that are not `optional` are always written, as the console's
/// pages expect.
const RESPONSES: SerializeOptions = SerializeOptions::new().skip_default_fields(false);
/// The options for parsing JSON requests. An unknown field is an error, so that a misspelt one is not silently ignored.
const REQUESTS: DeserializeOptions = DeserializeOptions::new().deny_unknown_fields(true);

/// A method of a public service.
#[derive(Clone, Debug)]
pub(super) struct GrpcMethod(MethodDescriptor);

impl GrpcMethod {
    /// The method of `service` (a full name) that is called `name`.
    pub(super) fn find(service: &str, name: &str) -> Option<Self> {
        let service = DESCRIPTORS.get_service_by_name(service)?;
        let found = service.methods().find(|method| method.name() == name);
        found.map(Self)
    }

    /// Whether the method is marked as having no side effects.
    pub(super) fn only_reads(&self) -> bool {
        let described = self.0.method_descriptor_proto();
        let options = described.options.as_ref();
        options.is_some_and(|options| options.idempotency_level() == IdempotencyLevel::NoSideEffects)
    }

    /// Whether the response is a stream.
    pub(super) fn streams(&self) -> bool {
        self.0.is_server_streaming()
    }

    /// Converts a JSON body to protobuf: one message, or a sequence of them for a client-streaming method.
    pub(super) fn read_requests(&self, json: &[u8]) -> Result<Vec<Bytes>, String> {
        if parts(json) > MAX_PARTS {
            return Err(format!(
                "the JSON request has more than {MAX_PARTS} keys, values and items"
            ));
        }
        let input = self.0.input();
        let mut messages = Vec::new();
        let mut rest = Deserializer::from_slice(json);
        while rest.end().is_err() {
            if messages.len() == 1 && !self.0.is_client_streaming() {
                return Err(format!(
                    "the method {} takes one request message, but the HTTP body has more than one",
                    self.0.name()
                ));
            }
            let message = DynamicMessage::deserialize_with_options(input.clone(), &mut rest, &REQUESTS);
            let message = message
                .map_err(|error| format!("the JSON body is not a valid {} message: {error}", input.name()))?;
            messages.push(message.encode_to_vec().into());
        }
        if messages.is_empty() && !self.0.is_client_streaming() {
            messages.push(Bytes::new());
        }
        Ok(messages)
    }

    /// Converts one response message to a line of JSON, including the newline.
    pub(super) fn write_response(&self, message: Bytes) -> Result<Vec<u8>, String> {
        write(self.0.output(), message)
    }
}

fn write(kind: MessageDescriptor, message: Bytes) -> Result<Vec<u8>, String> {
    let mut json = Vec::with_capacity(2 * message.len() + 2);
    let message = DynamicMessage::decode(kind, message).map_err(|error| error.to_string())?;
    message
        .serialize_with_options(&mut Serializer::new(&mut json), &RESPONSES)
        .map_err(|error| error.to_string())?;
    json.push(b'\n');
    Ok(json)
}

/// An upper bound on the number of keys, values and items in a JSON text.
fn parts(json: &[u8]) -> usize {
    let (mut parts, mut in_string, mut escaped) = (0, false, false);
    for &byte in json {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_string => escaped = true,
            b'"' => in_string = !in_string,
            b'{' | b'[' | b',' | b':' if !in_string => parts += 1,
            _ => {}
        }
    }
    parts
}

/// Converts messages between JSON and protobuf. Clones share the state.
#[derive(Clone, Debug)]
pub(super) struct JsonTranscoder(Arc<Semaphore>);

impl JsonTranscoder {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(MAX_CONCURRENT_CONVERSIONS)))
    }

    /// Runs `work` on a message of about `bytes` bytes, inline if it is small and otherwise on a blocking thread.
    pub(super) async fn run_conversion<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        if bytes <= MAX_INLINE_BYTES {
            return work();
        }
        // The semaphore is never closed.
        let _turn = self.0.acquire().await;
        let done = tokio::task::spawn_blocking(work).await;
        done.unwrap_or_else(|panic| Err(panic.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::{
        FetchRequest, FetchResponse, FetchedRecord, ListTopicsRequest, RecordHeader, fetch_request,
    };

    use super::*;

    const RECORDS: &str = "ottla.v1.Records";

    fn method(service: &str, name: &str) -> GrpcMethod {
        GrpcMethod::find(service, name).unwrap_or_else(|| panic!("{service}/{name}"))
    }

    #[test]
    fn json_preserves_numbers_bytes_and_nulls() {
        let response = FetchResponse {
            next_offset: 9_007_199_254_740_993,
            records: vec![FetchedRecord {
                offset: i64::MAX,
                key: Some(Bytes::new()),
                value: None,
                headers: vec![RecordHeader {
                    key: "\u{202e}<b>\0".to_owned(),
                    value: Some(Bytes::from_static(&[0xFF, 0])),
                }],
                ..FetchedRecord::default()
            }],
            ..FetchResponse::default()
        };
        let json = method(RECORDS, "Fetch")
            .write_response(response.encode_to_vec().into())
            .expect("sound");
        let json: serde_json::Value = serde_json::from_slice(&json).expect("JSON");
        assert_eq!(json["nextOffset"], "9007199254740993");
        assert_eq!(json["highWatermark"], "0", "what is not optional is there");
        let record = &json["records"][0];
        assert_eq!(record["offset"], "9223372036854775807");
        assert_eq!((record.get("key"), record.get("value")), (Some(&"".into()), None));
        assert_eq!(record["headers"][0]["key"], "\u{202e}<b>\0");
        assert_eq!(record["headers"][0]["value"], "/wA=");
    }

    #[test]
    fn requests_follow_the_protobuf_json_mapping() {
        let fetch = method(RECORDS, "Fetch");
        let read = fetch
            .read_requests(br#"{"topic":"t","offset":"9007199254740993","stopAtEnd":true}"#)
            .expect("sound");
        let request = FetchRequest::decode(read[0].clone()).expect("a request");
        let expected = fetch_request::Start::Offset(9_007_199_254_740_993);
        assert_eq!((request.start, request.stop_at_end), (Some(expected), true));
        let list = method("ottla.v1.Admin", "ListTopics");
        let nothing = list.read_requests(b" ").expect("the default");
        assert_eq!(
            ListTopicsRequest::decode(nothing[0].clone()),
            Ok(ListTopicsRequest::default())
        );
        for wrong in [
            &br#"{"topics":"t"}"#[..],
            b"{} {}",
            b"[]",
            b"{",
            b"\xFF",
            br#"{"topic":7}"#,
            br#"{"offset":"1.5"}"#,
        ] {
            fetch
                .read_requests(wrong)
                .expect_err(&String::from_utf8_lossy(wrong));
        }
        let many = method(RECORDS, "ProduceMany")
            .read_requests(b"{\"topic\":\"a\"}\n{}\n")
            .expect("two");
        assert_eq!(many.len(), 2);
    }

    #[test]
    fn requests_with_too_many_elements_are_rejected_before_parsing() {
        assert_eq!(parts(br#"{"a":["},{",1],"b\"":{}}"#), 7);
        let list = format!("{{\"names\":[{}\"\"]}}", "\"\",".repeat(MAX_PARTS));
        let error = method("ottla.v1.Admin", "DescribeTopics").read_requests(list.as_bytes());
        assert!(error.expect_err("too many").contains("100000"));
    }

    /// Read-only console access depends on these annotations.
    #[test]
    fn methods_declare_whether_they_have_side_effects() {
        for service in ["ottla.v1.Admin", RECORDS] {
            for method in DESCRIPTORS
                .get_service_by_name(service)
                .expect("it is public")
                .methods()
            {
                let name = method.name().to_owned();
                let reads = [
                    "List",
                    "Describe",
                    "Diagnose",
                    "Find",
                    "Explain",
                    "Fetch",
                    "Search",
                    "Committed",
                    "Count",
                    "CheckRestart",
                    "CheckTopicPolicies",
                    "ReviewChange",
                    "VerifyTierBackup",
                ];
                let bare = name.strip_prefix("Admin").unwrap_or(&name);
                let expected = reads.iter().any(|word| bare.starts_with(word));
                assert_eq!(GrpcMethod(method).only_reads(), expected, "{service}/{name}");
            }
        }
    }
}
