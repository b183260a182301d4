//! The line format of a record: `header=value,…<tab>key<separator>value`, depending on the options.

use anyhow::{Context, bail};
use rdkafka::Message;
use rdkafka::message::{Header, OwnedHeaders};

use super::decoding::DecodedRecord;
use super::record_headers::readable_headers;

/// Whether lines are text or JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum RecordEncoding {
    /// Plain lines.
    #[default]
    #[value(alias = "table")]
    Text,
    /// One JSON object per line.
    Json,
}

/// The options that define the line format.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct LineFormat {
    /// The separator between key and value. Without it, lines have no key.
    #[arg(long, short = 'K', value_name = "TEXT")]
    pub(crate) key_separator: Option<String>,
    /// Lines begin with headers, `name=value,name=value`, and a tab.
    #[arg(long)]
    pub(crate) headers: bool,
    /// Whether input headers are written as `name:value`, as in Kafka's console producer, instead of `name=value`.
    #[arg(skip)]
    pub(crate) kafka_headers: bool,
}

/// A record that `ottla produce` has read from a line.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct InputRecord {
    pub(super) partition: Option<i32>,
    pub(super) timestamp: Option<i64>,
    pub(super) key: Option<Vec<u8>>,
    pub(super) headers: Vec<(String, Option<Vec<u8>>)>,
    /// `None` is a tombstone.
    pub(super) value: Option<Vec<u8>>,
}

impl InputRecord {
    /// The headers as librdkafka takes them.
    pub(super) fn owned_headers(&self) -> OwnedHeaders {
        self.headers
            .iter()
            .fold(OwnedHeaders::new(), |headers, (key, value)| {
                let value = value.as_ref();
                headers.insert(Header { key, value })
            })
    }

    /// The record as a consumer would receive it, at offset 7 of the topic `orders`.
    #[cfg(test)]
    pub(super) fn to_message(&self) -> rdkafka::message::OwnedMessage {
        use rdkafka::Timestamp;

        rdkafka::message::OwnedMessage::new(
            self.value.clone(),
            self.key.clone(),
            "orders".to_owned(),
            self.timestamp
                .map_or(Timestamp::NotAvailable, Timestamp::CreateTime),
            self.partition.unwrap_or_default(),
            7,
            Some(self.owned_headers()),
        )
    }
}

impl LineFormat {
    /// Whether a line has more parts than the value.
    pub(super) fn has_separators(&self) -> bool {
        self.headers || self.key_separator.is_some()
    }

    /// Parses a line. Fails if a part that the options require is missing.
    pub(super) fn parse(&self, line: &str) -> anyhow::Result<InputRecord> {
        let (headers, rest) = if self.headers {
            let (headers, rest) = line
                .split_once('\t')
                .with_context(|| format!("{line:?} has no tab after its headers (--headers)"))?;
            let separator = if self.kafka_headers { ':' } else { '=' };
            let headers = headers
                .split(',')
                .filter(|header| !header.is_empty())
                .map(|header| {
                    header
                        .split_once(separator)
                        .map(|(name, value)| (name.to_owned(), Some(value.into())))
                        .with_context(|| format!("header {header:?} is not name{separator}value"))
                })
                .collect::<anyhow::Result<_>>()?;
            (headers, rest)
        } else {
            (Vec::new(), line)
        };
        let (key, value) = match &self.key_separator {
            Some(separator) => match rest.split_once(separator.as_str()) {
                Some((key, value)) => (Some(key), value),
                None => bail!("{rest:?} has no key separator {separator:?}"),
            },
            None => (None, rest),
        };
        Ok(InputRecord {
            partition: None,
            timestamp: None,
            key: key.map(Into::into),
            headers,
            value: Some(value.into()),
        })
    }

    /// Writes a record as a line, without the line's end.
    pub(super) fn write(&self, out: &mut Vec<u8>, record: &impl Message, decoded: &DecodedRecord) {
        if self.headers {
            for (at, header) in readable_headers(record.headers()).enumerate() {
                if at > 0 {
                    out.push(b',');
                }
                out.extend_from_slice(header.key.as_bytes());
                out.push(b'=');
                out.extend_from_slice(header.value.unwrap_or_default());
            }
            out.push(b'\t');
        }
        if let Some(separator) = &self.key_separator {
            out.extend_from_slice(decoded.key_of(record).unwrap_or_default());
            out.extend_from_slice(separator.as_bytes());
        }
        out.extend_from_slice(decoded.value_of(record).unwrap_or_default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format() -> LineFormat {
        LineFormat {
            key_separator: Some(":".to_owned()),
            headers: true,
            ..LineFormat::default()
        }
    }

    #[test]
    fn lines_round_trip() {
        let line = "a=1,a=2\tkey:value:with:colons";
        let record = format().parse(line).expect("well formed");
        let header = |value: &str| ("a".to_owned(), Some(value.into()));
        assert_eq!(record.headers, [header("1"), header("2")]);
        assert_eq!(record.key, Some("key".into()));
        assert_eq!(record.value, Some("value:with:colons".into()));
        let mut out = Vec::new();
        format().write(&mut out, &record.to_message(), &DecodedRecord::default());
        assert_eq!(out, line.as_bytes());
    }

    #[test]
    fn missing_line_parts_are_reported() {
        assert!(format().parse("no tab").is_err());
        assert!(format().parse("x\tk:v").is_err());
        assert!(format().parse("\tno separator").is_err());
        assert_eq!(
            LineFormat::default().parse("k:v").expect("plain").value,
            Some("k:v".into())
        );
    }
}
