//! Lists, changes and explains ACLs.

use std::sync::Arc;

use metadata::access::GROUP_ACLS_IGNORED;
use protocol::ErrorCode;
use protocol::grpc::v1::{CreateAclsRequest, DeleteAclsRequest, DeletedAcls, KafkaError};
use security::Principal;
use security::acl::{
    AclBinding, AclResource, AclSet, AclSubject, AuthorizationDecision, Authorizer, NoAclPolicy, Operation,
};
use tokio::time::Instant;

use crate::audit::AuditedOperation;
use crate::clients::caller::CallerIdentity;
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

    /// Whether clients have groups. Otherwise an ACL for a group matches nobody.
    pub fn group_acls_apply(&self) -> bool {
        let images = self.node(AuthorizationGrant::FREE).images();
        images.current().groups_claim().is_some()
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
        self.audit_change(AuditedOperation::CreateAcls, names);
        request.policy = Some(self.access_policy(grant));
        let is_group = |principal: &str| Principal::parse(principal).is_ok_and(|parsed| parsed.is_group());
        if !self.group_acls_apply() && request.acls.iter().any(|acl| is_group(&acl.principal)) {
            // Kafka's response has no field for a warning.
            tracing::warn!(caller = %self.caller(), "{GROUP_ACLS_IGNORED}");
        }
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
        self.audit_change(AuditedOperation::DeleteAcls, names);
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

    /// Explains whether the caller may perform `operation` on `resource`. This needs no permission.
    pub fn explain_own(
        &self,
        operation: Operation,
        resource: AclResource<'_>,
    ) -> ServiceResult<AuthorizationExplanation> {
        let (view, connection) = (self.view(), &self.caller().connection);
        let CallerIdentity::Client(principal) = &connection.identity else {
            return Err(ServiceError::InvalidArgument(
                "a broker has no ACLs; name a principal".to_owned(),
            ));
        };
        let image = view.whole(AuthorizationGrant::FREE);
        let client = AclSubject {
            principal,
            groups: &connection.groups(image),
            address: connection.address.ip(),
        };
        let authorizer = self.authorizer(AuthorizationGrant::FREE)?;
        let decision = authorizer.decide(&image.acls, client, operation, resource);
        if decision.is_allowed()
            || view.may_with_cluster(Operation::Describe)
            || view.may(Operation::Describe, resource.resource_type, resource.name)
        {
            return Ok(explanation(&decision, resource));
        }
        // The exact reason would tell whether a guessed name has ACLs.
        Ok(AuthorizationExplanation {
            is_allowed: false,
            reason: "no ACL allows this operation, or one denies it; the details need Describe on the resource or the cluster",
            acl: None,
        })
    }

    /// The authorizer. Without one, ACLs are not enforced and ACL requests fail with `SECURITY_DISABLED`.
    fn authorizer(&self, grant: AuthorizationGrant) -> ServiceResult<Arc<Authorizer>> {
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
