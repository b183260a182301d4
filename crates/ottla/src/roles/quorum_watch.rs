//! Logs every few seconds that a controller has no quorum, and why.

use std::time::Duration;

use broker::config::ControllerVoter;
use controller::{ActiveControllerView, ControllerHandle};
use protocol::grpc::v1::QuorumVoter;
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

/// The delay before the first warning, and between warnings. An election takes less time than this.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// Logs warnings while there is no active controller, until `stop` is cancelled or this controller ends. The warning
/// reports a missing majority, unless the controller supplies a more specific reason. `configured` lists the voters in
/// the configuration.
pub(super) fn watch(
    controller: &ControllerHandle,
    configured: Vec<ControllerVoter>,
    stop: CancellationToken,
) -> impl Future<Output = ()> + use<> {
    should_log(
        (controller.active(), controller.waits(), controller.voters()),
        configured,
        stop,
    )
}

async fn should_log(
    (mut active, waits, voters): (
        watch::Receiver<ActiveControllerView>,
        watch::Receiver<Option<String>>,
        watch::Receiver<Vec<QuorumVoter>>,
    ),
    configured: Vec<ControllerVoter>,
    stop: CancellationToken,
) {
    // The voters come from the log. A controller without a log has only the configuration.
    let names = || {
        let voters = voters.borrow();
        let logged = voters
            .iter()
            .map(|voter| format!("{}@{}", voter.node_id, voter.address));
        let configured = configured
            .iter()
            .filter(|_| voters.is_empty())
            .map(|voter| format!("{}@{}", voter.id, voter.address));
        logged.chain(configured).collect::<Vec<_>>().join(",")
    };
    // `None` while there is an active controller.
    let mut next_log_at = None;
    let mut has_warned = false;
    loop {
        if active.borrow_and_update().active.is_none() {
            next_log_at.get_or_insert_with(|| Instant::now() + WARNING_INTERVAL);
        } else {
            next_log_at = None;
            if has_warned {
                has_warned = false;
                tracing::info!("the controller quorum is available");
            }
        }
        tokio::select! {
            () = stop.cancelled() => return,
            changed = active.changed() => if changed.is_err() { return },
            () = sleep_until(next_log_at.unwrap_or_else(Instant::now)), if next_log_at.is_some() => {
                has_warned = true;
                next_log_at = None;
                let why = waits.borrow().clone();
                tracing::warn!(
                    voters = names(),
                    "no quorum of controllers: {}",
                    why.as_deref().unwrap_or("waiting for a majority of the voters")
                );
            }
        }
    }
}
