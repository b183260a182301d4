//! IsrHoldsWholeLog: no ISR member's log start offset is above the highest one that any leader has had. Otherwise,
//! electing it would lose records that nobody has deleted. LeaderCandidateCompleteness covers the other end of the log.

use metadata::ClusterImage;

use crate::broker::Broker;
use crate::checker::Checker;

pub(super) fn poll(brokers: &[Broker], actual: &ClusterImage, checker: &mut Checker) {
    for broker in brokers {
        for (&tp, log) in &broker.disk.logs {
            let partition = actual.partition(tp);
            let in_sync =
                partition.is_some_and(|partition| partition.isr.iter().any(|id| id.get() == broker.id));
            let history = checker.history(tp);
            if in_sync && log.start > history.deleted_below && !history.is_undecided() {
                let what = format!(
                    "{tp}: broker {} is in the ISR with a log that starts at {}, and the leader's starts at {}",
                    broker.id, log.start, history.deleted_below
                );
                checker.fail("IsrHoldsWholeLog", what);
            }
        }
    }
}
