//! Identifiers, generations and epochs of groups and their members.

use std::{borrow::Borrow, fmt, sync::Arc};

use kafka_protocol::protocol::StrBytes;

pub(super) use crate::wire::{MAX_STRING_BYTES, fits};

/// Returns the longest prefix of a string that has at most `limit` bytes.
pub(super) fn clip(text: &str, limit: usize) -> &str {
    let mut end = text.len().min(limit);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// Copies a string for a response.
pub(super) fn wire(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

macro_rules! name {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Arc<str>);

        impl $name {
            /// Returns the id as a string.
            pub fn as_str(&self) -> &str {
                &self.0
            }

            /// Copies the id for a response.
            pub fn to_wire(&self) -> StrBytes {
                wire(&self.0)
            }
        }

        impl From<&str> for $name {
            /// Copies the string, so that the id does not keep the request buffer alive.
            fn from(name: &str) -> Self {
                Self(Arc::from(name))
            }
        }

        impl From<String> for $name {
            fn from(name: String) -> Self {
                Self(Arc::from(name))
            }
        }

        // Hash, Eq and Ord of `Arc<str>` are those of `str`, as `Borrow` demands.
        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({:?})"), &*self.0)
            }
        }
    };
}

name! {
    /// The `group.id` of a group.
    GroupId
}
name! {
    /// The id of a group member, valid for one membership.
    MemberId
}
name! {
    /// The `group.instance.id` of a static member, which outlives its member ids (KIP-345).
    InstanceId
}

impl MemberId {
    /// The length of the suffix that makes a member id unique, in bytes.
    pub(super) const SUFFIX: usize = 1 + uuid::fmt::Hyphenated::LENGTH;

    /// Generates a member id in Kafka's format: the instance id or client id, followed by a UUID.
    pub(super) fn fresh(client_id: &str, instance: Option<&str>, unique: uuid::Uuid) -> Self {
        let who = clip(instance.unwrap_or(client_id), MAX_STRING_BYTES - Self::SUFFIX);
        Self::from(format!("{who}-{unique}"))
    }
}

/// The generation of a classic group, which increases with each rebalance. Assignments are valid for one generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GenerationId(pub i32);

impl GenerationId {
    /// Returns the next generation, wrapping to 1 after `i32::MAX`.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.checked_add(1).unwrap_or(1))
    }
}

impl fmt::Display for GenerationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// The epoch of a KIP-848 group, which increases with each change. The target assignment has the epoch that it was
/// computed for, and each member has the epoch that it has reconciled to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupEpoch(pub i32);

impl GroupEpoch {
    /// The epoch that a joining member sends, and the epoch of a new group.
    pub const JOINING: Self = Self(0);
    /// The epoch that a member sends to leave permanently.
    pub const LEAVING: Self = Self(-1);
    /// The epoch that a static member sends to leave temporarily, and keeps until it returns.
    pub const STATIC_LEAVING: Self = Self(-2);

    /// Returns the next epoch, wrapping to 1 after `i32::MAX`.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.checked_add(1).unwrap_or(1))
    }
}

impl fmt::Display for GroupEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_new_member_id_has_the_client_prefix_and_fits_a_record() {
        let unique = Uuid::from_u128(7);
        let suffix = "-00000000-0000-0000-0000-000000000007";
        assert_eq!(
            MemberId::fresh("app", None, unique).as_str(),
            format!("app{suffix}")
        );
        assert_eq!(
            MemberId::fresh("app", Some("node-1"), unique).as_str(),
            format!("node-1{suffix}")
        );
        let long = "ö".repeat(MAX_STRING_BYTES);
        let id = MemberId::fresh(&long, None, unique);
        assert!(fits(id.as_str()) && id.as_str().ends_with(suffix));
    }

    #[test]
    fn generations_never_turn_negative() {
        assert_eq!(GenerationId(0).next(), GenerationId(1));
        assert_eq!(GenerationId(i32::MAX).next(), GenerationId(1));
        assert_eq!(GroupEpoch::JOINING.next(), GroupEpoch(1));
        assert_eq!(GroupEpoch(i32::MAX).next(), GroupEpoch(1));
    }
}
