//! Encodes the records of concurrent small requests in one task. The round trip to a schema worker costs more than the rest of
//! such a request.

use std::collections::HashMap;
use std::sync::Arc;

use broker::service::schemas::RecordEncoder;
use bytes::Bytes;
use parking_lot::Mutex;
use schemas::RegistryError;
use tokio::sync::oneshot;
use uuid::Uuid;

/// The most JSON in a request that shares a task.
const SMALL_BYTES: usize = 2 << 10;
const REQUESTS_PER_TASK: usize = 128;

type EncodingResult = Result<Vec<Result<Bytes, String>>, RegistryError>;
type WaitingRequest = (Vec<Bytes>, oneshot::Sender<EncodingResult>);
/// A subject, and a schema's id and GUID.
type SchemaKey = (Arc<str>, i32, Uuid);

/// The waiting requests. A schema has an entry while a task encodes for it.
#[derive(Clone, Debug, Default)]
pub(crate) struct EncodingQueue(Arc<Mutex<HashMap<SchemaKey, Vec<WaitingRequest>>>>);

impl EncodingQueue {
    pub(super) async fn encode(&self, encoder: &RecordEncoder, texts: &[Bytes]) -> EncodingResult {
        if texts.iter().map(Bytes::len).sum::<usize>() <= SMALL_BYTES {
            let (version, (reply, result)) = (&encoder.version, oneshot::channel());
            let key = (Arc::clone(&version.subject), version.id, version.guid);
            let start = |key: &SchemaKey| {
                // The requests that are still queued after a panic need a task too.
                let (never, input) = (
                    tokio_util::sync::CancellationToken::new(),
                    (self.clone(), key.clone(), encoder.clone()),
                );
                supervision::spawn_restarting(
                    "REST record encoding",
                    never,
                    input,
                    |(queue, key, encoder)| queue.run(key, encoder),
                );
                Vec::new()
            };
            self.0
                .lock()
                .entry(key)
                .or_insert_with_key(start)
                .push((texts.to_vec(), reply));
            if let Ok(result) = result.await {
                return result;
            }
        }
        encoder.encode(texts.to_vec()).await
    }

    fn take(&self, key: &SchemaKey) -> Option<Vec<WaitingRequest>> {
        let mut all = self.0.lock();
        let mut waiting = all.remove(key).filter(|waiting| !waiting.is_empty())?;
        waiting.retain(|(_, reply)| !reply.is_closed());
        all.insert(
            key.clone(),
            waiting.split_off(waiting.len().min(REQUESTS_PER_TASK)),
        );
        Some(waiting)
    }

    async fn run(self, key: SchemaKey, encoder: RecordEncoder) {
        while let Some(requests) = self.take(&key) {
            let texts = requests
                .iter()
                .flat_map(|(texts, _)| texts.iter().cloned())
                .collect();
            let mut payloads = match encoder.encode(texts).await {
                // Each request tries again alone, so that only the one that exceeds a limit fails.
                Err(error) if !error.is_transient() && requests.len() > 1 => continue,
                result => result.map(Vec::into_iter),
            };
            for (texts, reply) in requests {
                // The client may have disconnected.
                let _ = reply.send(match &mut payloads {
                    Ok(payloads) => Ok(payloads.take(texts.len()).collect()),
                    Err(error) => Err(error.clone()),
                });
            }
        }
    }
}
