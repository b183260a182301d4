//! The health check for nodes' files that do not give the stored settings.

use metadata::ClusterImage;
use metadata::configs::node_keys::{AUTHORIZER_CLASS_NAME, SUPER_USERS};
use metadata::configs::stored::{FileDisagreement, STORED_AUTHORIZER_KEY, file_disagreements};
use protocol::grpc::v1::{HealthLevel, HealthProblem};

use super::{named, problem};

pub(super) fn problems(image: &ClusterImage) -> impl Iterator<Item = HealthProblem> {
    file_disagreements(image)
        .into_iter()
        .map(|found| of_setting(&found))
}

fn of_authorizer(found: &FileDisagreement) -> HealthProblem {
    let (key, noun) = (found.key, found.read_by.noun());
    let nodes = named(
        noun,
        found.differing.values().flatten().copied().collect::<Vec<_>>(),
    );
    let (sentence, advice) = if !found.stored.is_empty() {
        (
            format!("The cluster enforces ACLs, but {key} is missing on {nodes}."),
            format!("Add the key, and start the {noun} again."),
        )
    } else if found.is_unanimous {
        (
            format!("After `ottla acls disable`, a {noun} without {key} would be admitted."),
            format!(
                "Remove the key from every node's file in a rolling restart. To keep ACLs, run `ottla configs alter --cluster \
                 --delete {STORED_AUTHORIZER_KEY}`."
            ),
        )
    } else {
        (
            format!(
                "Only the files of {nodes} are known to have {key}. Through a {noun} without it, every client can do everything."
            ),
            format!("Give every {noun} the key, or none."),
        )
    };
    problem(HealthLevel::Warning, "stored-setting", sentence, advice)
}

fn of_setting(found: &FileDisagreement) -> HealthProblem {
    if found.key == AUTHORIZER_CLASS_NAME.name {
        return of_authorizer(found);
    }
    let (key, noun) = (found.key, found.read_by.noun());
    let describe = |lines: &[String]| match lines {
        [] => format!("the default of {key}"),
        lines => lines.join(" and "),
    };
    let files = found.differing.iter().map(|(lines, nodes)| {
        let (files, give) = if nodes.len() == 1 {
            ("file", "gives")
        } else {
            ("files", "give")
        };
        format!("the {files} of {} {give} {}", named(noun, nodes), describe(lines))
    });
    let sentence = format!(
        "The cluster applies {}, but {}.",
        describe(&found.stored),
        files.collect::<Vec<_>>().join(", and ")
    );
    // Nodes may list different super users on purpose, and then their files never agree.
    let change = if found.is_unanimous || key == SUPER_USERS.name {
        format!(
            "To apply the files' value, run `ottla configs alter --cluster --delete {}`.",
            found.stored_key
        )
    } else {
        format!(
            "To change the value, give the same one in every {noun}'s file. It applies once the last of them has restarted."
        )
    };
    let advice =
        format!("To keep the cluster's value, correct those files and restart their nodes. {change}");
    problem(HealthLevel::Warning, "stored-setting", sentence, advice)
}
