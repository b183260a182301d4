//! The steps that v2 and v3 share when they produce records.

mod encoding_queue;
mod schema;
pub(crate) mod stream;
pub(crate) mod v2;
mod v3;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use broker::service::CallerScopedBrokerService;
use broker_api::records::topic_to_write;
use bytes::Bytes;
use metadata::Topic;
use metadata::configs::{TopicCompression, TopicSettings};
use protocol::batch::{Compression, HEADER_LEN};
use protocol::grpc::v1::{NewRecord, ProduceRequest, ProducedRecord, RecordHeader};
use schemas::payload::RecordPart;
use security::acl::Operation;
use security::quota::QuotaKey;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::time::timeout;

use crate::error::{RestErrorCode, RestResult};
use crate::fields::BoundedList;
use crate::media::EmbeddedFormat;
use crate::{RestProxy, json_text, topics};
pub(crate) use encoding_queue::EncodingQueue;
pub(crate) use schema::InlineSchemaCache;

/// The largest v2 request, and the largest object of a v3 request.
pub(crate) const REQUEST_BYTES: usize = 16 << 20;
/// The largest record. As with gRPC, its batch must fit into a call to the partition's leader.
const RECORD_BYTES: usize = 4 << 20;
const QUOTA_TIMEOUT: Duration = Duration::from_secs(30);
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

type HeaderList = BoundedList<JsonHeader, 1000>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a header with a key and a value")]
struct JsonHeader {
    /// v3 calls it `name`.
    #[serde(alias = "name")]
    key: String,
    value: Option<String>,
}

fn convert_headers(headers: Option<HeaderList>) -> RestResult<Vec<RecordHeader>> {
    let convert = |JsonHeader { key, value }| {
        let value = value
            .map(|text| decode_base64(&text).map(Bytes::from))
            .transpose()
            .map_err(|error| error.at(format!("header {key:.60}")))?;
        Ok(RecordHeader { key, value })
    };
    headers.into_iter().flat_map(|list| list.0).map(convert).collect()
}

fn decode_base64(text: &str) -> RestResult<Vec<u8>> {
    // The `base64` command wraps its lines.
    let decoded = BASE64
        .decode(text)
        .or_else(|_| BASE64.decode(text.replace(['\r', '\n'], "")));
    decoded.map_err(|error| RestErrorCode::BadRequest.error(format!("\"{text:.60}\" is not Base64: {error}")))
}

/// The bytes of a key or a value. In a format with a schema, they are still JSON.
fn convert_data(format: EmbeddedFormat, data: &RawValue) -> RestResult<Cow<'_, [u8]>> {
    if format != EmbeddedFormat::Binary {
        return Ok(json_text::compact(data.get()));
    }
    let text: String = serde_json::from_str(data.get()).map_err(|_| {
        RestErrorCode::BadRequest.error(
            "the binary format needs a string in Base64. For JSON, send Content-Type: application/vnd.kafka.json.v2+json \
             in v2, or the type JSON in v3.",
        )
    })?;
    decode_base64(&text).map(Cow::Owned)
}

fn part_of(record: &mut NewRecord, part: RecordPart) -> &mut Option<Bytes> {
    match part {
        RecordPart::Key => &mut record.key,
        RecordPart::Value => &mut record.value,
    }
}

/// Finds the usual reasons for which a leader would reject a record, before any other is written.
fn check_record(topic: &Topic, settings: &TopicSettings, record: &NewRecord) -> RestResult<()> {
    let size = |data: Option<&Bytes>| data.map_or(0, Bytes::len);
    let headers = record
        .headers
        .iter()
        .map(|header| header.key.len() + size(header.value.as_ref()));
    let bytes = size(record.key.as_ref()) + size(record.value.as_ref()) + headers.sum::<usize>();
    if bytes > RECORD_BYTES {
        return Err(RestErrorCode::TooLarge.error(format!(
            "The record has {bytes} bytes. Use a Kafka client for more than {RECORD_BYTES}."
        )));
    }
    let is_compressed =
        matches!(settings.compression, TopicCompression::Fixed(codec) if codec != Compression::None);
    if !is_compressed && HEADER_LEN + bytes > settings.max_message_bytes as usize {
        return Err(RestErrorCode::TooLarge.error(format!(
            "The record has {bytes} bytes, so its batch exceeds the topic's max.message.bytes of {}.",
            settings.max_message_bytes
        )));
    }
    if settings.cleanup_policy.compact && record.key.is_none() {
        return Err(RestErrorCode::Unprocessable.error("The topic is compacted, so a record needs a key."));
    }
    topics::check_partition(topic, record.partition)
}

/// Makes a throttled client wait before its request takes up memory.
pub(crate) async fn wait_for_quota(service: &CallerScopedBrokerService) -> RestResult<()> {
    let waited = timeout(QUOTA_TIMEOUT, service.wait_for_quota(QuotaKey::ProducerByteRate)).await;
    waited.map_err(|_| {
        RestErrorCode::Unavailable.error("The client has exceeded its producer_byte_rate quota. Retry later.")
    })
}

/// Authorizes the write, and creates the topic if that is allowed. It comes before any schema is registered.
async fn open_topic(
    service: &CallerScopedBrokerService,
    name: &str,
    last_partition: Option<i32>,
) -> RestResult<Arc<Topic>> {
    service
        .view()
        .authorize_topic(name, Operation::Write)
        .map_err(|code| topics::topic_error(code, name, Operation::Write))?;
    Ok(topic_to_write(service, name, last_partition).await?.0)
}

/// Writes records idempotently and with `acks=all`.
async fn write(
    proxy: &RestProxy,
    service: &CallerScopedBrokerService,
    topic: &str,
    records: Vec<NewRecord>,
) -> RestResult<Vec<ProducedRecord>> {
    let request = ProduceRequest {
        topic: topic.to_owned(),
        records,
        ..ProduceRequest::default()
    };
    Ok(proxy.records.produce_for(service, request, None).await?)
}
