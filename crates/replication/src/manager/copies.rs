//! Samples the backlogs of the new replicas that this broker leads, and reports them with the limits that apply.

use std::collections::BTreeMap;

use protocol::{BrokerId, TopicPartition};

use super::ReplicaManager;
use crate::backlog_trend::{BacklogTrend, CopyProgress};
use crate::catch_up_pace::CatchUpPaces;
use crate::throttles::{OperatorLimit, WritePosition};

/// One broker's view of the copy of a partition to one new replica.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CopyReport {
    /// The broker of the new replica.
    pub to: BrokerId,
    /// Known only on the leader, from about a second after the copy has begun.
    pub progress: Option<CopyProgress>,
    /// The limit that an operator has set for the copy on this broker.
    pub limit: Option<OperatorLimit>,
    /// Whether the copy has recently waited for a limit on this broker, which may be the default one.
    pub has_waited: bool,
}

/// The trend of each copy that this broker leads, and the write position at its last sample.
pub(super) type CopyTrends = BTreeMap<(TopicPartition, BrokerId), (BacklogTrend, WritePosition)>;

impl ReplicaManager {
    pub(crate) fn catch_up_paces(&self) -> &CatchUpPaces {
        &self.shared.catch_up_paces
    }

    /// Takes the samples that are due. A copy's trend begins again after its destination was down.
    pub(super) fn sample_copies(&self) {
        let (image, now) = (self.image(), self.shared.now());
        let mut trends = self.copy_trends.lock();
        let mut earlier = std::mem::take(&mut *trends);
        for replica in image.reassigned.iter().filter_map(|&tp| self.partition(tp).ok()) {
            let log = replica.log();
            for (to, copied_to) in replica.new_followers() {
                if image.brokers.get(&to).is_none_or(|broker| broker.fenced) {
                    continue;
                }
                let (key, position) = ((replica.tp(), to), WritePosition::of_leader(&log));
                let known = earlier.remove(&key);
                let (mut trend, mut sampled) = known.unwrap_or_else(|| (BacklogTrend::default(), position));
                if trend.wants_sample(now) {
                    let backlog = log.bytes_between(copied_to, log.log_end_offset());
                    trend.record(now, backlog, position.bytes_since(sampled, &log));
                    sampled = position;
                }
                trends.insert(key, (trend, sampled));
            }
        }
    }

    /// Reports the partition's copies to new replicas that this broker sends or receives.
    pub fn copy_reports(&self, tp: TopicPartition) -> Vec<CopyReport> {
        let Ok(replica) = self.partition(tp) else {
            return Vec::new();
        };
        let (copies, throttles) = (replica.copies_to_new_replicas(), &self.shared.throttles);
        let reports = copies.into_iter().map(|copy| CopyReport {
            to: copy.to,
            progress: self
                .copy_trends
                .lock()
                .get(&(tp, copy.to))
                .and_then(|(trend, _)| trend.progress()),
            limit: throttles.operator_limit(copy),
            has_waited: throttles.has_waited(copy),
        });
        reports.collect()
    }
}
