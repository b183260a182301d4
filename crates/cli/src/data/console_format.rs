//! The line format of Kafka's console consumer, which its `print.*` properties select.

use anyhow::{Context, bail};
use rdkafka::{Message, Timestamp};

use super::decoding::DecodedRecord;
use super::record_headers::readable_headers;

/// The record fields that `kafka-console-consumer` prints, in the same order as Kafka's tool.
#[derive(Clone, Debug)]
pub(crate) struct ConsoleFormat {
    timestamp: bool,
    partition: bool,
    offset: bool,
    headers: bool,
    key: bool,
    value: bool,
    separator: String,
    headers_separator: String,
    null_literal: String,
}

impl ConsoleFormat {
    /// Builds the output format from the formatter properties. Fails on a property that would change the output in an
    /// unsupported way.
    pub(crate) fn new(properties: Vec<(String, String)>) -> anyhow::Result<Self> {
        let mut format = Self {
            timestamp: false,
            partition: false,
            offset: false,
            headers: false,
            key: false,
            value: true,
            separator: "\t".to_owned(),
            headers_separator: ",".to_owned(),
            null_literal: "null".to_owned(),
        };
        for (key, value) in properties {
            let flag = || {
                let flag = value.trim().to_ascii_lowercase().parse::<bool>();
                flag.with_context(|| format!("{key}={value} is neither true nor false"))
            };
            match key.as_str() {
                "print.timestamp" => format.timestamp = flag()?,
                "print.partition" => format.partition = flag()?,
                "print.offset" => format.offset = flag()?,
                "print.headers" => format.headers = flag()?,
                "print.key" => format.key = flag()?,
                "print.value" => format.value = flag()?,
                "key.separator" => format.separator = value,
                "headers.separator" => format.headers_separator = value,
                "null.literal" => format.null_literal = value,
                "key.deserializer" | "value.deserializer" if value.ends_with(".StringDeserializer") => {}
                _ => bail!("the formatter property {key}={value} is not supported"),
            }
        }
        Ok(format)
    }

    /// Writes a record as a line, without the line's end.
    pub(super) fn write(&self, out: &mut Vec<u8>, record: &impl Message, decoded: &DecodedRecord) {
        let or_null = |bytes: Option<&[u8]>| bytes.unwrap_or(self.null_literal.as_bytes()).to_vec();
        let timestamp = || match record.timestamp() {
            Timestamp::CreateTime(ms) => format!("CreateTime:{ms}").into_bytes(),
            Timestamp::LogAppendTime(ms) => format!("LogAppendTime:{ms}").into_bytes(),
            Timestamp::NotAvailable => b"NO_TIMESTAMP".to_vec(),
        };
        let headers = || {
            let headers = readable_headers(record.headers());
            let headers: Vec<_> = headers
                .map(|header| [header.key.as_bytes(), b":", &or_null(header.value)].concat())
                .collect();
            if headers.is_empty() {
                b"NO_HEADERS".to_vec()
            } else {
                headers.join(self.headers_separator.as_bytes())
            }
        };
        let fields = [
            self.timestamp.then(timestamp),
            self.partition
                .then(|| format!("Partition:{}", record.partition()).into_bytes()),
            self.offset
                .then(|| format!("Offset:{}", record.offset()).into_bytes()),
            self.headers.then(headers),
            self.key.then(|| or_null(decoded.key_of(record))),
            self.value.then(|| or_null(decoded.value_of(record))),
        ];
        for (index, field) in fields.into_iter().flatten().enumerate() {
            if index > 0 {
                out.extend_from_slice(self.separator.as_bytes());
            }
            out.extend(field);
        }
    }
}
