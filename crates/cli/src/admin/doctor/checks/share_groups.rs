//! Reports share groups whose delivery has stalled in a partition.

use protocol::grpc::v1::StalledShareWindow;

use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};

pub(super) fn check(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let diagnoses = cluster.diagnoses.values().flatten();
    let mut windows: Vec<_> = diagnoses.flat_map(|found| &found.stalled_share_windows).collect();
    windows.sort_by_key(|window| (&window.group_id, &window.topic, window.partition));
    for of_group in windows.chunk_by(|a, b| a.group_id == b.group_id) {
        let (failing, full): (Vec<_>, Vec<_>) = of_group.iter().copied().partition(|window| {
            let delivery = window.delivery.as_ref();
            delivery.is_some_and(|delivery| !delivery.dead_letter_error.is_empty())
        });
        for finding in [finding(&failing), finding(&full)].into_iter().flatten() {
            if finding.level == FindingSeverity::Note {
                report.notes.push(finding);
            } else {
                report.add(finding);
            }
        }
    }
}

/// Describes the first of one group's windows that have stalled for the same kind of reason.
fn finding(windows: &[&StalledShareWindow]) -> Option<Finding> {
    let (first, others) = windows.split_first()?;
    let (group, delivery) = (&first.group_id, first.delivery.as_ref()?);
    let (offset, partition) = (
        delivery.oldest_offset,
        format!("{}-{}", first.topic, first.partition),
    );
    let (level, mut problem, next_step) = if delivery.dead_letter_error.is_empty() {
        let holder = match delivery.oldest_member_id.as_str() {
            "" => delivery.oldest_state.clone(),
            member => format!("locked by member {member}"),
        };
        let deliveries = delivery.oldest_delivery_count;
        (
            // A busy group fills its window now and then.
            FindingSeverity::Note,
            format!(
                "Offset {offset} of {partition} holds up share group {group}. It is {holder}, and its delivery count is {deliveries}."
            ),
            "If `ottla groups in-flight GROUP` keeps showing this offset, check the consumers. Otherwise raise the group's \
             share.partition.max.record.locks.",
        )
    } else {
        (
            if delivery.full {
                FindingSeverity::Critical
            } else {
                FindingSeverity::Warning
            },
            format!(
                "Share group {group} cannot write records of {partition} to its dead-letter topic: {}.",
                delivery.dead_letter_error.trim_end_matches('.')
            ),
            "Create or repair the topic that the group's errors.deadletterqueue.topic.name names. The records are kept, \
             and the broker retries.",
        )
    };
    if !others.is_empty() {
        problem = format!("{problem} In all, {} partitions are affected.", windows.len());
    }
    Some(Finding {
        level,
        check: CheckKind::ShareGroup,
        subject: format!("share group {group}"),
        problem,
        next_step: next_step.to_owned(),
    })
}
