//! The broker's side of the session timeout. After that long without contact a controller may have fenced the broker, so
//! it leads only the partitions whose in-sync replicas confirm it.

use std::sync::Arc;

use tokio::time::sleep_until;
use tokio_util::sync::CancellationToken;

use super::SessionTimings;
use super::shared_state::SessionState;

/// Lets the replicas ask their followers for confirmation whenever the contact with a controller is overdue.
pub(super) async fn watch_lease(state: Arc<SessionState>, timings: SessionTimings, stop: CancellationToken) {
    let mut contact = state.contact.subscribe();
    let on_expired = |is_serving| state.on_lease_expired(is_serving);
    loop {
        let last = *contact.borrow_and_update();
        let without_contact = async {
            // A broker that has resigned, or was never unfenced, leads nothing before the next contact.
            if let Some(last) = last {
                state.consumer.on_controller_contact();
                sleep_until(last + timings.overdue()).await;
                state
                    .consumer
                    .lead_without_controller(last + timings.timeout, &on_expired)
                    .await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            changed = contact.changed() => if changed.is_err() { return },
            () = without_contact => {}
        }
    }
}
