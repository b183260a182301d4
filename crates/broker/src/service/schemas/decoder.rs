//! Decodes keys and values with the schemas that a caller may read.

use std::time::Duration;

use metadata::configs::SCHEMAS_TOPIC;
use protocol::grpc::v1::DecodedPayload;
use schemas::payload::{FramedPayload, RecordPart, SchemaIdentifier};
use tokio::time::Instant;

use super::may_read;
use crate::service::{AuthorizationGrant, CallerScopedBrokerService};

/// How long a read of records waits for the registry. After that, it decodes with the schemas that the broker has.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);

/// Decodes the records of one topic for one caller.
#[derive(Debug)]
pub struct RecordDecoder {
    service: CallerScopedBrokerService,
    topic: String,
}

impl CallerScopedBrokerService {
    /// Creates a decoder for a topic that the caller may read.
    pub fn record_decoder(&self, _: AuthorizationGrant, topic: &str) -> RecordDecoder {
        RecordDecoder {
            service: self.clone(),
            topic: topic.to_owned(),
        }
    }
}

impl RecordDecoder {
    /// Learns the schemas of the records that have been produced so far.
    pub async fn refresh(&self) {
        let broker = self.service.broker(AuthorizationGrant::FREE);
        if broker.images.current().topic(SCHEMAS_TOPIC).is_some() {
            // A record whose schema is still missing says so.
            let _ = broker.schemas.current(Instant::now() + REFRESH_TIMEOUT).await;
        }
    }

    /// Decodes a key or a value, or returns `None` if it names no schema. It may take long enough to need a blocking thread.
    pub fn decode(
        &self,
        part: RecordPart,
        payload: &[u8],
        headers: &[(&[u8], Option<&[u8]>)],
    ) -> Option<DecodedPayload> {
        let FramedPayload { identifier, body } = FramedPayload::parse(part, payload, headers)?;
        let (cache, view) = (
            &self.service.broker(AuthorizationGrant::FREE).schemas,
            self.service.view(),
        );
        let snapshot = cache.latest();
        let mut versions = snapshot
            .registry
            .find(identifier, &part.subject(&self.topic))
            .peekable();
        let is_known = versions.peek().is_some();
        let Some(version) = versions.find(|version| may_read(&view, &version.subject)) else {
            let schema_id = match identifier {
                // Small binary numbers start with zero bytes too.
                SchemaIdentifier::Id(..=0) => return None,
                SchemaIdentifier::Id(id) => id,
                SchemaIdentifier::Guid(_) => 0,
            };
            let error = if is_known {
                format!(
                    "schema {identifier} needs the Describe permission on the topic of one of its subjects"
                )
            } else if snapshot.current_at.is_none()
                && view
                    .whole(AuthorizationGrant::FREE)
                    .topic(SCHEMAS_TOPIC)
                    .is_some()
            {
                "this broker has not loaded the schema registry yet".to_owned()
            } else {
                // Without a registry, the bytes are more likely something else.
                snapshot.position?;
                format!("the registry has no schema {identifier}")
            };
            return Some(DecodedPayload {
                schema_id,
                error,
                ..DecodedPayload::default()
            });
        };
        let schema = cache
            .parsed
            .get(&snapshot.registry, version)
            .map_err(|error| error.message);
        let message_name = schema.as_ref().ok().and_then(|schema| schema.message_name(&body));
        let (json, error) = match schema.and_then(|schema| schema.decode(&body)) {
            Ok(json) => (json, String::new()),
            Err(error) => (String::new(), format!("{error:.500}")),
        };
        Some(DecodedPayload {
            schema_id: version.id,
            schema_type: version.definition.schema_type.to_string(),
            subject: version.subject.to_string(),
            version: version.version,
            json,
            json_bytes: None,
            message_name: message_name.unwrap_or_default(),
            error,
        })
    }
}
