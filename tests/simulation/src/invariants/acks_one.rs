//! AcksOneTail: a record acknowledged with `acks=1` may be lost only in a failover. A later leader must exist, and the
//! lost records must be the tail of their epoch.

use metadata::ClusterImage;

use super::recovery::leaders_log;
use crate::broker::Broker;
use crate::checker::Checker;

/// Compares the `acks=1` acknowledgements with the healed cluster.
pub(crate) fn tails(brokers: &[Broker], actual: &ClusterImage, checker: &mut Checker) {
    let mut broken = None;
    for (&tp, history) in &checker.histories {
        let log = leaders_log(brokers, actual, tp);
        let (Some(_), Some(log)) = (actual.partition(tp), log) else {
            continue;
        };
        let last_epoch = history.leaders.last_key_value().map(|(&epoch, _)| epoch);
        let mut lost_from = None;
        for (&(epoch, at), &value) in &history.by_leader {
            if (at.0 as usize) < log.start.max(history.compared_from()) {
                continue;
            }
            let there = log.records.get(at.0 as usize).map(|record| record.value);
            match (there == Some(value), lost_from) {
                (true, Some((lost_in, first))) if lost_in == epoch => {
                    broken = Some(format!("{tp} epoch {epoch}: offset {first} is lost, {at} is not"));
                }
                (true, _) => {}
                (false, _) if last_epoch == Some(epoch) => {
                    broken = Some(format!(
                        "{tp} offset {at} is lost and epoch {epoch} had no successor"
                    ));
                }
                (false, _) => lost_from = Some((epoch, at)),
            }
        }
    }
    if let Some(what) = broken {
        checker.fail("AcksOneTail", what);
    }
}
