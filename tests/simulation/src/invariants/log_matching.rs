//! LogMatching: below its high watermark, every replica has the same committed history.

use crate::broker::Broker;
use crate::checker::Checker;

pub(super) fn poll(brokers: &mut [Broker], checker: &mut Checker) {
    follow_leaders(brokers, checker);
    // Two passes, so that records first committed by the last broker are compared with all the others.
    for _ in 0..2 {
        compare(brokers, checker);
    }
}

/// Notes the leaders' log starts, and restarts a history once a leader has committed after an accepted loss.
fn follow_leaders(brokers: &mut [Broker], checker: &mut Checker) {
    let mut restarted = Vec::new();
    for broker in &*brokers {
        for (&tp, replica) in broker.process.iter().flat_map(|process| &process.replicas) {
            let (Ok(leader), Some(log)) = (replica.state.leader(), broker.disk.logs.get(&tp)) else {
                continue;
            };
            let history = checker.history(tp);
            if !history.includes(leader.epoch()) {
                continue;
            }
            history.deleted_below = history.deleted_below.max(log.start);
            let high_watermark = replica.state.high_watermark();
            if let Some(loss) = &mut history.loss
                && loss.log_start.is_none()
                && high_watermark > leader.start()
            {
                loss.log_start = Some(history.deleted_below);
                loss.deciding_epoch = Some(leader.epoch());
                history.committed = log.records[..high_watermark.0 as usize].to_vec();
                restarted.push(tp);
            }
        }
    }
    if !restarted.is_empty() {
        let logs = brokers.iter_mut().flat_map(|broker| broker.disk.all_logs());
        for (_, log) in logs.filter(|(tp, _)| restarted.contains(tp)) {
            log.verified = 0;
        }
    }
}

fn compare(brokers: &mut [Broker], checker: &mut Checker) {
    for broker in brokers {
        // The logs of a broker that is down and future replicas count too, because they may be election candidates.
        for (&tp, log) in broker.disk.logs.iter_mut().chain(&mut broker.disk.futures) {
            let process = broker.process.as_ref();
            let history = checker.histories.entry(tp).or_default();
            let high_watermark = process
                .and_then(|process| process.replicas.get(&tp))
                .filter(|_| history.covers(log))
                .map_or(0, |replica| replica.state.high_watermark().0 as usize);
            let compared_from = history.compared_from().max(log.start);
            let committed = &mut history.committed;
            while let Some(record) = log.records.get(log.verified) {
                match committed.get(log.verified) {
                    Some(known) if known == record || log.verified < compared_from => {}
                    None if log.verified < high_watermark => committed.push(*record),
                    _ => break,
                }
                log.verified += 1;
            }
            if log.verified < high_watermark {
                let at = log.verified;
                let (here, known) = (log.records.get(at), committed.get(at));
                let what = format!(
                    "broker {} calls {here:?} committed at {tp} offset {at}, {known:?} was",
                    broker.id
                );
                checker.fail("LogMatching", what);
                return;
            }
        }
    }
}
