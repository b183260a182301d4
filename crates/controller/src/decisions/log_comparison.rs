//! Elects a leader by comparing the replicas' logs, when the ISR and ELR cannot be trusted.
//!
//! A comparison begins when a follower refuses to truncate committed records, or when no complete member of the ISR
//! and ELR is left. The partition then has no leader, so the logs do not change while their brokers report them in
//! heartbeats.

use std::collections::BTreeMap;

use metadata::ClusterImage;
use metadata::configs::{min_insync_replicas, unclean_leader_election};
use protocol::grpc::v1::{MetadataRecord, ReplicaLogOutline, ReplicaLogReport};
use protocol::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionIndex, TopicId, TopicPartition};

use super::partition_change::{ElectionMode, PartitionChange};
use super::{ControllerResult, DecisionContext, MonotonicTime};

/// How long a comparison waits for a running replica's report, in milliseconds.
pub const COMPARISON_TIMEOUT_MS: u64 = 20_000;

/// The logs that brokers have reported to this controller. Brokers repeat their reports, so none is stored durably.
#[derive(Debug, Default)]
pub struct ReportedLogs(BTreeMap<(TopicPartition, BrokerId), ReportedLog>);

#[derive(Debug)]
struct ReportedLog {
    broker_epoch: BrokerEpoch,
    leader_epoch: LeaderEpoch,
    log: Option<ReplicaLogOutline>,
    /// When the replica first reported in this leader epoch.
    since: MonotonicTime,
}

impl ReportedLogs {
    /// Adds a heartbeat's reports and drops outdated ones. Returns the partitions to pass to [`compare_logs`].
    pub fn update(
        &mut self,
        image: &ClusterImage,
        broker: BrokerId,
        broker_epoch: BrokerEpoch,
        reports: &[ReplicaLogReport],
        now: MonotonicTime,
    ) -> Vec<TopicPartition> {
        for report in reports {
            if let Some(topic_id) = TopicId::from_slice(&report.topic_id) {
                let key = (
                    TopicPartition::new(topic_id, PartitionIndex(report.partition)),
                    broker,
                );
                let (leader_epoch, log) = (LeaderEpoch(report.leader_epoch), report.log.clone());
                let earlier = self
                    .0
                    .get(&key)
                    .filter(|known| known.leader_epoch == leader_epoch);
                let since = earlier.map_or(now, |known| known.since);
                self.0.insert(
                    key,
                    ReportedLog {
                        broker_epoch,
                        leader_epoch,
                        log,
                        since,
                    },
                );
            }
        }
        self.0.retain(|(tp, id), report| {
            image
                .brokers
                .get(id)
                .is_some_and(|known| known.epoch == report.broker_epoch)
                && image.partition(*tp).is_some_and(|known| {
                    known.leader_epoch == report.leader_epoch && known.replicas.contains(id)
                })
        });
        self.0
            .keys()
            .filter(|(_, id)| *id == broker)
            .map(|&(tp, _)| tp)
            .collect()
    }
}

/// Begins a comparison for each partition that has a leader, and ends those for which enough logs are known.
pub fn compare_logs(
    view: DecisionContext<'_>,
    logs: &ReportedLogs,
    partitions: &[TopicPartition],
    now: MonotonicTime,
) -> ControllerResult<()> {
    ControllerResult {
        records: partitions
            .iter()
            .filter_map(|&tp| compare(view, logs, tp, now))
            .collect(),
        reply: (),
    }
}

/// Whether `broker`, which returns to a partition without a leader, is compared with the running replicas before it
/// leads. It could otherwise commit new records on its own before a follower has refused it.
pub(super) fn needs_comparison_first(
    view: DecisionContext<'_>,
    change: &PartitionChange<'_>,
    broker: BrokerId,
) -> bool {
    let partition = change.old();
    partition.leader.is_none()
        && partition.elr.contains(&broker)
        && change.is_directory_online(broker)
        && partition
            .replicas
            .iter()
            .any(|&id| view.is_eligible(id) && change.is_directory_online(id))
        && min_insync_replicas(view.image, change.topic(), partition) == 1
}

/// A running replica and its log.
type Candidate<'a> = (BrokerId, &'a ReplicaLogOutline);

fn compare(
    view: DecisionContext<'_>,
    logs: &ReportedLogs,
    tp: TopicPartition,
    now: MonotonicTime,
) -> Option<MetadataRecord> {
    let mut change = PartitionChange::of(view, tp)?;
    let (partition, state) = (change.old(), view.image.election(tp));
    let eligible = |id| view.is_eligible(id);
    let replicas = || partition.replicas.iter().copied();
    let running = || replicas().filter(|&id| eligible(id) && change.is_directory_online(id));
    let reports: Vec<_> = running()
        .filter_map(|id| Some((id, logs.0.get(&(tp, id))?)))
        .collect();
    if !state.is_comparing {
        // A fenced follower would be left out of the comparison, and would then refuse again.
        let is_refused = partition.leader.is_some() && !reports.is_empty();
        return is_refused.then(|| change.comparing())?.record(eligible);
    }
    let is_overdue = reports
        .iter()
        .any(|(_, report)| now >= report.since.plus(COMPARISON_TIMEOUT_MS));
    if reports.len() < running().count() && !is_overdue {
        return None;
    }
    let all: Vec<Candidate<'_>> = reports
        .iter()
        .filter_map(|(id, report)| Some((*id, report.log.as_ref()?)))
        .collect();
    // An accepted loss voids what a replica knew to be committed before it.
    let is_void = |log: &ReplicaLogOutline| last_epoch(log) < state.unclean_epoch;
    let (complete, incomplete): (Vec<Candidate<'_>>, Vec<_>) = all.iter().copied().partition(|(_, log)| {
        all.iter().all(|(_, other)| {
            is_void(other) || has_prefix(log, other, other.high_watermark.min(other.log_end))
        })
    });
    let members = complete.iter().filter(|(id, _)| partition.elr.contains(id));
    let member = best(members, &state.incomplete);
    let best_complete = best(complete.iter(), &state.incomplete);
    let has_all_logs = all.len()
        == replicas()
            .filter(|id| view.image.brokers.contains_key(id))
            .count();
    let clean = member.or_else(|| best_complete.filter(|_| has_all_logs));
    let unclean = best_complete
        .or_else(|| best(all.iter(), &state.incomplete))
        .filter(|_| unclean_leader_election(view.image, change.topic(), view.defaults));
    for &(id, _) in &incomplete {
        change = change.without_lost(id);
        // A replica that only lagged has lost nothing.
        if partition.elr.contains(&id) || complete.is_empty() {
            change = change.with_incomplete(id);
        }
    }
    let Some((leader, _)) = clean.or(unclean) else {
        let has_conflict = complete.is_empty() && !all.is_empty();
        return change
            .with_state(|state| state.has_conflict = has_conflict)
            .record(eligible);
    };
    change
        .with_state(|state| {
            // Only a complete member proves that nothing is lost. The other replicas may have lagged.
            state.incomplete.retain(|_| member.is_none());
            state.compared = all.iter().map(|&(id, _)| id).collect();
        })
        .electing(ElectionMode::Compared {
            leader,
            is_unclean: clean.is_none(),
        })
        .record(eligible)
}

/// Chooses the log with the latest epoch, then the longest, then one without a known loss, then the preferred leader.
fn best<'a: 'b, 'b>(
    candidates: impl DoubleEndedIterator<Item = &'b Candidate<'a>>,
    incomplete: &[BrokerId],
) -> Option<Candidate<'a>> {
    candidates
        .rev()
        .copied()
        .max_by_key(|(id, log)| (last_epoch(log), log.log_end, !incomplete.contains(id)))
}

fn last_epoch(log: &ReplicaLogOutline) -> Option<LeaderEpoch> {
    epoch_before(log, log.log_end)
}

/// The epoch of the record before `end`, unless that record is deleted or older than the reported epochs.
fn epoch_before(log: &ReplicaLogOutline, end: i64) -> Option<LeaderEpoch> {
    let found = log.epochs.iter().find(|epoch| epoch.start_offset < end)?;
    Some(LeaderEpoch(found.epoch))
}

/// Whether `log` has the records of `other` below `end`. Logs with the same epoch at one offset agree up to there.
fn has_prefix(log: &ReplicaLogOutline, other: &ReplicaLogOutline, end: i64) -> bool {
    log.log_end >= end
        && match (epoch_before(log, end), epoch_before(other, end)) {
            (Some(own), Some(others)) => own == others,
            // The records that `log` has deleted were no newer than those that it still has.
            (None, Some(others)) => log
                .epochs
                .last()
                .is_none_or(|oldest| others.get() <= oldest.epoch),
            (_, None) => true,
        }
}
