//! Lists and changes users' SCRAM credentials. Keys are never returned.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::ClusterImage;
use metadata::access::credential_from_record;
use mirror::link::users::ClusterLogins;
use protocol::ErrorCode;
use protocol::grpc::v1::{
    AlterScramCredentialsRequest, KafkaError, NamedError, ScramCredential, ScramCredentialRecord,
};
use security::Principal;
use security::acl::Operation;
use security::sasl::SaslMechanism;
use security::scram::ScramMechanism;
use tokio::time::Instant;

use crate::audit::AuditedOperation;
use crate::clients::caller::CallerIdentity;
use crate::relay::kafka_error;
use crate::service::access::AuthorizationGrant;
use crate::service::{CallerScopedBrokerService, ServiceResult, denied};
use crate::serving_node::ServingNode;

/// A snapshot of the users that have SCRAM credentials.
#[derive(Clone, Debug)]
pub struct ScramUsers(Arc<ClusterImage>);

/// The public parameters of one SCRAM credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScramCredentialInfo {
    pub mechanism: ScramMechanism,
    /// The iteration count of the password hash.
    pub iterations: u32,
}

impl ScramUsers {
    /// All user names, sorted.
    pub fn names(&self) -> BTreeSet<&str> {
        let users = self.0.scram_credentials.keys();
        users.map(|(user, _)| user.as_str()).collect()
    }

    /// The user's credentials. Empty for an unknown user.
    pub fn logins(&self, user: &str) -> Vec<ScramCredentialInfo> {
        let login = |mechanism| {
            let credential = self.0.scram_credentials.get(&(user.to_owned(), mechanism))?;
            Some(ScramCredentialInfo {
                mechanism,
                iterations: credential.iterations,
            })
        };
        ScramMechanism::ALL.into_iter().filter_map(login).collect()
    }

    /// The salt of one of the user's credentials. It is no secret, because SCRAM sends it before the client's proof.
    pub fn salt(&self, user: &str, mechanism: ScramMechanism) -> Vec<u8> {
        let credential = self.0.scram_credentials.get(&(user.to_owned(), mechanism));
        credential.map_or_default(|credential| credential.salt.clone())
    }
}

impl CallerScopedBrokerService {
    /// The users that have SCRAM credentials.
    pub fn scram_users(&self) -> ServiceResult<ScramUsers> {
        let grant = self.authorize_cluster(Operation::Describe).map_err(denied)?;
        Ok(self.all_scram_users(grant))
    }

    fn all_scram_users(&self, grant: AuthorizationGrant) -> ScramUsers {
        ScramUsers(Arc::clone(self.view().whole(grant)))
    }

    /// Sets and removes credentials. Returns one result per user.
    pub async fn alter_scram_credentials(
        &self,
        mut request: AlterScramCredentialsRequest,
        deadline: Instant,
    ) -> ServiceResult<Vec<NamedError>> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(denied)?;
        let mut rejected = BTreeMap::new();
        request.changes.retain(|change| {
            let may = self.may_alter(grant, &change.user);
            if !may {
                rejected.insert(change.user.clone(), only_for_super_users(&change.user));
            }
            may
        });
        let mut results = if request.changes.is_empty() {
            Vec::new()
        } else {
            let users = request.changes.iter().map(|change| change.user.as_str());
            self.audit_change(AuditedOperation::AlterScramCredentials, users);
            request.policy = Some(self.access_policy(grant));
            let controller = self.node(grant).controller();
            controller.alter_scram_credentials(request, deadline).await?.users
        };
        results.extend(rejected.into_iter().map(|(name, error)| NamedError {
            name,
            error: Some(error),
        }));
        Ok(results)
    }

    /// Whether `credential` is the one that `user` has for `mechanism`.
    pub fn has_scram_credential(
        &self,
        user: &str,
        mechanism: ScramMechanism,
        credential: &ScramCredential,
    ) -> ServiceResult<bool> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(denied)?;
        let users = self.all_scram_users(grant);
        let stored = users.0.scram_credentials.get(&(user.to_owned(), mechanism));
        Ok(self.may_alter(grant, user) && stored == Some(&credential_from_record(credential)))
    }

    /// Why a removal in another cluster must not be repeated here, if `user` is one that this cluster depends on.
    pub fn reason_to_keep_user(&self, user: &str) -> ServiceResult<Option<KafkaError>> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(denied)?;
        let ServingNode::Broker(broker) = self.node(grant) else {
            return Ok(None);
        };
        let logins = ClusterLogins {
            authorizer: self.node(grant).authorizer(),
            node_users: broker.config.node_security.login_users(),
        };
        let reason = logins.reason_to_keep(&broker.images.current(), user);
        Ok(reason.map(|why| kafka_error(ErrorCode::PolicyViolation, why.to_owned())))
    }

    /// Why `user` can still log in after the removal of its credentials, if a listener's file has a password for it.
    pub fn remaining_login(&self, user: &str) -> ServiceResult<Option<KafkaError>> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(denied)?;
        let mut listeners = self.node(grant).listeners().iter();
        let listener = listeners.find(|listener| {
            listener.sasl.as_ref().is_some_and(|sasl| {
                sasl.mechanisms.contains(&SaslMechanism::Plain)
                    && sasl
                        .plain_users
                        .as_ref()
                        .is_some_and(|users| users.contains_key(user))
            })
        });
        Ok(listener.map(|listener| {
            let why = format!(
                "the stored password of {user:?} was removed, but the user can still log in to listener {} with PLAIN: \
                 take it out of plain.sasl.jaas.config or KAFKA_CLIENT_USERS and restart the brokers, or deny it with an ACL",
                listener.name
            );
            kafka_error(ErrorCode::PolicyViolation, why)
        }))
    }

    /// Sets `credentials`, and deletes the user's other credentials for the mechanisms in `replaced`.
    pub async fn replace_scram_credentials(
        &self,
        user: &str,
        credentials: BTreeMap<ScramMechanism, ScramCredential>,
        replaced: &[ScramMechanism],
        timeout_ms: u32,
        deadline: Instant,
    ) -> ServiceResult<Option<KafkaError>> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(denied)?;
        let known = self.all_scram_users(grant).logins(user);
        let deleted = known.iter().filter(|login| replaced.contains(&login.mechanism));
        let mut wanted: BTreeMap<_, _> = deleted.map(|login| (login.mechanism, None)).collect();
        let set = credentials.into_iter();
        wanted.extend(set.map(|(mechanism, credential)| (mechanism, Some(credential))));
        if wanted.is_empty() {
            let why = format!("user {user:?} has no password");
            return Ok(Some(kafka_error(ErrorCode::ResourceNotFound, why)));
        }
        let changes = wanted
            .into_iter()
            .map(|(mechanism, credential)| ScramCredentialRecord {
                user: user.to_owned(),
                mechanism: mechanism.code().into(),
                credential,
            });
        let request = AlterScramCredentialsRequest {
            changes: changes.collect(),
            timeout_ms,
            policy: None,
        };
        let results = self.alter_scram_credentials(request, deadline).await?;
        Ok(results.into_iter().next().and_then(|result| result.error))
    }

    /// Whether the caller may change `user`'s SCRAM credentials. Only super users may change a super user's password.
    /// Otherwise Alter on the cluster would be enough to become a super user.
    fn may_alter(&self, grant: AuthorizationGrant, user: &str) -> bool {
        let Some(authorizer) = self.node(grant).authorizer() else {
            return true;
        };
        let super_users = &authorizer.super_users;
        let is_super = match &self.caller().connection.identity {
            CallerIdentity::Client(principal) => super_users.contains(principal),
            CallerIdentity::Broker(_) => false,
        };
        is_super || !super_users.contains(&Principal::user(user))
    }
}

fn only_for_super_users(user: &str) -> KafkaError {
    let why = format!("{user:?} is in super.users, so only a super user may change its password");
    kafka_error(ErrorCode::ClusterAuthorizationFailed, why)
}
