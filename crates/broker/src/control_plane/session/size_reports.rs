//! Which replica sizes the controller is sent. It needs them to find a disk that a replica fits on, and to even out
//! disks. Only sizes that have changed noticeably are sent.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use protocol::TopicPartition;
use protocol::grpc::v1::{ReplicaBytes, SizedReplica};
use tokio::time::Instant;

/// The base interval between reads of the replica sizes. [`INTERVAL_PER_REPLICA`] is added for each replica, because
/// reading the sizes takes every log's lock.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const INTERVAL_PER_REPLICA: Duration = Duration::from_micros(300);
/// The minimum change in a replica's size, in bytes, that is reported to the controller.
const MIN_CHANGE_BYTES: u64 = 256 << 10;
/// The divisor for the threshold at which a replica's size is reported to the controller again: a change smaller than
/// the size divided by this is not reported.
const MIN_CHANGE_DIVISOR: u64 = 20;
/// The maximum number of replica sizes in one report to the controller. The rest follow in later reports.
const MAX_SIZES_PER_REPORT: usize = 10_000;

/// The replica sizes that this broker has reported during one session with the controller.
#[derive(Debug, Default)]
pub(super) struct ReportedReplicaSizes {
    reported: HashMap<TopicPartition, u64>,
    next_check_at: Option<Instant>,
}

impl ReportedReplicaSizes {
    /// Returns the replica sizes that have changed enough to be reported to the controller now.
    pub(super) fn update(
        &mut self,
        now: Instant,
        sizes: impl FnOnce() -> Vec<(TopicPartition, u64)>,
    ) -> Option<ReplicaBytes> {
        if self.next_check_at.is_some_and(|at| now < at) {
            return None;
        }
        let anew = self.next_check_at.is_none();
        let sizes = sizes();
        let here: HashSet<TopicPartition> = sizes.iter().map(|(tp, _)| *tp).collect();
        let gone = self.reported.keys().filter(|tp| !here.contains(tp));
        let gone: Vec<_> = gone.map(|&tp| (tp, 0)).collect();
        let has_changed = |(tp, size): &(TopicPartition, u64)| {
            let reported = self.reported.get(tp).copied().unwrap_or(0);
            size.abs_diff(reported) >= MIN_CHANGE_BYTES.max(reported / MIN_CHANGE_DIVISOR)
        };
        let mut changed: Vec<_> = sizes.iter().copied().filter(has_changed).chain(gone).collect();
        let is_all = changed.len() <= MAX_SIZES_PER_REPORT;
        if !is_all {
            // The largest matter most to a new controller that is about to place replicas.
            changed.sort_unstable_by_key(|&(_, size)| std::cmp::Reverse(size));
            changed.truncate(MAX_SIZES_PER_REPORT);
        }
        let interval = MIN_INTERVAL + INTERVAL_PER_REPLICA * u32::try_from(sizes.len()).unwrap_or(u32::MAX);
        self.next_check_at = Some(if is_all { now + interval } else { now });
        for &(tp, size) in &changed {
            if size == 0 {
                self.reported.remove(&tp);
            } else {
                self.reported.insert(tp, size);
            }
        }
        let sized = |(tp, bytes): (TopicPartition, u64)| SizedReplica {
            topic_id: tp.topic_id.to_vec().into(),
            partition: tp.partition.get(),
            bytes,
        };
        Some(ReplicaBytes {
            total: sizes.iter().map(|(_, size)| size).sum(),
            changed: changed.into_iter().map(sized).collect(),
            anew,
        })
    }
}

#[cfg(test)]
mod tests {
    use protocol::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn only_significant_size_changes_are_reported_at_intervals() {
        let topic = TopicId::random();
        let of = |partition, mib: u64| (TopicPartition::new(topic, PartitionIndex(partition)), mib << 20);
        let mut update = ReportedReplicaSizes::default();
        let mut now = Instant::now();
        let mut notify = |sizes: &[(TopicPartition, u64)], after: Duration| {
            now += after;
            let reported = update.update(now, || sizes.to_vec())?;
            let changed = reported.changed.iter();
            let changed: Vec<_> = changed
                .map(|sized| (sized.partition, sized.bytes >> 20))
                .collect();
            Some((reported.anew, reported.total >> 20, changed))
        };
        let first = notify(&[of(0, 2_000), of(1, 0)], Duration::ZERO);
        assert_eq!(first, Some((true, 2_000, vec![(0, 2_000)])));
        assert_eq!(notify(&[of(0, 9_000)], MIN_INTERVAL / 2), None, "it is too soon");
        let little = notify(&[of(0, 2_050), of(1, 1)], MIN_INTERVAL);
        assert_eq!(little, Some((false, 2_051, vec![(1, 1)])));
        let gone = notify(&[of(1, 1)], MIN_INTERVAL * 2);
        assert_eq!(gone, Some((false, 1, vec![(0, 0)])));
    }
}
