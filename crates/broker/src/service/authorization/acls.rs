//! Lists, changes and explains ACLs.

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::grpc::v1::{CreateAclsRequest, DeleteAclsRequest, DeletedAcls, KafkaError};
use security::acl::{
    AclBinding, AclResource, AclSet, AclSubject, AuthorizationDecision, Authorizer, NoAclPolicy, Operation,
};
use tokio::time::Instant;

use crate::service::access::AuthorizationGrant;
use crate::service::{CallerScopedBrokerService, ServiceError, ServiceResult, denied};

/// An authorization decision and its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthorizationExplanation {
    /// Whether the operation is allowed.
    pub is_allowed: bool,
    /// A readable reason for the decision.
    pub reason: &'static str,
    /// The deciding ACL, or `None` if no ACL decided.
    pub acl: Option<AclBinding>,
}

impl CallerScopedBrokerService {
    /// All ACLs.
    pub fn acls(&self) -> ServiceResult<AclSet> {
        let grant = self.authorize_cluster(Operation::Describe).map_err(denied)?;
        self.authorizer(grant)?;
        Ok(self.view().whole(grant).acls.clone())
    }

    /// Creates ACLs. Returns one result per ACL, in request order.
    pub async fn create_acls(
        &self,
        mut request: CreateAclsRequest,
        deadline: Instant,
    ) -> ServiceResult<Vec<KafkaError>> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(denied)?;
        self.authorizer(grant)?;
        let names = request.acls.iter().map(|acl| acl.resource_name.as_str());
        self.audit_change("create ACLs", names);
        request.policy = Some(self.access_policy(grant));
        let controller = self.node(grant).controller();
        Ok(controller.create_acls(request, deadline).await?.results)
    }

    /// Deletes ACLs. Returns the ACLs that each filter removed, in request order.
    pub async fn delete_acls(
        &self,
        mut request: DeleteAclsRequest,
        deadline: Instant,
    ) -> ServiceResult<Vec<DeletedAcls>> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(denied)?;
        self.authorizer(grant)?;
        let names = request
            .filters
            .iter()
            .map(|filter| filter.resource_name.as_deref().unwrap_or("every resource"));
        self.audit_change("delete ACLs", names);
        request.policy = Some(self.access_policy(grant));
        let controller = self.node(grant).controller();
        Ok(controller.delete_acls(request, deadline).await?.results)
    }

    /// Explains whether `client` may perform `operation` on `resource`, using this broker's settings and ACLs.
    pub fn explain(
        &self,
        client: AclSubject<'_>,
        operation: Operation,
        resource: AclResource<'_>,
    ) -> ServiceResult<AuthorizationExplanation> {
        let grant = self.authorize_cluster(Operation::Describe).map_err(denied)?;
        let authorizer = self.authorizer(grant)?;
        let view = self.view();
        let decision = authorizer.decide(&view.whole(grant).acls, client, operation, resource);
        Ok(explanation(&decision, resource))
    }

    /// The authorizer. Without one, ACLs are not enforced and ACL requests fail with `SECURITY_DISABLED`.
    fn authorizer(&self, grant: AuthorizationGrant) -> ServiceResult<&Arc<Authorizer>> {
        let authorizer = self.node(grant).authorizer();
        authorizer.ok_or_else(|| {
            ServiceError::Rejected(
                ErrorCode::SecurityDisabled,
                "No Authorizer is configured.".to_owned(),
            )
        })
    }
}

fn explanation(decision: &AuthorizationDecision<'_>, resource: AclResource<'_>) -> AuthorizationExplanation {
    let (reason, acl) = match *decision {
        AuthorizationDecision::SuperUser => ("the principal is in super.users", None),
        AuthorizationDecision::Allowed {
            pattern_type,
            name,
            principal,
            rule,
        }
        | AuthorizationDecision::Denied {
            pattern_type,
            name,
            principal,
            rule,
        } => {
            let acl = AclBinding {
                resource_type: resource.resource_type,
                pattern_type,
                resource_name: name.to_owned(),
                principal: principal.clone(),
                host: rule.host().to_owned(),
                operation: rule.operation,
                permission: rule.permission,
            };
            ("an ACL matches", Some(acl))
        }
        AuthorizationDecision::NoMatchingAllow => {
            ("the resource has ACLs, but none allows this operation", None)
        }
        AuthorizationDecision::NoAcl(NoAclPolicy::Allow) => (
            "the resource has no ACLs, and allow.everyone.if.no.acl.found is true",
            None,
        ),
        AuthorizationDecision::NoAcl(NoAclPolicy::Reject) => ("the resource has no ACLs", None),
    };
    AuthorizationExplanation {
        is_allowed: decision.is_allowed(),
        reason,
        acl,
    }
}
