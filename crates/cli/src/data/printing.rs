//! Tracks the records that `ottla consume` has printed, whose offsets a group may therefore commit.
//!
//! Offsets are committed only for records whose lines have been flushed: periodically, before partitions are revoked,
//! and at exit.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    io::{self, BufWriter, ErrorKind, IsTerminal, Stdout, Write},
    mem,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::Context;
use rdkafka::{
    ClientContext, Message, Offset, TopicPartitionList,
    client::OAuthToken,
    consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance},
    error::{KafkaError, RDKafkaErrorCode},
    topic_partition_list::TopicPartitionListElem,
};

use super::decoding::DecodedRecord;
use super::{ConsoleFormat, json_record, lines::LineFormat, record_template::RecordTemplate, token};
use crate::printable::{eprint_line, printable_record};

/// How a record is printed.
#[derive(Clone, Debug)]
pub(super) enum RecordFormat {
    Line(LineFormat),
    Console(ConsoleFormat),
    Template(RecordTemplate),
    Json,
}

impl RecordFormat {
    fn write(&self, line: &mut Vec<u8>, message: &impl Message, decoded: &DecodedRecord) {
        match self {
            Self::Line(format) => format.write(line, message, decoded),
            Self::Console(format) => format.write(line, message, decoded),
            Self::Template(template) => template.write(line, message, decoded),
            Self::Json => json_record::write(line, message, decoded),
        }
    }
}

/// Whether and when offsets are committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OffsetCommitPolicy {
    /// Never commit offsets.
    None,
    /// Commit before partitions are revoked, and at exit.
    OnRevokeAndExit,
    /// Commit at this interval, before partitions are revoked, and at exit.
    Every(Duration),
}

/// The consumer context that prints records and handles librdkafka's rebalance callbacks.
#[derive(Debug)]
pub(super) struct PrintingConsumerContext {
    format: RecordFormat,
    commits: OffsetCommitPolicy,
    /// Whether this member has received an assignment.
    joined: AtomicBool,
    printed: Mutex<RecordPrinterState>,
}

#[derive(Debug)]
struct RecordPrinterState {
    out: BufWriter<Stdout>,
    to_terminal: bool,
    line: Vec<u8>,
    reached: ConsumerPositions,
}

/// The consumer's progress in each partition: the offsets to commit, and whether it has reached the end.
#[derive(Debug, Default)]
struct ConsumerPositions {
    /// The offset after the last record that was printed and is not committed, by topic and partition.
    next: BTreeMap<String, BTreeMap<i32, i64>>,
    /// The partitions that are at their end. Only used when a single topic is consumed.
    at_end: BTreeSet<i32>,
    /// The partitions that have reached `--until`. Their later records are neither printed nor committed.
    finished: BTreeSet<i32>,
}

impl PrintingConsumerContext {
    pub(super) fn new(format: RecordFormat, commits: OffsetCommitPolicy) -> Self {
        let stdout = io::stdout();
        Self {
            format,
            commits,
            joined: AtomicBool::new(false),
            printed: Mutex::new(RecordPrinterState {
                to_terminal: stdout.is_terminal(),
                out: BufWriter::with_capacity(64 << 10, stdout),
                line: Vec::new(),
                reached: ConsumerPositions::default(),
            }),
        }
    }

    /// The interval between periodic offset commits, or `None` if there are none.
    pub(super) fn interval(&self) -> Option<Duration> {
        match self.commits {
            OffsetCommitPolicy::None | OffsetCommitPolicy::OnRevokeAndExit => None,
            OffsetCommitPolicy::Every(interval) => Some(interval),
        }
    }

    /// Whether this member has received an assignment, which may be empty.
    pub(super) fn has_joined(&self) -> bool {
        self.joined.load(Ordering::Relaxed)
    }

    pub(super) fn print(&self, message: &impl Message, decoded: &DecodedRecord) -> anyhow::Result<()> {
        let mut printed = self.printed();
        let mut line = mem::take(&mut printed.line);
        line.clear();
        self.format.write(&mut line, message, decoded);
        if printed.to_terminal {
            line = printable_record(&line).into_bytes();
        }
        line.push(b'\n');
        let written = printed.out.write_all(&line);
        printed.line = line;
        written.context("cannot write to standard output")?;
        if printed.to_terminal {
            printed.flush()?;
        }
        self.advance(&mut printed, message);
        Ok(())
    }

    /// Counts a record that the filter has rejected as consumed. It flushes, because the next match may be far away.
    pub(super) fn skip(&self, message: &impl Message) -> anyhow::Result<()> {
        let mut printed = self.printed();
        self.advance(&mut printed, message);
        printed.flush()
    }

    fn advance(&self, printed: &mut RecordPrinterState, message: &impl Message) {
        printed.reached.at_end.remove(&message.partition());
        if !matches!(self.commits, OffsetCommitPolicy::None) {
            let next = message.offset() + 1;
            printed
                .reached
                .printed(message.topic(), message.partition(), next);
        }
    }

    /// Records that a partition has reached `--until`.
    pub(super) fn finish(&self, partition: i32) {
        self.printed().reached.finished.insert(partition);
    }

    pub(super) fn is_finished(&self, partition: i32) -> bool {
        self.printed().reached.finished.contains(&partition)
    }

    /// Records that a partition has been read to its end.
    pub(super) fn reached_end(&self, partition: i32) {
        self.printed().reached.at_end.insert(partition);
    }

    /// Whether everything that is assigned has been read to its end, or to `--until`.
    pub(super) fn is_done(&self, consumer: &BaseConsumer<Self>) -> anyhow::Result<bool> {
        let assignment = consumer
            .assignment()
            .context("cannot get the consumer's partition assignment")?;
        let partitions = assignment.elements();
        let printed = self.printed();
        Ok(partitions
            .iter()
            .map(TopicPartitionListElem::partition)
            .all(|partition| {
                printed.reached.at_end.contains(&partition) || printed.reached.finished.contains(&partition)
            }))
    }

    pub(super) fn flush(&self) -> anyhow::Result<()> {
        self.printed().flush()
    }

    /// Commits the offsets printed since the last commit. After a failure, they are included in the next commit.
    pub(super) fn commit(&self, consumer: &BaseConsumer<Self>) -> anyhow::Result<()> {
        let mut printed = self.printed();
        printed.flush()?;
        let offsets = printed.reached.offsets()?;
        if offsets.count() > 0 {
            consumer.commit(&offsets, CommitMode::Sync)?;
            printed.reached.next.clear();
        }
        Ok(())
    }

    fn printed(&self) -> MutexGuard<'_, RecordPrinterState> {
        self.printed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RecordPrinterState {
    fn flush(&mut self) -> anyhow::Result<()> {
        self.out.flush().context("cannot write to standard output")
    }
}

impl ConsumerPositions {
    fn printed(&mut self, topic: &str, partition: i32, next: i64) {
        match self.next.get_mut(topic) {
            Some(partitions) => {
                partitions.insert(partition, next);
            }
            None => {
                self.next
                    .insert(topic.to_owned(), BTreeMap::from([(partition, next)]));
            }
        }
    }

    /// Forgets revoked partitions.
    fn on_revoked(&mut self, revoked: &TopicPartitionList) {
        for partition in revoked.elements() {
            self.at_end.remove(&partition.partition());
            self.finished.remove(&partition.partition());
            if let Some(partitions) = self.next.get_mut(partition.topic()) {
                partitions.remove(&partition.partition());
            }
        }
    }

    fn offsets(&self) -> anyhow::Result<TopicPartitionList> {
        let mut offsets = TopicPartitionList::new();
        for (topic, partitions) in &self.next {
            for (&partition, &next) in partitions {
                offsets.add_partition_offset(topic, partition, Offset::Offset(next))?;
            }
        }
        Ok(offsets)
    }
}

/// Whether a commit failed because of a rebalance or a coordinator change, and can be retried.
pub(super) fn is_retriable_commit_error(error: &anyhow::Error) -> bool {
    let of_group = |cause: &KafkaError| {
        matches!(
            cause.rdkafka_error_code(),
            Some(
                RDKafkaErrorCode::RebalanceInProgress
                    | RDKafkaErrorCode::IllegalGeneration
                    | RDKafkaErrorCode::StaleMemberEpoch
                    | RDKafkaErrorCode::NotCoordinator
                    | RDKafkaErrorCode::CoordinatorNotAvailable
                    | RDKafkaErrorCode::CoordinatorLoadInProgress
                    | RDKafkaErrorCode::WaitingForCoordinator
            )
        )
    };
    error
        .chain()
        .any(|cause| cause.downcast_ref::<KafkaError>().is_some_and(of_group))
}

/// Whether the reader of standard output has closed the pipe, as `head` does.
pub(super) fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let of_pipe = |cause: &io::Error| cause.kind() == ErrorKind::BrokenPipe;
    error
        .chain()
        .any(|cause| cause.downcast_ref::<io::Error>().is_some_and(of_pipe))
}

/// Closes the consumer and drops it. Dropping alone would usually take 100 ms, because it polls in steps of that length.
pub(super) fn close(consumer: BaseConsumer<PrintingConsumerContext>) {
    if consumer.close_queue().is_ok() {
        while !consumer.closed() {
            drop(consumer.poll(Duration::from_millis(1)));
        }
    }
    drop(consumer);
}

impl ClientContext for PrintingConsumerContext {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn generate_oauth_token(&self, file: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        token::read(file)
    }

    fn error(&self, _: KafkaError, reason: &str) {
        super::probe::warn_of_rejected_certificate(reason);
    }
}

impl ConsumerContext for PrintingConsumerContext {
    /// Commits before partitions are revoked, so that their next owner resumes where this member stopped.
    fn pre_rebalance(&self, consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        if let Rebalance::Revoke(revoked) = rebalance {
            self.joined.store(false, Ordering::Relaxed);
            if let Err(error) = self.commit(consumer)
                && !is_broken_pipe(&error)
            {
                eprint_line!("ottla: offsets were not committed before a rebalance: {error:#}");
            }
            // Revoked partitions must not be committed later, even if this commit failed. A cooperative rebalance keeps
            // the rest.
            self.printed().reached.on_revoked(revoked);
        }
    }

    fn post_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        if let Rebalance::Assign(_) = rebalance {
            self.joined.store(true, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Partitions, and the offsets to commit for them.
    fn offsets(reached: &ConsumerPositions) -> Vec<(i32, i64)> {
        let offsets = reached.offsets().expect("offsets");
        let elements = offsets.elements();
        let pairs = elements.iter().filter_map(|element| match element.offset() {
            Offset::Offset(next) => Some((element.partition(), next)),
            _ => None,
        });
        pairs.collect()
    }

    fn list(partitions: &[(&str, i32)]) -> TopicPartitionList {
        let mut list = TopicPartitionList::new();
        for (topic, partition) in partitions {
            list.add_partition(topic, *partition);
        }
        list
    }

    #[test]
    fn a_commit_rejected_by_a_rebalance_is_retried() {
        let rejected = |code| anyhow::Error::new(KafkaError::ConsumerCommit(code)).context("told");
        assert!(is_retriable_commit_error(&rejected(
            RDKafkaErrorCode::IllegalGeneration
        )));
        assert!(!is_retriable_commit_error(&rejected(
            RDKafkaErrorCode::UnknownMemberId
        )));
        assert!(!is_retriable_commit_error(
            &io::Error::from(ErrorKind::BrokenPipe).into()
        ));
    }

    #[test]
    fn only_revoked_partitions_are_forgotten() {
        let mut reached = ConsumerPositions::default();
        for partition in 0..3 {
            reached.printed("orders", partition, 10);
            reached.at_end.insert(partition);
        }
        reached.on_revoked(&list(&[("orders", 1)]));
        assert_eq!(offsets(&reached), [(0, 10), (2, 10)]);
        // librdkafka does not report the end of a partition again until a record arrives, so the remaining partitions
        // must stay marked.
        assert_eq!(reached.at_end, BTreeSet::from([0, 2]));
        reached.on_revoked(&list(&[("orders", 0), ("orders", 2)]));
        assert_eq!((offsets(&reached), reached.at_end.len()), (vec![], 0));
    }
}
