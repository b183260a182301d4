//! Checks that the keys and values of a produced batch name schemas of the expected subjects. The data itself is not
//! decoded.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use metadata::configs::SubjectNameStrategy;
use protocol::batch::{BatchHeader, HEADER_LEN};
use protocol::records::{DecompressionLimits, RecordIterator, RequiredOffsetDeltaOrder, open};
use protocol::{ErrorCode, TopicName};
use schema_worker::WorkerQueue;
use schemas::payload::{FramedPayload, RecordPart};
use schemas::tasks::{TaskRunner, without_tasks};
use schemas::{Registry, RegistryError};
use tokio::time::Instant;

use super::append::AppendError;
use crate::schema_cache::{RegistrySnapshot, SchemaCache};
use record_validation::BatchValidator;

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

fn retriable(error: RegistryError) -> AppendError {
    AppendError::new(ErrorCode::RequestTimedOut, error.message)
}

impl SchemaIdValidator {
    /// Validates a well-formed batch. It is rejected for good only after a check against a current copy of the registry.
    pub(super) async fn validate(&self, workers: &BatchValidator, batch: &Bytes) -> Result<(), AppendError> {
        if self.check(workers, self.cache.latest(), batch).await?.is_empty() {
            return Ok(());
        }
        let current = self.cache.current(Instant::now() + REFRESH_TIMEOUT).await;
        let faults = self.check(workers, current.map_err(retriable)?, batch).await?;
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

    /// Lists the invalid records. A batch that waits for a schema worker holds none of the threads that other topics need.
    async fn check(
        &self,
        threads: &BatchValidator,
        snapshot: Arc<RegistrySnapshot>,
        batch: &Bytes,
    ) -> Result<Vec<(i32, String)>, AppendError> {
        let (validator, batch) = (self.clone(), batch.clone());
        let check = move |runner: &dyn TaskRunner| validator.faults(&snapshot.registry, &batch, runner);
        let attempt = check.clone();
        let faults = match threads.beside(move || without_tasks(attempt)).await {
            Some(faults) => faults,
            None => {
                let checking = self
                    .cache
                    .workers
                    .run(WorkerQueue::Validation, move |runner| Ok(check(runner)));
                checking.await.map_err(retriable)?
            }
        };
        let unreadable = |error: anyhow::Error| AppendError::new(ErrorCode::InvalidRecord, error.to_string());
        faults.map_err(|error| error.downcast().map_or_else(unreadable, retriable))
    }

    fn faults(
        &self,
        registry: &Registry,
        batch: &Bytes,
        runner: &dyn TaskRunner,
    ) -> anyhow::Result<Vec<(i32, String)>> {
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
            for (((part, range), strategy), accepted) in
                parts.into_iter().zip(self.strategies).zip(&mut accepted)
            {
                let (Some(range), Some(strategy)) = (range, strategy) else {
                    continue;
                };
                let Some(framed) = FramedPayload::parse(part, range.of(bytes), &headers) else {
                    faults.push((
                        index,
                        format!("its {part} has no schema id; write it with a schema registry serializer"),
                    ));
                    break;
                };
                if *accepted == Some(framed.identifier) {
                    continue;
                }
                if let Some(fault) = self.fault(registry, part, strategy, &framed, runner)? {
                    faults.push((index, fault));
                    break;
                }
                // With the other strategies, the subject also depends on a Protobuf payload's message.
                *accepted = (strategy == SubjectNameStrategy::Topic).then_some(framed.identifier);
            }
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
        runner: &dyn TaskRunner,
    ) -> Result<Option<String>, RegistryError> {
        let identifier = framed.identifier;
        let record_name = || {
            let version = registry.find(identifier, "").next();
            version.map_or(Ok(None), |version| {
                registry.record_name(version, &framed.body, runner)
            })
        };
        let subject = match strategy {
            SubjectNameStrategy::Topic => Some(part.subject(self.topic.as_str())),
            SubjectNameStrategy::Record => record_name()?,
            SubjectNameStrategy::TopicRecord => record_name()?.map(|name| format!("{}-{name}", self.topic)),
        };
        // The message does not name a type, because the producer may not be allowed to read the schema.
        Ok(match subject {
            Some(subject) if registry.find_in_subject(identifier, &subject).is_some() => None,
            Some(subject) if strategy == SubjectNameStrategy::Topic => Some(format!(
                "its {part} has schema {identifier}, which is not a version of the subject {subject}"
            )),
            _ => Some(format!(
                "its {part} has schema {identifier}, which is not a version of the subject for its type's name"
            )),
        })
    }
}
