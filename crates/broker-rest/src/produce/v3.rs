//! The records of v3's produce request. Each one names its own formats and schemas, and gets its own report.

use std::sync::Arc;

use broker::service::CallerScopedBrokerService;
use broker_api::records::is_caused_by_other_record;
use bytes::Bytes;
use chrono::{DateTime, SecondsFormat};
use protocol::grpc::v1::{NewRecord, ProducedRecord};
use schemas::payload::RecordPart;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::schema::{self, SchemaChoice, SchemaSelector};
use super::{HeaderList, check_record, convert_data, convert_headers, open_topic, part_of, write};
use crate::error::{RestError, RestErrorCode, RestResult};
use crate::fields::{self, Quotable, to_json};
use crate::media::EmbeddedFormat;
use crate::{RestProxy, topics};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonRecord<'a> {
    partition_id: Option<Quotable<i32>>,
    headers: Option<HeaderList>,
    #[serde(borrow)]
    key: Option<JsonData<'a>>,
    #[serde(borrow)]
    value: Option<JsonData<'a>>,
    timestamp: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a type and data")]
struct JsonData<'a> {
    r#type: Option<String>,
    subject: Option<String>,
    subject_name_strategy: Option<String>,
    schema_id: Option<Quotable<i32>>,
    schema_version: Option<Quotable<i32>>,
    schema: Option<String>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

#[derive(Serialize)]
struct RecordReport<'a> {
    error_code: u16,
    cluster_id: &'a str,
    topic_name: &'a str,
    partition_id: i32,
    offset: i64,
    timestamp: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<DataReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<DataReport>,
}

#[derive(Serialize)]
struct DataReport {
    r#type: String,
    size: usize,
    #[serde(flatten)]
    schema: Option<SchemaReport>,
}

#[derive(Serialize)]
struct SchemaReport {
    subject: Arc<str>,
    schema_id: i32,
    schema_version: i32,
}

/// A record that is not written yet. The arrays are indexed by [`RecordPart`].
#[derive(Default)]
struct PendingRecord {
    record: NewRecord,
    /// The schemas of the parts that are still JSON.
    schemas: [Option<SchemaChoice>; 2],
    reports: [Option<DataReport>; 2],
}

fn invalid(message: impl std::fmt::Display) -> RestError {
    RestErrorCode::BadRequest.error(message)
}

impl PendingRecord {
    fn parse(object: &[u8], topic: &str) -> RestResult<Self> {
        let json: JsonRecord<'_> = fields::parse(object).map_err(|error| invalid(error.message))?;
        let mut pending = Self::default();
        pending.record.partition = json.partition_id.map(|partition| partition.0);
        pending.record.headers = convert_headers(json.headers)?;
        if let Some(text) = json.timestamp {
            pending.record.timestamp_ms = Some(fields::timestamp_ms(&text)?);
        }
        for (part, data) in [(RecordPart::Key, json.key), (RecordPart::Value, json.value)] {
            if let Some(data) = data {
                pending
                    .parse_part(part, data, topic)
                    .map_err(|error| error.at(part))?;
            }
        }
        Ok(pending)
    }

    fn parse_part(&mut self, part: RecordPart, json: JsonData<'_>, topic: &str) -> RestResult<()> {
        let Some(data) = json.data else { return Ok(()) };
        let name = json.r#type.unwrap_or_default().to_ascii_uppercase();
        let format = EmbeddedFormat::by_name(&name);
        let bytes: Bytes = match (format, name.as_str()) {
            (Some(format), _) => convert_data(format, data)?.into_owned().into(),
            (None, "") => convert_data(EmbeddedFormat::Json, data)?.into_owned().into(),
            (None, "STRING") => serde_json::from_str::<String>(data.get())
                .map_err(|_| invalid("the type STRING needs a string as data."))?
                .into(),
            (None, _) => {
                return Err(invalid(format!(
                    "the type {name:?} is not BINARY, JSON, STRING, AVRO, PROTOBUF or JSONSCHEMA."
                )));
            }
        };
        let selector = match (json.schema_id, json.schema_version, json.schema) {
            (None, None, None) => SchemaSelector::Latest,
            (Some(id), None, None) => SchemaSelector::Id(id.0),
            (None, Some(version), None) => SchemaSelector::Version(version.0),
            (None, None, Some(text)) if format.is_some() => SchemaSelector::Inline(text),
            _ => {
                return Err(invalid(
                    "give only one of schema_id, schema_version, and schema with its type.",
                ));
            }
        };
        let schema_type = format.and_then(EmbeddedFormat::schema_type);
        if schema_type.is_some() || name.is_empty() {
            let subject = match (json.subject, json.subject_name_strategy.as_deref()) {
                (Some(subject), _) => subject,
                (None, None | Some("TOPIC_NAME")) => part.subject(topic),
                (None, Some(other)) => {
                    return Err(invalid(format!(
                        "the subject_name_strategy {other:?} is not supported. Give the subject."
                    )));
                }
            };
            self.schemas[part as usize] = Some(SchemaChoice {
                subject,
                schema_type,
                selector,
            });
        } else if selector != SchemaSelector::Latest || json.subject.is_some() {
            return Err(invalid(format!("the type {name} takes no schema or subject.")));
        }
        self.set_part(part, bytes, name, None);
        Ok(())
    }

    fn set_part(&mut self, part: RecordPart, bytes: Bytes, r#type: String, schema: Option<SchemaReport>) {
        self.reports[part as usize] = Some(DataReport {
            r#type,
            size: bytes.len(),
            schema,
        });
        *part_of(&mut self.record, part) = Some(bytes);
    }
}

/// Encodes one part of the records. Schemas are registered in the order of their first use.
async fn encode(
    proxy: &RestProxy,
    service: &CallerScopedBrokerService,
    records: &mut [RestResult<PendingRecord>],
    part: RecordPart,
    room: &mut usize,
) {
    for first in 0..records.len() {
        let Some(choice) = records[first]
            .as_ref()
            .ok()
            .and_then(|pending| pending.schemas[part as usize].clone())
        else {
            continue;
        };
        let (mut indexes, mut texts) = (Vec::new(), Vec::new());
        for (index, record) in records.iter_mut().enumerate().skip(first) {
            if let Ok(pending) = record
                && pending.schemas[part as usize]
                    .take_if(|own| *own == choice)
                    .is_some()
            {
                indexes.push(index);
                texts.extend(part_of(&mut pending.record, part).take());
            }
        }
        let encoded = async {
            let encoder = choice.resolve(service, &proxy.inline_schemas).await?;
            RestResult::Ok((
                schema::encode(&proxy.encoding, &encoder, &texts, room).await?,
                encoder.version,
            ))
        };
        let encoded = encoded.await;
        for (position, index) in indexes.into_iter().enumerate() {
            let own = encoded
                .as_ref()
                .and_then(|(payloads, version)| Ok((payloads[position].as_ref()?, version)));
            match (own, &mut records[index]) {
                (Ok((payload, version)), Ok(pending)) => {
                    let name = EmbeddedFormat::Schema(version.definition.schema_type)
                        .name()
                        .to_ascii_uppercase();
                    let schema = SchemaReport {
                        subject: Arc::clone(&version.subject),
                        schema_id: version.id,
                        schema_version: version.version,
                    };
                    pending.set_part(part, payload.clone(), name, Some(schema));
                }
                (Err(error), record) => *record = Err(error.clone().at(part)),
                (Ok(_), Err(_)) => {}
            }
        }
    }
}

/// Writes the valid records, and returns a result for each of them. The others are replaced by their errors.
async fn write_valid(
    proxy: &RestProxy,
    service: &CallerScopedBrokerService,
    name: &str,
    records: &mut [RestResult<PendingRecord>],
) -> RestResult<Vec<ProducedRecord>> {
    proxy.check_enabled()?;
    let Some(last_partition) = records
        .iter()
        .flatten()
        .map(|pending| pending.record.partition)
        .max()
    else {
        return Ok(Vec::new());
    };
    let topic = open_topic(service, name, last_partition).await?;
    let settings = service.topic_settings(&topic.name);
    let mut room = schema::ENCODED_BYTES;
    for part in [RecordPart::Key, RecordPart::Value] {
        encode(proxy, service, records, part, &mut room).await;
    }
    let mut valid = Vec::new();
    for record in records {
        if let Ok(pending) = record {
            match check_record(&topic, &settings, &pending.record) {
                Ok(()) => valid.push(std::mem::take(&mut pending.record)),
                Err(error) => *record = Err(error),
            }
        }
    }
    write(proxy, service, name, valid).await
}

/// Writes the records that have arrived together, and returns one line for each.
pub(super) async fn serve(
    proxy: &RestProxy,
    service: &CallerScopedBrokerService,
    topic: &str,
    objects: Vec<Bytes>,
) -> Bytes {
    let (bytes, name) = (objects.iter().map(Bytes::len).sum(), topic.to_owned());
    let mut records: Vec<_> = proxy
        .parse(bytes, move || {
            objects
                .iter()
                .map(|object| PendingRecord::parse(object, &name))
                .collect()
        })
        .await;
    let mut results = write_valid(proxy, service, topic, &mut records)
        .await
        .map(Vec::into_iter);
    let (cluster_id, mut lines) = (topics::cluster_id(service), Vec::new());
    for record in records {
        let report = record.and_then(|pending| {
            let result = results
                .as_mut()
                .map_err(|error| error.clone())?
                .next()
                .expect("each valid record has a result");
            if let Some(error) = result.error {
                if is_caused_by_other_record(&error) {
                    return Err(RestErrorCode::Unavailable
                        .error(format!("Send this record again: {}.", error.message)));
                }
                return Err(error.into());
            }
            let [key, value] = pending.reports;
            Ok(to_json(&RecordReport {
                error_code: 200,
                cluster_id: &cluster_id,
                topic_name: topic,
                partition_id: result.partition,
                offset: result.offset,
                timestamp: DateTime::from_timestamp_millis(result.timestamp_ms)
                    .map(|time| time.to_rfc3339_opts(SecondsFormat::AutoSi, true)),
                key,
                value,
            }))
        });
        lines.extend_from_slice(&report.unwrap_or_else(|error| to_json(&error)));
        lines.extend_from_slice(b"\r\n");
    }
    lines.into()
}
