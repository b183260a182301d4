//! Tests of consumer groups and share groups.

use super::*;

#[test]
fn stalled_share_groups_are_reported_once_per_reason() {
    use protocol::grpc::v1::{ShareDelivery, StalledShareWindow};

    let window = |partition, error: &str| StalledShareWindow {
        group_id: "jobs".to_owned(),
        topic: "orders".to_owned(),
        partition,
        delivery: Some(ShareDelivery {
            full: error.is_empty(),
            oldest_offset: 7,
            oldest_delivery_count: 3,
            oldest_member_id: "m".to_owned(),
            dead_letter_error: error.to_owned(),
            ..ShareDelivery::default()
        }),
    };
    let report = report(|cluster| {
        diagnosis(cluster, 1).stalled_share_windows = vec![window(2, "no leader"), window(1, "")];
        diagnosis(cluster, 2).stalled_share_windows = vec![window(0, "no leader")];
    });
    let found = report.findings.iter().chain(&report.notes);
    let found: Vec<_> = found
        .filter(|finding| finding.subject == "share group jobs")
        .map(|finding| &*finding.problem)
        .collect();
    let expected = [
        "Share group jobs cannot write records of orders-0 to its dead-letter topic: no leader. In all, 2 partitions are affected.",
        "Offset 7 of orders-1 holds up share group jobs. It is locked by member m, and its delivery count is 3.",
    ];
    assert_eq!(found, expected);
}

#[test]
fn a_stuck_group_is_mentioned_without_failing() {
    let group = |(name, cause): (&str, LagCause)| GroupLagSummary {
        group_id: name.to_owned(),
        seconds: 30.0,
        diagnosis: Some(LagDiagnosis {
            cause: cause.into(),
            title: if cause == LagCause::CauseUnknown {
                String::new()
            } else {
                "a cause".to_owned()
            },
            ..Default::default()
        }),
        ..Default::default()
    };
    let groups = [
        ("billing", LagCause::StuckPartition),
        ("restarting", LagCause::NoMember),
        ("new", LagCause::CauseUnknown),
    ];
    let report = report(|cluster| cluster.group_lags = groups.map(group).into());
    assert_eq!(
        (report.verdict(), report.notes.len()),
        (HealthVerdict::Healthy, 1)
    );
    let text = report.to_string();
    assert!(
        text.starts_with("note [group-lag] Group billing is 30 s behind."),
        "{text}"
    );
    assert!(text.ends_with("consumers are behind."), "{text}");
}

#[test]
fn lost_records_and_a_crash_loop_come_before_other_lag() {
    let group = |name: &str, cause: LagCause| GroupLagSummary {
        group_id: name.to_owned(),
        diagnosis: Some(LagDiagnosis {
            cause: cause.into(),
            title: "a cause".to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let mut groups = vec![group("billing", LagCause::StuckPartition); 6];
    groups.push(group("mailer", LagCause::Rebalances));
    groups[5]
        .unprocessed
        .push(protocol::grpc::v1::UnprocessedRecords {
            reason: "expired".to_owned(),
            topic: "orders".to_owned(),
            records: 500,
            ..Default::default()
        });
    let notes = report(|cluster| cluster.group_lags = groups).notes;
    assert_eq!(
        notes[0].problem,
        "Records expired unread: billing (500 in orders)."
    );
    assert_eq!(notes[1].subject, "group mailer");
}

#[test]
fn group_acls_without_an_effect_are_only_noted() {
    let found = report(|cluster| diagnosis(cluster, 2).ignored_group_acls = 3);
    assert_eq!(found.verdict(), HealthVerdict::Healthy);
    assert!(
        found
            .notes
            .iter()
            .any(|note| note.problem.contains("has 3. A new DENY"))
    );
}
