//! Consumers that follow the end of every partition, and sometimes read earlier records again.

use std::collections::BTreeMap;

use kafka_client::wire;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::ErrorCode;
use rand::RngExt;

use super::client::{Client, PartitionId, check};
use super::records::{Fetched, Read};
use super::{TopicKind, offsets};
use crate::report::fail;

/// An isolation level, with its number in requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Isolation {
    Uncommitted = 0,
    Committed = 1,
}

/// Fetches from a leader or follower, and checks the records. Returns a result for each position.
pub(super) async fn fetch(
    client: &mut Client,
    broker: i32,
    positions: &BTreeMap<PartitionId, i64>,
    isolation: Isolation,
    max_bytes: i32,
) -> BTreeMap<PartitionId, Result<Fetched, ErrorCode>> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (&id, &offset) in positions {
        let partition = client.shared.partition(id);
        topics.entry(partition.topic).or_default().push(
            FetchPartition::default()
                .with_partition(partition.index)
                .with_current_leader_epoch(client.routes[id].epoch)
                .with_fetch_offset(offset)
                .with_partition_max_bytes(max_bytes),
        );
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        FetchTopic::default()
            .with_topic(wire(name))
            .with_partitions(partitions)
    });
    let request = FetchRequest::default()
        .with_max_wait_ms(300)
        .with_min_bytes(1)
        .with_isolation_level(isolation as i8)
        .with_topics(topics.collect());
    let response = client.call(broker, 12, &request).await;
    let missing = response
        .as_ref()
        .err()
        .copied()
        .unwrap_or(ErrorCode::UnknownServerError);
    let mut results: BTreeMap<_, _> = positions.keys().map(|&id| (id, Err(missing))).collect();
    for topic in response.iter().flat_map(|response| &response.responses) {
        for data in &topic.partitions {
            let id = client
                .shared
                .find(&topic.topic, data.partition_index)
                .expect("the partition was in the request");
            let (from, epoch) = (positions[&id], client.routes[id].epoch);
            let mut ledger = client.ledger();
            let log = &mut ledger.logs[id];
            let source = format!(
                "{}'s fetch of {log} from offset {from} at broker {broker} in epoch {epoch}",
                client.name
            );
            let result = check(data.error_code).map(|()| {
                let (start, stable, end) = (
                    data.log_start_offset,
                    data.last_stable_offset,
                    data.high_watermark,
                );
                tracing::debug!(
                    "{source}: log start {start}, last stable offset {stable}, high watermark {end}"
                );
                offsets::check_not_deleted(&mut ledger, id, start, &source);
                let log = &mut ledger.logs[id];
                log.saw_high_watermark(epoch, end);
                let fetched = Read {
                    partition: id,
                    from,
                    isolation,
                    source: &source,
                }
                .check(&mut ledger, data);
                ledger.count("read", fetched.records.len());
                fetched
            });
            results.insert(id, result);
        }
    }
    if let Some((&id, Err(error))) = results.iter().find(|(_, result)| result.is_err()) {
        client.failed(format!(
            "Fetch of {} from offset {} at broker {broker}: {error}",
            client.shared.partition(id),
            positions[&id]
        ));
    }
    results
}

/// Reads until the faults end.
pub(super) async fn run(mut client: Client, isolation: Isolation) {
    let all: Vec<_> = client.shared.all().collect();
    let mut positions = vec![0; all.len()];
    while !client.is_stopping() {
        client.pause(400).await;
        client.refresh().await;
        let chosen = client.pick(&all);
        let route = client.routes[chosen].clone();
        if client.rng.random_ratio(1, 5) {
            if let Err(error) = offsets::probe(&mut client, chosen, positions[chosen]).await {
                client.failed(format!("offsets of {}: {error}", client.shared.partition(chosen)));
            }
            continue;
        }
        let any_replica = !route.replicas.is_empty() && client.rng.random_ratio(1, 4);
        let broker = if any_replica {
            client.pick(&route.replicas)
        } else {
            route.leader
        };
        let serves = |id: &&PartitionId| {
            let route = &client.routes[**id];
            route.leader == broker || (any_replica && route.replicas.contains(&broker))
        };
        let mut wanted: BTreeMap<_, _> = all.iter().filter(serves).map(|&id| (id, positions[id])).collect();
        let mut max_bytes = client.pick(&[1, 2_000, 100_000, 1 << 20, 1 << 20]);
        if client.rng.random_ratio(1, 4) {
            wanted.insert(chosen, client.rng.random_range(0..=positions[chosen]));
            max_bytes = max_bytes.min(100_000);
        }
        for (id, result) in fetch(&mut client, broker, &wanted, isolation, max_bytes).await {
            match result {
                Ok(fetched) => positions[id] = positions[id].max(fetched.next),
                Err(ErrorCode::OffsetOutOfRange) if client.routes[id].leader == broker => {
                    let (from, partition) = (wanted[&id], client.shared.partition(id));
                    // This client has read up to `from` in the same leader epoch or an earlier one.
                    if partition.kind == TopicKind::PageCache {
                        positions[id] = 0;
                    } else if partition.kind.expires() {
                        positions[id] =
                            positions[id].max(offsets::log_start(&mut client, id).await.unwrap_or(0));
                    } else if from >= client.ledger().logs[id].deletion_requested {
                        fail(
                            "read-taken-back",
                            format!("{partition}: offset {from} is out of range at leader {broker}"),
                        );
                    } else if let Ok(start) =
                        offsets::list(&mut client, id, offsets::EARLIEST, isolation).await
                    {
                        positions[id] = positions[id].max(start);
                    }
                }
                Err(_) => {}
            }
        }
    }
}
