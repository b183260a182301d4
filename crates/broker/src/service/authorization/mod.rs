//! Administration of ACLs, SCRAM credentials, delegation tokens and client quotas.

mod access_policy;
pub(crate) mod acls;
pub(crate) mod connectors;
pub(crate) mod credentials;
pub(crate) mod delegation_tokens;
pub(crate) mod missing_permission;
mod own_permissions;
pub(crate) mod quotas;
