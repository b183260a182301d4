//! Checks that the keys and values of a produced batch name schemas of the expected subjects. The data itself is not
//! decoded.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use metadata::configs::SubjectNameStrategy;
use protocol::batch::{BatchHeader, HEADER_LEN};
use protocol::records::{DecompressionLimits, RecordIterator, RequiredOffsetDeltaOrder, open};
use protocol::{ErrorCode, TopicName};
use schemas::Registry;
use schemas::payload::{FramedPayload, RecordPart};
use tokio::time::Instant;

use super::append::AppendError;
use super::validation::BatchValidator;
use crate::schema_cache::{RegistrySnapshot, SchemaCache};

/// How long a batch with an unknown schema waits for a current copy of the registry.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);
/// The most invalid records that a rejection lists.
const MAX_FAULTS: usize = 100;

/// The most headers of a validated record. Listing them takes many times their size in memory.
const MAX_HEADERS: usize = 10_000;

/// The schema rules of one topic.
#[derive(Clone, Debug)]
pub(super) struct SchemaIdValidator {
    pub(super) cache: Arc<SchemaCache>,
    pub(super) topic: TopicName,
    /// The strategies for keys and for values.
    pub(super) strategies: [Option<SubjectNameStrategy>; 2],
}

impl SchemaIdValidator {
    /// Validates a well-formed batch. It is rejected for good only after a check against a current copy of the registry.
    pub(super) async fn validate(&self, workers: &BatchValidator, batch: &Bytes) -> Result<(), AppendError> {
        let check = |snapshot: Arc<RegistrySnapshot>| {
            let (validator, batch) = (self.clone(), batch.clone());
            workers.beside(move || validator.faults(&snapshot.registry, &batch))
        };
        let unreadable = |error: anyhow::Error| AppendError::new(ErrorCode::InvalidRecord, error.to_string());
        if check(self.cache.latest()).await.map_err(unreadable)?.is_empty() {
            return Ok(());
        }
        let current = self.cache.current(Instant::now() + REFRESH_TIMEOUT).await;
        let current = current.map_err(|error| AppendError::new(ErrorCode::RequestTimedOut, error.message))?;
        let faults = check(current).await.map_err(unreadable)?;
        match faults.first() {
            None => Ok(()),
            Some((index, why)) => Err(AppendError {
                error: ErrorCode::InvalidRecord,
                message: format!(
                    "record {index} of the batch failed the schema validation of topic {}: {why}",
                    self.topic
                ),
                faults,
            }),
        }
    }

    fn faults(&self, registry: &Registry, batch: &Bytes) -> anyhow::Result<Vec<(i32, String)>> {
        let header = BatchHeader::parse(batch)?;
        let opened = open(
            header.compression()?,
            batch.slice(HEADER_LEN..header.size),
            DecompressionLimits::default(),
        )?;
        let mut records = RecordIterator::keeping(opened, &header, RequiredOffsetDeltaOrder::Ascending);
        let (mut faults, mut index) = (Vec::new(), 0);
        // Most batches use one schema, so the last accepted one is remembered for each part.
        let mut accepted = [None, None];
        while faults.len() < MAX_FAULTS
            && let Some(view) = records.next_record()?
        {
            let (bytes, parts) = (
                records.record(),
                [(RecordPart::Key, view.key), (RecordPart::Value, view.value)],
            );
            anyhow::ensure!(
                view.header_count() <= MAX_HEADERS,
                "a topic with schema validation takes at most {MAX_HEADERS} headers per record"
            );
            let headers = view.headers(bytes);
            let fault = parts
                .into_iter()
                .zip(self.strategies)
                .zip(&mut accepted)
                .find_map(|(((part, range), strategy), accepted)| {
                    let (payload, strategy) = (range?.of(bytes), strategy?);
                    let Some(framed) = FramedPayload::parse(part, payload, &headers) else {
                        return Some(format!(
                            "its {part} has no schema id; write it with a schema registry serializer"
                        ));
                    };
                    if *accepted == Some(framed.identifier) {
                        return None;
                    }
                    let fault = self.fault(registry, part, strategy, &framed);
                    // With the other strategies, the subject also depends on a Protobuf payload's message.
                    *accepted = (fault.is_none() && strategy == SubjectNameStrategy::Topic)
                        .then_some(framed.identifier);
                    fault
                });
            faults.extend(fault.map(|fault| (index, fault)));
            index += 1;
        }
        Ok(faults)
    }

    fn fault(
        &self,
        registry: &Registry,
        part: RecordPart,
        strategy: SubjectNameStrategy,
        framed: &FramedPayload<'_>,
    ) -> Option<String> {
        let identifier = framed.identifier;
        let record_name = || {
            let version = registry.find(identifier, "").next()?;
            self.cache
                .parsed
                .get(registry, version)
                .ok()?
                .record_name(&framed.body)
        };
        let subject = match strategy {
            SubjectNameStrategy::Topic => Some(part.subject(self.topic.as_str())),
            SubjectNameStrategy::Record => record_name(),
            SubjectNameStrategy::TopicRecord => record_name().map(|name| format!("{}-{name}", self.topic)),
        };
        // The message does not name a type, because the producer may not be allowed to read the schema.
        match subject {
            Some(subject) if registry.find_in_subject(identifier, &subject).is_some() => None,
            Some(subject) if strategy == SubjectNameStrategy::Topic => Some(format!(
                "its {part} has schema {identifier}, which is not a version of the subject {subject}"
            )),
            _ => Some(format!(
                "its {part} has schema {identifier}, which is not a version of the subject for its type's name"
            )),
        }
    }
}
