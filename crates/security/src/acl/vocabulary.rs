//! The enums of an ACL, with their codes in the Kafka protocol and the metadata log.

use std::fmt;

macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $variant:ident = $code:literal $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $($(#[$about])* $variant = $code,)*
        }

        impl $name {
            /// All values, ordered by their code.
            pub const ALL_WORDS: &'static [Self] = &[$(Self::$variant),*];

            /// The value's code in the Kafka protocol.
            pub const fn code(self) -> i8 {
                self as i8
            }

            /// The value with this code. Returns `None` for Kafka's `ANY` and `UNKNOWN`.
            pub fn from_code(code: i8) -> Option<Self> {
                Self::ALL_WORDS.iter().copied().find(|word| word.code() == code)
            }

            /// The value's name in Kafka's tools.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }

            /// Parses a name, ignoring case and separators such as `-` and `_`.
            pub fn from_text(text: &str) -> Option<Self> {
                let letters = |text: &str| {
                    let letters = text.chars().filter(char::is_ascii_alphanumeric);
                    letters.map(|letter| letter.to_ascii_lowercase()).collect::<String>()
                };
                let wanted = letters(text);
                Self::ALL_WORDS.iter().copied().find(|word| letters(word.as_str()) == wanted)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}

words! {
    /// The type of resource that an ACL applies to.
    ResourceType {
        /// Topics, by name.
        Topic = 2 "TOPIC",
        /// Consumer groups, by their id.
        Group = 3 "GROUP",
        /// The cluster as a whole.
        Cluster = 4 "CLUSTER",
        /// Transactional ids.
        TransactionalId = 5 "TRANSACTIONAL_ID",
        /// Delegation tokens.
        DelegationToken = 6 "DELEGATION_TOKEN",
        /// Users for whom delegation tokens are created.
        User = 7 "USER",
    }
}

words! {
    /// How an ACL's resource name is matched.
    PatternType {
        /// Matches the resource with exactly this name, or every resource if the name is `*`.
        Literal = 3 "LITERAL",
        /// Matches every resource whose name starts with the prefix. A star has no special meaning here.
        Prefixed = 4 "PREFIXED",
    }
}

words! {
    /// An operation on a resource.
    Operation {
        /// Every operation.
        All = 2 "ALL",
        /// Reading records, or taking part in a group.
        Read = 3 "READ",
        /// Writing records.
        Write = 4 "WRITE",
        /// Creating the resource.
        Create = 5 "CREATE",
        /// Deleting the resource, or its records.
        Delete = 6 "DELETE",
        /// Changing the resource.
        Alter = 7 "ALTER",
        /// Describing the resource.
        Describe = 8 "DESCRIBE",
        /// Operations that only cluster nodes perform.
        ClusterAction = 9 "CLUSTER_ACTION",
        /// Reading the resource's configuration.
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        /// Changing the resource's configuration.
        AlterConfigs = 11 "ALTER_CONFIGS",
        /// Producing idempotently. Write permission on the topic is still required.
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        /// Creating delegation tokens.
        CreateTokens = 13 "CREATE_TOKENS",
        /// Describing delegation tokens.
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        /// Taking part in two-phase commit.
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

words! {
    /// Whether an ACL allows or denies.
    Permission {
        /// Denies the operation, even if another ACL allows it.
        Deny = 2 "DENY",
        /// Allows the operation, unless another ACL denies it.
        Allow = 3 "ALLOW",
    }
}

impl Operation {
    /// Whether allowing this operation also allows `other`, as READ allows DESCRIBE. A DENY implies nothing: it applies
    /// only to its own operation.
    pub const fn implies(self, other: Self) -> bool {
        matches!(
            (self, other),
            (
                Self::Read | Self::Write | Self::Delete | Self::Alter,
                Self::Describe
            ) | (Self::AlterConfigs, Self::DescribeConfigs)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_parsed_in_every_common_spelling() {
        for text in ["TRANSACTIONAL_ID", "transactional-id", "TransactionalId"] {
            assert_eq!(ResourceType::from_text(text), Some(ResourceType::TransactionalId));
        }
        assert_eq!(Operation::from_text("any"), None);
        for &operation in Operation::ALL_WORDS {
            assert_eq!(Operation::from_code(operation.code()), Some(operation));
            assert_eq!(Operation::from_text(operation.as_str()), Some(operation));
        }
        assert_eq!(Operation::from_code(1), None, "any");
    }
}
