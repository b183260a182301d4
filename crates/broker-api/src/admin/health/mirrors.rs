//! The health of mirror links.

use metadata::ClusterImage;
use protocol::grpc::v1::{HealthLevel, HealthProblem, MirrorLinkDescription};

use super::problem;

/// A warning for a link that has a problem, or a note for one that is paused.
pub(super) fn of_link(link: &MirrorLinkDescription) -> Option<HealthProblem> {
    let name = &link.name;
    let (level, sentence, advice) = match link.problems.first() {
        Some(first) => (
            HealthLevel::Warning,
            format!("Mirror link {name} has a problem: {}.", cause_first(first)),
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

/// Shortens a link's problem of the form `a-0, a-1: cause` to its cause and its first partition.
fn cause_first(line: &str) -> String {
    let parts = line
        .split_once(": ")
        .and_then(|(subjects, cause)| Some((subjects.split_once(", ")?.0, cause)));
    match parts {
        Some((first, cause)) if !first.contains(' ') => format!("{cause} (for {first} and others)"),
        _ => line.to_owned(),
    }
}

/// A warning while a reversal, which may have been interrupted, keeps topics read-only.
pub(super) fn read_only_topics(image: &ClusterImage) -> Option<HealthProblem> {
    let topics = &image.mirrors.read_only_topics;
    let first = &image.topics.get(topics.get_min()?)?.name;
    let others = match topics.len() - 1 {
        0 => " is".to_owned(),
        more => format!(" and {more} more are"),
    };
    Some(problem(
        HealthLevel::Warning,
        "mirror-link",
        format!("Topic {first}{others} read-only because a mirror link is being reversed."),
        "If the reversal was interrupted, repeat it. If the other cluster is lost, run `ottla mirror make-writable`.".to_owned(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_comes_before_a_list_of_partitions() {
        let many = "a-0, a-1 and 30 more: cannot connect: refused";
        assert_eq!(cause_first(many), "cannot connect: refused (for a-0 and others)");
        for line in ["a-0: cannot connect", "the source is slow, or down: timed out"] {
            assert_eq!(cause_first(line), line);
        }
    }
}
