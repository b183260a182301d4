//! Records which permission a request lacked, so that the error response can name it.

use std::sync::{Arc, OnceLock};

use security::acl::{AclResource, Operation};

/// Holds the first permission that was denied during a request. The service fills it in if the request carries it as an
/// extension.
#[derive(Clone, Debug, Default)]
pub struct MissingPermission(Arc<OnceLock<String>>);

impl MissingPermission {
    pub(in crate::service) fn notify(&self, operation: Operation, resource: AclResource<'_>) {
        let AclResource { resource_type, name } = resource;
        // Only the first denial is the cause of the failure.
        let _ = self.0.set(format!("{operation} on {resource_type} {name}"));
    }

    /// The denied permission as text, such as `ALTER on TOPIC orders`.
    pub fn description(&self) -> Option<&str> {
        self.0.get().map(String::as_str)
    }
}
