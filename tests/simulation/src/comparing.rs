//! Followers that refuse to truncate, and the reports from which the controller compares their logs.

use protocol::grpc::v1::{ReplicaLogEpoch, ReplicaLogOutline, ReplicaLogReport};
use replication::Role;

use crate::broker::Process;
use crate::disk::{Disk, Log};

/// The first seed that finalizes the feature level for comparisons.
pub(crate) const FIRST_THAT_COMPARES: u64 = 10_000;

impl Process {
    /// The reports for a heartbeat, by the rules of `ReplicaManager::log_reports`.
    pub(crate) fn log_reports(&self, disk: &Disk) -> Vec<ReplicaLogReport> {
        let reports = self.replicas.keys().chain(&self.unopened).filter_map(|tp| {
            let leader_epoch = self.image.partition(*tp)?.leader_epoch;
            let replica = self
                .replicas
                .get(tp)
                .filter(|replica| !matches!(replica.state.role(), Role::Failed));
            if !self.image.election(*tp).is_comparing && replica?.refused != Some(leader_epoch) {
                return None;
            }
            let log = match replica.zip(disk.logs.get(tp)) {
                Some((replica, log))
                    if replica.state.leader_epoch() == Some(leader_epoch)
                        && log.durable == log.records.len() =>
                {
                    Some(outline(log, replica.state.high_watermark().get()))
                }
                Some(_) => return None,
                None => None,
            };
            Some(ReplicaLogReport {
                topic_id: tp.topic_id.to_vec().into(),
                partition: tp.partition.get(),
                leader_epoch: leader_epoch.get(),
                log,
            })
        });
        reports.collect()
    }
}

fn outline(log: &Log, high_watermark: i64) -> ReplicaLogOutline {
    let epochs = log
        .epochs
        .entries()
        .iter()
        .rev()
        .filter(|(_, start)| *start < log.end());
    ReplicaLogOutline {
        was_leader: false,
        log_end: log.end().get(),
        high_watermark,
        epochs: epochs
            .map(|(epoch, start)| ReplicaLogEpoch {
                epoch: epoch.get(),
                start_offset: start.get(),
            })
            .collect(),
    }
}
