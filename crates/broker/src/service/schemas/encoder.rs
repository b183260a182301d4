//! Encodes JSON as keys and values, with a schema that the caller may read.

use std::sync::Arc;

use bytes::Bytes;
use schema_worker::{SchemaWorkers, WorkerQueue};
use schemas::payload::SchemaIdentifier;
use schemas::{RegistryError, RegistryErrorCode, SchemaSource, SchemaVersion};
use tokio::time::Instant;

use super::{TIMEOUT, may_read};
use crate::service::{AuthorizationGrant, CallerScopedBrokerService};

/// Encodes with one version of a subject.
#[derive(Clone, Debug)]
pub struct RecordEncoder {
    pub version: Arc<SchemaVersion>,
    source: Arc<SchemaSource>,
    workers: Arc<SchemaWorkers>,
}

impl CallerScopedBrokerService {
    /// Creates an encoder for the version of `subject` that has the schema `id`.
    pub async fn record_encoder(&self, subject: &str, id: i32) -> Result<RecordEncoder, RegistryError> {
        if !may_read(&self.view(), subject) {
            let message =
                format!("The request needs the Describe permission on the topic of the subject {subject:?}.");
            return Err(RegistryErrorCode::Forbidden.error(message));
        }
        let (cache, identifier) = (
            &self.broker(AuthorizationGrant::FREE).schemas,
            SchemaIdentifier::Id(id),
        );
        let mut snapshot = cache.latest();
        if snapshot.registry.find_in_subject(identifier, subject).is_none() {
            snapshot = cache.current(Instant::now() + TIMEOUT).await?;
        }
        let version = snapshot
            .registry
            .find_in_subject(identifier, subject)
            .ok_or_else(|| {
                let message = format!(
                    "The subject {subject:?} has no schema with the id {id}. Register it there first."
                );
                RegistryErrorCode::SchemaNotFound.error(message)
            })?;
        Ok(RecordEncoder {
            version: Arc::clone(version),
            source: Arc::new(snapshot.registry.source(version)?),
            workers: Arc::clone(&cache.workers),
        })
    }
}

impl RecordEncoder {
    /// Returns each text's payload, or the reason why it does not fit the schema. All texts share the limits of one task.
    pub async fn encode(&self, texts: Vec<Bytes>) -> Result<Vec<Result<Bytes, String>>, RegistryError> {
        let (source, id) = (Arc::clone(&self.source), self.version.id);
        let encoded = self.workers.run(WorkerQueue::Encoding, move |runner| {
            let texts: Vec<&[u8]> = texts.iter().map(|text| &text[..]).collect();
            source.encode(runner, id, &texts)
        });
        encoded.await
    }
}
