//! Transactional producers. Readers must see either all of a transaction or none of it.
//!
//! In the history a transactional record is an ordinary value that has its transaction's outcome. It is acknowledged by
//! the commit, and rejected if no commit was ever requested. The topic's partitions have a separate range of numbers
//! there.
//!
//! Two kinds of producer run side by side: [`stock`] uses librdkafka, which supports only transaction protocol V1, and
//! [`epochs`] uses V2 (KIP-890).

pub(crate) mod epochs;
pub(crate) mod stock;

use chaos_checker::{ABORTED, Event, Outcome, Partition, Process, Value};
use rdkafka::message::BorrowedMessage;

use crate::{
    cluster::Cluster,
    payload,
    producer::Target,
    reader::{Content, OfValues},
    recorder::Recorder,
};

pub(crate) const PARTITIONS: i32 = 3;
/// The number of the topic's first partition in the history.
pub(crate) const FIRST_PARTITION: Partition = 1000;
/// The number of producers of each kind.
pub(crate) const PRODUCERS: u64 = 2;
/// A setting for every broker, so that abandoned transactions are aborted quickly.
pub(crate) const BROKER_SETTING: (&str, &str) = (
    "transaction.abort.timed.out.transaction.cleanup.interval.ms",
    "500",
);

/// Creates the topic.
pub(crate) fn create(cluster: &Cluster, further: &[(&'static str, String)]) -> anyhow::Result<Target> {
    Ok(Target {
        bootstrap: cluster.bootstrap().to_owned(),
        topic: cluster.create_topic("transactions", PARTITIONS, further)?,
        partitions: PARTITIONS,
    })
}

/// The transactional topic's representation in the history. librdkafka uses `read_committed` by default.
#[derive(Debug)]
pub(crate) struct OfTransactions;

impl Content for OfTransactions {
    type Record = (i64, Value);

    fn record(message: &BorrowedMessage<'_>) -> Self::Record {
        OfValues::record(message)
    }

    fn assigned(partition: Partition) -> Event {
        OfValues::assigned(FIRST_PARTITION + partition)
    }

    fn polled(partition: Partition, records: Vec<Self::Record>) -> Event {
        OfValues::polled(FIRST_PARTITION + partition, records)
    }

    fn at_the_end(partition: Partition, records: Vec<Self::Record>) -> Event {
        OfValues::at_the_end(FIRST_PARTITION + partition, records)
    }
}

/// Records one transactional producer's events in the history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Account<'a> {
    process: Process,
    recorder: &'a Recorder,
}

/// A sent value and its partition, as numbered in the history.
pub(crate) type Sent = (Partition, Value);

impl<'a> Account<'a> {
    pub(crate) const fn new(process: Process, recorder: &'a Recorder) -> Self {
        Self { process, recorder }
    }

    /// Records that the value with this number is about to be sent to a partition.
    pub(crate) fn invoked(self, partition: i32, number: u32) -> Sent {
        let (partition, value) = (FIRST_PARTITION + partition, payload::value(self.process, number));
        self.recorder
            .record(self.process, Event::Invoked { partition, value });
        (partition, value)
    }

    /// Records that these values were sent in one transaction.
    pub(crate) fn together(self, values: &[Sent]) {
        let values = values.to_vec();
        self.recorder.record(self.process, Event::Together { values });
    }

    /// Records the outcome of these values' transaction.
    pub(crate) fn responded(self, values: &[Sent], outcome: &Outcome) {
        for &(partition, value) in values {
            let outcome = outcome.clone();
            let responded = Event::Answered {
                partition,
                value,
                outcome,
            };
            self.recorder.record(self.process, responded);
        }
    }

    /// Records that these values' transaction was aborted or will never be committed.
    pub(crate) fn aborted(self, values: &[Sent]) {
        let error = ABORTED.to_owned();
        self.responded(values, &Outcome::Refused { error });
    }

    pub(crate) fn note(self, text: &str) {
        self.recorder.note(self.process, text);
    }
}
