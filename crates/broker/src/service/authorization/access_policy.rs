//! Describes this broker's authentication and authorization to the controller, which rejects ACL and credential
//! changes that would lock out the last administrator.

use protocol::grpc::v1::AccessPolicy;
use security::Groups;

use super::own_permissions::group_names;
use crate::clients::access_policy::listeners_access_policy;
use crate::service::CallerScopedBrokerService;
use crate::service::access::AuthorizationGrant;

impl CallerScopedBrokerService {
    pub(in crate::service) fn access_policy(&self, grant: AuthorizationGrant) -> AccessPolicy {
        let (node, connection) = (self.node(grant), &self.caller().connection);
        let (image, authorizer) = (node.images().current(), node.authorizer());
        let groups = connection.groups(&image);
        AccessPolicy {
            caller_address: connection.address.ip().to_canonical().to_string(),
            caller_principal: connection.identity.to_string(),
            caller_groups: group_names(&groups),
            caller_has_unknown_groups: matches!(groups, Groups::Unknown),
            ..listeners_access_policy(authorizer.as_deref(), node.listeners(), &image, Some(connection))
        }
    }
}
