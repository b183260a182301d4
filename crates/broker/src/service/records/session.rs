//! What a fetch session is to a Kafka consumer, for the broker's own long-lived readers: gRPC streams and REST consumers.
//!
//! A session keeps a reader's positions in the partitions of one leader, and reads only those that may have something to
//! return. The cost of a record therefore does not depend on the number of idle partitions.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use protocol::{BrokerId, ErrorCode, Offset, TopicPartition};
use replication::{FetchIsolation, FetchedRecords};
use tokio::time::Instant;

use crate::partitions::read::FetchLimits;
use crate::relay::PartitionReadRequest;
use crate::relay::watch::LeaderWatch;
use crate::service::CallerScopedBrokerService;
use crate::service::access::AuthorizationGrant;

/// How soon a partition is read again that withheld its records, unless it reports a change before. That happens during a
/// delivery delay or a download, and while memory is short.
const WITHHELD_RETRY: Duration = Duration::from_secs(1);

/// The outcome of reading one partition in a session.
pub type SessionRead = (PartitionReadRequest, Result<FetchedRecords, ErrorCode>);

/// A reader's partitions at one leader.
#[derive(Debug)]
pub struct ReadSession {
    leader: BrokerId,
    isolation: FetchIsolation,
    watch: LeaderWatch,
    plan: ReadPlan,
}

impl ReadSession {
    /// Opens a session with these positions. At first the partitions are read in this order.
    pub fn new(
        service: &CallerScopedBrokerService,
        leader: BrokerId,
        isolation: FetchIsolation,
        positions: &[PartitionReadRequest],
    ) -> Self {
        let broker = Arc::clone(service.broker(AuthorizationGrant::FREE));
        let partitions = positions.iter().map(|position| position.tp).collect();
        Self {
            leader,
            isolation,
            watch: LeaderWatch::new(broker, leader, partitions),
            plan: ReadPlan::new(positions),
        }
    }

    /// Moves the position in one of the session's partitions. Reading alone does not.
    pub fn seek(&mut self, position: PartitionReadRequest) {
        if let Some(&index) = self.plan.indexes.get(&position.tp) {
            self.plan.seek(index, position);
        }
    }

    /// Moves all positions. Returns false unless they name the partitions of [`Self::new`], in the same order.
    pub fn seek_all(&mut self, positions: &[PartitionReadRequest]) -> bool {
        let known = self.plan.partitions.iter().map(|known| known.position.tp);
        let is_same = known.eq(positions.iter().map(|position| position.tp));
        if is_same {
            for (index, &position) in positions.iter().enumerate() {
                self.plan.seek(index, position);
            }
        }
        is_same
    }

    /// Stops reading a partition.
    pub fn finish(&mut self, tp: TopicPartition) {
        if let Some(&index) = self.plan.indexes.get(&tp) {
            self.plan.partitions[index].is_finished = true;
        }
    }

    /// Returns whether any partition is worth reading, and waits for one until `until`. A partition whose last read failed
    /// always is, so the caller has to pause after an error. Cancel safe.
    pub async fn wait(&mut self, until: Instant) -> bool {
        loop {
            let now = Instant::now();
            let until_next = if self.plan.has_due(now) {
                now
            } else {
                self.plan.retry_at.map_or(until, |retry_at| retry_at.min(until))
            };
            for index in self.watch.changes(until_next).await {
                self.plan.on_change(index);
            }
            let now = Instant::now();
            let has_due = self.plan.has_due(now);
            if has_due || now >= until {
                return has_due;
            }
        }
    }

    /// Reads the partitions that [`Self::wait`] has found, without waiting for records. The one whose position moved longest
    /// ago goes first, so that none starves. Cancel safe.
    pub async fn read(
        &mut self,
        service: &CallerScopedBrokerService,
        grant: AuthorizationGrant,
        max_bytes: usize,
    ) -> Vec<SessionRead> {
        let limits = FetchLimits {
            isolation: self.isolation,
            min_bytes: 1,
            max_bytes,
            wait_until: None,
        };
        self.read_due(service, grant, limits).await
    }

    /// Like [`Self::read`], but reads the idle partitions too, so that the leader can wait for `limits.min_bytes` from any.
    pub async fn read_all(
        &mut self,
        service: &CallerScopedBrokerService,
        grant: AuthorizationGrant,
        limits: FetchLimits,
    ) -> Vec<SessionRead> {
        self.plan.due.extend(0..self.plan.partitions.len());
        self.read_due(service, grant, limits).await
    }

    async fn read_due(
        &mut self,
        service: &CallerScopedBrokerService,
        grant: AuthorizationGrant,
        limits: FetchLimits,
    ) -> Vec<SessionRead> {
        let due = self.plan.due_in_order();
        let position = |&index: &usize| self.plan.partitions[index].position;
        let reads: Vec<_> = due.iter().map(position).collect();
        let found = service.read_at(grant, self.leader, &reads, limits).await;
        self.plan.on_read(&due, &found, self.isolation, Instant::now());
        reads.into_iter().zip(found).collect()
    }
}

/// Decides which partitions are worth reading.
#[derive(Debug)]
struct ReadPlan {
    partitions: Vec<SessionPartition>,
    indexes: HashMap<TopicPartition, usize>,
    /// The partitions that are not known to be idle.
    due: BTreeSet<usize>,
    /// The partitions that withheld their records, and when they are due again.
    withheld: BTreeSet<usize>,
    retry_at: Option<Instant>,
    next_order: usize,
}

#[derive(Debug)]
struct SessionPartition {
    position: PartitionReadRequest,
    /// The end of the visible records at the last read, unless the partition has changed since.
    end: Option<Offset>,
    /// Partitions are read in ascending order of this number.
    order: usize,
    is_finished: bool,
}

impl ReadPlan {
    fn new(positions: &[PartitionReadRequest]) -> Self {
        let partition = |(order, &position)| SessionPartition {
            position,
            end: None,
            order,
            is_finished: false,
        };
        Self {
            partitions: positions.iter().enumerate().map(partition).collect(),
            indexes: positions.iter().map(|position| position.tp).zip(0..).collect(),
            due: BTreeSet::new(),
            withheld: BTreeSet::new(),
            retry_at: None,
            next_order: positions.len(),
        }
    }

    fn seek(&mut self, index: usize, position: PartitionReadRequest) {
        let partition = &mut self.partitions[index];
        if partition.position != position {
            (partition.position, partition.order) = (position, self.next_order);
            self.next_order += 1;
            self.due.insert(index);
        }
    }

    fn on_change(&mut self, index: usize) {
        self.partitions[index].end = None;
        self.due.insert(index);
    }

    fn has_due(&mut self, now: Instant) -> bool {
        if self.retry_at.take_if(|retry_at| *retry_at <= now).is_some() {
            self.due.append(&mut self.withheld);
        }
        self.due.retain(|&index| {
            let partition = &self.partitions[index];
            !partition.is_finished && partition.end != Some(partition.position.from)
        });
        !self.due.is_empty()
    }

    fn due_in_order(&self) -> Vec<usize> {
        let mut due: Vec<_> = self.due.iter().copied().collect();
        due.sort_unstable_by_key(|&index| self.partitions[index].order);
        due
    }

    fn on_read(
        &mut self,
        indexes: &[usize],
        found: &[Result<FetchedRecords, ErrorCode>],
        isolation: FetchIsolation,
        now: Instant,
    ) {
        // Otherwise a partition may have returned nothing only because the response was full.
        let is_empty = found.iter().flatten().all(|found| found.records.is_empty());
        for (&index, found) in indexes.iter().zip(found) {
            let partition = &mut self.partitions[index];
            let found = found
                .as_ref()
                .ok()
                .filter(|found| found.diverging_epoch.is_none());
            partition.end = found.and_then(|found| match isolation {
                FetchIsolation::ReadUncommitted => found.high_watermark,
                FetchIsolation::ReadCommitted => found.last_stable_offset,
            });
            if is_empty && found.is_some() && partition.end != Some(partition.position.from) {
                self.due.remove(&index);
                self.withheld.insert(index);
                self.retry_at.get_or_insert(now + WITHHELD_RETRY);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::{PartitionIndex, TopicId};

    use super::*;

    fn at(partition: i32, offset: i64) -> PartitionReadRequest {
        PartitionReadRequest {
            tp: TopicPartition::new(TopicId::ZERO, PartitionIndex(partition)),
            from: Offset(offset),
            last_epoch: None,
        }
    }

    fn found(records: &'static str, end: i64) -> FetchedRecords {
        FetchedRecords {
            records: records.into(),
            high_watermark: Some(Offset(end)),
            last_stable_offset: Some(Offset(0)),
            aborted: Vec::new(),
            log_start_offset: Offset(0),
            diverging_epoch: None,
        }
    }

    fn due(plan: &mut ReadPlan, now: Instant) -> Vec<usize> {
        plan.has_due(now);
        plan.due_in_order()
    }

    /// A plan of three partitions after its first read.
    fn after_read(found: [Result<FetchedRecords, ErrorCode>; 3], now: Instant) -> ReadPlan {
        let mut plan = ReadPlan::new(&[at(0, 0), at(1, 0), at(2, 0)]);
        (0..3).for_each(|index| plan.on_change(index));
        plan.on_read(&[0, 1, 2], &found, FetchIsolation::ReadUncommitted, now);
        plan
    }

    #[test]
    fn a_partition_at_its_end_is_read_again_only_after_a_change_or_a_seek() {
        let now = Instant::now();
        let mut plan = after_read([found("", 0), found("batch", 5), found("", 0)].map(Ok), now);
        assert_eq!(due(&mut plan, now), [1], "the reader has not taken the records");
        plan.seek(1, at(1, 5));
        assert!(!plan.has_due(now + WITHHELD_RETRY));
        plan.on_change(2);
        plan.seek(1, at(1, 3));
        assert_eq!(due(&mut plan, now), [2, 1]);
        plan.partitions[2].is_finished = true;
        assert_eq!(due(&mut plan, now), [1]);
    }

    #[test]
    fn a_partition_that_did_not_fit_goes_first_in_the_next_read() {
        let now = Instant::now();
        let mut plan = after_read([found("batch", 9), found("", 9), found("", 0)].map(Ok), now);
        plan.seek(0, at(0, 5));
        assert_eq!(due(&mut plan, now), [1, 0]);
    }

    #[test]
    fn withheld_records_are_retried_later_and_errors_at_once() {
        let now = Instant::now();
        let failed = Err(ErrorCode::NotLeaderOrFollower);
        let mut plan = after_read([Ok(found("", 9)), failed, Ok(found("", 0))], now);
        assert_eq!(due(&mut plan, now), [1]);
        assert_eq!(due(&mut plan, now + WITHHELD_RETRY), [0, 1]);
    }
}
