//! Once faults end, every partition recovers fully. It has a leader, all replicas are in sync, and their logs are
//! equal, committed to the end, and contain every acknowledged record.

use metadata::ClusterImage;
use protocol::{Offset, TopicPartition};

use crate::broker::Broker;
use crate::checker::Checker;
use crate::disk::Log;

/// Describes a partition that has not fully recovered, if there is one.
pub(crate) fn missing(brokers: &[Broker], actual: &ClusterImage) -> Option<String> {
    for (&id, topic) in &actual.topics {
        for (&index, partition) in &topic.partitions {
            let tp = TopicPartition::new(id, index);
            if partition.leader.is_none() || partition.isr.len() < partition.replicas.len() {
                return Some(format!("{tp} is not whole: {partition:?}"));
            }
            let mut logs = Vec::new();
            for replica in &partition.replicas {
                let Some(broker) = brokers.iter().find(|broker| broker.id == replica.get()) else {
                    continue;
                };
                let process = broker.process.as_ref();
                let replica = process.and_then(|process| process.replicas.get(&tp));
                let (Some(replica), Some(log)) = (replica, broker.disk.logs.get(&tp)) else {
                    return Some(format!("{tp} has no replica at broker {}", broker.id));
                };
                if replica.state.high_watermark() != log.end() {
                    return Some(format!(
                        "{tp} is not committed to its end at broker {}",
                        broker.id
                    ));
                }
                logs.push(log);
            }
            let start = logs.iter().map(|log| log.start).max().unwrap_or(0);
            if logs
                .windows(2)
                .any(|pair| pair[0].records.get(start..) != pair[1].records.get(start..))
            {
                return Some(format!("the logs of {tp} differ"));
            }
        }
    }
    None
}

/// The leader's log. After recovery all replicas are equal, but a former replica may still exist with fewer records.
pub(super) fn leaders_log<'a>(
    brokers: &'a [Broker],
    actual: &ClusterImage,
    tp: TopicPartition,
) -> Option<&'a Log> {
    let leader = actual.partition(tp)?.leader?;
    let leader = brokers.iter().find(|broker| broker.id == leader.get())?;
    leader.disk.logs.get(&tp)
}

/// Checks that no acknowledged record is missing from the healed cluster.
pub(crate) fn lost(brokers: &[Broker], actual: &ClusterImage, checker: &mut Checker) {
    let mut lost = None;
    for (&tp, history) in &checker.histories {
        if actual.partition(tp).is_none() {
            continue;
        }
        let log = leaders_log(brokers, actual, tp);
        for (at, value) in history.acknowledged.range(Offset(history.deleted_below as i64)..) {
            let found = log
                .and_then(|log| log.get(at.0 as usize))
                .map(|record| record.value);
            if found != Some(*value) {
                lost = Some(format!(
                    "{tp} offset {at}: {value} was acknowledged, {found:?} is there"
                ));
            }
        }
    }
    if let Some(what) = lost {
        checker.fail("AcknowledgedRecordLost", what);
    }
}
