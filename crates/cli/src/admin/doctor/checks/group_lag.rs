//! Notes on groups that lag. The cause is usually in an application, so they never make the cluster unhealthy.

use std::cmp::Reverse;

use protocol::REDRIVE_GROUP_PREFIX;
use protocol::grpc::v1::{GroupLagSummary, LagCause};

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
    let next_step = "`ottla groups lag` explains each of them.";
    for (reason, opening) in [
        ("expired", "Records expired unread"),
        ("given_up", "Share groups have given up records"),
        ("awaiting_redrive", "Dead letters await a redrive"),
    ] {
        if let Some(groups) = unprocessed(&cluster.group_lags, reason) {
            note(
                CheckKind::UnprocessedRecords,
                "the cluster".to_owned(),
                format!("{opening}: {groups}."),
                next_step,
            );
        }
    }
    let named = cluster.group_lags.iter().filter_map(|group| {
        Some((
            group,
            group.diagnosis.as_ref().filter(|found| !found.title.is_empty())?,
        ))
    });
    let (paused, named): (Vec<_>, Vec<_>) = named.partition(|(_, found)| found.cause() == LagCause::Paused);
    // A forgotten pause stops an application for good, so each one is named.
    for (group, found) in paused {
        let (id, records) = (&group.group_id, units::count(group.records));
        let problem = format!("Group {id} has a lag of {records}. {}", found.explanation);
        note(
            CheckKind::PausedGroup,
            format!("group {id}"),
            problem,
            &found.next_step,
        );
    }
    let (mut unread, mut lagging): (Vec<_>, Vec<_>) = named
        .into_iter()
        .partition(|(_, found)| found.cause() == LagCause::NoMember);
    // Within one rank, the groups with the oldest records stay first.
    lagging.sort_by_key(|(_, found)| rank(found.cause()));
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

/// A fault that stops a whole group comes first, then one that stops a partition, and then one that slows the group down.
fn rank(cause: LagCause) -> u8 {
    match cause {
        LagCause::Rebalances => 0,
        LagCause::StuckPartition | LagCause::OpenTransaction => 1,
        LagCause::Quota | LagCause::HotPartition | LagCause::TooSlow => 2,
        LagCause::NoMember | LagCause::Paused | LagCause::CauseUnknown => 3,
    }
}

/// Lists the groups that have unprocessed records for this reason. Running groups come first, because others may be unused.
fn unprocessed(groups: &[GroupLagSummary], reason: &str) -> Option<String> {
    let all = groups
        .iter()
        .flat_map(|group| group.unprocessed.iter().map(move |records| (group, records)));
    let (redrives, mut found): (Vec<_>, Vec<_>) = all
        .filter(|(_, records)| records.reason == reason)
        .partition(|(group, _)| group.group_id.starts_with(REDRIVE_GROUP_PREFIX));
    // A share group's dead letters also appear in the group that stores the progress of their redrives.
    for redrive in redrives {
        if !found.iter().any(|(_, records)| records.topic == redrive.1.topic) {
            found.push(redrive);
        }
    }
    found.sort_by_key(|(group, records)| (group.members == 0, Reverse(records.records)));
    let names = found.iter().take(MAX_GROUPS).map(|(group, records)| {
        format!(
            "{} ({} in {})",
            group.group_id,
            units::count(records.records),
            records.topic
        )
    });
    let more = (found.len() > MAX_GROUPS).then(|| format!("{} more", found.len() - MAX_GROUPS));
    (!found.is_empty()).then(|| listed(names.chain(more)))
}
