//! Health checks for placements that tolerate fewer failures than they appear to: the number of quorum voters, and the
//! spread of replicas over racks.
//!
//! A placement that an operator may have chosen deliberately gets the level `Ok`, which makes it informational.

use std::collections::{BTreeMap, BTreeSet};

use metadata::ClusterImage;
use metadata::configs::is_drained;
use metadata::rack_spread::RackLayout;
use protocol::grpc::v1::{HealthLevel, HealthProblem};
use protocol::{BrokerId, TopicPartition};

use super::{argument, list, named, problem};

/// Reports a controller quorum that has an even number of voters, fewer voters than are `configured`, or a single voter
/// for several brokers.
pub(super) fn voters(
    image: &ClusterImage,
    voters: &BTreeSet<BrokerId>,
    configured: usize,
) -> Option<HealthProblem> {
    let count = voters.len();
    let is_even = count.is_multiple_of(2);
    let is_shrunken = count < configured;
    let level = match count {
        0 => return None,
        _ if is_even => HealthLevel::Warning,
        1 if is_shrunken => HealthLevel::Warning,
        1 if image.brokers.len() > 1 => HealthLevel::Ok,
        _ if is_shrunken => HealthLevel::Ok,
        _ => return None,
    };
    let ids = list(voters);
    let mut message = match count {
        1 => format!("The controller quorum has only one voter ({ids}) and tolerates no failure."),
        2 => format!("The controller quorum has an even number of voters ({ids}) and tolerates no failure."),
        _ if is_even => format!(
            "The controller quorum has an even number of voters ({ids}). It tolerates no more failures than {} would.",
            count - 1
        ),
        _ => format!("The controller quorum has {count} voters ({ids})."),
    };
    let mut advice = "Start a new controller, then run `ottla quorum add HOST:PORT`.".to_owned();
    if is_shrunken {
        message = format!("{message} It has shrunk: controller.quorum.voters lists {configured}.");
        advice.push_str(
            " If the smaller quorum is intended, correct controller.quorum.voters and restart the brokers.",
        );
    }
    Some(problem(level, "voters", message, advice))
}

/// How a partition's replicas are spread badly.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Crowding {
    /// Whether a rack holds no replica, and not only too few.
    has_empty_rack: bool,
    /// An operator has explicitly assigned every replica that could move, so the balancer does not move them.
    is_pinned: bool,
    /// The counts are only uneven, and the metadata does not show who placed the replicas. The balancer leaves them alone
    /// without reporting them.
    may_be_chosen: bool,
}

/// Reports partitions whose replicas could be spread more evenly over the racks. A partition that is being reassigned is
/// judged by its target replicas.
pub(super) fn shared_racks(image: &ClusterImage) -> Vec<HealthProblem> {
    let without_rack: Vec<BrokerId> = image
        .brokers
        .values()
        .filter(|broker| broker.rack.is_none() && !is_drained(image, broker.id))
        .map(|broker| broker.id)
        .collect();
    let layout = RackLayout::new(image);
    let mut problems = Vec::new();
    for topic in image.topics.values() {
        let mut found: BTreeMap<Crowding, (Vec<i32>, BTreeSet<&str>)> = BTreeMap::new();
        for (index, partition) in &topic.partitions {
            let target = partition.target();
            let crowded = layout.crowded(&target, |_| true);
            if crowded.is_empty() {
                continue;
            }
            let origin = image
                .assignment_origins
                .get(&TopicPartition::new(topic.id, *index));
            let has_empty_rack = !layout.without_counting().crowded(&target, |_| true).is_empty();
            let crowding = Crowding {
                has_empty_rack,
                may_be_chosen: origin.is_none() && !has_empty_rack,
                is_pinned: origin.is_some_and(|origin| crowded.iter().all(|id| origin.pinned.contains(id))),
            };
            let (partitions, racks) = found.entry(crowding).or_default();
            partitions.push(index.get());
            let brokers = crowded.iter().filter_map(|id| image.brokers.get(id));
            racks.extend(brokers.filter_map(|broker| broker.rack.as_deref()));
        }
        for (crowding, (partitions, racks)) in found {
            let name = topic.name.as_str();
            let message = format!(
                "Replicas of {} of {name} share {}, while another rack holds {}.",
                named("partition", &partitions),
                named("rack", racks),
                if crowding.has_empty_rack {
                    "none"
                } else {
                    "at least two fewer"
                },
            );
            let (level, advice) = rack_advice(name, crowding, &without_rack);
            problems.push(HealthProblem {
                topic: name.to_owned(),
                partitions,
                ..problem(level, "shared-rack", message, advice)
            });
        }
    }
    problems
}

fn rack_advice(topic: &str, crowding: Crowding, without_rack: &[BrokerId]) -> (HealthLevel, String) {
    // Counts that only differ too much are a note: the cluster evens them out, and `ottla doctor` warns if it cannot.
    let level = if crowding.has_empty_rack {
        HealthLevel::Warning
    } else {
        HealthLevel::Ok
    };
    if crowding.is_pinned {
        let advice = format!(
            "An operator placed them there. To let them move, run `ottla partitions unpin {}`.",
            argument(topic)
        );
        (HealthLevel::Ok, advice)
    } else if crowding.may_be_chosen {
        let advice = format!(
            "An operator may have placed them there. To let them move, run `ottla partitions unpin {}`.",
            argument(topic)
        );
        (level, advice)
    } else if without_rack.is_empty() {
        let advice = if crowding.has_empty_rack {
            "Run `ottla balance status` to see whether they are moving apart, or why not."
        } else {
            "They move apart unless ottla.balance.enable=false. `ottla balance status` shows the moves, or what else blocks them."
        };
        (level, advice.to_owned())
    } else {
        let brokers = named("broker", without_rack);
        let advice =
            format!("Replicas move apart only if every broker has a rack. Set broker.rack on {brokers}.");
        (level, advice)
    }
}
