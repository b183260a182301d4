//! Filters that select the ACLs to list or delete.

use super::{ANY_NAME, AclBinding, Operation, PatternType, Permission, ResourceType};

/// How a filter's resource name is matched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatternFilter {
    /// Selects ACLs with exactly this resource name, whatever their pattern type.
    Any,
    /// ACLs that apply to the resource with this name: literal, wildcard and prefixed ones.
    Match,
    /// Selects ACLs with this pattern type and exactly this resource name.
    Exactly(PatternType),
}

/// The conditions that an ACL must meet. `None` matches any value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclFilter {
    /// The resource type.
    pub resource_type: Option<ResourceType>,
    /// How `resource_name` is matched.
    pub pattern: PatternFilter,
    /// The resource's name.
    pub resource_name: Option<String>,
    /// The principal as text, such as `User:alice`.
    pub principal: Option<String>,
    /// The host, exactly as written in the ACL.
    pub host: Option<String>,
    /// The operation.
    pub operation: Option<Operation>,
    /// Whether to select ALLOW or DENY ACLs.
    pub permission: Option<Permission>,
}

impl AclFilter {
    /// The filter that matches every ACL.
    pub const ALL: Self = Self {
        resource_type: None,
        pattern: PatternFilter::Any,
        resource_name: None,
        principal: None,
        host: None,
        operation: None,
        permission: None,
    };

    /// Whether the ACL matches this filter.
    pub fn matches(&self, acl: &AclBinding) -> bool {
        fn is<T: PartialEq>(wanted: Option<&T>, found: &T) -> bool {
            wanted.is_none_or(|wanted| wanted == found)
        }
        is(self.resource_type.as_ref(), &acl.resource_type)
            && self.matches_resource(acl)
            && self
                .principal
                .as_ref()
                .is_none_or(|principal| principal == acl.principal.as_str())
            && is(self.host.as_ref(), &acl.host)
            && is(self.operation.as_ref(), &acl.operation)
            && is(self.permission.as_ref(), &acl.permission)
    }

    fn matches_resource(&self, acl: &AclBinding) -> bool {
        if let PatternFilter::Exactly(pattern) = self.pattern
            && pattern != acl.pattern_type
        {
            return false;
        }
        let Some(name) = &self.resource_name else {
            return true;
        };
        if self.pattern != PatternFilter::Match {
            return *name == acl.resource_name;
        }
        match acl.pattern_type {
            PatternType::Literal => *name == acl.resource_name || acl.resource_name == ANY_NAME,
            PatternType::Prefixed => name.starts_with(&acl.resource_name),
        }
    }
}
