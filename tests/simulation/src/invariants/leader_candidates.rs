//! LeaderCandidateCompleteness: every candidate for a clean election (ISR and ELR) has every committed record on its
//! disk. A broker with a wiped disk is exempt, because it must register before it can lead and then reports the loss.

use metadata::ClusterImage;
use protocol::TopicPartition;

use crate::broker::Broker;
use crate::checker::Checker;

pub(super) fn poll(brokers: &[Broker], actual: &ClusterImage, checker: &mut Checker) {
    for (&id, topic) in &actual.topics {
        for (&index, partition) in &topic.partitions {
            let tp = TopicPartition::new(id, index);
            let needed = checker.history(tp).committed.len();
            for candidate in partition.isr.iter().chain(&partition.elr) {
                let held = brokers.iter().find(|broker| broker.id == candidate.get());
                let Some(broker) = held.filter(|broker| !broker.wiped) else {
                    continue;
                };
                let home = partition.directory_of(*candidate);
                if !broker
                    .disk
                    .directories
                    .iter()
                    .any(|directory| Some(directory.id) == home)
                {
                    // The replica is assigned to a missing directory, so it cannot be elected.
                    continue;
                }
                let log = broker.disk.meant(tp, home);
                let has = log.map_or(0, |log| log.verified.min(log.durable));
                if has < needed {
                    let what =
                        format!("{tp}: broker {candidate} has {has} of {needed} committed: {partition:?}");
                    checker.fail("LeaderCandidateCompleteness", what);
                }
            }
        }
    }
}
