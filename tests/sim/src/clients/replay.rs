//! Consumers that read a heavy topic from its beginning, again and again, while its records are not in the page cache.

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;
use kafka_client::wire;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::batch::BatchIterator;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::sleep;

use super::HeavyLoad;
use super::client::{Client, PartitionId, check};
use crate::{cluster::Cluster, os::kernel, report};

/// The default of `max.partition.fetch.bytes`.
const FETCH_BYTES: i32 = 1 << 20;
/// The default of the Java client.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause before a consumer begins again. Cached records would otherwise keep the simulator busy.
const PAUSE: Duration = Duration::from_secs(1);

impl HeavyLoad {
    /// Runs `consumers` for each partition until the future is dropped, and adds their bytes to `read`.
    pub(crate) async fn replay(
        &self,
        cluster: &Cluster,
        consumers: usize,
        read: &Cell<u64>,
        mut rng: StdRng,
    ) {
        let shared = self.shared(cluster);
        let partitions = shared.all().cycle().take(consumers * shared.all().len());
        join_all(partitions.enumerate().map(|(number, partition)| {
            let name = format!("{}-replayer-{number}", self.topic);
            let client = Client::new(&name, &shared, StdRng::seed_from_u64(rng.random()));
            replay_partition(cluster, client, partition, read)
        }))
        .await;
    }
}

async fn replay_partition(cluster: &Cluster, mut client: Client, partition: PartitionId, read: &Cell<u64>) {
    client.request_timeout = REQUEST_TIMEOUT;
    loop {
        sleep(PAUSE).await;
        kernel(|kernel| {
            cluster
                .brokers()
                .for_each(|node| kernel.evict_page_cache(node.machine));
        });
        let mut from = 0;
        while let Some((next, bytes)) = fetch(&mut client, partition, from).await {
            from = next;
            read.update(|read| read + bytes);
            report::count("replayed kilobytes", bytes / 1000);
        }
    }
}

/// Returns the next offset and the size of the records, unless the fetch fails or reaches the end.
async fn fetch(client: &mut Client, id: PartitionId, from: i64) -> Option<(i64, u64)> {
    client.refresh().await;
    let (partition, leader) = (client.shared.partition(id), client.routes[id].leader);
    let wanted = FetchPartition::default()
        .with_partition(partition.index)
        .with_fetch_offset(from)
        .with_partition_max_bytes(FETCH_BYTES);
    let topic = FetchTopic::default().with_topic(wire(partition.topic));
    let request = FetchRequest::default().with_topics(vec![topic.with_partitions(vec![wanted])]);
    let response = client.call(leader, 12, &request).await.and_then(|mut response| {
        check(response.error_code)?;
        let data = response.responses.swap_remove(0).partitions.swap_remove(0);
        check(data.error_code).map(|()| data)
    });
    let data = response
        .inspect_err(|error| client.failed(format!("a replay at broker {leader}: {error}")))
        .ok()?;
    let records = data.records?;
    let bytes = records.len() as u64;
    let (last, _) = BatchIterator::new(records).map_while(Result::ok).last()?;
    let next = last.next_offset().get();
    (next < data.high_watermark).then_some((next, bytes))
}
