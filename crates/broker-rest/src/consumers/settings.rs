//! The settings with which an instance is created, and those of one request for records.

use std::time::Duration;

use protocol::grpc::v1::offset_query::At;
use replication::FetchIsolation;
use serde::Deserialize;

use crate::error::{RestErrorCode, RestResult};
use crate::fields::{self, Quotable};
use crate::media::EmbeddedFormat;
use crate::routes::query_value;
use crate::topics::{EARLIEST, LATEST};

const DEFAULT_TIMEOUT_MS: u64 = 1000;
const MAX_TIMEOUT_MS: u64 = 60_000;
const DEFAULT_BYTES: u64 = 1 << 20;
const MAX_BYTES: u64 = 8 << 20;

/// Other settings are ignored, because clients pass on those of the Kafka client inside other proxies.
#[derive(Deserialize)]
struct JsonSettings {
    name: Option<String>,
    format: Option<String>,
    #[serde(rename = "auto.offset.reset")]
    reset: Option<String>,
    #[serde(rename = "auto.commit.enable")]
    auto_commit: Option<Quotable<bool>>,
    #[serde(rename = "enable.auto.commit")]
    kafka_auto_commit: Option<Quotable<bool>>,
    #[serde(rename = "isolation.level")]
    isolation: Option<String>,
    #[serde(rename = "fetch.min.bytes")]
    min_bytes: Option<Quotable<i32>>,
    #[serde(rename = "consumer.request.timeout.ms")]
    timeout_ms: Option<Quotable<u64>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct ConsumerSettings {
    pub(super) format: EmbeddedFormat,
    /// Where to start without a valid offset. `None` makes that an error.
    pub(super) reset: Option<At>,
    pub(super) auto_commit: bool,
    pub(super) isolation: FetchIsolation,
    pub(super) min_bytes: usize,
    timeout_ms: u64,
}

pub(super) struct PollOptions {
    pub(super) timeout: Duration,
    pub(super) max_bytes: usize,
    pub(super) request_id: Option<u64>,
}

impl ConsumerSettings {
    /// Returns the settings in a request's body, and the instance's name if it has one.
    pub(super) fn parse(body: &[u8]) -> RestResult<(Self, Option<String>)> {
        let json: JsonSettings = fields::parse(body)?;
        let invalid = |key: &str, value: &str, valid: &str| {
            RestErrorCode::InvalidConsumerConfig.error(format!("{key} must be {valid}, not {value:?}."))
        };
        let format = json.format.as_deref().unwrap_or("binary");
        let settings = Self {
            format: EmbeddedFormat::by_name(format)
                .ok_or_else(|| invalid("format", format, "binary, json, avro, protobuf or jsonschema"))?,
            reset: match json.reset.map(|text| text.to_ascii_lowercase()).as_deref() {
                None | Some("latest" | "largest") => Some(LATEST),
                Some("earliest" | "smallest") => Some(EARLIEST),
                Some("none") => None,
                Some(other) => return Err(invalid("auto.offset.reset", other, "earliest, latest or none")),
            },
            auto_commit: json
                .auto_commit
                .or(json.kafka_auto_commit)
                .is_none_or(|enabled| enabled.0),
            isolation: match json.isolation.map(|text| text.to_ascii_lowercase()).as_deref() {
                None | Some("read_uncommitted") => FetchIsolation::ReadUncommitted,
                Some("read_committed") => FetchIsolation::ReadCommitted,
                Some(other) => {
                    return Err(invalid(
                        "isolation.level",
                        other,
                        "read_uncommitted or read_committed",
                    ));
                }
            },
            min_bytes: match json.min_bytes.map_or(1, |bytes| bytes.0) {
                bytes @ -1.. => bytes.max(1) as usize,
                other => return Err(invalid("fetch.min.bytes", &other.to_string(), "at least -1")),
            },
            timeout_ms: json.timeout_ms.map_or(DEFAULT_TIMEOUT_MS, |ms| ms.0),
        };
        Ok((settings, json.name))
    }

    /// Reads the query of a request for records. A negative value selects the default.
    pub(super) fn poll_options(&self, query: &str) -> RestResult<PollOptions> {
        let number = |name: &str| {
            let text = query_value(query, name).unwrap_or_else(|| "-1".into());
            let number = text.parse::<i64>().map_err(|_| {
                RestErrorCode::BadRequest.error(format!("{name}={text} is not a whole number."))
            });
            number.map(|number| u64::try_from(number).ok())
        };
        Ok(PollOptions {
            timeout: Duration::from_millis(number("timeout")?.unwrap_or(self.timeout_ms).min(MAX_TIMEOUT_MS)),
            max_bytes: number("max_bytes")?.unwrap_or(DEFAULT_BYTES).clamp(1, MAX_BYTES) as usize,
            request_id: number("request_id")?,
        })
    }
}
