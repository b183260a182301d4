//! Principals: the identities of authenticated clients.

mod groups;
mod mapping;
mod mechanism;

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

pub use groups::{GroupSource, Groups};
pub use mapping::{InvalidMapping, PrincipalMapping};
pub(crate) use mapping::{expand_groups, has_named_groups};
pub use mechanism::LoginMechanism;

/// A principal type and name in Kafka's notation, such as `User:alice`. In an ACL, `User:*` matches every principal.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal(Arc<str>);

/// A string that is not a valid principal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a principal: expected a type and a name, such as User:alice")]
pub struct InvalidPrincipal(pub String);

impl Principal {
    /// The principal type of users and applications.
    pub const USER: &'static str = "User";
    /// The principal of unauthenticated clients.
    pub const ANONYMOUS: &'static str = "User:ANONYMOUS";
    /// The ACL wildcard. It matches every principal, including `User:ANONYMOUS`.
    pub const WILDCARD: &'static str = "User:*";

    /// Returns the principal `User:<name>`.
    pub fn user(name: &str) -> Self {
        Self(format!("{}:{name}", Self::USER).into())
    }

    /// Returns the principal `Group:<name>`.
    pub fn group(name: &str) -> Self {
        Self(format!("Group:{name}").into())
    }

    /// Returns the principal of unauthenticated clients.
    pub fn anonymous() -> Self {
        Self(Self::ANONYMOUS.into())
    }

    /// Parses `Kind:name`. It splits at the first colon, because names may contain colons.
    pub fn parse(text: &str) -> Result<Self, InvalidPrincipal> {
        match text.split_once(':') {
            Some((kind, name)) if !kind.is_empty() && !name.is_empty() => Ok(Self(text.into())),
            _ => Err(InvalidPrincipal(text.to_owned())),
        }
    }

    /// The principal as `Type:name`.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether the principal's type is `User`.
    pub fn is_user(&self) -> bool {
        self.0.split_once(':').is_some_and(|(kind, _)| kind == Self::USER)
    }

    /// Whether the principal's type is `Group`.
    pub fn is_group(&self) -> bool {
        self.0.starts_with("Group:")
    }

    /// The name without the principal type.
    pub fn name(&self) -> &str {
        self.0.split_once(':').map_or(&self.0, |(_, name)| name)
    }
}

/// Principals compare and sort like their text.
impl Borrow<str> for Principal {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_has_a_type_and_a_name() {
        let alice = Principal::parse("User:alice").expect("well formed");
        assert_eq!((alice.name(), &alice), ("alice", &Principal::user("alice")));
        let dn = Principal::parse("User:CN=a:b,O=c").expect("a name may have colons");
        assert_eq!(dn.name(), "CN=a:b,O=c");
        for bad in ["", "alice", "User:", ":alice"] {
            assert_eq!(Principal::parse(bad), Err(InvalidPrincipal(bad.to_owned())));
        }
    }
}
