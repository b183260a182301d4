//! RemovalLosesNothing: a broker never removes the last copy of an acknowledged record, unless the topic was deleted,
//! retention has deleted the record, or an operator has accepted its loss. A lossy quorum recovery does not permit
//! removal on brokers that only the lost entries assigned the partition to.

use crate::broker::Broker;
use crate::checker::Checker;

pub(super) fn poll(brokers: &[Broker], checker: &mut Checker) {
    for (node, tp, removed) in std::mem::take(&mut checker.removals) {
        if checker.deleted_topics.contains(&tp.topic_id) {
            continue;
        }
        let disks = brokers.iter().map(|broker| &broker.disk);
        let others: Vec<_> = disks
            .flat_map(|disk| [&disk.logs, &disk.futures, &disk.strays])
            .filter_map(|logs| logs.get(&tp))
            .collect();
        let history = checker.histories.entry(tp).or_default();
        let mut records = removed
            .records
            .iter()
            .enumerate()
            .skip(removed.start.max(history.deleted_below));
        let lost = records.find(|&(at, record)| {
            checker.ever_acknowledged.contains(&(at, record.value))
                && (removed.is_orphan || history.includes(record.epoch))
                && !others.iter().any(|log| {
                    log.records
                        .get(at)
                        .is_some_and(|other| other.value == record.value)
                })
        });
        if let Some((at, _)) = lost {
            let what = format!("{tp}: broker {node} removed the last copy of acknowledged offset {at}");
            checker.fail("RemovalLosesNothing", what);
        }
    }
}
