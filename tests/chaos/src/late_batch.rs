//! A control run that causes an aborted read on purpose, to test the checker.
//!
//! A batch arrives after its transaction was aborted, at a leader that does not verify it
//! (`transaction.partition.verification.enable=false`). The producer's next commit includes the batch, which the
//! checker must detect. With verification, the leader rejects the batch.
//!
//! This needs a producer of transaction protocol V1, which keeps its epoch between transactions.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, bail};
use chaos_checker::Outcome;
use harness::text;
use kafka_protocol::{
    messages::{
        AddPartitionsToTxnRequest, BrokerId, EndTxnRequest, InitProducerIdRequest, ProduceRequest,
        ProducerId, TopicName, TransactionalId,
        add_partitions_to_txn_request::AddPartitionsToTxnTopic,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::Request,
};
use protocol::batch::BatchBuilder;

use crate::{
    cluster::{Cluster, ClusterConfig},
    payload,
    producer::Target,
    reader,
    recorder::Recorder,
    transactions::{self, Account, OfTransactions, Sent},
    wire::{Brokers, error},
};

/// The last API versions of transaction protocol V1.
const INIT_PRODUCER_ID: i16 = 4;
const ADD_PARTITIONS: i16 = 3;
const PRODUCE: i16 = 11;
const END_TXN: i16 = 4;
const TRANSACTIONAL: i16 = 0x10;
const TIMEOUT: Duration = Duration::from_secs(120);

/// Whether leaders verify the first batch of a transaction with the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Guard {
    On,
    Off,
}

/// Runs the scenario and records its history.
pub(crate) fn run(binary: &Path, dir: &Path, guard: Guard, recorder: &Arc<Recorder>) -> anyhow::Result<()> {
    let cluster = Cluster::start(&ClusterConfig {
        binary: binary.to_owned(),
        dir: dir.to_owned(),
        brokers: 3,
        controllers: 3,
        replicas: 3,
        disks: 1,
        hinderable: false,
        settings: vec![(
            "transaction.partition.verification.enable",
            (guard == Guard::On).to_string(),
        )],
    })?;
    let target = transactions::create(&cluster, &[])?;
    let account = Account::new(recorder.new_process(), recorder);
    let mut writer = Writer::new(&target)?;

    let (first, late) = (account.invoked(0, 0), account.invoked(0, 1));
    account.together(&[first, late]);
    writer.add()?;
    writer.write(first, 0)?;
    writer.end(false)?;
    account.aborted(&[first, late]);
    let taken = match writer.write(late, 1) {
        Ok(()) => true,
        Err(refused) => {
            recorder.log_message(&format!("the late batch: {refused:#}"));
            false
        }
    };
    recorder.log_message(&format!("a batch of an aborted transaction was taken: {taken}"));

    let next = account.invoked(0, 2);
    account.together(&[next]);
    writer.add()?;
    writer.write(next, if taken { 2 } else { 1 })?;
    writer.end(true)?;
    account.responded(&[next], &Outcome::Acknowledged { offset: None });
    transactions::stock::mark_ends(&target, recorder)?;
    reader::read_everything::<OfTransactions>(&target, recorder, TIMEOUT)?;
    Ok(())
}

/// A producer of transaction protocol V1 that sends one request at a time.
struct Writer<'a> {
    brokers: Brokers,
    target: &'a Target,
    id: TransactionalId,
    producer_id: ProducerId,
    epoch: i16,
}

impl<'a> Writer<'a> {
    fn new(target: &'a Target) -> anyhow::Result<Self> {
        let mut writer = Self {
            brokers: Brokers::new(&target.bootstrap)?,
            target,
            id: TransactionalId(text("late")),
            producer_id: ProducerId(-1),
            epoch: -1,
        };
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(writer.id.clone()))
            .with_transaction_timeout_ms(60_000);
        let response = writer.ask_coordinator(INIT_PRODUCER_ID, &request, |response| response.error_code)?;
        (writer.producer_id, writer.epoch) = (response.producer_id, response.producer_epoch);
        Ok(writer)
    }

    /// Adds partition 0 to the transaction.
    fn add(&mut self) -> anyhow::Result<()> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(TopicName(text(&self.target.topic)))
            .with_partitions(vec![0]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(self.producer_id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic]);
        self.ask_coordinator(ADD_PARTITIONS, &request, |response| {
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        })?;
        Ok(())
    }

    fn write(&mut self, (_, value): Sent, sequence: i32) -> anyhow::Result<()> {
        let header = BatchBuilder {
            attributes: TRANSACTIONAL,
            producer_id: self.producer_id.0,
            producer_epoch: self.epoch,
            base_sequence: sequence,
            ..BatchBuilder::default()
        };
        let batch = header.build_records(&[(None, Some(&payload::encode(value, 0)))]);
        let data = PartitionProduceData::default().with_records(Some(batch.into()));
        let topic = TopicProduceData::default()
            .with_name(TopicName(text(&self.target.topic)))
            .with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_acks(-1)
            .with_timeout_ms(5_000)
            .with_topic_data(vec![topic]);
        let find = |writer: &mut Self| {
            let leaders = writer.brokers.leaders(&writer.target.topic)?;
            leaders.get(&0).copied().context("the partition has no leader")
        };
        self.ask(find, PRODUCE, &request, |response| {
            response.responses[0].partition_responses[0].error_code
        })?;
        Ok(())
    }

    fn end(&mut self, committed: bool) -> anyhow::Result<()> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer_id)
            .with_producer_epoch(self.epoch)
            .with_committed(committed);
        // The markers are written after the first response. The repeated request succeeds once they are complete.
        self.ask_coordinator(END_TXN, &request, |response| response.error_code)?;
        self.ask_coordinator(END_TXN, &request, |response| response.error_code)?;
        Ok(())
    }

    fn ask_coordinator<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> anyhow::Result<R::Response> {
        self.ask(
            |writer| writer.brokers.coordinator(&writer.id.0),
            version,
            request,
            code,
        )
    }

    /// Sends a request to the broker that `find` returns, and retries on retriable errors until the timeout.
    fn ask<R: Request>(
        &mut self,
        find: impl Fn(&mut Self) -> anyhow::Result<BrokerId>,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> anyhow::Result<R::Response> {
        let give_up = Instant::now() + TIMEOUT;
        loop {
            let response = find(self).and_then(|broker| self.brokers.call(broker, version, request));
            match response.map(|response| (error(code(&response)), response)) {
                Ok((None, response)) => return Ok(response),
                Ok((Some(refused), _)) if !refused.is_retriable() => bail!("refused: {refused}"),
                Ok(_) | Err(_) if Instant::now() < give_up => {
                    std::thread::sleep(Duration::from_millis(20));
                }
                Ok((Some(refused), _)) => bail!("refused for {} s: {refused}", TIMEOUT.as_secs()),
                Err(error) => return Err(error),
            }
        }
    }
}
