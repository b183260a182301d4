//! Sets and removes users' SCRAM credentials (KIP-554).

use std::collections::{BTreeMap, BTreeSet};

use metadata::access;
use protocol::grpc::v1::{
    AlterScramCredentialsRequest, MetadataRecord, NamedError, ScramCredential, ScramCredentialRecord,
};
use security::Principal;
use security::scram::{ITERATIONS, ScramMechanism};

use super::{
    AccessControlChangeError, ControllerResult, DecisionContext, acls::check_request, kafka_error,
    lockout::AdminLockoutGuard, success,
};

/// Sets and removes credentials. Either all of a user's changes apply or none. Naming a user twice for one mechanism is
/// rejected as ambiguous. The last administrators' credentials cannot be removed. A user who loses the last credential also
/// loses the delegation tokens that it owns or has requested, because it knows their HMACs.
pub fn alter_scram_credentials(
    view: DecisionContext<'_>,
    request: &AlterScramCredentialsRequest,
) -> ControllerResult<Vec<NamedError>> {
    let checked = check_request(request.changes.len());
    let mut order = Vec::new();
    let mut by_user: BTreeMap<&str, Vec<&ScramCredentialRecord>> = BTreeMap::new();
    for change in &request.changes {
        let changes = by_user.entry(&change.user).or_default();
        if changes.is_empty() {
            order.push(change.user.as_str());
        }
        changes.push(change);
    }
    let altered = order
        .iter()
        .map(|user| checked.clone().and_then(|()| alter(view, user, &by_user[user])));
    let altered: Vec<_> = altered.collect();
    let removes = request.changes.iter().any(|change| change.credential.is_none());
    let indispensable = match &request.policy {
        Some(policy) if removes => {
            let all: Vec<_> = altered.iter().flatten().flatten().cloned().collect();
            AdminLockoutGuard::new(policy).indispensable_users(view.image, &all)
        }
        _ => BTreeSet::new(),
    };
    let (mut records, mut removed_users) = (Vec::new(), BTreeSet::new());
    let reply = order
        .into_iter()
        .zip(altered)
        .map(|(user, altered)| {
            let error = match altered {
                Ok(_) if indispensable.contains(user) => {
                    kafka_error(&AccessControlChangeError::LastAdministratorLogin(user.to_owned()))
                }
                Ok(new_records) => {
                    records.extend(new_records);
                    removed_users
                        .extend(removes_user(view, user, &by_user[user]).then(|| Principal::user(user)));
                    success()
                }
                Err(error) => kafka_error(&error),
            };
            NamedError {
                name: user.to_owned(),
                error: Some(error),
            }
        })
        .collect();
    let tokens = view.image.delegation_tokens.values();
    let revoked = tokens
        .filter(|token| removed_users.contains(&token.owner) || removed_users.contains(&token.requester));
    records.extend(revoked.map(|token| token.removal_record()));
    ControllerResult { records, reply }
}

/// Whether valid `changes` leave the user without a credential.
fn removes_user(view: DecisionContext<'_>, user: &str, changes: &[&ScramCredentialRecord]) -> bool {
    let existing = ScramMechanism::ALL
        .into_iter()
        .filter(|&mechanism| has_credential(view, user, mechanism));
    changes.iter().all(|change| change.credential.is_none()) && changes.len() == existing.count()
}

fn alter(
    view: DecisionContext<'_>,
    user: &str,
    changes: &[&ScramCredentialRecord],
) -> Result<Vec<MetadataRecord>, AccessControlChangeError> {
    if user.is_empty() {
        return Err(AccessControlChangeError::Unacceptable(
            "the user name is empty".to_owned(),
        ));
    }
    let mut named = BTreeSet::new();
    let records = changes.iter().map(|change| {
        let mechanism = access::mechanism(change.mechanism).map_err(AccessControlChangeError::Mechanism)?;
        if !named.insert(mechanism) {
            let name = mechanism.name();
            return Err(AccessControlChangeError::NamedTwice(format!(
                "{name} of user {user:?}"
            )));
        }
        match &change.credential {
            Some(credential) => check(credential, mechanism)?,
            None if has_credential(view, user, mechanism) => {}
            None => {
                return Err(AccessControlChangeError::NoCredential {
                    user: user.to_owned(),
                    mechanism: mechanism.name(),
                });
            }
        }
        let credential = change.credential.as_ref().map(access::credential_from_record);
        Ok(access::credential_record(user, mechanism, credential.as_ref()))
    });
    records.collect()
}

fn has_credential(view: DecisionContext<'_>, user: &str, mechanism: ScramMechanism) -> bool {
    let key = (user.to_owned(), mechanism);
    view.image.scram_credentials.contains_key(&key)
}

/// Rejects a SCRAM credential that is malformed or too weak to resist a brute-force attack.
fn check(credential: &ScramCredential, mechanism: ScramMechanism) -> Result<(), AccessControlChangeError> {
    let unacceptable = |why: String| Err(AccessControlChangeError::Unacceptable(why));
    if !ITERATIONS.contains(&credential.iterations) {
        return unacceptable(format!(
            "{} iterations are outside {} to {}, the range allowed for SCRAM",
            credential.iterations,
            ITERATIONS.start(),
            ITERATIONS.end()
        ));
    }
    if credential.salt.is_empty() {
        return unacceptable("the salt is empty".to_owned());
    }
    let (name, len) = (mechanism.name(), mechanism.key_len());
    let keys = [&credential.stored_key, &credential.server_key];
    match keys.into_iter().find(|key| key.len() != len) {
        Some(key) => unacceptable(format!("a key of {name} has {len} bytes, not {}", key.len())),
        None => Ok(()),
    }
}
