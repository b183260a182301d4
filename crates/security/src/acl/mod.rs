//! Access control lists and their evaluation.

mod authorizer;
mod binding;
mod filter;
mod set;
mod vocabulary;

pub use authorizer::{AclResource, AclSubject, AuthorizationDecision, Authorizer, NoAclPolicy};
pub use binding::{AclBinding, InvalidBinding};
pub use filter::{AclFilter, PatternFilter};
pub use set::{AclEntry, AclSet};
pub use vocabulary::{Operation, PatternType, Permission, ResourceType};

/// The name of the only resource of type [`ResourceType::Cluster`].
pub const CLUSTER: &str = "kafka-cluster";
/// The wildcard resource name. In a literal pattern it matches every resource of the type.
pub const ANY_NAME: &str = "*";
/// The wildcard host, which matches every address.
pub const ANY_HOST: &str = "*";
