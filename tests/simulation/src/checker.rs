//! What has happened so far, as far as invariants need it, and the first one that broke.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{LeaderEpoch, Offset, TopicId, TopicPartition};

use crate::counts::Counts;
use crate::disk::{Log, Record};
use crate::message::Node;

/// An invariant that does not hold.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{invariant} at {at} ms: {what}")]
pub struct Violation {
    /// Its name, as in the literature where it has one.
    pub invariant: &'static str,
    /// When, in virtual milliseconds.
    pub at: u64,
    /// What was found.
    pub what: String,
}

/// What is remembered of one partition.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// Everything that any replica has called committed.
    pub(crate) committed: Vec<Record>,
    /// What each leader epoch wrote where, with the epoch before it.
    pub(crate) written: BTreeMap<(LeaderEpoch, usize), (i64, Option<LeaderEpoch>)>,
    /// Who led in each epoch: node and run.
    pub(crate) leaders: BTreeMap<LeaderEpoch, (Node, u64)>,
    /// The high watermark that each leadership has reached.
    pub(crate) high_watermarks: BTreeMap<LeaderEpoch, Offset>,
    /// Acknowledged values by offset.
    pub(crate) acknowledged: BTreeMap<Offset, i64>,
    /// Values that their leaders alone have acknowledged.
    pub(crate) by_leader: BTreeMap<(LeaderEpoch, Offset), i64>,
    /// How far the sequences of idempotent producers were compared, and what was each one's last.
    pub(crate) sequences: (usize, BTreeMap<i64, i32>),
    /// The highest log start of any leader. Records below it may be gone.
    pub(crate) deleted_below: usize,
    /// The last time that an operator gave up records.
    pub(crate) loss: Option<AcceptedLoss>,
}

/// A recovery command that may lose committed records. The history starts again with the first leader after it that
/// commits a record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AcceptedLoss {
    /// The first leader epoch of the new history.
    pub(crate) epoch: LeaderEpoch,
    /// That leader's log start; `None` until it has committed. Replicas cannot compare their logs below it.
    pub(crate) log_start: Option<usize>,
}

impl History {
    /// Forgets what was committed and acknowledged before `epoch`.
    pub(crate) fn accept_loss(&mut self, epoch: LeaderEpoch) {
        self.loss = Some(AcceptedLoss {
            epoch,
            log_start: None,
        });
        self.committed.clear();
        self.acknowledged.clear();
        self.by_leader.clear();
    }

    /// Whether records were given up and no leader has committed since.
    pub(crate) fn is_undecided(&self) -> bool {
        self.loss.is_some_and(|loss| loss.log_start.is_none())
    }

    /// Whether a leader epoch belongs to the current history.
    pub(crate) fn includes(&self, epoch: LeaderEpoch) -> bool {
        self.loss.is_none_or(|loss| epoch >= loss.epoch)
    }

    /// Whether the log has left the history that was given up, if there is one.
    pub(crate) fn covers(&self, log: &Log) -> bool {
        self.loss.is_none()
            || !self.is_undecided() && log.last_epoch().is_some_and(|epoch| self.includes(epoch))
    }

    /// The offset from which logs must agree.
    pub(crate) fn compared_from(&self) -> usize {
        self.loss.and_then(|loss| loss.log_start).unwrap_or(0)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Checker {
    pub(crate) histories: BTreeMap<TopicPartition, History>,
    /// Topics whose deletion was committed, even if a quorum recovery has lost it.
    pub(crate) deleted_topics: BTreeSet<TopicId>,
    /// Every offset and value that was acknowledged with `acks=all`, even if an operator has given it up.
    pub(crate) ever_acknowledged: BTreeSet<(usize, i64)>,
    /// Copies that brokers have removed in the last event.
    pub(crate) removals: Vec<(Node, TopicPartition, Log)>,
    pub(crate) broken: Option<(&'static str, String)>,
    pub(crate) counts: Counts,
}

impl Checker {
    pub(crate) fn fail(&mut self, invariant: &'static str, what: String) {
        self.broken.get_or_insert((invariant, what));
    }

    pub(crate) fn history(&mut self, tp: TopicPartition) -> &mut History {
        self.histories.entry(tp).or_default()
    }

    /// A record is about to be appended to `log`.
    pub(crate) fn appended(&mut self, tp: TopicPartition, log: &Log, record: Record) {
        let at = log.records.len();
        if let Some(last) = log.last_epoch().filter(|&last| last > record.epoch) {
            // The product's storage rejects such an append, so the partition would take no writes.
            let what = format!("{tp} offset {at}: epoch {} after epoch {last}", record.epoch);
            self.fail("LeaderEpochsIncrease", what);
        }
        // Leader and follower compare epochs only where both still have the records.
        let is_comparable = at > self.history(tp).deleted_below.max(log.start);
        let before = log.last_epoch().filter(|_| is_comparable);
        let known = *self
            .history(tp)
            .written
            .entry((record.epoch, at))
            .or_insert((record.value, before));
        if known.0 != record.value || known.1.zip(before).is_some_and(|(known, before)| known != before) {
            self.fail(
                "LogMatching",
                format!("{tp} offset {at}: {record:?} after {before:?}, written was {known:?}"),
            );
        }
    }

    pub(crate) fn acknowledged(&mut self, tp: TopicPartition, record: Record, at: Offset) {
        let value = record.value;
        self.counts.acknowledgements += 1;
        self.ever_acknowledged.insert((at.0 as usize, value));
        if !self.history(tp).includes(record.epoch) {
            return;
        }
        let before = self.history(tp).acknowledged.insert(at, value);
        if let Some(before) = before.filter(|before| *before != value) {
            self.fail(
                "InconsistentOffsets",
                format!("{tp} offset {at} was acknowledged for {before} and for {value}"),
            );
        }
    }

    /// A record is acknowledged that only its leader is known to have (`acks=1`).
    pub(crate) fn acknowledged_by_leader(&mut self, tp: TopicPartition, record: Record, at: Offset) {
        self.counts.acknowledgements_by_leader += 1;
        let history = self.history(tp);
        if history.includes(record.epoch) {
            history.by_leader.insert((record.epoch, at), record.value);
        }
    }

    /// A replica begins to lead.
    pub(crate) fn leads(&mut self, tp: TopicPartition, epoch: LeaderEpoch, node: Node, run: u64) {
        self.counts.elections += 1;
        let known = *self.history(tp).leaders.entry(epoch).or_insert((node, run));
        if known != (node, run) {
            self.fail(
                "OneLeaderPerEpoch",
                format!("{tp} epoch {epoch}: {known:?} and {:?}", (node, run)),
            );
        }
    }
}
