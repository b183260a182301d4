//! Kafka's standard authorizer: evaluates the ACLs for one client and one resource.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::set::{Prefixes, Rules};
use super::{ANY_NAME, AclSet, Operation, PatternType, Permission, ResourceType, Rule};
use crate::Principal;

/// The decision when no ACL matches a resource (`allow.everyone.if.no.acl.found`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WithoutAcl {
    /// Deny everyone.
    #[default]
    Refuse,
    /// Allow everyone.
    Allow,
}

/// The authorizer's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorizer {
    /// `super.users`: they may do everything, whatever ACLs say.
    pub super_users: BTreeSet<Principal>,
    /// The decision when no ACL matches a resource.
    pub without_acl: WithoutAcl,
}

/// The principal and address of the client that sent a request.
#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    /// The authenticated principal.
    pub principal: &'a Principal,
    /// Its address.
    pub address: IpAddr,
}

/// The resource that an operation targets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    /// Its type.
    pub resource_type: ResourceType,
    /// Its whole name.
    pub name: &'a str,
}

/// An authorization decision, with its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision<'a> {
    /// The principal is among `super.users`.
    SuperUser,
    /// An ACL allows the operation, and none denies it.
    Allowed {
        /// The ACL's pattern type.
        pattern_type: PatternType,
        /// The ACL's resource.
        name: &'a str,
        /// The ACL's principal.
        principal: &'a Principal,
        /// The matching rule.
        rule: &'a Rule,
    },
    /// An ACL denies it.
    Denied {
        /// The ACL's pattern type.
        pattern_type: PatternType,
        /// The ACL's resource.
        name: &'a str,
        /// The ACL's principal.
        principal: &'a Principal,
        /// The matching rule.
        rule: &'a Rule,
    },
    /// The resource has ACLs, but none allows this operation for this client.
    NotAmongAllowed,
    /// No ACL is about this resource: `allow.everyone.if.no.acl.found` decides.
    NoAcl(WithoutAcl),
}

impl Decision<'_> {
    /// Whether the operation is allowed.
    pub const fn is_allowed(&self) -> bool {
        matches!(
            self,
            Self::SuperUser | Self::Allowed { .. } | Self::NoAcl(WithoutAcl::Allow)
        )
    }
}

impl Authorizer {
    /// Whether `client` may do `operation` to `resource`, and why.
    pub fn decide<'a>(
        &self,
        acls: &'a AclSet,
        client: Client<'_>,
        operation: Operation,
        resource: Resource<'a>,
    ) -> Decision<'a> {
        if self.super_users.contains(client.principal) {
            return Decision::SuperUser;
        }
        let (mut allowed, mut any) = (None, false);
        for (pattern_type, name, rules) in acls.about(resource.resource_type, resource.name) {
            any = true;
            for (principal, rule) in rules_for(rules, client) {
                match rule.permission {
                    Permission::Deny if matches_denial(rule.operation, operation) => {
                        return Decision::Denied {
                            pattern_type,
                            name,
                            principal,
                            rule,
                        };
                    }
                    Permission::Allow
                        if allowed.is_none() && matches_allowance(rule.operation, operation) =>
                    {
                        allowed = Some(Decision::Allowed {
                            pattern_type,
                            name,
                            principal,
                            rule,
                        });
                    }
                    _ => {}
                }
            }
        }
        match (allowed, any) {
            (Some(allowed), _) => allowed,
            (None, true) => Decision::NotAmongAllowed,
            (None, false) => Decision::NoAcl(self.without_acl),
        }
    }

    /// Whether `client` may perform `operation` on at least one possible resource of this type.
    ///
    /// An ALLOW counts unless a DENY covers its whole pattern. If resources without ACLs are open to everyone, only a
    /// wildcard DENY makes the result `false`.
    pub fn allows_some(
        &self,
        acls: &AclSet,
        client: Client<'_>,
        operation: Operation,
        resource_type: ResourceType,
    ) -> bool {
        if self.super_users.contains(client.principal) {
            return true;
        }
        let Some(of_type) = acls.of_type(resource_type) else {
            return self.without_acl == WithoutAcl::Allow;
        };
        let denied = |rules: &Rules| {
            rules_for(rules, client).any(|(_, rule)| {
                rule.permission == Permission::Deny && matches_denial(rule.operation, operation)
            })
        };
        if of_type.literal.get(ANY_NAME).is_some_and(denied) {
            return false;
        }
        if self.without_acl == WithoutAcl::Allow {
            return true;
        }
        let allowed = |rules: &Rules| {
            rules_for(rules, client).any(|(_, rule)| {
                rule.permission == Permission::Allow && matches_allowance(rule.operation, operation)
            })
        };
        let covered = |name: &str| Prefixes::of(name, &of_type.prefixed).any(|(_, rules)| denied(rules));
        let literal = of_type
            .literal
            .iter()
            .any(|(name, rules)| allowed(rules) && !denied(rules) && (name == ANY_NAME || !covered(name)));
        let prefixed = || {
            let mut prefixes = of_type.prefixed.iter();
            prefixes.any(|(name, rules)| allowed(rules) && !covered(name))
        };
        literal || prefixed()
    }
}

/// Rules that concern the client: its own, and those for everybody.
fn rules_for<'a>(rules: &'a Rules, client: Client<'_>) -> impl Iterator<Item = (&'a Principal, &'a Rule)> {
    let own = rules.get_key_value(client.principal.as_str());
    let everybodys = rules.get_key_value(Principal::EVERYBODY);
    own.into_iter()
        .chain(everybodys)
        .flat_map(|(principal, rules)| rules.iter().map(move |rule| (principal, rule)))
        .filter(move |(_, rule)| rule.is_for(client.address))
}

fn matches_denial(denied: Operation, asked: Operation) -> bool {
    denied == asked || denied == Operation::All
}

fn matches_allowance(allowed: Operation, asked: Operation) -> bool {
    allowed == asked || allowed == Operation::All || allowed.implies(asked)
}

#[cfg(test)]
mod tests;
