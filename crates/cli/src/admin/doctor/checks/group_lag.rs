//! Notes on groups that lag. The cause is usually in an application, so they never make the cluster unhealthy.

use protocol::grpc::v1::LagCause;

use super::names::listed;
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};
use crate::admin::units;

/// The most groups that get a note of their own.
const MAX_GROUPS: usize = 5;
/// An empty group with younger records may only be restarting.
const MIN_SECONDS_WITHOUT_MEMBER: f64 = 60.0;

pub(super) fn check(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let mut note = |check, subject, problem, next_step: &str| {
        report.notes.push(Finding {
            level: FindingSeverity::Note,
            check,
            subject,
            problem,
            next_step: next_step.to_owned(),
        });
    };
    let named = cluster.group_lags.iter().filter_map(|group| {
        Some((
            group,
            group.diagnosis.as_ref().filter(|found| !found.title.is_empty())?,
        ))
    });
    let (mut unread, mut lagging): (Vec<_>, Vec<_>) =
        named.partition(|(_, found)| found.cause() == LagCause::NoMember);
    // Groups that make no progress come before those that are only slow.
    lagging.sort_by_key(|(_, found)| {
        matches!(
            found.cause(),
            LagCause::Quota | LagCause::HotPartition | LagCause::TooSlow
        )
    });
    for (group, found) in lagging.iter().take(MAX_GROUPS) {
        let (id, age) = (&group.group_id, units::duration(group.seconds));
        let (check, opening) = match found.cause() {
            LagCause::CauseUnknown => (CheckKind::IdleGroup, format!("Group {id} may be stuck")),
            _ => (
                CheckKind::GroupLag,
                format!("Group {id} is {age} behind. Likely cause: {}", found.title),
            ),
        };
        note(
            check,
            format!("group {id}"),
            format!("{opening}. {}", found.explanation),
            &found.next_step,
        );
    }
    let next_step = "`ottla groups lag` explains each of them.";
    if lagging.len() > MAX_GROUPS {
        let problem = format!("In all, {} groups with consumers lag.", lagging.len());
        note(CheckKind::GroupLag, "the cluster".to_owned(), problem, next_step);
    }
    // Every trial with a console consumer leaves such a group behind, so they share one note. The latest come first.
    unread.retain(|(group, _)| group.seconds >= MIN_SECONDS_WITHOUT_MEMBER);
    if !unread.is_empty() {
        let names = unread.iter().rev().take(MAX_GROUPS);
        let names =
            names.map(|(group, _)| format!("{} ({} behind)", group.group_id, units::duration(group.seconds)));
        let more = (unread.len() > MAX_GROUPS).then(|| format!("{} more", unread.len() - MAX_GROUPS));
        let problem = format!(
            "Groups with unread records and no member for them: {}.",
            listed(names.chain(more))
        );
        note(CheckKind::IdleGroup, "the cluster".to_owned(), problem, next_step);
    }
}
