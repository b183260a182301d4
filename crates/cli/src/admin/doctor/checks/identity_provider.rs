//! Reports brokers that cannot load the keys of an identity provider, and providers that could name a super user.

use std::collections::{BTreeMap, BTreeSet};

use protocol::BrokerId;
use protocol::grpc::v1::SigningKeyStatus;

use super::names::NodeRole;
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};

pub(super) fn check(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let mut risky_claims = BTreeMap::<&str, BTreeSet<&str>>::new();
    for (id, diagnosis) in cluster.diagnosed() {
        for listener in &diagnosis.listeners {
            let keys = listener.signing_keys.as_ref();
            if let Some(finding) = keys.and_then(|keys| of_keys(id, &listener.name, keys)) {
                report.add(finding);
            }
            if let Some(claim) = &listener.claim_that_can_name_a_super_user {
                risky_claims.entry(claim).or_default().insert(&listener.name);
            }
        }
    }
    report.notes.extend(risky_claims.into_iter().map(|(claim, listeners)| Finding {
        level: FindingSeverity::Note,
        check: CheckKind::IdentityProvider,
        subject: format!("listener {}", Vec::from_iter(listeners).join(", ")),
        problem: format!(
            "User names come from the token claim {claim}, and super.users has a name that can belong to another kind of login, \
             such as a certificate. An account of the identity provider with the same name is also a super user."
        ),
        next_step: "Remove sasl.oauthbearer.sub.claim.name and write ACLs for groups, or make sure that no account of the \
                    provider can have a name in super.users."
            .to_owned(),
    }));
}

fn of_keys(broker: BrokerId, listener: &str, status: &SigningKeyStatus) -> Option<Finding> {
    let (url, problem) = (&status.url, status.problem.as_ref()?);
    let (level, effect) = match status.keys {
        0 => (FindingSeverity::Critical, "No client can log in with a token."),
        _ => (
            FindingSeverity::Warning,
            "The earlier keys stay in use until the broker restarts.",
        ),
    };
    Some(Finding {
        level,
        check: CheckKind::IdentityProvider,
        subject: format!("{}, listener {listener}", NodeRole::Broker(broker)),
        problem: format!("The signing keys cannot be loaded from {url}: {problem}. {effect}"),
        next_step: "Remove that cause. The broker reads HTTPS_PROXY for a proxy, \
                    and SSL_CERT_FILE for a private CA or a self-signed certificate. It keeps trying, and needs no restart once the provider is back."
            .to_owned(),
    })
}
