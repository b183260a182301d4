//! v2's produce request. All records are converted before any is written, and the status is 200 only if all were written,
//! because log shippers do not read the errors inside a response.

use std::borrow::Cow;

use axum::http::StatusCode;
use broker::service::CallerScopedBrokerService;
use broker_api::records::REQUEST_RECORDS;
use bytes::Bytes;
use protocol::grpc::v1::{NewRecord, ProducedRecord};
use schemas::payload::RecordPart;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::schema::{self, SchemaChoice, SchemaSelector};
use super::{HeaderList, check_record, convert_data, convert_headers, open_topic, part_of, write};
use crate::RestProxy;
use crate::error::{RestError, RestErrorCode, RestResult};
use crate::fields::{self, BoundedList, Quotable, to_json};
use crate::media::EmbeddedFormat;

/// The values of a record's `error_code`.
const PERMANENT: u8 = 1;
const RETRIABLE: u8 = 2;

#[derive(Deserialize)]
struct JsonRequest<'a> {
    #[serde(borrow)]
    records: BoundedList<JsonRecord<'a>, REQUEST_RECORDS>,
    key_schema: Option<String>,
    key_schema_id: Option<Quotable<i32>>,
    value_schema: Option<String>,
    value_schema_id: Option<Quotable<i32>>,
}

/// Unknown fields are rejected, because a misspelt `value` would write a tombstone.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a value")]
struct JsonRecord<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    partition: Option<Quotable<i32>>,
    headers: Option<HeaderList>,
}

#[derive(Serialize)]
struct JsonResponse {
    offsets: Vec<JsonOffset>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
}

#[derive(Serialize)]
struct JsonOffset {
    partition: Option<i32>,
    offset: Option<i64>,
    error_code: Option<u8>,
    error: Option<String>,
}

struct ParsedRequest {
    records: Vec<NewRecord>,
    schemas: Vec<(RecordPart, SchemaSelector)>,
}

fn parse(body: &Bytes, format: EmbeddedFormat, partition: Option<i32>) -> RestResult<ParsedRequest> {
    let request: JsonRequest<'_> = fields::parse(body)?;
    if request.records.0.is_empty() {
        return Err(
            RestErrorCode::Unprocessable.error("The request needs at least one record in \"records\".")
        );
    }
    let share = |data: Cow<'_, [u8]>| match data {
        Cow::Borrowed(part) => body.slice_ref(part),
        Cow::Owned(converted) => converted.into(),
    };
    let mut records = Vec::with_capacity(request.records.0.len());
    for (index, record) in request.records.0.into_iter().enumerate() {
        let convert = |data: Option<&RawValue>, part: RecordPart| {
            data.map(|data| convert_data(format, data).map(share))
                .transpose()
                .map_err(|error| error.at(format!("records[{index}].{part}")))
        };
        records.push(NewRecord {
            key: convert(record.key, RecordPart::Key)?,
            value: convert(record.value, RecordPart::Value)?,
            headers: convert_headers(record.headers)
                .map_err(|error| error.at(format!("records[{index}]")))?,
            timestamp_ms: None,
            partition: partition.or_else(|| Some(record.partition?.0)),
        });
    }
    let mut schemas = Vec::new();
    for (part, id, text, missing) in [
        (
            RecordPart::Key,
            request.key_schema_id,
            request.key_schema,
            RestErrorCode::KeySchemaMissing,
        ),
        (
            RecordPart::Value,
            request.value_schema_id,
            request.value_schema,
            RestErrorCode::ValueSchemaMissing,
        ),
    ] {
        if matches!(format, EmbeddedFormat::Schema(_))
            && records.iter_mut().any(|record| part_of(record, part).is_some())
        {
            let selector = match (id, text) {
                (Some(id), _) => SchemaSelector::Id(id.0),
                (None, Some(text)) => SchemaSelector::Inline(text),
                (None, None) => {
                    return Err(missing.error(format!(
                        "Records with a {part} need {part}_schema or {part}_schema_id."
                    )));
                }
            };
            schemas.push((part, selector));
        }
    }
    Ok(ParsedRequest { records, schemas })
}

/// Serves a request. `partition` is the one in its path.
pub(crate) async fn serve(
    proxy: &RestProxy,
    service: &CallerScopedBrokerService,
    name: &str,
    partition: Option<i32>,
    format: EmbeddedFormat,
    body: Bytes,
) -> RestResult<(StatusCode, Bytes)> {
    let ParsedRequest { mut records, schemas } = proxy
        .parse(body.len(), move || parse(&body, format, partition))
        .await?;
    let last_partition = records.iter().filter_map(|record| record.partition).max();
    let topic = open_topic(service, name, last_partition).await?;
    let settings = service.topic_settings(&topic.name);
    let (mut ids, mut room) = ([None, None], schema::ENCODED_BYTES);
    for (part, selector) in schemas {
        let choice = SchemaChoice {
            subject: part.subject(name),
            schema_type: format.schema_type(),
            selector,
        };
        let encoder = choice.resolve(service, &proxy.inline_schemas).await?;
        ids[part as usize] = Some(encoder.version.id);
        let (indexes, texts): (Vec<_>, Vec<_>) = records
            .iter_mut()
            .enumerate()
            .filter_map(|(index, record)| Some((index, part_of(record, part).take()?)))
            .unzip();
        for (index, payload) in indexes
            .into_iter()
            .zip(schema::encode(&proxy.encoding, &encoder, &texts, &mut room).await?)
        {
            *part_of(&mut records[index], part) =
                Some(payload.map_err(|error| error.at(format!("records[{index}].{part}")))?);
        }
    }
    for (index, record) in records.iter().enumerate() {
        check_record(&topic, &settings, record).map_err(|error| error.at(format!("records[{index}]")))?;
    }
    let offsets: Vec<_> = write(proxy, service, name, records)
        .await?
        .into_iter()
        .map(describe)
        .collect();
    let status = match offsets.iter().filter_map(|offset| offset.error_code).max() {
        None => StatusCode::OK,
        Some(RETRIABLE) => StatusCode::SERVICE_UNAVAILABLE,
        Some(_) => StatusCode::UNPROCESSABLE_ENTITY,
    };
    let [key_schema_id, value_schema_id] = ids;
    Ok((
        status,
        to_json(&JsonResponse {
            offsets,
            key_schema_id,
            value_schema_id,
        }),
    ))
}

fn describe(record: ProducedRecord) -> JsonOffset {
    let error = record.error.map(RestError::from);
    // The topic existed a moment ago, so a leader that does not know it may only lag.
    let code = |error: &RestError| {
        if error.is_retriable() || error.status() == StatusCode::NOT_FOUND {
            RETRIABLE
        } else {
            PERMANENT
        }
    };
    JsonOffset {
        partition: error.is_none().then_some(record.partition),
        offset: error.is_none().then_some(record.offset),
        error_code: error.as_ref().map(code),
        error: error.map(|error| error.message),
    }
}
