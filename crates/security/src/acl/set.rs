//! A cluster's ACLs, indexed by resource and principal.

use std::net::IpAddr;

use imbl::{OrdMap, OrdSet};

use super::{ANY_HOST, ANY_NAME, AclBinding, Operation, PatternType, Permission, ResourceType};
use crate::Principal;

/// A cluster's ACLs. The maps share structure, so a clone is cheap and each request is authorized against one snapshot.
///
/// An authorization takes a few lookups in ordered maps, regardless of the number of ACLs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AclSet {
    by_type: OrdMap<ResourceType, ResourceTypeAcls>,
    len: usize,
}

/// The ACLs for one resource type, by resource name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ResourceTypeAcls {
    pub(super) literal: OrdMap<String, AclsByPrincipal>,
    pub(super) prefixed: OrdMap<String, AclsByPrincipal>,
}

/// The ACLs of one resource pattern, by principal. The map is never empty.
pub(super) type AclsByPrincipal = OrdMap<Principal, OrdSet<AclEntry>>;

/// An ACL's host, operation and permission.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AclEntry {
    host: HostPattern,
    /// The operation.
    pub operation: Operation,
    /// Whether the operation is allowed or denied.
    pub permission: Permission,
}

/// A pattern for client addresses. It keeps the original text, which is part of the ACL's identity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct HostPattern {
    text: String,
    network: Option<(IpAddr, u8)>,
}

impl HostPattern {
    /// Reads an address, a network or `*`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let network = if text == ANY_HOST {
            None
        } else {
            let (address, bits) = match text.split_once('/') {
                Some((address, bits)) => (address, Some(bits)),
                None => (text, None),
            };
            let address: IpAddr = address.parse().ok()?;
            let width = if address.is_ipv4() { 32 } else { 128 };
            let bits = bits.map_or(Some(width), |bits| bits.parse().ok())?;
            if bits > width {
                return None;
            }
            Some((address, bits))
        };
        Some(Self {
            text: text.to_owned(),
            network,
        })
    }

    /// Reads a host name. As in Kafka, names are not resolved, so it matches no client.
    pub(super) fn parse_name(text: &str) -> Option<Self> {
        let is_name = text.contains(|c: char| c.is_ascii_alphabetic())
            && text
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
        is_name.then(|| Self {
            text: text.to_owned(),
            network: None,
        })
    }

    /// Whether the pattern matches `address`.
    fn contains(&self, address: IpAddr) -> bool {
        let Some((network, bits)) = self.network else {
            return self.text == ANY_HOST;
        };
        let (network, width) = bits_of(network);
        let (address, of_address) = bits_of(address);
        let free = width - u32::from(bits);
        width == of_address && (free == 128 || network >> free == address >> free)
    }
}

/// Returns an IP address as an integer, together with its width in bits.
fn bits_of(address: IpAddr) -> (u128, u32) {
    match address {
        IpAddr::V4(address) => (u32::from(address).into(), 32),
        IpAddr::V6(address) => (address.into(), 128),
    }
}

impl AclEntry {
    /// Whether the rule applies to a client at `address`.
    pub(super) fn is_for(&self, address: IpAddr) -> bool {
        self.host.contains(address)
    }

    /// The host, exactly as written in the ACL.
    pub fn host(&self) -> &str {
        &self.host.text
    }
}

impl AclSet {
    /// Whether one set is an unchanged clone of the other. It takes constant time.
    pub fn ptr_eq(&self, other: &Self) -> bool {
        self.by_type.ptr_eq(&other.by_type)
    }

    /// How many ACLs there are.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the set has no ACLs.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Adds an ACL. Returns `false` if it already exists or its host is invalid.
    pub fn insert(&mut self, acl: &AclBinding) -> bool {
        let Some(host) = HostPattern::parse(&acl.host).or_else(|| HostPattern::parse_name(&acl.host)) else {
            return false;
        };
        let rule = AclEntry {
            host,
            operation: acl.operation,
            permission: acl.permission,
        };
        let rules = self.by_type.entry(acl.resource_type).or_default();
        let rules = rules.by_pattern(acl.pattern_type);
        let rules = rules.entry(acl.resource_name.clone()).or_default();
        let is_new = rules
            .entry(acl.principal.clone())
            .or_default()
            .insert(rule)
            .is_none();
        self.len += usize::from(is_new);
        is_new
    }

    /// Removes an ACL. Returns `false` if it does not exist.
    pub fn remove(&mut self, acl: &AclBinding) -> bool {
        if !self.contains(acl) {
            return false;
        }
        let Some(of_type) = self.by_type.get_mut(&acl.resource_type) else {
            return false;
        };
        let patterns = of_type.by_pattern(acl.pattern_type);
        let Some(rules) = patterns.get_mut(&acl.resource_name) else {
            return false;
        };
        if let Some(of_principal) = rules.get_mut(&acl.principal) {
            let left = of_principal.iter().filter(|rule| !rule.is(acl));
            *of_principal = left.cloned().collect();
            if of_principal.is_empty() {
                rules.remove(&acl.principal);
            }
        }
        if rules.is_empty() {
            patterns.remove(&acl.resource_name);
        }
        if of_type.literal.is_empty() && of_type.prefixed.is_empty() {
            self.by_type.remove(&acl.resource_type);
        }
        self.len -= 1;
        true
    }

    /// Whether the set contains exactly this ACL.
    pub fn contains(&self, acl: &AclBinding) -> bool {
        let rules = self.by_type.get(&acl.resource_type).and_then(|of_type| {
            let patterns = match acl.pattern_type {
                PatternType::Literal => &of_type.literal,
                PatternType::Prefixed => &of_type.prefixed,
            };
            patterns.get(&acl.resource_name)?.get(&acl.principal)
        });
        rules.is_some_and(|rules| rules.iter().any(|rule| rule.is(acl)))
    }

    /// Every ACL, by type, pattern, name and principal.
    pub fn iter(&self) -> impl Iterator<Item = AclBinding> + '_ {
        self.by_type.iter().flat_map(|(&resource_type, of_type)| {
            let literal = of_type.literal.iter().map(|named| (PatternType::Literal, named));
            let prefixed = of_type
                .prefixed
                .iter()
                .map(|named| (PatternType::Prefixed, named));
            literal
                .chain(prefixed)
                .flat_map(move |(pattern_type, (name, rules))| {
                    rules.iter().flat_map(move |(principal, rules)| {
                        rules.iter().map(move |rule| AclBinding {
                            resource_type,
                            pattern_type,
                            resource_name: name.clone(),
                            principal: principal.clone(),
                            host: rule.host.text.clone(),
                            operation: rule.operation,
                            permission: rule.permission,
                        })
                    })
                })
        })
    }

    /// Returns every resource pattern (literal, wildcard or prefix) that matches a resource, together with its ACL
    /// entries.
    pub(super) fn about<'a>(
        &'a self,
        resource_type: ResourceType,
        name: &'a str,
    ) -> impl Iterator<Item = (PatternType, &'a str, &'a AclsByPrincipal)> {
        let of_type = self.by_type.get(&resource_type);
        of_type.into_iter().flat_map(move |of_type| {
            let any = of_type.literal.get_key_value(ANY_NAME);
            let named = of_type.literal.get_key_value(name).filter(|_| name != ANY_NAME);
            let literal = any.into_iter().chain(named);
            let literal = literal.map(|(name, rules)| (PatternType::Literal, name.as_str(), rules));
            let prefixed = MatchingAclPrefixIterator::of(name, &of_type.prefixed);
            literal.chain(prefixed.map(|(name, rules)| (PatternType::Prefixed, name, rules)))
        })
    }

    /// All ACL patterns for one resource type.
    pub(super) fn of_type(&self, resource_type: ResourceType) -> Option<&ResourceTypeAcls> {
        self.by_type.get(&resource_type)
    }
}

impl ResourceTypeAcls {
    fn by_pattern(&mut self, pattern: PatternType) -> &mut OrdMap<String, AclsByPrincipal> {
        match pattern {
            PatternType::Literal => &mut self.literal,
            PatternType::Prefixed => &mut self.prefixed,
        }
    }
}

impl AclEntry {
    fn is(&self, acl: &AclBinding) -> bool {
        self.host.text == acl.host && self.operation == acl.operation && self.permission == acl.permission
    }
}

/// An iterator over the prefixed ACL patterns that match a resource name, longest first. The patterns are the keys of
/// an ordered map.
///
/// Each step finds the greatest key that is not above the remaining name. That key is either a prefix, or its common
/// prefix with the name bounds the length of the next match.
pub(super) struct MatchingAclPrefixIterator<'a> {
    left: Option<&'a str>,
    keys: &'a OrdMap<String, AclsByPrincipal>,
}

impl<'a> MatchingAclPrefixIterator<'a> {
    pub(super) fn of(name: &'a str, keys: &'a OrdMap<String, AclsByPrincipal>) -> Self {
        Self {
            left: (!keys.is_empty()).then_some(name),
            keys,
        }
    }
}

impl<'a> Iterator for MatchingAclPrefixIterator<'a> {
    type Item = (&'a str, &'a AclsByPrincipal);

    fn next(&mut self) -> Option<Self::Item> {
        while let Some(left) = self.left {
            let (key, rules) = self.keys.get_prev(left)?;
            let shared = shared_prefix(left, key);
            if shared.len() == key.len() {
                // Continue with the names that are shorter than this key.
                self.left = key.char_indices().next_back().map(|(last, _)| &left[..last]);
                return Some((key, rules));
            }
            self.left = Some(shared);
        }
        None
    }
}

/// The longest common prefix.
fn shared_prefix<'a>(name: &'a str, other: &str) -> &'a str {
    let same = name.char_indices().zip(other.chars());
    let end = same.take_while(|((_, one), other)| one == other).last();
    end.map_or("", |((at, last), _)| &name[..at + last.len_utf8()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_compared_as_addresses() {
        let contains = |pattern: &str, address: &str| {
            let pattern = HostPattern::parse(pattern).expect("a host");
            pattern.contains(address.parse().expect("an address"))
        };
        assert!(contains("*", "10.0.0.1"));
        assert!(contains("10.0.0.0/8", "10.200.0.1"));
        assert!(!contains("10.0.0.0/8", "11.0.0.1"));
        assert!(contains("0.0.0.0/0", "11.0.0.1") && !contains("0.0.0.0/0", "::1"));
        assert!(contains("::/0", "fe80::1") && contains("0:0::1", "::1"));
        for bad in ["", "host", "10.0.0.0/33", "10.0.0.0/x", "10.0.0"] {
            assert_eq!(HostPattern::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_host_name_matches_no_client() {
        let name = HostPattern::parse_name("localhost").expect("a name");
        assert!(!name.contains([127, 0, 0, 1].into()));
        for bad in ["", "*", "10.0.0", "10.0.0.0/x"] {
            assert_eq!(HostPattern::parse_name(bad), None, "{bad}");
        }
    }
}
