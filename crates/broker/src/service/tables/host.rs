//! Connects the writers of tables to the partitions' leaders, the schema registry, the store and the controller.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use metadata::configs::{NodeDefaults, SCHEMAS_TOPIC};
use metadata::{ClusterImage, Topic};
use protocol::batch::{BatchIterator, verify_crc};
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{EarliestOffset, OffsetAnswer, OffsetQuery};
use protocol::{ErrorCode, LeaderEpoch, Offset, TopicName, TopicPartition};
use replication::{AbortedTransaction, FetchIsolation};
use schemas::payload::RecordPart;
use storage::RetentionClock;
use tables::data::SchemaLookup;
use tables::{Computation, ExternalCatalog, HostFuture, PartitionRead, ReadBatch, TableHost};
use tokio::time::{Instant, sleep, timeout};

use super::catalog::CatalogClient;
use super::schemas::{TableWorkers, TopicSchemas};
use super::threads::TableThreads;
use crate::context::BrokerContext;
use crate::partitions::aborted::AbortedTransactionFilter;
use crate::partitions::read::FetchLimits;
use crate::relay::{LeaderAndCoordinatorRouter, PartitionReadRequest};
use crate::service::{ForwardingPolicy, LeaderOffsetLookup};

/// The timeout for the registry, and for a committed change to reach this broker's image.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a mirror link gets to copy the schemas of the records that it has copied. It fetches the two independently.
const MIRRORED_SCHEMA_DELAY: Duration = Duration::from_secs(2);
const READ_LIMITS: FetchLimits = FetchLimits {
    isolation: FetchIsolation::ReadCommitted,
    min_bytes: 1,
    max_bytes: 1 << 20,
    wait_until: None,
};
/// The most partitions in one request for offsets.
const QUERIED_PARTITIONS: usize = 1000;

pub(super) struct BrokerTableHost {
    broker: Arc<BrokerContext>,
    threads: TableThreads,
    catalog: Option<CatalogClient>,
}

fn offset_of(answer: &OffsetAnswer) -> Result<i64, String> {
    let why = || {
        answer
            .error
            .as_ref()
            .map_or_default(|error| error.message.clone())
    };
    answer.offset.ok_or_else(why)
}

impl BrokerTableHost {
    pub(super) fn new(broker: &Arc<BrokerContext>) -> Self {
        Self {
            broker: Arc::clone(broker),
            threads: TableThreads::default(),
            catalog: broker.config.external_catalog.clone().map(CatalogClient::new),
        }
    }

    /// For each partition in order, the offsets that a consumer with this isolation level can read.
    pub(super) async fn log_offsets(
        &self,
        topic: &Topic,
        isolation: FetchIsolation,
    ) -> Vec<Result<Range<i64>, String>> {
        let queries = topic.partitions.keys().flat_map(|index| {
            [Some(At::Earliest(EarliestOffset {})), None].map(|at| OffsetQuery {
                topic: topic.name.to_string(),
                partition: index.get(),
                at,
                read_committed: isolation == FetchIsolation::ReadCommitted,
                ..OffsetQuery::default()
            })
        });
        let (queries, mut answers): (Vec<_>, _) = (queries.collect(), Vec::new());
        for queries in queries.chunks(2 * QUERIED_PARTITIONS) {
            let lookup = LeaderOffsetLookup(&self.broker);
            answers.extend(
                lookup
                    .find_offsets(queries.to_vec(), ForwardingPolicy::Cluster)
                    .await,
            );
        }
        let offsets = answers.as_chunks::<2>().0.iter().map(|pair| {
            let (start, end) = (offset_of(&pair[0])?, offset_of(&pair[1])?);
            Ok(start..end.max(start))
        });
        offsets.collect()
    }
}

impl TableHost for BrokerTableHost {
    fn image(&self) -> Arc<ClusterImage> {
        self.broker.images.current()
    }

    fn node(&self) -> &NodeDefaults {
        &self.broker.config.node_defaults
    }

    fn catalog(&self) -> Option<&dyn ExternalCatalog> {
        Some(self.catalog.as_ref()?)
    }

    fn cluster_ms(&self) -> i64 {
        self.broker.clock.cluster_ms()
    }

    fn expiry_ms(&self) -> Option<i64> {
        self.broker.clock.now_ms()
    }

    fn alter(&self, change: Change) -> HostFuture<'_, ()> {
        Box::pin(async move {
            let unconfirmed =
                |why: String| format!("the controller did not confirm a change to the table: {why}");
            let altered = self.broker.tiering.alter(change).await;
            altered.map_err(|error| unconfirmed(error.to_string()))?;
            let (applied, mut images) = (
                self.broker.replicas.image().offset,
                self.broker.images.subscribe(),
            );
            let shown = timeout(TIMEOUT, images.wait_for(|image| image.offset >= applied)).await;
            shown
                .map(drop)
                .map_err(|_| unconfirmed("this broker's metadata is behind".to_owned()))
        })
    }

    fn offsets<'a>(&'a self, topic: &'a Topic) -> BoxFuture<'a, Vec<Result<Range<i64>, String>>> {
        Box::pin(self.log_offsets(topic, FetchIsolation::ReadCommitted))
    }

    fn oldest_timestamp<'a>(
        &'a self,
        topic: &'a TopicName,
        offsets: &'a [(i32, i64)],
    ) -> BoxFuture<'a, Option<i64>> {
        Box::pin(async move {
            let queries = offsets
                .iter()
                .take(QUERIED_PARTITIONS)
                .map(|&(partition, offset)| OffsetQuery {
                    topic: topic.to_string(),
                    partition,
                    at: Some(At::Earliest(EarliestOffset {})),
                    first_record_from: Some(offset),
                    ..OffsetQuery::default()
                });
            let answers = LeaderOffsetLookup(&self.broker)
                .find_offsets(queries.collect(), ForwardingPolicy::Cluster)
                .await;
            answers
                .iter()
                .filter_map(|answer| answer.timestamp_ms)
                .filter(|&ms| ms >= 0)
                .min()
        })
    }

    fn read(
        &self,
        tp: TopicPartition,
        from: Offset,
        last_epoch: Option<LeaderEpoch>,
    ) -> BoxFuture<'_, Result<PartitionRead, ErrorCode>> {
        Box::pin(async move {
            let leader = self.image().partition(tp).and_then(|partition| partition.leader);
            let leader = leader.ok_or(ErrorCode::LeaderNotAvailable)?;
            let (router, wanted) = (
                LeaderAndCoordinatorRouter::new(Arc::clone(&self.broker)),
                [PartitionReadRequest { tp, from, last_epoch }],
            );
            let read = router.read(leader, &wanted, READ_LIMITS).await.pop();
            let read = read.ok_or(ErrorCode::UnknownServerError)??;
            if let Some(diverging) = read.diverging_epoch {
                return Ok(PartitionRead::Diverged(diverging.epoch, diverging.end_offset));
            }
            split_batches(read.records, read.aborted).map(PartitionRead::Batches)
        })
    }

    fn schemas<'a>(
        &'a self,
        topic: &'a TopicName,
        needs_subject: bool,
    ) -> HostFuture<'a, Arc<dyn SchemaLookup + Send + Sync>> {
        Box::pin(async move {
            let image = self.image();
            if image
                .topic(SCHEMAS_TOPIC)
                .is_some_and(|schemas| image.mirrors.unpromoted(schemas.id).is_some())
            {
                sleep(MIRRORED_SCHEMA_DELAY).await;
            }
            let snapshot = self.broker.schemas.current(Instant::now() + TIMEOUT).await;
            let registry = snapshot.map_err(|error| error.message)?.registry.clone();
            let subject = RecordPart::Value.subject(topic.as_str());
            if needs_subject && registry.versions_of(&subject, false).next().is_none() {
                return Err(format!(
                    "the table waits for a schema. Register one under the subject {subject}, or change ottla.iceberg.mode"
                ));
            }
            let schemas: Arc<dyn SchemaLookup + Send + Sync> = Arc::new(TopicSchemas {
                topic: topic.clone(),
                registry,
                image: self.image(),
                authorizer: self.broker.authorizer.at(&self.image()),
            });
            Ok(schemas)
        })
    }

    fn compute(&self, work: Computation) {
        let (workers, runtime) = (
            Arc::clone(&self.broker.schemas.workers),
            tokio::runtime::Handle::current(),
        );
        let spawned = self.threads.spawn(move || {
            let _runtime = runtime.enter();
            work(&TableWorkers(&workers));
        });
        if let Err(error) = spawned {
            tracing::warn!(%error, "cannot start a thread for an Iceberg table");
        }
    }

    fn url(&self, key: &str) -> String {
        self.broker.tiering.table_files().url(key)
    }

    fn read_file<'a>(&'a self, key: &'a str, max_bytes: u64) -> HostFuture<'a, Option<Bytes>> {
        Box::pin(self.broker.tiering.table_files().read(key, max_bytes))
    }

    fn list_files<'a>(&'a self, directory: &'a str) -> HostFuture<'a, Vec<String>> {
        Box::pin(self.broker.tiering.table_files().list(directory))
    }

    fn write_file<'a>(&'a self, key: &'a str, bytes: Bytes) -> HostFuture<'a, ()> {
        if self.broker.replicas.lacks_controller() {
            // The file could not be committed, and every retry would leave another one behind.
            return Box::pin(async { Err("this broker has no contact with a controller".to_owned()) });
        }
        Box::pin(self.broker.tiering.table_files().write(key, bytes))
    }

    fn delete_files(&self, keys: Vec<String>) -> HostFuture<'_, bool> {
        Box::pin(self.broker.tiering.table_files().delete(keys))
    }

    fn confirm_store(&self) -> HostFuture<'_, String> {
        Box::pin(self.broker.tiering.table_files().confirm())
    }
}

/// Splits a read into verified batches. Markers and the batches of aborted transactions keep only their headers.
fn split_batches(records: Bytes, aborted: Vec<AbortedTransaction>) -> Result<Vec<ReadBatch>, ErrorCode> {
    let mut aborted = AbortedTransactionFilter::new(aborted);
    let batches = BatchIterator::new(records).map(|batch| {
        let (header, bytes) = batch?;
        let is_visible = !aborted.hides(&header) && !header.is_control();
        verify_crc(&bytes).map(|()| ReadBatch {
            header,
            bytes: is_visible.then_some(bytes),
        })
    });
    let batches: Result<_, _> = batches.collect();
    batches.map_err(|_| ErrorCode::CorruptMessage)
}

#[cfg(test)]
mod tests {
    use protocol::ProducerId;
    use protocol::batch::BatchBuilder;

    use super::*;

    #[test]
    fn a_table_gets_no_records_of_aborted_transactions() {
        const TRANSACTIONAL: i16 = 0x10;
        let batch = |producer_id, base_offset| {
            let builder = BatchBuilder {
                base_offset: Offset(base_offset),
                producer_id,
                producer_epoch: 0,
                attributes: TRANSACTIONAL,
                ..BatchBuilder::default()
            };
            Bytes::from(builder.build_records(&[(None, Some(b"v"))]))
        };
        let aborted = AbortedTransaction {
            producer_id: ProducerId(7),
            first_offset: Offset(0),
        };
        let records = [batch(7, 0), batch(8, 1)].concat();
        let read = split_batches(records.into(), vec![aborted]).unwrap();
        let read: Vec<_> = read
            .into_iter()
            .map(|batch| (batch.header.base_offset, batch.bytes))
            .collect();
        assert_eq!(read, [(Offset(0), None), (Offset(1), Some(batch(8, 1)))]);
    }
}
