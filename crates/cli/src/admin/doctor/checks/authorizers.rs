//! Compares the brokers' authorizers before a restart. Brokers of 0.6.0 each apply their own file, and report no difference.

use protocol::BrokerId;
use security::acl::NoAclPolicy;

use super::names::brokers;
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};

pub(super) fn check(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let with = |wanted: Option<NoAclPolicy>| -> Vec<BrokerId> {
        let matching = cluster.authorizers.iter().filter(|(_, found)| {
            found
                .as_ref()
                .is_ok_and(|found| found.as_ref().map(|found| found.without_acl) == wanted)
        });
        matching.map(|(&id, _)| id).collect()
    };
    let [without, open, closed] = [None, Some(NoAclPolicy::Allow), Some(NoAclPolicy::Reject)].map(with);
    let finding = |level, problem, next_step: &str| Finding {
        level,
        check: CheckKind::Acl,
        subject: "the brokers' authorizers".to_owned(),
        problem,
        next_step: next_step.to_owned(),
    };
    if let Some(error) = cluster
        .authorizers
        .values()
        .find_map(|found| found.as_ref().err())
    {
        report.notes.push(finding(
            FindingSeverity::Note,
            format!("The brokers' authorizers cannot be compared: {error}."),
            "Before an upgrade, run this command as a user with DescribeConfigs on the cluster.",
        ));
    }
    if !without.is_empty() && open.len() + closed.len() > 0 {
        // This must not stop the rolling restart that turns ACLs on.
        report.notes.push(finding(
            FindingSeverity::Note,
            format!(
                "Every client can do everything through {}, where authorizer.class.name is missing.",
                brokers(&without)
            ),
            "Give every node the key. Once all have it, a node without it is refused.",
        ));
    }
    let old = cluster
        .brokers
        .iter()
        .flatten()
        .filter(|broker| broker.version.starts_with("0.6."));
    let mut old = old.filter_map(|broker| {
        cluster
            .authorizers
            .get(&BrokerId(broker.broker_id))?
            .as_ref()
            .ok()?
            .as_ref()
    });
    if let Some(found) = old.find(|found| found.accepts_tokens && !found.super_users.is_empty()) {
        // No broker records which kinds of login a user has used.
        report.notes.push(finding(
            FindingSeverity::Note,
            format!(
                "This release refuses an OAuth token that has the name of a super user who also has a password. The super users \
                 are {}.",
                found.super_users
            ),
            "If one of them uses both logins, list its name in ottla.sasl.oauthbearer.allowed.super.users when you upgrade a node.",
        ));
    }
    // An upgrade that has begun may be changing the key on purpose.
    let mut versions = cluster.brokers.iter().flatten().map(|broker| &broker.version);
    let first = versions.next();
    if !open.is_empty() && !closed.is_empty() && versions.all(|version| Some(version) == first) {
        report.add(finding(
            FindingSeverity::Critical,
            format!(
                "allow.everyone.if.no.acl.found is true on {} and false on {}. Once all brokers run this release with an \
                 authorizer, false applies everywhere, and clients without an ACL are refused.",
                brokers(&open),
                brokers(&closed)
            ),
            "Give every node's file the value that you want, and restart the nodes whose files you have changed.",
        ));
    }
}
