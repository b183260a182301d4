//! The health check for nodes' files that do not give the stored settings.

use metadata::ClusterImage;
use metadata::configs::stored::{FileDisagreement, file_disagreements};
use protocol::grpc::v1::{HealthLevel, HealthProblem};

use super::{named, problem};

pub(super) fn problems(image: &ClusterImage) -> impl Iterator<Item = HealthProblem> {
    file_disagreements(image)
        .into_iter()
        .map(|found| of_setting(&found))
}

fn of_setting(found: &FileDisagreement) -> HealthProblem {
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
    let change = if found.is_unanimous {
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
