//! ACL bindings, which allow or deny a principal an operation on a resource.

use std::fmt;

use super::{ANY_HOST, CLUSTER, Operation, PatternType, Permission, ResourceType};
use crate::Principal;

/// One ACL. It has no id: two ACLs with equal fields are the same ACL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AclBinding {
    /// The resource type.
    pub resource_type: ResourceType,
    /// How `resource_name` is matched.
    pub pattern_type: PatternType,
    /// A name, a prefix, or `*`.
    pub resource_name: String,
    /// The principal. `User:*` matches every principal.
    pub principal: Principal,
    /// The client host: an IP address, a network such as `10.0.0.0/8`, or `*`.
    pub host: String,
    /// The operation that is allowed or denied.
    pub operation: Operation,
    /// Whether the ACL allows or denies.
    pub permission: Permission,
}

/// Why an ACL is invalid: it would never match, or no other tool could remove it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBinding {
    /// The resource name is empty.
    #[error("the resource's name is empty")]
    EmptyName,
    /// The ACL is for the cluster resource, but its resource name is not `kafka-cluster`.
    #[error("a CLUSTER resource is named {CLUSTER:?}, not {0:?}")]
    NotTheCluster(String),
    /// The host is not an address, a network or `*`.
    #[error("{0:?} is not a valid host: expected an IP address, a network such as 10.0.0.0/8, or *")]
    Host(String),
}

impl AclBinding {
    /// Whether the host is a name. Kafka stores such an ACL, although it matches no client.
    pub fn has_host_name(&self) -> bool {
        super::set::HostPattern::parse_name(&self.host).is_some()
    }

    /// Rejects an ACL that could never match.
    pub fn check(&self) -> Result<(), InvalidBinding> {
        if self.resource_name.is_empty() {
            return Err(InvalidBinding::EmptyName);
        }
        if self.resource_type == ResourceType::Cluster && self.resource_name != CLUSTER {
            return Err(InvalidBinding::NotTheCluster(self.resource_name.clone()));
        }
        if self.host != ANY_HOST && super::set::HostPattern::parse(&self.host).is_none() {
            return Err(InvalidBinding::Host(self.host.clone()));
        }
        Ok(())
    }
}

/// Formats the ACL as a readable sentence.
impl fmt::Display for AclBinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            resource_type,
            pattern_type,
            resource_name,
            principal,
            host,
            operation,
            permission,
        } = self;
        write!(
            f,
            "{permission} {principal} {operation} on {resource_type} {resource_name:?} ({pattern_type}) from {host}"
        )
    }
}
