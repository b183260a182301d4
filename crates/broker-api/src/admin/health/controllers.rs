//! The voters of the controller quorum that are silent or lag.

use std::time::Duration;

use protocol::grpc::v1::{ControllerNode, DescribeQuorumReply, HealthLevel, HealthProblem};
use tokio::time::{Instant, sleep};

use super::{TIMEOUT, problem};
use crate::admin::describe;
use broker::service::CallerScopedBrokerService;

/// How long a voter may take to copy what the active controller has. A healthy one is often a few entries behind.
const CATCH_UP_TIME: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(50);

/// The quorum, if a controller responds, and the problems of its voters.
pub(super) async fn observe(
    service: &CallerScopedBrokerService,
) -> (Option<DescribeQuorumReply>, Vec<HealthProblem>) {
    let started = Instant::now();
    let Ok(quorum) = service.describe_quorum(started + TIMEOUT).await else {
        return (None, Vec::new());
    };
    let mut voters = describe::controllers(&quorum);
    let Some(log_end) = voters
        .iter()
        .find(|voter| voter.active)
        .map(|active| active.log_end_offset)
    else {
        return (Some(quorum), Vec::new());
    };
    let lags = |voter: &ControllerNode| !voter.unreachable && voter.log_end_offset < log_end;
    let give_up = Instant::now() + CATCH_UP_TIME;
    while voters.iter().any(lags) && Instant::now() < give_up {
        sleep(PAUSE).await;
        match service.describe_quorum(give_up + PAUSE * 4).await {
            Ok(later) => voters = describe::controllers(&later),
            Err(_) => voters.retain(|voter| voter.unreachable),
        }
    }
    let problems = voters.iter().filter_map(|voter| {
        let ControllerNode { node_id, address, .. } = voter;
        if voter.unreachable {
            return Some(problem(
                HealthLevel::Warning,
                "silent-controller",
                format!("Controller {node_id} does not follow the active controller, so it does not count towards the majority."),
                format!("Start or reconnect it. If it runs with a new disk, run `ottla quorum replace {node_id} {address}`."),
            ));
        }
        lags(voter).then(|| {
            problem(
                HealthLevel::Warning,
                "lagging-controller",
                format!("Controller {node_id} lags behind the active controller."),
                "Restart no other controller until it has caught up. If the lag stays, check its disk and its log.",
            )
        })
    });
    (Some(quorum), problems.collect())
}
