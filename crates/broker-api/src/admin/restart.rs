//! Decides whether one broker can be stopped without making anything unavailable.
//!
//! Missing information never counts as safe. A broker that does not respond counts as down before it is fenced, a controller counts
//! only if it responds during the check, and without an active controller there is no answer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use metadata::PartitionRegistration;
use protocol::BrokerId;
use protocol::grpc::DISK_PROBLEM_PREFIX;
use protocol::grpc::v1::{
    CheckRestartRequest, CheckRestartResponse, DescribeBrokerRequest, DescribeQuorumReply,
    DiagnoseBrokerResponse, RestartObstacle,
};
use security::acl::Operation;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;

use super::{log_directories, whole};
use broker::service::{CallerScopedBrokerService, ForwardingPolicy, fan_out};

/// How long the check waits for the other brokers and the active controller.
const TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(50);
const MAX_OBSTACLES: usize = 100;

/// What the loss of a broker does to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    Offline,
    UnderMinIsr,
}

impl Effect {
    const ALL: [Self; 2] = [Self::Offline, Self::UnderMinIsr];

    const fn words(self) -> &'static str {
        match self {
            Self::Offline => "would be offline",
            Self::UnderMinIsr => "would reject writes with acks=all",
        }
    }
}

/// `diagnosis` is that of the broker in question. It may fail, because a broker that hangs needs its restart.
pub(super) async fn check(
    service: &CallerScopedBrokerService,
    request: CheckRestartRequest,
    diagnosis: impl Future<Output = Result<DiagnoseBrokerResponse, Status>>,
) -> Result<CheckRestartResponse, Status> {
    service.known_view()?;
    let (image, id) = (whole(service)?, BrokerId(request.broker_id));
    if !image.brokers.contains_key(&id) {
        return Err(Status::not_found(format!("the cluster has no broker {id}")));
    }
    let deadline = Instant::now() + TIMEOUT;
    let others = image
        .live_brokers()
        .filter(|broker| broker.id != id && !broker.in_controlled_shutdown);
    let probes = fan_out(
        others.map(|broker| broker.id),
        Some(deadline),
        |other| async move {
            let request = DescribeBrokerRequest {
                broker_id: other.get(),
                ..DescribeBrokerRequest::default()
            };
            Ok(log_directories::describe_broker(service, request, ForwardingPolicy::Cluster).await?)
        },
    );
    let (probes, quorum, diagnosis) = tokio::join!(
        probes,
        observe_quorum(service, deadline),
        timeout_at(deadline, diagnosis)
    );
    let Some((voters, mut following)) = quorum else {
        return Ok(CheckRestartResponse {
            summary: format!(
                "No. No controller is active, so no other broker could take over from broker {id}."
            ),
            ..CheckRestartResponse::default()
        });
    };
    let mut running: BTreeSet<BrokerId> = probes
        .into_iter()
        .filter_map(|(other, probe)| probe.ok().map(|_| other))
        .collect();
    let diagnosis = diagnosis.ok().and_then(Result::ok).unwrap_or_default();
    // A node with a stalled disk stays in the ISR and the quorum for a while, but acknowledges nothing.
    for peer in diagnosis.brokers.iter().chain(&diagnosis.controllers) {
        if peer
            .failure
            .as_ref()
            .is_some_and(|failure| failure.reason.starts_with(DISK_PROBLEM_PREFIX))
        {
            running.remove(&BrokerId(peer.node_id));
            following.remove(&BrokerId(peer.node_id));
        }
    }

    // The probes may have taken seconds.
    let image = whole(service)?;
    let view = service.view_of(Arc::clone(&image));
    let (mut counts, mut obstacles) = ([0; Effect::ALL.len()], Vec::new());
    for topic in image.topics.values() {
        for (wanted, count) in Effect::ALL.into_iter().zip(&mut counts) {
            let affected = topic.partitions.iter().filter(|(_, partition)| {
                let min_isr = || view.min_insync_replicas(topic, partition);
                effect_on(partition, id, &running, min_isr) == Some(wanted)
            });
            let partitions: Vec<i32> = affected.map(|(index, _)| index.get()).collect();
            *count += partitions.len();
            if !partitions.is_empty()
                && obstacles.len() < MAX_OBSTACLES
                && view.may_with_topic(topic.name.as_str(), Operation::Describe)
            {
                obstacles.push(RestartObstacle {
                    topic: topic.name.to_string(),
                    partitions,
                    effect: wanted.words().to_owned(),
                });
            }
        }
    }
    let harms = Effect::ALL
        .into_iter()
        .zip(counts)
        .filter(|&(_, count)| count > 0);
    let harms = harms.map(|(effect, count)| {
        format!(
            "{count} partition{} {}",
            if count == 1 { "" } else { "s" },
            effect.words()
        )
    });
    let mut harms: Vec<String> = harms.collect();
    // A node with both roles takes its controller with it.
    let is_stopping = |node: &BrokerId| {
        image
            .brokers
            .get(node)
            .is_some_and(|broker| broker.in_controlled_shutdown)
    };
    following.retain(|node| *node != id && !is_stopping(node));
    if following.len() * 2 <= voters {
        harms.push("the controllers would have no majority".to_owned());
    }
    let rejected_files = diagnosis.process.unwrap_or_default().rejected_files;
    let summary = if !rejected_files.is_empty() {
        let reasons = rejected_files.join("; ");
        format!(
            "No. Broker {id} has rejected a changed file, which a restart would read: {}.",
            reasons.trim_end_matches('.')
        )
    } else if harms.is_empty() {
        format!("Yes. Without broker {id}, its partitions still have enough in-sync replicas.")
    } else {
        format!("No. Without broker {id}, {}.", harms.join(", and "))
    };
    Ok(CheckRestartResponse {
        safe: harms.is_empty() && rejected_files.is_empty(),
        summary,
        obstacles,
    })
}

/// What stopping `stopped` does to a partition, if only the `running` brokers remain.
fn effect_on(
    partition: &PartitionRegistration,
    stopped: BrokerId,
    running: &BTreeSet<BrokerId>,
    min_isr: impl FnOnce() -> usize,
) -> Option<Effect> {
    // A replica that is out of sync counts too, because a partition that lacks replicas is waiting for it.
    if !partition.replicas.contains(&stopped) {
        return None;
    }
    match partition.isr.iter().filter(|id| running.contains(id)).count() {
        0 => Some(Effect::Offline),
        left => (left < min_isr()).then_some(Effect::UnderMinIsr),
    }
}

/// The number of voters, and those that are seen to follow the active controller. It is `None` if no controller is active.
async fn observe_quorum(
    service: &CallerScopedBrokerService,
    deadline: Instant,
) -> Option<(usize, BTreeSet<BrokerId>)> {
    let describe = async || {
        let quorum = service.describe_quorum(deadline + TIMEOUT).await.ok()?;
        (quorum.leader_id >= 0).then_some(quorum)
    };
    let first = timeout_at(deadline, describe()).await.ok()??;
    loop {
        let later = describe().await?;
        let following = following_since(&first, &later);
        if following.len() == later.voters.len() || Instant::now() >= deadline {
            return Some((later.voters.len(), following));
        }
        sleep(PAUSE).await;
    }
}

/// The active controller, and the voters that have responded to it since `first` and have all that was written by then.
fn following_since(first: &DescribeQuorumReply, later: &DescribeQuorumReply) -> BTreeSet<BrokerId> {
    let started_ms = first.voters.iter().map(|voter| voter.last_seen_ms).max();
    let following = later.voters.iter().filter(|voter| {
        voter.node_id == later.leader_id
            || (Some(voter.last_seen_ms) > started_ms && voter.log_end_offset >= first.log_end_offset)
    });
    following.map(|voter| BrokerId(voter.node_id)).collect()
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::QuorumMember;

    use super::*;

    fn quorum(voters: [(i32, i64, i64); 4]) -> DescribeQuorumReply {
        let voters = voters.map(|(node_id, log_end_offset, last_seen_ms)| QuorumMember {
            node_id,
            log_end_offset,
            last_seen_ms,
            ..QuorumMember::default()
        });
        DescribeQuorumReply {
            leader_id: 1,
            log_end_offset: 9,
            voters: voters.into(),
            ..DescribeQuorumReply::default()
        }
    }

    #[test]
    fn a_voter_that_has_just_died_or_that_lags_does_not_count() {
        let first = quorum([(1, 9, 1_000), (2, 8, 990), (3, 9, 990), (4, 2, 990)]);
        let later = quorum([(1, 9, 1_200), (2, 9, 1_190), (3, 9, 990), (4, 3, 1_190)]);
        assert_eq!(
            following_since(&first, &later),
            BTreeSet::from([BrokerId(1), BrokerId(2)])
        );
    }
}
