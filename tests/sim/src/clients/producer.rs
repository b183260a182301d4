//! Producers without transactions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use kafka_client::wire;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest, ProduceResponse};
use protocol::ErrorCode;
use rand::RngExt;

use super::TopicKind;
use super::client::{Client, PartitionId, check};
use super::records::{Batch, Writer};
use super::workload::MAIN;
use crate::report::fail;

/// The number of a producer's batches that a partition remembers.
const MAX_IN_FLIGHT: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// Retries each batch until it is acknowledged.
    Idempotent,
    /// Sends each batch once, with these `acks`.
    Acks(i16),
}

#[derive(Default)]
struct Queue {
    /// The batches to send, each with whether it has been acknowledged.
    batches: VecDeque<(Batch, bool)>,
    sequence: i32,
    has_acknowledgement: bool,
}

/// A request with batches of one topic.
pub(super) fn request(client: &Client, acks: i16, batches: &[(PartitionId, &Batch)]) -> ProduceRequest {
    let data = batches.iter().map(|&(id, batch)| {
        PartitionProduceData::default()
            .with_index(client.shared.partition(id).index)
            .with_records(Some(batch.bytes.clone()))
    });
    let topic = TopicProduceData::default()
        .with_name(wire(client.shared.partition(batches[0].0).topic))
        .with_partition_data(data.collect());
    // The broker's timeout is shorter than the client's, so that both occur.
    let timeout_ms = client.request_timeout.as_millis() as i32 * 2 / 3;
    ProduceRequest::default()
        .with_acks(acks)
        .with_timeout_ms(timeout_ms)
        .with_topic_data(vec![topic])
}

async fn init_producer_id(client: &mut Client, partitions: &[PartitionId]) -> (i64, i16) {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    loop {
        client.refresh().await;
        let partition = client.pick(partitions);
        let response = client.call(client.routes[partition].leader, 4, &request).await;
        match response.and_then(|response| check(response.error_code).map(|()| response)) {
            Ok(response) => {
                client
                    .ledger()
                    .saw_producer_id(response.producer_id.0, &client.name);
                return (response.producer_id.0, response.producer_epoch);
            }
            Err(error) => client.failed(format!("InitProducerId: {error}")),
        }
    }
}

/// Writes to a topic. After the faults, it returns once each partition has acknowledged a new batch.
pub(super) async fn run(mut client: Client, process: u32, topic: &'static str, mode: Mode) {
    let shared = Arc::clone(&client.shared);
    let partitions = shared.of_topic(topic);
    let kind = shared.partition(partitions[0]).kind;
    let (acks, producer) = match mode {
        Mode::Idempotent => (-1, init_producer_id(&mut client, &partitions).await),
        Mode::Acks(acks) => (acks, (-1, -1)),
    };
    let is_idempotent = mode == Mode::Idempotent;
    let writer = Writer {
        process,
        producer,
        transaction: None,
    };
    let mut queues: BTreeMap<_, _> = partitions.iter().map(|&id| (id, Queue::default())).collect();
    // The number of the first record that was created after the faults.
    let mut first_after_faults = None;
    while !queues.is_empty() {
        if client.is_stopping() {
            first_after_faults.get_or_insert_with(|| shared.ledger().writes.len());
        }
        client
            .pause(if is_idempotent && topic == MAIN { 700 } else { 1200 })
            .await;
        client.refresh().await;
        let chosen = client.pick(&queues.keys().copied().collect::<Vec<_>>());
        let leader = client.routes[chosen].leader;
        let depth = client.pick(&[1, 1, 1, 2, 3, MAX_IN_FLIGHT]);
        let mut led: BTreeMap<_, _> = queues
            .iter_mut()
            .filter(|(id, _)| client.routes[**id].leader == leader)
            .collect();
        for (&&id, queue) in &mut led {
            // As in Kafka, a partition accepts any sequence from an unknown producer. And a replica that was copied after
            // compaction or DeleteRecords knows only the producer's last batch.
            let is_limited = is_idempotent && (!queue.has_acknowledgement || kind != TopicKind::Plain);
            while queue.batches.len() < if is_limited { 1 } else { depth } {
                let count = client.pick(&[1, 1, 2, 3, 6]);
                queue.batches.push_back((
                    Batch::new(&mut client, writer, id, count, &mut queue.sequence),
                    false,
                ));
            }
        }
        // Sometimes the first request is lost, as with a broken connection. The others must not overtake it.
        let has_several = is_idempotent && led.values().any(|queue| queue.batches.len() > 1);
        let lost = usize::from(has_several && client.rng.random_ratio(1, 10));
        let requests: Vec<_> = (lost..MAX_IN_FLIGHT)
            .map(|n| {
                led.iter()
                    .filter_map(|(&&id, queue)| Some((id, &queue.batches.get(n)?.0)))
                    .collect::<Vec<_>>()
            })
            .filter(|batches| !batches.is_empty())
            .map(|batches| request(&client, acks, &batches))
            .collect();

        let (name, routes) = (client.name.clone(), client.routes.clone());
        let mut errors = BTreeMap::new();
        let mut on_response = |n: usize, response: ProduceResponse| {
            let mut ledger = shared.ledger();
            for result in response
                .responses
                .iter()
                .flat_map(|topic| &topic.partition_responses)
            {
                let id = shared
                    .find(topic, result.index)
                    .expect("the partition was in the request");
                let queue = led.get_mut(&id).expect("the partition was in the request");
                let (batch, acknowledged) = &mut queue.batches[lost + n];
                let source = format!(
                    "broker {leader}'s response to {name} for {topic}-{} values {:?}",
                    result.index, batch.values
                );
                match check(result.error_code) {
                    Ok(()) => {
                        tracing::debug!("{source}: offset {}", result.base_offset);
                        (*acknowledged, queue.has_acknowledgement) = (true, true);
                        if acks == 1 || kind == TopicKind::PageCache {
                            for (offset, &value) in (result.base_offset..).zip(&batch.values) {
                                ledger.writes[value].provisional = Some((offset, routes[id].epoch));
                            }
                        } else {
                            ledger.acknowledge(&batch.values, result.base_offset, leader, &source);
                        }
                        // A new replica recognizes an idempotent producer's retries only if its last batch remains.
                        ledger.logs[id].deletable = result.base_offset
                            + if is_idempotent {
                                0
                            } else {
                                batch.values.len() as i64
                            };
                    }
                    // The batch before this one was not appended.
                    Err(ErrorCode::OutOfOrderSequenceNumber) if lost > 0 || errors.contains_key(&id) => {}
                    Err(error) if error.is_retriable() => {
                        drop(errors.insert(id, format!("{source}: {error}")));
                    }
                    Err(error) => fail(
                        "produce-rejected",
                        format!("{source}: {error}, {:?}", result.error_message),
                    ),
                }
            }
        };
        let sent = client
            .pipeline(
                leader,
                11,
                &requests,
                if acks == 0 { None } else { Some(&mut on_response) },
            )
            .await;
        if let Err(error) = sent {
            errors.insert(
                chosen,
                format!(
                    "Produce to broker {leader} for {}: {error}",
                    shared.partition(chosen)
                ),
            );
        }
        for error in errors.into_values() {
            client.failed(error);
        }

        let mut finished = BTreeSet::new();
        for (&id, queue) in led {
            // Sometimes acknowledged batches are sent again, as if the response had been lost. They must keep their offsets.
            if is_idempotent && client.rng.random_ratio(1, 6) {
                continue;
            }
            while queue
                .batches
                .front()
                .is_some_and(|batch| batch.1 || !is_idempotent)
                && let Some((batch, acknowledged)) = queue.batches.pop_front()
            {
                let is_new = first_after_faults.is_some_and(|first| batch.values[0] >= first);
                if is_new && (acknowledged || acks == 0) && queue.batches.is_empty() {
                    finished.insert(id);
                }
            }
        }
        queues.retain(|id, _| !finished.contains(id));
    }
}
