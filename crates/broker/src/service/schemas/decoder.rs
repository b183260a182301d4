//! Decodes keys and values with the schemas that a caller may read.

use std::collections::HashMap;
use std::time::Duration;

use metadata::configs::{SCHEMAS_TOPIC, protobuf_schemas};
use parking_lot::Mutex;
use protocol::grpc::v1::{DecodedPayload, TopicSchema};
use schema_worker::{CpuAccount, WorkerQueue};
use schemas::payload::{FramedPayload, RecordPart, SchemaIdentifier};
use schemas::tasks::{DecodedBody, FieldExcerpts, TaskRunner};
use schemas::{JsonStyle, RegistryError, RegistryErrorCode, SchemaSource, SchemaVersion, TimeField, subject};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::may_read;
use crate::schema_cache::{RegistrySnapshot, SchemaCache};
use crate::service::{AuthorizationGrant, AuthorizedMetadataView, CallerScopedBrokerService};

/// How long a read of records waits for the registry. After that, it decodes with the schemas that the broker has.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);
/// A larger payload is decoded in a task of its own.
const LARGE_PAYLOAD_BYTES: usize = 64 << 10;
const NOT_LOADED: &str = "this broker has not loaded the schema registry yet";

/// The task that converts payloads to JSON.
type DecodingTask<'a> =
    &'a dyn Fn(&SchemaSource, &dyn TaskRunner, &[&[u8]]) -> Result<Vec<DecodedBody>, RegistryError>;

/// A key or a value that has a schema.
#[derive(Clone, Debug)]
pub struct DecodedPart {
    /// Its JSON, or the reason why there is none.
    pub payload: DecodedPayload,
    /// The numbers in the JSON that are dates or times.
    pub times: Vec<TimeField>,
}

impl DecodedPart {
    fn failed(schema_id: i32, error: String) -> Self {
        Self {
            payload: DecodedPayload {
                schema_id,
                error,
                ..DecodedPayload::default()
            },
            times: Vec::new(),
        }
    }
}

impl AuthorizedMetadataView {
    /// The schemas of a topic's Protobuf keys and values without a schema id. The caller must be allowed to describe the topic.
    pub fn protobuf_schemas(&self, topic: &str) -> [Option<TopicSchema>; 2] {
        let image = self.whole(AuthorizationGrant::FREE);
        image
            .topic(topic)
            .map_or([None, None], |topic| protobuf_schemas(image, &topic.name))
    }
}

/// Decodes the records of one topic for one caller.
#[derive(Debug)]
pub struct RecordDecoder {
    service: CallerScopedBrokerService,
    topic: String,
    style: JsonStyle,
    cancel: CancellationToken,
    /// The payloads that have exceeded a limit, by the key of their schema's source.
    rejected: Mutex<HashMap<u64, RejectedPayloads>>,
}

#[derive(Debug, Default)]
struct RejectedPayloads {
    sizes: Vec<usize>,
    reason: String,
}

impl RejectedPayloads {
    /// Whether a payload is not worth a try, because three that were at most twice as large have failed.
    fn rules_out(&self, body: &[u8]) -> bool {
        self.sizes.iter().filter(|&&size| size / 2 <= body.len()).count() >= 3
    }
}

impl CallerScopedBrokerService {
    /// Creates a decoder for a topic that the caller may read.
    pub fn record_decoder(&self, _: AuthorizationGrant, topic: &str) -> RecordDecoder {
        RecordDecoder {
            service: self.clone(),
            topic: topic.to_owned(),
            style: JsonStyle::Readable,
            cancel: CancellationToken::new(),
            rejected: Mutex::default(),
        }
    }
}

impl RecordDecoder {
    /// Chooses the JSON form of Avro and Protobuf values.
    pub fn with_style(self, style: JsonStyle) -> Self {
        Self { style, ..self }
    }

    /// Learns the schemas of the records that have been produced so far, and returns whether that succeeded.
    /// A record whose schema is still missing says so.
    pub async fn refresh(&self) -> bool {
        let broker = self.service.broker(AuthorizationGrant::FREE);
        let has_registry = broker.images.current().topic(SCHEMAS_TOPIC).is_some();
        !has_registry
            || broker
                .schemas
                .current(Instant::now() + REFRESH_TIMEOUT)
                .await
                .is_ok()
    }

    /// A guard that stops the decoding when it is dropped. The task that serves the client holds it.
    pub fn cancel_on_drop(&self) -> DropGuard {
        self.cancel.clone().drop_guard()
    }

    /// Decodes the keys or the values of some records, on a blocking thread. The result is `None` for one that names no schema.
    /// It fails if no worker can run, because a filter would then miss records.
    pub fn decode(
        &self,
        part: RecordPart,
        payloads: &[Option<FramedPayload<'_>>],
    ) -> Result<Vec<Option<DecodedPart>>, RegistryError> {
        let mut groups = HashMap::<SchemaIdentifier, (Vec<usize>, Vec<&[u8]>)>::new();
        for (position, payload) in payloads.iter().enumerate() {
            if let Some(payload) = payload {
                let (positions, bodies) = groups.entry(payload.identifier).or_default();
                positions.push(position);
                bodies.push(&payload.body);
            }
        }
        let (snapshot, view) = (self.cache().latest(), self.service.view());
        let mut results = vec![None; payloads.len()];
        for (identifier, (positions, bodies)) in groups {
            let mut versions = snapshot
                .registry
                .find(identifier, &part.subject(&self.topic))
                .peekable();
            let is_known = versions.peek().is_some();
            let Some(version) = versions.find(|version| may_read(&view, &version.subject)) else {
                for position in positions {
                    results[position] = without_schema(identifier, is_known, &snapshot, &view);
                }
                continue;
            };
            let decoded = self.decode_with(&snapshot, version, &bodies, &|source, runner, bodies| {
                source.decode(runner, bodies, self.style)
            })?;
            for (position, part) in positions.into_iter().zip(decoded) {
                results[position] = Some(part);
            }
        }
        Ok(results)
    }

    /// The top-level fields with these names in values of one schema, on a blocking thread. It is `None` after any error,
    /// which [`Self::decode`] would report.
    pub fn excerpts(
        &self,
        identifier: SchemaIdentifier,
        bodies: &[&[u8]],
        names: &[String],
    ) -> Option<FieldExcerpts> {
        let (snapshot, view) = (self.cache().latest(), self.service.view());
        let subject = RecordPart::Value.subject(&self.topic);
        let version = snapshot
            .registry
            .find(identifier, &subject)
            .find(|version| may_read(&view, &version.subject))?;
        let source = snapshot.registry.source_for_reading(version).ok()?;
        if self.style != JsonStyle::Readable || self.rejected.lock().contains_key(&source.key()) {
            return None;
        }
        let (workers, account) = (&self.cache().workers, CpuAccount::default());
        let task = |runner: &dyn TaskRunner| source.excerpts(runner, bodies, names);
        workers
            .run_blocking(WorkerQueue::Decoding, &self.cancel, &account, task)
            .ok()
    }

    /// Decodes keys or values that name no schema with the one that their topic names. The result is empty if there is none.
    pub fn decode_unframed(
        &self,
        part: RecordPart,
        bodies: &[&[u8]],
    ) -> Result<Vec<DecodedPart>, RegistryError> {
        let view = self.service.view();
        let [key, value] = view.protobuf_schemas(&self.topic);
        let schema = if part == RecordPart::Key { key } else { value };
        let Some(schema) = schema.filter(|_| !bodies.is_empty()) else {
            return Ok(Vec::new());
        };
        let (snapshot, subject) = (self.cache().latest(), subject::canonical(&schema.subject));
        let latest = snapshot.registry.versions_of(&subject, false).next_back();
        let Some(version) = latest.filter(|_| may_read(&view, &subject)) else {
            let error = if !may_read(&view, &subject) {
                format!(
                    "its schema needs the Describe permission on the topic {:.255}",
                    subject::acl_resource(&subject)
                )
            } else if is_loading(&snapshot, &view) {
                NOT_LOADED.to_owned()
            } else {
                format!("the topic names the subject {subject:.255}, which has no schema")
            };
            return Ok(vec![DecodedPart::failed(0, error); bodies.len()]);
        };
        let mut decoded = self.decode_with(&snapshot, version, bodies, &|source, runner, bodies| {
            source.decode_unframed(
                runner,
                bodies,
                schema.message_name.as_deref(),
                self.style == JsonStyle::Lossless,
            )
        })?;
        for part in &mut decoded {
            part.payload.unframed = Some(true);
        }
        Ok(decoded)
    }

    fn decode_with(
        &self,
        snapshot: &RegistrySnapshot,
        version: &SchemaVersion,
        bodies: &[&[u8]],
        task: DecodingTask<'_>,
    ) -> Result<Vec<DecodedPart>, RegistryError> {
        let decoded = match snapshot.registry.source_for_reading(version) {
            Ok(source) => self.decode_bodies(&source, bodies, &CpuAccount::default(), task)?,
            Err(error) => vec![DecodedBody::failed(&error.message); bodies.len()],
        };
        let parts = decoded.into_iter().map(|body| DecodedPart {
            payload: DecodedPayload {
                schema_id: version.id,
                schema_type: version.definition.schema_type.to_string(),
                subject: version.subject.to_string(),
                version: version.version,
                error: body.json.as_ref().err().cloned().unwrap_or_default(),
                json: body.json.unwrap_or_default(),
                json_bytes: None,
                message_name: body.message_name.unwrap_or_default(),
                unframed: None,
            },
            times: body.times,
        });
        Ok(parts.collect())
    }

    fn cache(&self) -> &SchemaCache {
        &self.service.broker(AuthorizationGrant::FREE).schemas
    }

    /// Decodes payloads in one task. If that exceeds a limit, each gets its own, so that only the expensive ones fail. All
    /// tasks share the time of `account`.
    fn decode_bodies(
        &self,
        source: &SchemaSource,
        bodies: &[&[u8]],
        account: &CpuAccount,
        task: DecodingTask<'_>,
    ) -> Result<Vec<DecodedBody>, RegistryError> {
        if let ([body], Some(rejected)) = (bodies, self.rejected.lock().get(&source.key()))
            && rejected.rules_out(body)
        {
            return Ok(vec![DecodedBody::failed(&format!(
                "it was skipped after similar records failed. {}",
                rejected.reason
            ))]);
        }
        // Only a group's last payload can be large. It runs after the others, so that it cannot use up their time.
        if let [others @ .., last] = bodies
            && !others.is_empty()
            && last.len() > LARGE_PAYLOAD_BYTES
        {
            let mut decoded = self.decode_bodies(source, others, account, task)?;
            decoded.extend(self.decode_bodies(source, &[*last], account, task)?);
            return Ok(decoded);
        }
        let workers = &self.cache().workers;
        match workers.run_blocking(WorkerQueue::Decoding, &self.cancel, account, |runner| {
            task(source, runner, bodies)
        }) {
            Err(error) if error.is_transient() => Err(error),
            Err(error) if bodies.len() == 1 => {
                if error.is(RegistryErrorCode::InvalidSchema) {
                    let mut all = self.rejected.lock();
                    let rejected = all.entry(source.key()).or_default();
                    rejected.sizes.push(bodies[0].len());
                    rejected.reason.clone_from(&error.message);
                }
                Ok(vec![DecodedBody::failed(&error.message)])
            }
            Err(_) => {
                let each = bodies
                    .chunks(1)
                    .map(|body| self.decode_bodies(source, body, account, task));
                Ok(each.collect::<Result<Vec<_>, _>>()?.concat())
            }
            decoded => decoded,
        }
    }
}

/// Explains why the caller has no schema with this identifier, unless the payload probably names none.
fn without_schema(
    identifier: SchemaIdentifier,
    is_known: bool,
    snapshot: &RegistrySnapshot,
    view: &AuthorizedMetadataView,
) -> Option<DecodedPart> {
    let schema_id = match identifier {
        // Small binary numbers start with zero bytes too.
        SchemaIdentifier::Id(..=0) => return None,
        SchemaIdentifier::Id(id) => id,
        SchemaIdentifier::Guid(_) => 0,
    };
    let error = if is_known {
        format!("schema {identifier} needs the Describe permission on the topic of one of its subjects")
    } else if is_loading(snapshot, view) {
        NOT_LOADED.to_owned()
    } else {
        // Without a registry, the bytes are more likely something else.
        snapshot.position?;
        format!("the registry has no schema {identifier}")
    };
    Some(DecodedPart::failed(schema_id, error))
}

fn is_loading(snapshot: &RegistrySnapshot, view: &AuthorizedMetadataView) -> bool {
    snapshot.current_at.is_none()
        && view
            .whole(AuthorizationGrant::FREE)
            .topic(SCHEMAS_TOPIC)
            .is_some()
}
