//! Names the followers for which commits wait, and the copies that slow the writers.

use std::collections::BTreeMap;

use protocol::BrokerId;

use super::names::brokers;
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};

/// A follower that sets the pace without a pause reaches this after about 15 s.
const NOTABLE_SHARE: f64 = 0.5;

/// These are only notes, because a bulk load is meant to run at the pace of the slowest replica.
pub(super) fn check(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let mut followers = BTreeMap::<i32, (Vec<BrokerId>, f64)>::new();
    for (leader, diagnosis) in cluster.diagnosed() {
        let waits = diagnosis.follower_waits.iter();
        for wait in waits.filter(|wait| wait.recent_share >= NOTABLE_SHARE) {
            if wait.is_copying {
                report.notes.push(copy_note(leader, BrokerId(wait.broker_id)));
                continue;
            }
            let (leaders, share) = followers.entry(wait.broker_id).or_default();
            leaders.push(leader);
            *share = share.max(wait.recent_share);
        }
    }
    for (follower, (leaders, share)) in &followers {
        let held_back = |leader| followers.values().filter(|(all, _)| all.contains(leader)).count();
        let next_step = match leaders.as_slice() {
            [leader] if held_back(leader) > 1 => format!(
                "Broker {leader} waits for other followers too, so check its own network first. Then check the disks \
                 and the CPU of broker {follower}."
            ),
            [leader] => format!(
                "Check the network from broker {leader} to broker {follower}, and the disks and the CPU of broker \
                 {follower}."
            ),
            _ => format!("Check the network, the disks and the CPU of broker {follower}."),
        };
        report.notes.push(Finding {
            level: FindingSeverity::Note,
            check: CheckKind::Broker,
            subject: format!("the pace of broker {follower}"),
            problem: format!(
                "Broker {follower} replicates slowly: commits on {} have recently waited long for it, up to {:.0} % of the time.",
                brokers(leaders),
                share * 100.0
            ),
            next_step,
        });
    }
}

fn copy_note(leader: BrokerId, copier: BrokerId) -> Finding {
    let copy = if leader == copier {
        format!("a move between the disks of broker {leader}")
    } else {
        format!("broker {copier}, which is catching up")
    };
    Finding {
        level: FindingSeverity::Note,
        check: CheckKind::Broker,
        subject: format!("the copy from broker {leader} to broker {copier}"),
        problem: format!(
            "Writers on broker {leader} are slowed for {copy}. The copy would not gain at their full rate."
        ),
        next_step: format!(
            "That ends with the copy. If it takes long, check the disks and the network of broker {copier}."
        ),
    }
}
