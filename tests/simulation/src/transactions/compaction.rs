//! Three replicas of one compacted partition, which compact at their own pace, go down and take over from each other.
//!
//! They hold what is committed in the first output partition, with a key for each record and some records as tombstones.
//! Real: `replication::PartitionState`, which says which markers and tombstones may be removed, and
//! `storage::ProducerState`. Modelled: the cleaner, and copying from the leader's compacted log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::{ClusterImage, PartitionRegistration};
use protocol::{BrokerEpoch, BrokerId, DirectoryId, LeaderEpoch, Offset, PartitionEpoch};
use replication::{
    CompactionProgress, EpochLookup, FollowerFetch, FollowerFetchDecision, LogPosition, LogView,
    MonotonicTime, PartitionAssignment, PartitionEventInputs, PartitionState,
};
use storage::format::TransactionIndexEntry;
use storage::producers::ProducerState;

use super::client::{copied, transaction_of};
use super::log::{Batch, Content};
use super::{Counts, Fault};
use crate::random::Random;

const REPLICAS: usize = 3;
/// `delete.retention.ms`: shorter than most outages.
const DELETE_RETENTION_MS: u64 = 300;
const KEYS: u64 = 40;

/// A record's key, and whether it is a tombstone.
fn keyed(value: u64) -> (u64, bool) {
    let (copier, input) = copied(value);
    ((input + copier as u64 * 7) % KEYS, input % 5 == 0)
}

fn broker(index: usize) -> BrokerId {
    BrokerId(index as i32 + 1)
}

/// A batch in a replica's log.
#[derive(Clone, Debug)]
struct Stored {
    batch: Batch,
    /// When a marker or tombstone expires (KIP-534).
    delete_horizon_ms: Option<u64>,
}

/// A compacted log.
#[derive(Debug, Default)]
struct ReplicaLog {
    batches: Vec<Stored>,
    end: Offset,
    producers: ProducerState,
    aborted: Vec<TransactionIndexEntry>,
    compacted_to: Offset,
}

impl ReplicaLog {
    fn append(&mut self, stored: Stored) {
        let batch = &stored.batch;
        self.aborted
            .extend(self.producers.apply_batch(&batch.header, batch.marker()));
        self.end = batch.header.next_offset();
        self.batches.push(stored);
    }

    /// Appends the batches of `history` that the log does not have yet.
    fn extend(&mut self, history: &[Batch]) {
        let known = history.partition_point(|batch| batch.header.base_offset < self.end);
        for batch in &history[known..] {
            self.append(Stored {
                batch: batch.clone(),
                delete_horizon_ms: None,
            });
        }
    }

    /// The offset and value of each key's newest committed record, and the last stable offset.
    fn newest(&mut self) -> (BTreeMap<u64, (Offset, u64)>, Offset) {
        let stable = self.producers.last_stable_offset(self.end);
        let mut newest = BTreeMap::new();
        for Stored { batch, .. } in &self.batches {
            let (offset, producer) = (batch.header.base_offset, batch.header.producer_id);
            let later = &self.aborted[self.aborted.partition_point(|entry| entry.last_offset < offset)..];
            let is_aborted = |entry: &TransactionIndexEntry| {
                Some(entry.producer_id) == producer && entry.first_offset <= offset
            };
            if let Content::Value(value) = batch.content
                && offset < stable
                && !later.iter().any(is_aborted)
            {
                newest.insert(keyed(value).0, (offset, value));
            }
        }
        (newest, stable)
    }

    /// The key-value table that a `read_committed` consumer builds, and the offset at which it stops.
    fn table(&mut self) -> (BTreeMap<u64, u64>, Offset) {
        let (newest, stable) = self.newest();
        let values = newest.into_iter().map(|(key, (_, value))| (key, value));
        (values.filter(|&(_, value)| !keyed(value).1).collect(), stable)
    }

    /// Compacts up to the last stable offset. Returns how many markers and tombstones it removed.
    fn clean(&mut self, now_ms: u64, allows: impl Fn(Offset) -> bool) -> u64 {
        let (newest, stable) = self.newest();
        // Producers with a batch since their last marker.
        let mut with_data = BTreeSet::new();
        let mut removed = 0;
        self.batches.retain_mut(|stored| {
            let (offset, producer) = (stored.batch.header.base_offset, stored.batch.header.producer_id);
            let may_expire = match stored.batch.content {
                _ if offset >= stable => false,
                Content::Value(value) => {
                    with_data.insert(producer);
                    let (key, is_tombstone) = keyed(value);
                    if newest.get(&key) != Some(&(offset, value)) {
                        return false;
                    }
                    is_tombstone
                }
                Content::Marker(_) | Content::Records(_) => !with_data.remove(&producer),
            };
            let goes = may_expire
                && *stored
                    .delete_horizon_ms
                    .get_or_insert(now_ms + DELETE_RETENTION_MS)
                    <= now_ms
                && allows(offset);
            removed += u64::from(goes);
            !goes
        });
        self.compacted_to = stable;
        removed
    }
}

/// All batches have one leader epoch, since replicas hold committed batches only and never diverge.
struct OneEpoch(Offset);

impl EpochLookup for OneEpoch {
    fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        Some((epoch, self.0))
    }
}

#[derive(Debug)]
struct Replica {
    log: ReplicaLog,
    /// `None` while its broker is down.
    state: Option<PartitionState>,
}

#[derive(Debug)]
pub(super) struct CompactedPartition {
    /// A separate generator, so that these events do not change the rest of a seed's run.
    random: Random,
    fault: Option<Fault>,
    brokers: ClusterImage,
    replicas: Vec<Replica>,
    leader: usize,
    epoch: i32,
    /// The uncompacted log that every replica must agree with.
    reference: ReplicaLog,
    now_ms: u64,
}

/// A violated invariant and a description.
type Violation = (&'static str, String);

impl CompactedPartition {
    pub(super) fn new(seed: u64, fault: Option<Fault>) -> Self {
        let replica = |_| Replica {
            log: ReplicaLog::default(),
            state: None,
        };
        let mut partition = Self {
            random: Random::new(!seed),
            fault,
            brokers: ClusterImage::default(),
            replicas: (0..REPLICAS).map(replica).collect(),
            leader: 0,
            epoch: 0,
            reference: ReplicaLog::default(),
            now_ms: 0,
        };
        (0..REPLICAS).for_each(|index| partition.start(index));
        partition
    }

    /// Appends the new batches of `history` to the leader, then runs a random event on one replica.
    pub(super) fn step(
        &mut self,
        history: &[Batch],
        now_ms: u64,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        self.now_ms = now_ms;
        self.reference.extend(history);
        self.replicas[self.leader].log.extend(history);
        let index = self.random.between(0, REPLICAS as u64 - 1) as usize;
        let (is_up, leads) = (self.replicas[index].state.is_some(), index == self.leader);
        match self.random.between(0, 19) {
            0..3 if !is_up => self.start(index),
            _ if !is_up => {}
            0..2 if !leads => {
                self.replicas[index].state = None;
                counts.replica_outages += 1;
            }
            2 if !leads => {
                self.fetch(index)?;
                (self.leader, self.epoch) = (index, self.epoch + 1);
                (0..REPLICAS).for_each(|index| self.assign(index));
            }
            3..12 if !leads => self.fetch(index)?,
            _ => counts.removals += self.clean(index),
        }
        Ok(())
    }

    /// Every replica returns and compacts. Then none may hold an expired tombstone.
    pub(super) fn settle(&mut self, counts: &mut Counts) -> Result<(), Violation> {
        for _ in 0..4 {
            self.now_ms += DELETE_RETENTION_MS;
            for index in 0..REPLICAS {
                if self.replicas[index].state.is_none() {
                    self.start(index);
                }
                if index != self.leader {
                    self.fetch(index)?;
                }
                counts.removals += self.clean(index);
            }
        }
        for index in 0..REPLICAS {
            self.compare(index)?;
            let (newest, _) = self.replicas[index].log.newest();
            if let Some((offset, _)) = newest.values().find(|&&(_, value)| keyed(value).1) {
                let what = format!("replica {index} keeps the tombstone at offset {offset}");
                return Err(("TombstonesAreRemoved", what));
            }
        }
        Ok(())
    }

    /// Hands an event to a replica's state machine, unless its broker is down.
    fn event<T>(
        &mut self,
        index: usize,
        event: impl FnOnce(&mut PartitionState, &PartitionEventInputs<'_>) -> T,
    ) -> Option<T> {
        let replica = &mut self.replicas[index];
        let facts = PartitionEventInputs {
            log: view(&replica.log),
            brokers: &self.brokers,
            now: MonotonicTime(self.now_ms),
        };
        Some(event(replica.state.as_mut()?, &facts))
    }

    fn start(&mut self, index: usize) {
        let replica = &mut self.replicas[index];
        let lag_max = Duration::from_secs(30);
        replica.state = Some(PartitionState::new(
            broker(index),
            lag_max,
            view(&replica.log),
            None,
        ));
        self.assign(index);
        self.report_progress(index);
    }

    fn assign(&mut self, index: usize) {
        let registration = PartitionRegistration {
            replicas: (0..REPLICAS).map(broker).collect(),
            directories: vec![DirectoryId::ZERO; REPLICAS],
            // Followers count for removal whether or not they are in sync.
            isr: vec![broker(self.leader)],
            elr: Vec::new(),
            leader: Some(broker(self.leader)),
            leader_epoch: LeaderEpoch(self.epoch),
            partition_epoch: PartitionEpoch(self.epoch),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        let assignment = PartitionAssignment {
            registration: &registration,
            my_epoch: BrokerEpoch(1),
            may_lead: true,
            min_isr: 1,
        };
        self.event(index, |state, facts| state.apply_registration(&assignment, facts));
    }

    fn report_progress(&mut self, index: usize) {
        let progress = CompactionProgress {
            compacted_to: self.replicas[index].log.compacted_to,
            ..CompactionProgress::default()
        };
        self.event(index, |state, facts| {
            state.on_compaction_progress(progress, facts)
        });
    }

    fn clean(&mut self, index: usize) -> u64 {
        let bounds = self
            .event(index, |state, _| state.removal_bounds())
            .unwrap_or_default();
        let ignores_replicas = self.fault == Some(Fault::RemovalIgnoresReplicas);
        let log = &mut self.replicas[index].log;
        let removed = log.clean(self.now_ms, |offset| ignores_replicas || bounds.allows(offset));
        self.report_progress(index);
        removed
    }

    /// A follower reports its compaction, copies the rest of the leader's log and takes the leader's bounds.
    fn fetch(&mut self, index: usize) -> Result<(), Violation> {
        let (leader_epoch, end) = (LeaderEpoch(self.epoch), self.replicas[index].log.end);
        let progress = self
            .event(index, |state, _| state.compaction_progress())
            .unwrap_or_default();
        let fetch = FollowerFetch {
            leader_epoch,
            position: LogPosition {
                last_epoch: (end > Offset::ZERO).then_some(LeaderEpoch(0)),
                log_end: end,
                durable: end,
                log_start: Offset::ZERO,
            },
        };
        let response = self.event(self.leader, |state, facts| {
            state.on_follower_compaction(broker(index), leader_epoch, progress, facts);
            let epochs = OneEpoch(facts.log.end);
            let fetched = state.on_follower_fetch(broker(index), BrokerEpoch(1), &fetch, &epochs, facts);
            (fetched.map(|(verdict, _)| verdict), state.removal_bounds())
        });
        let (verdict, bounds) = response.expect("the leader is up");
        if !matches!(verdict, Ok(FollowerFetchDecision::Continue { .. })) {
            return Err((
                "ReplicasAgree",
                format!("replica {index} cannot go on at offset {end}: {verdict:?}"),
            ));
        }
        let leader = &self.replicas[self.leader].log;
        let known = leader
            .batches
            .partition_point(|stored| stored.batch.header.base_offset < end);
        let (batches, leader_end) = (leader.batches[known..].to_vec(), leader.end);
        let log = &mut self.replicas[index].log;
        for stored in batches {
            log.append(stored);
        }
        log.end = leader_end;
        self.event(index, |state, _| state.on_leader_removal_bounds(bounds));
        self.compare(index)
    }

    /// Compares a replica that has caught up with the uncompacted history.
    fn compare(&mut self, index: usize) -> Result<(), Violation> {
        let (table, stable) = self.replicas[index].log.table();
        let (expected, expected_stable) = self.reference.table();
        let what = if stable == expected_stable {
            let Some(key) = (0..KEYS).find(|key| table.get(key) != expected.get(key)) else {
                return Ok(());
            };
            let writer = |table: &BTreeMap<u64, u64>| table.get(&key).copied().map(transaction_of);
            format!(
                "shows key {key} from transaction {:?} instead of {:?}",
                writer(&table),
                writer(&expected)
            )
        } else {
            format!("has last stable offset {stable} instead of {expected_stable}")
        };
        Err(("ReplicasAgree", format!("replica {index} {what}")))
    }
}

fn view(log: &ReplicaLog) -> LogView {
    LogView {
        start: Offset::ZERO,
        end: log.end,
        durable: log.end,
    }
}
