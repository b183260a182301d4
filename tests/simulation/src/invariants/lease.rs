//! LeaderHasLease: a broker that has resigned, because it was fenced or must assume so, leads no partition until it has
//! registered again. Other brokers may have taken over its partitions.

use crate::broker::Broker;
use crate::checker::Checker;

pub(super) fn poll(brokers: &[Broker], checker: &mut Checker) {
    for broker in brokers {
        let resigned = broker.process.iter().filter(|process| process.has_resigned);
        for (tp, replica) in resigned.flat_map(|process| &process.replicas) {
            if let Ok(leader) = replica.state.leader() {
                let what = format!("{tp}: broker {} leads in epoch {}", broker.id, leader.epoch());
                checker.fail("LeaderHasLease", what);
            }
        }
    }
}
