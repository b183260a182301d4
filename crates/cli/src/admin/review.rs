//! Shows what the cluster has to say about a change before it is made.

use protocol::grpc::v1::review_change_request::Change;
use protocol::grpc::v1::{ReviewChangeRequest, ReviewChangeResponse};

use super::AuthenticatedAdminClient;
use super::bootstrap::call;
use crate::printable::eprint_line;

/// The cluster's review of a change. It is empty if the call fails, because the change itself then reports the reason.
pub(super) async fn of(client: &mut AuthenticatedAdminClient, change: Change) -> ReviewChangeResponse {
    let request = ReviewChangeRequest { change: Some(change) };
    call(client.review_change(request)).await.unwrap_or_default()
}

/// Prints the cluster's warnings for a change.
pub(super) async fn warn(client: &mut AuthenticatedAdminClient, change: Change) {
    print(of(client, change).await.warnings);
}

pub(super) fn print(warnings: impl IntoIterator<Item = impl std::fmt::Display>) {
    for warning in warnings {
        eprint_line!("ottla: warning: {warning}");
    }
}
