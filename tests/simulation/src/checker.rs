//! The history that the invariants need, and the first violation.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{LeaderEpoch, Offset, TopicId, TopicPartition};

use crate::counts::Counts;
use crate::disk::{Log, Record};
use crate::message::Node;

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{invariant} at {at} ms: {what}")]
pub struct Violation {
    /// The invariant's name, taken from the literature where possible.
    pub invariant: &'static str,
    /// The time of the violation, in virtual milliseconds.
    pub at: u64,
    /// A description of the violation.
    pub what: String,
}

/// The recorded history of one partition.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// Every record that any replica has considered committed.
    pub(crate) committed: Vec<Record>,
    /// The value written at each leader epoch and offset, with the epoch of the preceding record.
    pub(crate) written: BTreeMap<(LeaderEpoch, usize), (i64, Option<LeaderEpoch>)>,
    /// The node and run that led in each epoch.
    pub(crate) leaders: BTreeMap<LeaderEpoch, (Node, u64)>,
    /// The high watermark reached in each leader epoch.
    pub(crate) high_watermarks: BTreeMap<LeaderEpoch, Offset>,
    /// Acknowledged values by offset.
    pub(crate) acknowledged: BTreeMap<Offset, i64>,
    /// Values acknowledged with `acks=1`.
    pub(crate) by_leader: BTreeMap<(LeaderEpoch, Offset), i64>,
    /// The offset up to which idempotent sequences were checked, and each producer's last sequence.
    pub(crate) sequences: (usize, BTreeMap<i64, i32>),
    /// The highest log start of any leader. Records below it may be gone.
    pub(crate) deleted_below: usize,
    /// The last data loss that an operator accepted.
    pub(crate) loss: Option<AcceptedLoss>,
}

/// A data loss that an operator accepted by running a recovery command. The checked history restarts with the first
/// leader after it that commits a record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AcceptedLoss {
    /// The first leader epoch of the new history.
    pub(crate) epoch: LeaderEpoch,
    /// That leader's log start; `None` until it has committed. Replicas cannot compare their logs below it.
    pub(crate) log_start: Option<usize>,
    /// That leader's epoch. Leaders before it may have led with an abandoned log.
    pub(crate) deciding_epoch: Option<LeaderEpoch>,
}

impl History {
    /// Forgets what was committed and acknowledged before `epoch`.
    pub(crate) fn accept_loss(&mut self, epoch: LeaderEpoch) {
        self.loss = Some(AcceptedLoss {
            epoch,
            log_start: None,
            deciding_epoch: None,
        });
        self.committed.clear();
        self.acknowledged.clear();
        self.by_leader.clear();
    }

    /// Whether a loss was accepted and no leader has committed since.
    pub(crate) fn is_undecided(&self) -> bool {
        self.loss.is_some_and(|loss| loss.log_start.is_none())
    }

    /// Whether a leader epoch belongs to the current history.
    pub(crate) fn includes(&self, epoch: LeaderEpoch) -> bool {
        self.loss.is_none_or(|loss| epoch >= loss.epoch)
    }

    /// Whether the log belongs to the current history, and not to one abandoned by an accepted loss.
    pub(crate) fn covers(&self, log: &Log) -> bool {
        self.loss.is_none_or(|loss| {
            loss.deciding_epoch
                .is_some_and(|epoch| log.last_epoch() >= Some(epoch))
        })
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
    /// Every offset and value that was acknowledged with `acks=all`, even if an operator has accepted its loss.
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

    /// Checks and records a record that is about to be appended to `log`.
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

    /// Records an `acks=1` acknowledgement, for a record that only the leader is known to have.
    pub(crate) fn acknowledged_by_leader(&mut self, tp: TopicPartition, record: Record, at: Offset) {
        self.counts.acknowledgements_by_leader += 1;
        let history = self.history(tp);
        if history.includes(record.epoch) {
            history.by_leader.insert((record.epoch, at), record.value);
        }
    }

    /// Records that a replica has become leader, and checks that the epoch has no other leader.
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
