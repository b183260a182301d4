//! Finds or registers the schema that a request names, and encodes keys and values with it.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use broker::audit::Interface;
use broker::service::CallerScopedBrokerService;
use broker::service::schemas::{RawSchemaRequest, RecordEncoder};
use bytes::Bytes;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemas::SchemaType;
use schemas::limits::SCHEMA_BYTES;
use serde::Deserialize;
use serde_json::json;
use uuid::Uuid;

use super::{EncodingQueue, REQUEST_BYTES};
use crate::error::{RestErrorCode, RestResult};
use crate::fields::{parse, to_json};
use crate::media::EmbeddedFormat;

/// The most records, and about the most JSON, in one task of a schema worker.
const TASK_RECORDS: usize = 5000;
const TASK_BYTES: usize = 1 << 20;
/// The limit for the payloads of one request. A schema's defaults can make them much larger than their JSON.
pub(super) const ENCODED_BYTES: usize = 2 * REQUEST_BYTES;
/// At this number of entries, the cache is cleared.
const CACHED_SCHEMAS: usize = 10_000;

/// The schema that a request names for its keys or its values.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct SchemaChoice {
    pub(super) subject: String,
    pub(super) schema_type: Option<SchemaType>,
    pub(super) selector: SchemaSelector,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum SchemaSelector {
    Id(i32),
    /// A schema's text, which is registered if it is new.
    Inline(String),
    Version(i32),
    Latest,
}

/// The ids and GUIDs of inline schemas, by a keyed hash. Many clients repeat the text in every request.
#[derive(Debug, Default)]
pub(crate) struct InlineSchemaCache {
    hasher: RandomState,
    known: Mutex<HashMap<u64, (i32, Uuid)>>,
}

impl SchemaChoice {
    pub(super) async fn resolve(
        &self,
        service: &CallerScopedBrokerService,
        cache: &InlineSchemaCache,
    ) -> RestResult<RecordEncoder> {
        let id = match &self.selector {
            SchemaSelector::Inline(text) => return self.register(service, cache, text).await,
            // An id leaves no doubt about the format, and Karapace's clients do not always name the right one.
            SchemaSelector::Id(id) => return Ok(service.record_encoder(&self.subject, *id).await?),
            SchemaSelector::Version(version) => {
                self.request_id(service, "GET", &version.to_string(), Bytes::new())
                    .await?
            }
            SchemaSelector::Latest => self.request_id(service, "GET", "latest", Bytes::new()).await?,
        };
        let encoder = service.record_encoder(&self.subject, id).await?;
        let actual = encoder.version.definition.schema_type;
        if self.schema_type.is_some_and(|expected| expected != actual) {
            let format = EmbeddedFormat::Schema(actual).name();
            return Err(RestErrorCode::InvalidSchema.error(format!("Schema {id} needs the format {format}.")));
        }
        Ok(encoder)
    }

    async fn register(
        &self,
        service: &CallerScopedBrokerService,
        cache: &InlineSchemaCache,
        text: &str,
    ) -> RestResult<RecordEncoder> {
        if text.len() > SCHEMA_BYTES {
            return Err(
                RestErrorCode::InvalidSchema.error(format!("A schema must not exceed {SCHEMA_BYTES} bytes."))
            );
        }
        let key = cache.hasher.hash_one(self);
        let known = cache.known.lock().get(&key).copied();
        if let Some((id, guid)) = known
            && let Ok(encoder) = service.record_encoder(&self.subject, id).await
            && encoder.version.guid == guid
            && !encoder.version.deleted
        {
            return Ok(encoder);
        }
        let body = to_json(&json!({ "schema": text, "schemaType": self.schema_type.unwrap_or_default() }));
        let id = self.request_id(service, "POST", "", body).await?;
        let encoder = service.record_encoder(&self.subject, id).await?;
        let mut known = cache.known.lock();
        if known.len() >= CACHED_SCHEMAS {
            known.clear();
        }
        known.insert(key, (id, encoder.version.guid));
        Ok(encoder)
    }

    /// Calls the registry's route for the subject's versions as the caller, and returns the id in its response.
    async fn request_id(
        &self,
        service: &CallerScopedBrokerService,
        method: &str,
        version: &str,
        body: Bytes,
    ) -> RestResult<i32> {
        #[derive(Deserialize)]
        struct VersionResponse {
            id: i32,
        }
        let target = format!(
            "/subjects/{}/versions/{version}",
            utf8_percent_encode(&self.subject, NON_ALPHANUMERIC)
        );
        let raw = RawSchemaRequest {
            method: method.to_owned(),
            target,
            body,
        };
        let request = service.parse_schema_request(&raw).await?;
        let response = Box::pin(service.serve_schema_request(Interface::Rest, request, raw)).await?;
        Ok(parse::<VersionResponse>(&response)?.id)
    }
}

/// Returns the payload of each JSON text, and subtracts their sizes from `room`.
pub(super) async fn encode(
    queue: &EncodingQueue,
    encoder: &RecordEncoder,
    mut texts: &[Bytes],
    room: &mut usize,
) -> RestResult<Vec<RestResult<Bytes>>> {
    let mut payloads = Vec::with_capacity(texts.len());
    while !texts.is_empty() {
        let mut bytes = 0;
        let fitting = texts.iter().take(TASK_RECORDS).take_while(|text| {
            bytes += text.len();
            bytes <= TASK_BYTES
        });
        let (task, later) = texts.split_at(fitting.count().max(1));
        for payload in queue.encode(encoder, task).await? {
            *room = room
                .checked_sub(payload.as_ref().map_or(0, Bytes::len))
                .ok_or_else(|| {
                    RestErrorCode::TooLarge.error(format!(
                        "The encoded records exceed {ENCODED_BYTES} bytes. Split the request."
                    ))
                })?;
            payloads.push(payload.map_err(|reason| {
                RestErrorCode::Conversion
                    .error(format!("it does not fit schema {}: {reason}", encoder.version.id))
            }));
        }
        texts = later;
    }
    Ok(payloads)
}
