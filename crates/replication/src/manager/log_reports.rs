//! The reports from which the controller compares the replicas' logs.

use std::sync::atomic::Ordering;

use protocol::grpc::v1::ReplicaLogReport;
use protocol::{ErrorCode, LeaderEpoch, TopicPartition};

use super::ReplicaManager;

/// The most reports in one heartbeat, which keeps it below about 1 MiB.
const REPORTS_MAX: usize = 1024;

impl ReplicaManager {
    /// Returns the reports for the next heartbeat: the followers that refuse to truncate, and the replicas whose logs
    /// are being compared.
    pub fn log_reports(&self) -> Vec<ReplicaLogReport> {
        let mut refusals = self.shared.refusals.lock();
        let image = self.image();
        let leader_epoch = |tp| self.wanted(&image, tp).map(|(_, known)| known.leader_epoch);
        refusals.retain(|&tp, epoch| leader_epoch(tp) == Some(*epoch));
        let mut due: Vec<TopicPartition> = refusals.keys().copied().collect();
        drop(refusals);
        if image.leader_counts.offline > 0 {
            let compared = image
                .elections
                .iter()
                .filter(|(tp, state)| state.is_comparing && leader_epoch(**tp).is_some());
            due.extend(compared.map(|(&tp, _)| tp));
        }
        if due.len() > REPORTS_MAX {
            let first = self.next_log_report.fetch_add(REPORTS_MAX, Ordering::Relaxed) % due.len();
            due.rotate_left(first);
            due.truncate(REPORTS_MAX);
        }
        due.into_iter()
            .filter_map(|tp| self.log_report(tp, leader_epoch(tp)?))
            .collect()
    }

    fn log_report(&self, tp: TopicPartition, leader_epoch: LeaderEpoch) -> Option<ReplicaLogReport> {
        let log = match self.partition(tp) {
            Ok(partition) if !partition.is_failed() => Some(partition.outline(leader_epoch)?),
            Ok(_) | Err(ErrorCode::KafkaStorageError) => None,
            Err(_) => return None,
        };
        Some(ReplicaLogReport {
            topic_id: tp.topic_id.to_vec().into(),
            partition: tp.partition.get(),
            leader_epoch: leader_epoch.get(),
            log,
        })
    }
}
