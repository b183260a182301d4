//! Delegation token operations (KIP-48). Only brokers hold the secret key, so HMACs are derived and verified here.

use std::sync::Arc;

use metadata::DelegationToken;
use protocol::ErrorCode;
use protocol::grpc::v1::{
    AlterDelegationTokenRequest, NewDelegationToken, alter_delegation_token_request::Change,
};
use security::Principal;
use security::acl::{AclResource, Operation, ResourceType};
use security::delegation::DelegationTokenKey;
use tokio::time::Instant;
use uuid::Uuid;

use crate::audit::AuditedOperation;
use crate::clients::caller::CallerIdentity;
use crate::clients::telemetry::base64_id;
use crate::service::CallerScopedBrokerService;
use crate::service::access::AuthorizationGrant;

/// How long the controller waits for all brokers to apply a change, so that a new token works on each of them.
const VISIBLE_TIMEOUT_MS: u32 = 5_000;

/// A token with its HMAC. It has no `Debug`, because the HMAC is a password.
#[expect(missing_debug_implementations, reason = "the HMAC is a secret")]
pub struct TokenWithHmac {
    pub token: Arc<DelegationToken>,
    pub hmac: Vec<u8>,
}

impl CallerScopedBrokerService {
    /// The caller's principal and the secret key, if the caller may make token requests at all. A login with a token
    /// may not, because it could otherwise replace its token forever.
    fn token_caller(&self) -> Result<(&Principal, &DelegationTokenKey), ErrorCode> {
        let connection = &self.caller().connection;
        let principal = match &connection.identity {
            CallerIdentity::Client(principal)
                if connection.mechanism != Some(security::LoginMechanism::DelegationToken)
                    && principal.as_str() != Principal::ANONYMOUS =>
            {
                principal
            }
            _ => return Err(ErrorCode::DelegationTokenRequestNotAllowed),
        };
        let key = self.node(AuthorizationGrant::FREE).delegation_token_key();
        Ok((principal, key.ok_or(ErrorCode::DelegationTokenAuthDisabled)?))
    }

    fn has_logged_in_with_stored_password(&self) -> bool {
        let connection = &self.caller().connection;
        let mut listeners = self.node(AuthorizationGrant::FREE).listeners().iter();
        let listener = listeners.find(|listener| listener.name == *connection.listener);
        let sasl = listener.and_then(|listener| listener.sasl.as_ref());
        sasl.is_some_and(|sasl| match connection.mechanism {
            Some(security::LoginMechanism::Sasl(mechanism)) => sasl.checks_cluster_users(mechanism),
            Some(security::LoginMechanism::Basic) => sasl.plain_users.is_none(),
            _ => false,
        })
    }

    /// Whether `caller` would become a super user by logging in as `owner`. No ACL allows that, because Alter on the
    /// cluster is enough to create any ACL.
    fn would_become_super_user(&self, caller: &Principal, owner: &Principal) -> bool {
        let authorizer = self.node(AuthorizationGrant::FREE).authorizer();
        authorizer.is_some_and(|authorizer| {
            authorizer.super_users.contains(owner) && !authorizer.super_users.contains(caller)
        })
    }

    /// Creates a token for `owner`, or for the caller. Principals are written as `Type:name`.
    pub async fn create_delegation_token(
        &self,
        owner: Option<String>,
        renewers: Vec<String>,
        max_lifetime_ms: i64,
        deadline: Instant,
    ) -> Result<TokenWithHmac, ErrorCode> {
        let (caller, key) = self.token_caller()?;
        let owner = match owner {
            Some(owner) => Principal::parse(&owner).map_err(|_| ErrorCode::InvalidPrincipalType)?,
            None => caller.clone(),
        };
        if owner != *caller {
            let resource = AclResource {
                resource_type: ResourceType::User,
                name: owner.as_str(),
            };
            if self.authorize(Operation::CreateTokens, resource).is_err()
                || self.would_become_super_user(caller, &owner)
            {
                return Err(ErrorCode::DelegationTokenAuthorizationFailed);
            }
        }
        // The request is rejected here if it could exceed the size of a message to the controller.
        if renewers.iter().map(String::len).sum::<usize>() + renewers.len() > 64 << 10 {
            return Err(ErrorCode::InvalidRequest);
        }
        let id = new_token_id();
        self.audit_change(
            AuditedOperation::CreateDelegationToken,
            [id.as_str(), owner.as_str()],
        );
        let change = Change::Create(NewDelegationToken {
            owner: owner.to_string(),
            has_no_groups: owner == *caller && !self.caller().connection.group_source.may_have_groups(),
            caller_has_password: self.has_logged_in_with_stored_password(),
            renewers,
            max_lifetime_ms,
        });
        let token = self.send_token_change(caller, id, change, deadline).await?;
        Ok(TokenWithHmac {
            hmac: key.hmac(&token.id),
            token: Arc::new(token),
        })
    }

    /// Renews or expires the token that has this HMAC, and returns its new expiry time. The controller checks that the
    /// caller is the token's owner, its requester or a renewer.
    pub async fn change_token_expiry(
        &self,
        hmac: &[u8],
        change: Change,
        deadline: Instant,
    ) -> Result<i64, ErrorCode> {
        let (caller, key) = self.token_caller()?;
        let image = self.image();
        let id = image.delegation_tokens.keys().find(|id| key.verifies(id, hmac));
        let id = id.ok_or(ErrorCode::DelegationTokenNotFound)?.clone();
        let operation = match change {
            Change::RenewPeriodMs(_) => AuditedOperation::RenewDelegationToken,
            _ => AuditedOperation::ExpireDelegationToken,
        };
        self.audit_change(operation, [id.as_str()]);
        Ok(self
            .send_token_change(caller, id, change, deadline)
            .await?
            .expiry_ms)
    }

    /// The tokens that the caller may see. With `principals`, only those that one of them owns, requested or may renew.
    pub fn describe_delegation_tokens(
        &self,
        principals: Option<&std::collections::HashSet<String>>,
    ) -> Result<Vec<TokenWithHmac>, ErrorCode> {
        let (caller, key) = self.token_caller()?;
        let view = self.view();
        let is_requested = |token: &DelegationToken| {
            let mut managers = [&token.owner, &token.requester]
                .into_iter()
                .chain(&token.renewers);
            principals.is_none_or(|principals| managers.any(|manager| principals.contains(manager.as_str())))
        };
        let is_visible = |token: &DelegationToken| {
            let has_acl = || {
                view.may(Operation::Describe, ResourceType::DelegationToken, &token.id)
                    || view.may(
                        Operation::DescribeTokens,
                        ResourceType::User,
                        token.owner.as_str(),
                    )
            };
            token.is_managed_by(caller) || (has_acl() && !self.would_become_super_user(caller, &token.owner))
        };
        let tokens = view.whole(AuthorizationGrant::FREE).delegation_tokens.values();
        let shown = tokens.filter(|token| is_requested(token) && is_visible(token));
        let with_hmac = |token: &Arc<DelegationToken>| TokenWithHmac {
            hmac: key.hmac(&token.id),
            token: Arc::clone(token),
        };
        Ok(shown.map(with_hmac).collect())
    }

    async fn send_token_change(
        &self,
        caller: &Principal,
        token_id: String,
        change: Change,
        deadline: Instant,
    ) -> Result<DelegationToken, ErrorCode> {
        let request = AlterDelegationTokenRequest {
            token_id,
            caller: caller.to_string(),
            timeout_ms: VISIBLE_TIMEOUT_MS,
            change: Some(change),
        };
        let controller = self.node(AuthorizationGrant::FREE).controller();
        let reply = controller
            .alter_delegation_token(request, deadline)
            .await
            .map_err(|error| {
                // Kafka's token responses have no field for the reason.
                tracing::info!(caller = %self.caller(), %error, "delegation token request refused");
                error.code()
            })?;
        let token = reply
            .token
            .and_then(|token| DelegationToken::from_wire(&token).ok());
        token.ok_or(ErrorCode::UnknownServerError)
    }
}

/// A random id in Kafka's format. It never starts with `-`, which command-line tools would take for an option.
fn new_token_id() -> String {
    loop {
        let id = base64_id(Uuid::new_v4());
        if !id.starts_with('-') {
            return id;
        }
    }
}
