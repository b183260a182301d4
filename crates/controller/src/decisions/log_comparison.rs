//! Elects a leader by comparing the replicas' logs, when the ISR and ELR cannot be trusted.
//!
//! A comparison begins when a follower refuses to truncate, or when the last member of the ISR and ELR reports a loss.
//! The partition then has no leader, so the logs do not change while their brokers report them in heartbeats.

use std::collections::BTreeMap;

use metadata::configs::{min_insync_replicas, unclean_leader_election};
use metadata::{ClusterImage, ElectionState, PartitionRegistration};
use protocol::features::REPLICA_REPAIR;
use protocol::grpc::v1::{MetadataRecord, ReplicaLogOutline, ReplicaLogReport};
use protocol::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionIndex, TopicId, TopicPartition};

use super::partition_change::{ElectionMode, PartitionChange};
use super::{ControllerResult, DecisionContext};

/// The logs that brokers have reported to this controller. Brokers repeat their reports, so none is stored durably.
#[derive(Debug, Default)]
pub struct ReportedLogs(BTreeMap<(TopicPartition, BrokerId), ReportedLog>);

#[derive(Debug)]
struct ReportedLog {
    broker_epoch: BrokerEpoch,
    leader_epoch: LeaderEpoch,
    log: Option<ReplicaLogOutline>,
}

impl ReportedLogs {
    /// Adds a heartbeat's reports and drops outdated ones. Returns the partitions to pass to [`compare_logs`].
    pub fn update(
        &mut self,
        image: &ClusterImage,
        broker: BrokerId,
        broker_epoch: BrokerEpoch,
        reports: &[ReplicaLogReport],
    ) -> Vec<TopicPartition> {
        for report in reports {
            if let Some(topic_id) = TopicId::from_slice(&report.topic_id) {
                let tp = TopicPartition::new(topic_id, PartitionIndex(report.partition));
                let (leader_epoch, log) = (LeaderEpoch(report.leader_epoch), report.log.clone());
                self.0.insert(
                    (tp, broker),
                    ReportedLog {
                        broker_epoch,
                        leader_epoch,
                        log,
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
) -> ControllerResult<()> {
    if view.image.metadata_version() < REPLICA_REPAIR {
        return ControllerResult::unchanged(());
    }
    ControllerResult {
        records: partitions
            .iter()
            .filter_map(|&tp| compare(view, logs, tp))
            .collect(),
        reply: (),
    }
}

/// Handles the registration of the only member of the ISR and ELR, whose replica has lost records.
pub(super) fn last_member_lost_records<'a>(
    view: DecisionContext<'_>,
    change: PartitionChange<'a>,
    broker: BrokerId,
) -> PartitionChange<'a> {
    compare_with_other_copies(view, change.with_incomplete(broker), broker)
}

/// Keeps the only member of the ISR and ELR from leading until all other replicas have reported their logs.
pub(super) fn compare_with_other_copies<'a>(
    view: DecisionContext<'_>,
    change: PartitionChange<'a>,
    broker: BrokerId,
) -> PartitionChange<'a> {
    let has_other_copy = registered_replicas(view, change.old()).any(|id| id != broker);
    if has_other_copy && view.image.metadata_version() >= REPLICA_REPAIR {
        change.without_lost(broker).comparing()
    } else {
        change.without(broker)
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
    view.image.metadata_version() >= REPLICA_REPAIR
        && partition.leader.is_none()
        && partition.elr.contains(&broker)
        && change.is_directory_online(broker)
        && partition
            .replicas
            .iter()
            .any(|&id| view.is_eligible(id) && change.is_directory_online(id))
        && min_insync_replicas(view.image, change.topic(), partition) == 1
}

fn registered_replicas(
    view: DecisionContext<'_>,
    partition: &PartitionRegistration,
) -> impl Iterator<Item = BrokerId> {
    partition
        .replicas
        .iter()
        .copied()
        .filter(move |id| view.image.brokers.contains_key(id))
}

/// A running replica and its log.
type Candidate<'a> = (BrokerId, &'a ReplicaLogOutline);

fn compare(view: DecisionContext<'_>, logs: &ReportedLogs, tp: TopicPartition) -> Option<MetadataRecord> {
    let mut change = PartitionChange::of(view, tp)?;
    let (partition, state) = (change.old(), view.image.election(tp));
    let eligible = |id| view.is_eligible(id);
    let is_running = |id| eligible(id) && change.is_directory_online(id);
    let running: Vec<_> = partition
        .replicas
        .iter()
        .copied()
        .filter(|&id| is_running(id))
        .collect();
    if !state.is_comparing {
        // A fenced follower would be left out of the comparison, and would then refuse again.
        let is_refused =
            partition.leader.is_some() && running.iter().any(|&id| logs.0.contains_key(&(tp, id)));
        return is_refused.then(|| change.comparing())?.record(eligible);
    }
    let mut all: Vec<Candidate<'_>> = Vec::new();
    for id in running {
        all.extend(logs.0.get(&(tp, id))?.log.as_ref().map(|log| (id, log)));
    }
    // An accepted loss voids what a replica knew to be committed before it.
    let is_void = |log: &ReplicaLogOutline| last_epoch(log) < state.unclean_epoch;
    let (complete, incomplete): (Vec<Candidate<'_>>, Vec<_>) = all.iter().copied().partition(|(_, log)| {
        all.iter().all(|(_, other)| {
            is_void(other) || has_prefix(log, other, other.high_watermark.min(other.log_end))
        })
    });
    let member = best(
        complete.iter().filter(|(id, _)| partition.elr.contains(id)),
        &state.incomplete,
    );
    let clean = match member {
        // High watermarks lag, so the records by which a log extends the member's may be committed too.
        Some((_, base)) => {
            let extends = |(id, log): &&Candidate<'_>| {
                has_prefix(log, base, base.log_end)
                    && (partition.elr.contains(id) || log.log_end > base.log_end && !is_void(log))
            };
            // The high watermark of a leader that has not restarted is exact.
            let unverified = state.unverified_epoch.filter(|epoch| {
                epoch.next() == partition.leader_epoch && complete.iter().any(|(_, log)| log.was_leader)
            });
            state
                .uncommitted_epoch
                .or(unverified)
                .and_then(|epoch| best_before_epoch(&complete, base, epoch, &state))
                .or_else(|| best(complete.iter().filter(extends), &state.incomplete))
        }
        None if all.len() == registered_replicas(view, partition).count() => {
            // A replica that lost committed records reports a high watermark beyond its log end.
            best(complete.iter(), &state.incomplete).filter(|(_, log)| {
                all.iter().all(|(_, other)| {
                    log.log_end >= other.high_watermark
                        || is_void(other) && other.high_watermark <= other.log_end
                })
            })
        }
        None => None,
    };
    let unclean = best(complete.iter(), &state.incomplete)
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
    // Only a complete member proves that nothing is lost. The other replicas may have lagged.
    if member.is_some() {
        change = change.with_state(|state| state.incomplete.retain(|&id| id == leader));
    }
    change
        .with_state(|state| state.compared = all.iter().map(|&(id, _)| id).collect())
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

/// Chooses the log that extends `base` furthest if the uncommitted records from `epoch` on are ignored in every log.
/// A restored leader may have taken writes with `acks=1` in the place of committed records.
fn best_before_epoch<'a>(
    candidates: &[Candidate<'a>],
    base: &ReplicaLogOutline,
    epoch: LeaderEpoch,
    state: &ElectionState,
) -> Option<Candidate<'a>> {
    let base_end = end_before_epoch(base, epoch)?;
    let ranked = candidates.iter().rev().filter_map(|&(id, log)| {
        let end = end_before_epoch(log, epoch)?;
        let last = epoch_before(log, end);
        let extends = end > base_end
            && has_prefix(log, base, base_end)
            && last >= state.unclean_epoch
            && !state.compared.contains(&id);
        let rank = (
            last,
            end,
            last_epoch(log),
            log.log_end,
            !state.incomplete.contains(&id),
        );
        extends.then_some((rank, (id, log)))
    });
    ranked
        .max_by_key(|&(rank, _)| rank)
        .map(|(_, candidate)| candidate)
}

/// Where the records before `epoch` end. Returns `None` if that is unknown, or a later record is committed.
fn end_before_epoch(log: &ReplicaLogOutline, epoch: LeaderEpoch) -> Option<i64> {
    let Some(first) = log.epochs.iter().rfind(|entry| entry.epoch >= epoch.get()) else {
        return Some(log.log_end);
    };
    let end = first.start_offset;
    // The outline may lack the earlier epochs.
    (end == log.high_watermark || end > log.high_watermark && epoch_before(log, end).is_some()).then_some(end)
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
