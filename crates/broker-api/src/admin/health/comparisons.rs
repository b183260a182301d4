//! Partitions whose replicas have lost records, and why the controller elects none of them.

use std::collections::BTreeMap;

use metadata::ClusterImage;
use protocol::BrokerId;
use protocol::grpc::v1::{HealthLevel, HealthProblem};

use super::{argument, named, problem};

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Situation {
    Conflict,
    /// The comparison needs the logs of these replicas.
    Waiting(Vec<BrokerId>),
    NoBetterCopy,
}

pub(super) fn problems(image: &ClusterImage) -> Vec<HealthProblem> {
    let mut groups: BTreeMap<_, Vec<i32>> = BTreeMap::new();
    for (tp, state) in image
        .elections
        .iter()
        .filter(|(_, state)| !state.incomplete.is_empty())
    {
        let (Some(topic), Some(partition)) = (image.topics.get(&tp.topic_id), image.partition(*tp)) else {
            continue;
        };
        let situation = if state.has_conflict {
            Situation::Conflict
        } else if state.is_comparing {
            Situation::Waiting(partition.replicas.clone())
        } else {
            Situation::NoBetterCopy
        };
        groups
            .entry((topic.name.as_str(), situation, &state.incomplete))
            .or_default()
            .push(tp.partition.get());
    }
    let problems = groups
        .into_iter()
        .map(|((topic, situation, incomplete), partitions)| {
            let which = format!("{} of {topic}", named("partition", &partitions));
            let found = situation.problem(topic, &which, &named("broker", incomplete));
            HealthProblem {
                topic: topic.to_owned(),
                partitions,
                ..found
            }
        });
    problems.collect()
}

impl Situation {
    fn problem(&self, topic: &str, which: &str, brokers: &str) -> HealthProblem {
        let topic = argument(topic);
        match self {
            Self::Conflict => problem(
                HealthLevel::Critical,
                "diverged-replicas",
                format!(
                    "The replicas of {which} on {brokers} have different committed records, so none is elected."
                ),
                format!(
                    "Choose one with `ottla partitions recover --leader ID {topic}`. The others keep the records that \
                     it lacks as stray replicas."
                ),
            ),
            Self::Waiting(replicas) => problem(
                HealthLevel::Critical,
                "incomplete-replica",
                format!(
                    "Records of {which} are missing on {brokers}. No leader is elected while a better copy may exist."
                ),
                format!(
                    "Bring all replicas online ({}). If none has the records, stop {brokers} and put the missing files \
                     back, or accept the loss with `ottla partitions recover {topic}`.",
                    named("broker", replicas)
                ),
            ),
            Self::NoBetterCopy => problem(
                HealthLevel::Warning,
                "records-lost",
                format!(
                    "The last records of {which} may have been lost on {brokers}, and no other replica is known to have them."
                ),
                "The broker's log names the missing files or offsets. If you have the files, stop the broker and put them \
                 back before clients write again. If those are journal files, then run `ottla replay-journal DIRECTORY` for each partition. \
                 This warning ends when the broker restarts.",
            ),
        }
    }
}
