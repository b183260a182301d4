//! Transactional producers, one of which copies records and commits its position in the same transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_client::wire;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    TxnOffsetCommitRequest,
};
use protocol::ErrorCode;
use rand::RngExt;
use tokio::time::sleep;

use super::client::{Client, Coordinator, PartitionId, check};
use super::consumer::{self, Isolation};
use super::ledger::{Transaction, TransactionId};
use super::records::{Batch, Writer};
use super::workload::{COMPACTED, COPIES, MAIN};
use super::{TopicKind, group, producer};
use crate::{durability, environment::scaled, report::fail};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    /// The producer adds partitions to the transaction, and keeps its epoch.
    V1,
    /// The broker adds partitions, and each transaction has a new epoch (KIP-890).
    V2,
}

/// A producer from one InitProducerId request to the next. Its transactional id is the client's name.
///
/// Its methods retry retriable errors. Any other error, such as the fencing after a timeout, ends the session.
struct Session {
    protocol: Protocol,
    writer: Writer,
    timeout: Duration,
    sequences: BTreeMap<PartitionId, i32>,
    added: BTreeSet<PartitionId>,
    /// The client's failures when the session began.
    failures: u64,
}

fn coordinator(client: &Client) -> Coordinator {
    Coordinator::Transaction(client.name.clone())
}

/// Commits an offset of a topic's first partition. `name` is both the transactional id and the group.
pub(super) fn offset_request(
    name: &str,
    topic: &str,
    producer: (i64, i16),
    offset: i64,
    metadata: &str,
) -> TxnOffsetCommitRequest {
    let partition = TxnOffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_metadata(Some(wire(metadata)));
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(wire(topic))
        .with_partitions(vec![partition]);
    TxnOffsetCommitRequest::default()
        .with_transactional_id(wire(name))
        .with_group_id(wire(name))
        .with_producer_id(producer.0.into())
        .with_producer_epoch(producer.1)
        .with_topics(vec![topic])
}

impl Session {
    /// Fences earlier sessions, and waits until their last transaction is complete.
    async fn start(client: &mut Client, process: u32, protocol: Protocol) -> Self {
        let timeout = scaled(Duration::from_millis(client.pick(&[2_000, 5_000, 15_000])));
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(wire(&client.name)))
            .with_transaction_timeout_ms(timeout.as_millis() as i32);
        let response = client
            .call_coordinator(&coordinator(client), 4, &request, |r| r.error_code)
            .await;
        let response = response.unwrap_or_else(|error| {
            fail(
                "init-rejected",
                format!("InitProducerId for {}: {error}", client.name),
            )
        });
        client
            .ledger()
            .saw_producer_id(response.producer_id.0, &client.name);
        Self {
            protocol,
            writer: Writer {
                process,
                producer: (response.producer_id.0, response.producer_epoch),
                transaction: None,
            },
            timeout,
            sequences: BTreeMap::new(),
            added: BTreeSet::new(),
            failures: client.failures,
        }
    }

    /// Chooses the version of a request. The protocols differ only in the versions that they use.
    fn version(&self, last_of_v1: i16) -> i16 {
        last_of_v1 + i16::from(self.protocol == Protocol::V2)
    }

    /// Whether another transaction may follow. In V1, a delayed request of the last one could become a part of it.
    fn can_continue(&self, client: &Client) -> bool {
        self.protocol == Protocol::V2 || client.failures == self.failures
    }

    fn begin(&mut self, client: &Client) -> TransactionId {
        let transactions = &mut client.ledger().transactions;
        transactions.push(Transaction::default());
        self.added.clear();
        *self.writer.transaction.insert(transactions.len() - 1)
    }

    async fn write(&mut self, client: &mut Client, id: PartitionId, count: usize) -> Result<(), ErrorCode> {
        if self.protocol == Protocol::V1 && self.added.insert(id) {
            let partition = client.shared.partition(id);
            let topic = AddPartitionsToTxnTopic::default()
                .with_name(wire(partition.topic))
                .with_partitions(vec![partition.index]);
            let request = AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(wire(&client.name))
                .with_v3_and_below_producer_id(self.writer.producer.0.into())
                .with_v3_and_below_producer_epoch(self.writer.producer.1)
                .with_v3_and_below_topics(vec![topic]);
            client
                .call_coordinator(&coordinator(client), 3, &request, |r| {
                    r.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
                })
                .await?;
        }
        let batch = Batch::new(
            client,
            self.writer,
            id,
            count,
            self.sequences.entry(id).or_default(),
        );
        let request =
            producer::request(client, -1, &[(id, &batch)]).with_transactional_id(Some(wire(&client.name)));
        loop {
            client.refresh().await;
            let leader = client.routes[id].leader;
            let result = client
                .call(leader, self.version(11), &request)
                .await
                .and_then(|response| {
                    let result = &response.responses[0].partition_responses[0];
                    check(result.error_code).map(|()| result.base_offset)
                });
            let partition = client.shared.partition(id);
            let source = format!(
                "broker {leader}'s response to {} for {partition} values {:?}",
                client.name, batch.values
            );
            match result {
                Ok(offset) => {
                    tracing::debug!("{source}: offset {offset}");
                    client
                        .ledger()
                        .acknowledge(&batch.values, offset, leader, &source);
                    return Ok(());
                }
                Err(error @ ErrorCode::OutOfOrderSequenceNumber) if partition.kind == TopicKind::Plain => {
                    fail("produce-rejected", format!("{source}: {error}"))
                }
                Err(error) => {
                    client.failed(format!("{source}: {error}"));
                    if !error.is_retriable() {
                        return Err(error);
                    }
                }
            }
        }
    }

    /// Adds the position in the main topic's first partition to the transaction. The group has the client's name.
    async fn commit_position(&self, client: &mut Client, offset: i64) -> Result<(), ErrorCode> {
        let (producer, epoch) = self.writer.producer;
        if self.protocol == Protocol::V1 {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(wire(&client.name))
                .with_group_id(wire(&client.name))
                .with_producer_id(producer.into())
                .with_producer_epoch(epoch);
            client
                .call_coordinator(&coordinator(client), 3, &request, |r| r.error_code)
                .await?;
        }
        let value = durability::unused_value();
        let request = offset_request(
            &client.name,
            MAIN,
            self.writer.producer,
            offset,
            &durability::mark(value),
        );
        let group = Coordinator::Group(client.name.clone());
        client
            .call_coordinator(&group, self.version(4), &request, |r| {
                r.topics[0].partitions[0].error_code
            })
            .await?;
        durability::expect_durable(value, false);
        Ok(())
    }

    fn end_request(&self, client: &Client, commit: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(wire(&client.name))
            .with_producer_id(self.writer.producer.0.into())
            .with_producer_epoch(self.writer.producer.1)
            .with_committed(commit)
    }

    async fn end(&mut self, client: &mut Client, id: TransactionId, commit: bool) -> Result<(), ErrorCode> {
        tracing::debug!("{}: ends transaction {id}, commit: {commit}", client.name);
        client.ledger().transactions[id].commit_requested = commit;
        let request = self.end_request(client, commit);
        let response = client
            .call_coordinator(&coordinator(client), self.version(4), &request, |r| r.error_code)
            .await?;
        let verb = if commit { "commit" } else { "abort" };
        client.ledger().decide(
            id,
            commit,
            format_args!("{}'s {verb} was acknowledged", client.name),
        );
        if self.protocol == Protocol::V2 {
            self.writer.producer = (response.producer_id.0, response.producer_epoch);
            self.sequences.clear();
        }
        Ok(())
    }

    /// Continues the open transaction although a later session has started.
    async fn expect_fenced(mut self, client: &mut Client, id: PartitionId) {
        let what = format!("{} with the fenced {:?}", client.name, self.writer);
        if client.rng.random() && self.write(client, id, 1).await.is_ok() {
            fail(
                "not-fenced",
                format!("{what} wrote to {}", client.shared.partition(id)),
            );
        }
        let request = self.end_request(client, true);
        if client
            .call_coordinator(&coordinator(client), self.version(4), &request, |r| r.error_code)
            .await
            .is_ok()
        {
            fail("not-fenced", format!("{what} committed"));
        }
        client.ledger().count("producers fenced", 1);
    }
}

/// Commits, aborts and abandons transactions. After the faults, it commits one, and may leave another to time out.
pub(super) async fn run(mut client: Client, process: u32, protocol: Protocol) {
    let partitions = [client.shared.of_topic(MAIN), client.shared.of_topic(COMPACTED)].concat();
    let mut session = Session::start(&mut client, process, protocol).await;
    loop {
        client.pause(800).await;
        let is_last = client.is_stopping();
        let id = session.begin(&client);
        let mut result = Ok(());
        for _ in 0..client.rng.random_range(1..=4) {
            let (partition, count) = (client.pick(&partitions), client.pick(&[1, 2, 4]));
            result = session.write(&mut client, partition, count).await;
            if result.is_err() {
                break;
            }
            client.pause(200).await;
        }
        let partition = client.pick(&partitions);
        if result.is_ok() {
            result = match if is_last {
                0
            } else {
                client.rng.random_range(0..30)
            } {
                0..19 => session.end(&mut client, id, true).await,
                19..27 => session.end(&mut client, id, false).await,
                27 => {
                    // The commit races with the coordinator's timeout.
                    sleep(session.timeout.min(scaled(Duration::from_secs(5)))).await;
                    client.pause(1500).await;
                    session.end(&mut client, id, true).await
                }
                _ => {
                    let next = Session::start(&mut client, process, protocol).await;
                    std::mem::replace(&mut session, next)
                        .expect_fenced(&mut client, partition)
                        .await;
                    Ok(())
                }
            };
        }
        if result.is_ok() && is_last {
            if session.can_continue(&client) && session.timeout < scaled(Duration::from_secs(5)) {
                session.begin(&client);
                // The final read waits until the coordinator has aborted this, whether or not the write succeeds.
                session.write(&mut client, partition, 1).await.ok();
            }
            return;
        }
        if result.is_err() || !session.can_continue(&client) {
            session = Session::start(&mut client, process, protocol).await;
        }
    }
}

/// Writes one record for each committed record of the main topic's first partition.
///
/// The output has each input exactly once if the committed position moves with exactly those transactions whose records are
/// committed. So the position is evidence of a transaction's outcome, which the ledger compares with what consumers get.
pub(super) async fn copy(mut client: Client, process: u32, protocol: Protocol) {
    let (input, outputs) = (client.shared.of_topic(MAIN)[0], client.shared.of_topic(COPIES));
    let mut session = Session::start(&mut client, process, protocol).await;
    let mut position = 0;
    loop {
        client.pause(800).await;
        client.refresh().await;
        let is_last = client.is_stopping();
        let (leader, wanted) = (client.routes[input].leader, BTreeMap::from([(input, position)]));
        let mut fetched = consumer::fetch(&mut client, leader, &wanted, Isolation::Committed, 20_000).await;
        let Some(Ok(fetched)) = fetched.remove(&input) else {
            continue;
        };
        let (id, next) = (session.begin(&client), fetched.next);
        let commit = is_last || client.rng.random_ratio(4, 5);
        if next == position {
            if is_last {
                break;
            }
            continue;
        }
        let result = async {
            for inputs in fetched.records.chunks(16) {
                let output = client.pick(&outputs);
                session.write(&mut client, output, inputs.len()).await?;
            }
            session.commit_position(&mut client, next).await?;
            client.pause(600).await;
            if client.rng.random_ratio(1, 4)
                && let Ok(stored) = try_stored_position(&mut client).await
            {
                // A pending offset is not stable, so the coordinator must have aborted the transaction.
                let evidence = format!("{} had the stable offset {stored} before its end", client.name);
                client.ledger().decide(id, false, evidence);
            }
            session.end(&mut client, id, commit).await
        }
        .await;
        if result.is_err() || !session.can_continue(&client) {
            session = Session::start(&mut client, process, protocol).await;
        }
        // The coordinator may be replaced meanwhile.
        client.pause(600).await;
        let stored = stored_position(&mut client).await;
        let evidence = format!(
            "{} copied offsets {position}..{next} and its committed offset is {stored}",
            client.name
        );
        if stored != position && stored != next {
            fail("exactly-once", evidence);
        }
        client.ledger().decide(id, stored == next, evidence);
        position = stored;
        if stored == next {
            client.ledger().count("copied", fetched.records.len());
            if is_last {
                break;
            }
        }
    }
    // The offset of an aborted transaction is the group's last record, and must not count after a restart either.
    let id = session.begin(&client);
    if session.commit_position(&mut client, position + 1).await.is_err()
        || session.end(&mut client, id, false).await.is_err()
    {
        Session::start(&mut client, process, protocol).await;
    }
}

/// Fetches the copier's committed offset, once no transaction is pending.
async fn stored_position(client: &mut Client) -> i64 {
    loop {
        match try_stored_position(client).await {
            Ok(offset) => return offset,
            Err(error) => client.failed(format!("the committed offset: {error}")),
        }
    }
}

async fn try_stored_position(client: &mut Client) -> Result<i64, ErrorCode> {
    let name = client.name.clone();
    let broker = client.coordinator(&Coordinator::Group(name.clone())).await;
    // A coordinator that has been replaced may still serve reads, but cannot commit the unused partition's offset.
    group::commit(client, broker, &name, &group::Member::NONE, 1, 0).await?;
    Ok(group::fetch_offsets(client, broker, &name).await?[&0].max(0))
}
