//! Administration of ACLs, SCRAM credentials and client quotas.

pub(crate) mod access_policy;
pub(crate) mod acls;
pub(crate) mod credentials;
pub(crate) mod missing_permission;
pub(crate) mod quotas;
