//! Reports a cluster that turns its Kafka clients away.

use metadata::configs::{TURNED_AWAY_KEY, TurnedAway};
use protocol::grpc::v1::{HealthLevel, HealthProblem};

use super::problem;

/// A note for a former primary, and a warning for the states that should last only while `ottla mirror reverse` runs.
pub(super) fn of_setting(setting: TurnedAway) -> Option<HealthProblem> {
    let reset = format!("`ottla configs alter --cluster --delete {TURNED_AWAY_KEY}`");
    let interrupted = format!(
        "If the reversal was interrupted, repeat it or add --cancel. If the other cluster is lost, run {reset}."
    );
    let (level, effect, advice) = match setting {
        TurnedAway::Nobody => return None,
        TurnedAway::Everybody => (
            HealthLevel::Ok,
            "Brokers send Kafka clients to another cluster",
            format!(
                "This is expected after a mirror link was reversed with --move-clients, and a promotion or failover here ends it. To serve \
                 clients before that, run {reset}."
            ),
        ),
        TurnedAway::NewTransactions => (
            HealthLevel::Warning,
            "New transactions wait while a mirror link is being reversed",
            interrupted,
        ),
        TurnedAway::UntilPromoted => (
            HealthLevel::Warning,
            "Kafka clients wait while a mirror link is being reversed",
            interrupted,
        ),
    };
    let sentence = format!("{effect}, because {TURNED_AWAY_KEY} is {}.", setting.value());
    Some(problem(level, "mirror-link", sentence, advice))
}
