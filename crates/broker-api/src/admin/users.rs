//! SCRAM user administration over gRPC. Clients send derived keys, never passwords.

use std::collections::BTreeMap;

use protocol::grpc::v1::{
    ListUsersResponse, RemoveUserRequest, RemoveUserResponse, ScramCredential, ScramKeys, ScramLogin,
    ScramUser, SetPasswordRequest, SetPasswordResponse,
};
use security::scram::ScramMechanism;
use tonic::Status;

use super::timeout;
use broker::service::CallerScopedBrokerService;

/// Lists the users that have SCRAM credentials.
pub(super) fn list(service: &CallerScopedBrokerService) -> Result<ListUsersResponse, Status> {
    let users = service.scram_users()?;
    let user = |name: &str| ScramUser {
        name: name.to_owned(),
        logins: users
            .logins(name)
            .into_iter()
            .map(|login| ScramLogin {
                mechanism: login.mechanism.name().to_owned(),
                iterations: login.iterations,
                salt: users.salt(name, login.mechanism).into(),
            })
            .collect(),
    };
    Ok(ListUsersResponse {
        users: users.names().into_iter().map(user).collect(),
    })
}

/// Sets a user's password, replacing all existing credentials.
pub(super) async fn set_password(
    service: &CallerScopedBrokerService,
    request: SetPasswordRequest,
) -> Result<SetPasswordResponse, Status> {
    if request.keys.is_empty() {
        return Err(Status::invalid_argument(
            "the request has no SCRAM credentials; to remove the user, call RemoveUser",
        ));
    }
    let mut credentials = BTreeMap::new();
    for keys in request.keys {
        let mechanism = mechanism(&keys.mechanism)?;
        if credentials.insert(mechanism, credential(keys)).is_some() {
            let why = format!("the request has two credentials for {}", mechanism.name());
            return Err(Status::invalid_argument(why));
        }
    }
    for keys in request.keys_with_stored_salts {
        let (mechanism, same) = (mechanism(&keys.mechanism)?, credential(keys));
        // The stored credential is written again, because this broker may not know of a newer one.
        if let Some(new) = credentials.get_mut(&mechanism)
            && new.iterations == same.iterations
            && service.has_scram_credential(&request.user, mechanism, &same)?
        {
            *new = same;
        }
    }
    let (timeout_ms, deadline) = timeout(None);
    let replaced: &[_] = if request.keep_other_mechanisms {
        &[]
    } else {
        &ScramMechanism::ALL
    };
    let set = service.replace_scram_credentials(&request.user, credentials, replaced, timeout_ms, deadline);
    let error = set.await?;
    Ok(SetPasswordResponse { error })
}

/// Removes a user's SCRAM credentials for the mechanisms in the request, or for all mechanisms if it names none.
pub(super) async fn remove(
    service: &CallerScopedBrokerService,
    request: RemoveUserRequest,
) -> Result<RemoveUserResponse, Status> {
    if request.is_repeated
        && let error @ Some(_) = service.reason_to_keep_user(&request.user)?
    {
        return Ok(RemoveUserResponse { error });
    }
    let (timeout_ms, deadline) = timeout(None);
    let named = request.mechanisms.iter().map(|name| mechanism(name));
    let named = named.collect::<Result<Vec<_>, _>>()?;
    let replaced: &[_] = if named.is_empty() {
        &ScramMechanism::ALL
    } else {
        &named
    };
    let removed =
        service.replace_scram_credentials(&request.user, BTreeMap::new(), replaced, timeout_ms, deadline);
    let mut error = removed.await?;
    if named.is_empty() && error.as_ref().is_none_or(|error| error.code == 0) {
        error = service.remaining_login(&request.user)?.or(error);
    }
    Ok(RemoveUserResponse { error })
}

fn mechanism(name: &str) -> Result<ScramMechanism, Status> {
    let mut known = ScramMechanism::ALL.into_iter();
    known.find(|known| known.name() == name).ok_or_else(|| {
        let [one, other] = ScramMechanism::ALL.map(ScramMechanism::name);
        Status::invalid_argument(format!(
            "{name:?} is not a SCRAM mechanism; expected {one} or {other}"
        ))
    })
}

fn credential(keys: ScramKeys) -> ScramCredential {
    ScramCredential {
        salt: keys.salt,
        stored_key: keys.stored_key,
        server_key: keys.server_key,
        iterations: keys.iterations,
    }
}
