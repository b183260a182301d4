//! Decides whether one broker can be stopped without making anything unavailable.
//!
//! Missing information never counts as safe. A broker that does not respond counts as down before it is fenced, and without an
//! active controller there is no answer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use metadata::PartitionRegistration;
use protocol::BrokerId;
use protocol::grpc::v1::{
    CheckRestartRequest, CheckRestartResponse, ControllerNode, DescribeBrokerRequest, RestartObstacle,
};
use security::acl::Operation;
use tokio::time::Instant;
use tonic::Status;

use super::{describe, log_directories, whole};
use broker::service::{CallerScopedBrokerService, ForwardingPolicy, fan_out};

/// How long the check waits for the other brokers and the active controller.
const TIMEOUT: Duration = Duration::from_secs(3);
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

pub(super) async fn check(
    service: &CallerScopedBrokerService,
    request: CheckRestartRequest,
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
    let (probes, quorum) = tokio::join!(probes, service.describe_quorum(deadline));
    let Some(quorum) = quorum.ok().filter(|quorum| quorum.leader_id >= 0) else {
        return Ok(CheckRestartResponse {
            summary: format!(
                "No. No controller is active, so no other broker could take over from broker {id}."
            ),
            ..CheckRestartResponse::default()
        });
    };
    let running: BTreeSet<BrokerId> = probes
        .into_iter()
        .filter_map(|(other, probe)| probe.ok().map(|_| other))
        .collect();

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
    if loses_majority(&describe::controllers(&quorum), id) {
        harms.push("the controllers would have no majority".to_owned());
    }
    let summary = if harms.is_empty() {
        format!("Yes. Without broker {id}, every partition still has enough in-sync replicas.")
    } else {
        format!("No. Without broker {id}, {}.", harms.join(", and "))
    };
    Ok(CheckRestartResponse {
        safe: harms.is_empty(),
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
    if !partition.isr.contains(&stopped) {
        return None;
    }
    match partition.isr.iter().filter(|id| running.contains(id)).count() {
        0 => Some(Effect::Offline),
        left => (left < min_isr()).then_some(Effect::UnderMinIsr),
    }
}

/// Whether `stopped` is also a voter, without which the reachable ones are no majority.
fn loses_majority(voters: &[ControllerNode], stopped: BrokerId) -> bool {
    let left = voters
        .iter()
        .filter(|voter| voter.node_id != stopped.get() && !voter.unreachable);
    voters.iter().any(|voter| voter.node_id == stopped.get()) && left.count() * 2 <= voters.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_needed_voter_endangers_the_quorum() {
        let voters = |silent| {
            [1, 2, 3].map(|node_id| ControllerNode {
                node_id,
                unreachable: node_id == silent,
                ..ControllerNode::default()
            })
        };
        assert!(!loses_majority(&voters(0), BrokerId(1)));
        assert!(loses_majority(&voters(2), BrokerId(1)));
        assert!(!loses_majority(&voters(2), BrokerId(2)) && !loses_majority(&voters(2), BrokerId(4)));
        assert!(loses_majority(&voters(0)[..1], BrokerId(1)));
    }
}
