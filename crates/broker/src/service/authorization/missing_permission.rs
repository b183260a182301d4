//! Records which permission a request lacked, so that the error response can name it.

use std::sync::Arc;

use parking_lot::Mutex;
use tonic::{Code, Request, Status};

/// Holds the latest denial of a request, such as `User:alice lacks the permission ALTER on TOPIC orders`. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct MissingPermission(Arc<Mutex<Option<String>>>);

impl MissingPermission {
    /// The request's extension, which is added if it is missing. The service fills it in.
    pub fn of<T>(request: &mut Request<T>) -> Self {
        request.extensions_mut().get_or_insert_default::<Self>().clone()
    }

    pub(in crate::service) fn notify(&self, denial: String) {
        *self.0.lock() = Some(denial);
    }

    /// Appends the denial to the message of an authorization error, unless it is there already.
    pub fn explain(&self, message: &str) -> String {
        match &*self.0.lock() {
            Some(denial) if !message.contains(denial) => format!("{message}: {denial}"),
            _ => message.to_owned(),
        }
    }

    /// Like [`Self::explain`], for a status. Only `PERMISSION_DENIED` is changed.
    pub fn explain_status(&self, status: Status) -> Status {
        if status.code() != Code::PermissionDenied {
            return status;
        }
        let (message, details) = (self.explain(status.message()), status.details().to_vec());
        Status::with_details_and_metadata(status.code(), message, details.into(), status.metadata().clone())
    }
}
