//! The group coordinator's counters for rebalances, commits and records.

use crate::group::records::{new_targets, new_task_targets};
use crate::group::{GroupKind, GroupReply};
use crate::metric_names;
use crate::runtime::CoordinatorRecord;

/// Updates the metrics for records appended to `__consumer_offsets` and for new target assignments.
pub(super) fn appended(records: &[CoordinatorRecord]) {
    metrics::counter!(metric_names::GROUP_RECORDS).increment(records.len() as u64);
    let targets = new_targets(records);
    if targets > 0 {
        rebalanced(GroupKind::Consumer, targets);
    }
    let task_targets = new_task_targets(records);
    if task_targets > 0 {
        rebalanced(GroupKind::Streams, task_targets);
    }
}

/// Updates the rebalance and offset commit metrics from a response.
pub(super) fn responded(reply: &GroupReply) {
    match reply {
        // Only the leader of a new generation receives the member list.
        GroupReply::Join(joined) if !joined.members.is_empty() && !joined.skip_assignment => {
            rebalanced(GroupKind::Classic, 1);
        }
        GroupReply::CommitOffsets(committed) => {
            let partitions = committed.topics.iter().flat_map(|topic| &topic.partitions);
            offsets_kept(partitions.map(|partition| partition.error_code));
        }
        GroupReply::CommitInTransaction(committed) => {
            let partitions = committed.topics.iter().flat_map(|topic| &topic.partitions);
            offsets_kept(partitions.map(|partition| partition.error_code));
        }
        _ => {}
    }
}

fn offsets_kept(codes: impl Iterator<Item = i16>) {
    let kept = codes.filter(|&code| code == 0).count();
    metrics::counter!(metric_names::GROUP_COMMITS).increment(kept as u64);
}

fn rebalanced(protocol: GroupKind, times: u64) {
    metrics::counter!(metric_names::GROUP_REBALANCES, "protocol" => protocol.name()).increment(times);
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{
        JoinGroupResponse, OffsetCommitResponse,
        join_group_response::JoinGroupResponseMember,
        offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic},
    };
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;
    use crate::group::GroupEpoch;
    use crate::group::records::{ConsumerGroupChange, GroupStateChange};

    #[test]
    fn rebalances_are_counted_by_protocol() {
        let recorder = PrometheusBuilder::new().build_recorder();
        metrics::with_local_recorder(&recorder, || {
            let target = |epoch| {
                let change = ConsumerGroupChange::TargetEpoch(Some(GroupEpoch(epoch)));
                GroupStateChange::Consumer("g".into(), change).encode()
            };
            appended(&[target(1), target(2)]);
            appended(&[]);
            let leader = JoinGroupResponse::default().with_members(vec![JoinGroupResponseMember::default()]);
            responded(&GroupReply::Join(leader));
            responded(&GroupReply::Join(JoinGroupResponse::default()));
            let partitions = [0, 0, 16]
                .map(|error_code| OffsetCommitResponsePartition::default().with_error_code(error_code));
            let topic = OffsetCommitResponseTopic::default().with_partitions(partitions.to_vec());
            let committed = OffsetCommitResponse::default().with_topics(vec![topic]);
            responded(&GroupReply::CommitOffsets(committed));
        });
        let page = recorder.handle().render();
        let has = |line: &str| assert!(page.lines().any(|other| other == line), "{line} in\n{page}");
        has("ottla_group_rebalances_total{protocol=\"consumer\"} 2");
        has("ottla_group_rebalances_total{protocol=\"classic\"} 1");
        has("ottla_group_offset_commits_total 2");
    }
}
