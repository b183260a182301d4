//! Checks the source's ACLs, quotas and users.

use std::collections::BTreeSet;

use kafka_client::{AclListing, ClientError};
use security::acl::{ANY_HOST, ResourceType};
use security::quota::QuotaKey;

use super::FindingLevel::{Blocker, Note, Warning};
use super::{FindingCollector, SourceObservation, TargetObservation};

pub(super) fn check(
    source: &SourceObservation,
    target: Option<&TargetObservation>,
    findings: &mut FindingCollector,
) {
    if let Some(acls) = findings
        .inspected("acl", "the ACLs", &source.acls)
        .filter(|acls| acls.has_authorizer)
    {
        check_acls(acls, target, findings);
    }
    for quota in findings
        .inspected("quota", "the quotas", &source.quotas)
        .into_iter()
        .flatten()
    {
        let unknown = quota
            .values
            .iter()
            .map(|(key, _)| key)
            .filter(|key| QuotaKey::from_text(key).is_none());
        findings.add(
            Warning,
            "quota",
            unknown,
            "Ottla does not have these quotas.",
            "Check that clients work without them.",
        );
    }
    // KRaft clusters before Kafka 3.5 have neither this API nor SCRAM users.
    if matches!(source.scram_users, Err(ClientError::UnsupportedApi { .. })) {
        return;
    }
    let users = findings.inspected("scram-user", "the SCRAM users", &source.scram_users);
    if let Some(users) = users.filter(|users| !users.is_empty()) {
        let existing =
            target.and_then(|target| findings.inspected("target", "the target's users", &target.scram_users));
        let existing: BTreeSet<_> = existing.into_iter().flatten().map(|user| &user.name).collect();
        findings.add(
            Warning,
            "scram-user",
            users
                .iter()
                .map(|user| &user.name)
                .filter(|name| !existing.contains(name)),
            "These users have SCRAM credentials, which cannot be read over the Kafka protocol.",
            "Unless you import the cluster offline, copy them from KRaft's metadata log with `ottla users import`, or run `ottla users set-password`.",
        );
    }
}

fn check_acls(acls: &AclListing, target: Option<&TargetObservation>, findings: &mut FindingCollector) {
    let problem = "Ottla cannot store these ACLs.";
    findings.add(
        Blocker,
        "acl",
        &acls.unsupported,
        problem,
        "Replace them. A DENY that is left out would grant access.",
    );
    let bound = acls.bindings.iter().filter(|binding| binding.host != ANY_HOST);
    let next_step = "Check that Ottla will see the clients at the same addresses.";
    findings.add(
        Warning,
        "acl-host",
        bound,
        "These ACLs apply only to certain client addresses.",
        next_step,
    );
    let tokens = acls
        .bindings
        .iter()
        .filter(|binding| binding.resource_type == ResourceType::DelegationToken);
    let problem = "These ACLs concern delegation tokens, which a link does not copy.";
    findings.add(
        Warning,
        "acl",
        tokens,
        problem,
        "Create new tokens in the target, and ACLs for their ids.",
    );
    findings.add(
        Note,
        "acl",
        acls.bindings.iter().filter(|binding| binding.principal.is_group()),
        "These ACLs are for groups. Ottla takes a client's groups only from its OAuth token.",
        "Set ottla.acl.groups.claim in the target before you copy them. Replace them for clients with other logins.",
    );
    let has_authorizer =
        target.and_then(|target| findings.inspected("target", "the target's ACLs", &target.has_authorizer));
    if has_authorizer == Some(&false) {
        let problem = "The source has an authorizer and the target has none, so every client would have every permission.";
        findings.add(
            Warning,
            "authorizer",
            ["the target"],
            problem,
            "Set authorizer.class.name on Ottla's nodes. Otherwise `ottla mirror create` needs --accept-new-readers.",
        );
    }
    findings.add(
        Note,
        "authorizer",
        ["the source"],
        "Kafka hides groups and transactional ids that the principal may not describe. It never reveals super.users, JAAS files or keys.",
        "Run the check as a principal that may describe everything, and copy those settings yourself.",
    );
}
