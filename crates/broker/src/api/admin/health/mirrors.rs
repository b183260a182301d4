//! The health of mirror links.

use protocol::grpc::v1::{HealthLevel, HealthProblem, MirrorLinkDescription};

use super::problem;

/// A warning for a link that has a problem, or a note for one that is paused.
pub(super) fn of_link(link: &MirrorLinkDescription) -> Option<HealthProblem> {
    let name = &link.name;
    let (level, sentence, advice) = match link.problems.first() {
        Some(first) => (
            HealthLevel::Warning,
            format!("Mirror link {name} has a problem: {first}."),
            format!("Run `ottla mirror status {name}` for all of its problems."),
        ),
        None if link.state == "paused" => (
            HealthLevel::Ok,
            format!("Mirror link {name} is paused, and its source's retention may overtake it."),
            format!("Run `ottla mirror resume {name}`."),
        ),
        None => return None,
    };
    Some(problem(level, "mirror-link", sentence, advice))
}
