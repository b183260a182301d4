//! MinIsrRecoveryQuorum: the ISR and ELR together have at least `min.insync.replicas` members, except for lost disks
//! that are not rebuilt yet. Losing `min.insync.replicas` − 1 disks at any moment therefore leaves a complete replica.

use metadata::ClusterImage;
use metadata::configs::min_insync_replicas;
use protocol::TopicPartition;

use crate::broker::Broker;
use crate::checker::Checker;

pub(super) fn poll(brokers: &[Broker], actual: &ClusterImage, checker: &mut Checker) {
    for (&id, topic) in &actual.topics {
        for (&index, partition) in &topic.partitions {
            let lost = partition.replicas.iter().filter(|replica| {
                let broker = brokers.iter().find(|broker| broker.id == replica.get());
                broker.is_some_and(|broker| broker.hurt)
            });
            let needed = min_insync_replicas(actual, &topic.name, partition);
            let candidates = partition.isr.len() + partition.elr.len();
            let tp = TopicPartition::new(id, index);
            if candidates + lost.count() < needed && !checker.history(tp).is_undecided() {
                let what = format!("{tp}: {candidates} candidates, {needed} are needed: {partition:?}");
                checker.fail("MinIsrRecoveryQuorum", what);
            }
        }
    }
}
