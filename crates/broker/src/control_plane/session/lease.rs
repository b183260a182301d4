//! The broker's side of the session timeout. After that long without contact the controller has fenced the broker, so
//! it resigns its leaderships.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep_until;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::shared_state::SessionState;

/// Resigns all partition leaderships whenever the last contact with a controller is older than `timeout`.
pub(super) async fn watch_lease(status: Arc<SessionState>, timeout: Duration, stop: CancellationToken) {
    let mut contact = status.contact.subscribe();
    loop {
        let last = *contact.borrow_and_update();
        let expired = async {
            match last {
                Some(last) => sleep_until(last + timeout).await,
                // Resigned, or never unfenced: nothing can expire before the next contact.
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = stop.cancelled() => return,
            changed = contact.changed() => if changed.is_err() { return },
            () = expired => {
                warn!(
                    timeout_ms = timeout.as_millis(),
                    "no contact with a controller within the session timeout: resigning every leadership of a \
                     partition on this broker"
                );
                status.resign();
            }
        }
    }
}
