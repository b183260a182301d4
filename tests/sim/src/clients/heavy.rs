//! Producers that offer a fixed rate of incompressible bytes. Their records are not in the ledger.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use kafka_protocol::messages::ProduceResponse;
use protocol::batch::{self, BatchBuilder};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep_until};

use super::client::{Client, PartitionId, Shared, check};
use super::records::Batch;
use super::{Topic, TopicKind, producer};
use crate::{cluster::Cluster, episodes::command};

/// The requests that a producer sends before it waits for their responses.
const IN_FLIGHT: usize = 5;
/// The default of the Java client.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// One topic, and what its producers offer.
#[derive(Clone, Debug)]
pub(crate) struct HeavyLoad {
    pub(crate) topic: &'static str,
    pub(crate) partitions: i32,
    pub(crate) replication_factor: i32,
    /// Each writes to one partition.
    pub(crate) producers: usize,
    pub(crate) acks: i16,
    /// Whether `flush.messages` lets the brokers acknowledge from the page cache.
    pub(crate) skips_syncs: bool,
    pub(crate) batch_bytes: usize,
    pub(crate) segment_bytes: usize,
    /// What all producers send together, unless the brokers make them wait.
    pub(crate) bytes_per_second: u64,
    /// Whether consumers read the topic from its beginning meanwhile, again and again.
    pub(crate) is_replayed: bool,
    /// The bytes that were acknowledged, or sent with `acks=0`.
    pub(crate) accepted: Cell<u64>,
    pub(crate) last_error: RefCell<Option<String>>,
}

impl HeavyLoad {
    pub(crate) fn choose(topic: &'static str, bytes_per_second: u64, rng: &mut StdRng) -> Self {
        let partitions = [3, 6, 12][rng.random_range(0..3)];
        let batch_bytes = [16 << 10, 64 << 10][rng.random_range(0..2)];
        // With fewer bytes in flight, the round trips would limit producers that wait for responses, and not the disks.
        let bytes_in_flight: usize = [2 << 20, 4 << 20][rng.random_range(0..2)];
        Self {
            topic,
            partitions,
            replication_factor: 3,
            producers: (bytes_in_flight / (IN_FLIGHT * batch_bytes)).next_multiple_of(partitions as usize),
            acks: rng.random_range(-1..=1),
            skips_syncs: rng.random(),
            batch_bytes,
            segment_bytes: [4 << 20, 1 << 30][rng.random_range(0..2)],
            bytes_per_second,
            is_replayed: false,
            accepted: Cell::new(0),
            last_error: RefCell::new(None),
        }
    }

    pub(crate) async fn create_topic(&self, cluster: &Cluster) {
        tracing::warn!("{self:?}");
        // A broker with a wrong clock must neither reject the records nor let them expire.
        let mut line = format!(
            "topics create {} -p {} -r {} --if-not-exists --config segment.bytes={} --config retention.ms=-1 \
             --config message.timestamp.after.max.ms={}",
            self.topic,
            self.partitions,
            self.replication_factor,
            self.segment_bytes,
            i64::MAX
        );
        if self.skips_syncs {
            line += " --config flush.messages=9223372036854775807";
        }
        command(cluster, &line).await;
    }

    pub(super) fn shared(&self, cluster: &Cluster) -> Arc<Shared> {
        let topic = Topic {
            name: self.topic.to_owned(),
            partitions: self.partitions,
            configs: Vec::new(),
            kind: TopicKind::Plain,
        };
        Arc::new(Shared::new(&cluster.bootstrap_servers(), &[topic]))
    }

    /// Produces until the future is dropped.
    pub(crate) async fn offer(&self, cluster: &Cluster, mut rng: StdRng) {
        let (shared, read) = (self.shared(cluster), Cell::new(0));
        let replay = self.replay(
            cluster,
            usize::from(self.is_replayed),
            &read,
            StdRng::seed_from_u64(rng.random()),
        );
        // A batch recurs only after more bytes than LZ4 looks back.
        let batches = [(); IN_FLIGHT].map(|()| self.random_batch(&mut rng));
        let round_bytes = (self.producers * IN_FLIGHT * self.batch_bytes) as f64;
        let interval = Duration::from_secs_f64(round_bytes / self.bytes_per_second as f64);
        let producers = shared.all().cycle().take(self.producers).enumerate();
        let producers = join_all(producers.map(|(number, partition)| {
            let name = format!("{}-producer-{number}", self.topic);
            let client = Client::new(&name, &shared, StdRng::seed_from_u64(rng.random()));
            self.produce(client, partition, &batches, interval)
        }));
        tokio::join!(producers, replay);
    }

    fn random_batch(&self, rng: &mut StdRng) -> Batch {
        let (mut value, mut record) = (vec![0; self.batch_bytes], Vec::new());
        rng.fill(&mut value[..]);
        batch::put_record(&mut record, 0, 0, (None, Some(&value[..])), []);
        let now = protocol::wall_ms();
        let builder = BatchBuilder {
            base_timestamp: now,
            max_timestamp: now,
            ..BatchBuilder::default()
        };
        Batch {
            values: Vec::new(),
            bytes: builder.build(&record, 1).into(),
        }
    }

    /// Sends all `batches` once in each `interval`, or as often as the leader takes them.
    async fn produce(
        &self,
        mut client: Client,
        partition: PartitionId,
        batches: &[Batch],
        interval: Duration,
    ) {
        client.request_timeout = REQUEST_TIMEOUT;
        let request = |batch| producer::request(&client, self.acks, &[(partition, batch)]);
        let requests: Vec<_> = batches.iter().map(request).collect();
        loop {
            let next = Instant::now() + interval;
            client.refresh().await;
            let (leader, mut result) = (client.routes[partition].leader, Ok(()));
            let mut on_response = |_, response: ProduceResponse| {
                let checked = check(response.responses[0].partition_responses[0].error_code);
                result = result.and(checked);
            };
            let sent = client
                .pipeline(
                    leader,
                    11,
                    &requests,
                    if self.acks == 0 {
                        None
                    } else {
                        Some(&mut on_response)
                    },
                )
                .await;
            match sent.and(result) {
                Ok(()) => self
                    .accepted
                    .update(|bytes| bytes + (batches.len() * self.batch_bytes) as u64),
                Err(error) => {
                    let text = format!(
                        "a write to {} at broker {leader}: {error}",
                        client.shared.partition(partition)
                    );
                    client.failed(&text);
                    self.last_error.replace(Some(text));
                }
            }
            sleep_until(next).await;
        }
    }
}
