//! A controller without a quorum says so, every few seconds, and what it waits for.

use std::time::Duration;

use broker::config::ControllerVoter;
use controller::{ActiveView, ControllerHandle};
use protocol::grpc::v1::QuorumVoter;
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

/// From the loss of the active controller to the first line, and from line to line: an election takes
/// less.
const COMPLAIN_EVERY: Duration = Duration::from_secs(5);

/// Watches who is active until `stop`, or until the controller has ended. The controller may say why it takes no part,
/// where it knows more than that there is no majority. `configured` are the voters of the configuration.
pub(super) fn watch(
    controller: &ControllerHandle,
    configured: Vec<ControllerVoter>,
    stop: CancellationToken,
) -> impl Future<Output = ()> + use<> {
    complain(
        (controller.active(), controller.waits(), controller.voters()),
        configured,
        stop,
    )
}

async fn complain(
    (mut active, waits, voters): (
        watch::Receiver<ActiveView>,
        watch::Receiver<Option<String>>,
        watch::Receiver<Vec<QuorumVoter>>,
    ),
    configured: Vec<ControllerVoter>,
    stop: CancellationToken,
) {
    // As the log says; a blank controller has only the configuration.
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
    // `None` while somebody is active.
    let mut complain_at = None;
    let mut complained = false;
    loop {
        if active.borrow_and_update().active.is_none() {
            complain_at.get_or_insert_with(|| Instant::now() + COMPLAIN_EVERY);
        } else {
            complain_at = None;
            if complained {
                complained = false;
                tracing::info!("the controller quorum is available");
            }
        }
        tokio::select! {
            () = stop.cancelled() => return,
            changed = active.changed() => if changed.is_err() { return },
            () = sleep_until(complain_at.unwrap_or_else(Instant::now)), if complain_at.is_some() => {
                complained = true;
                complain_at = None;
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
