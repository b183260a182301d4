//! Tests of the nodes' disks and other resources.

use super::*;

#[test]
fn low_resources_are_reported_at_their_thresholds() {
    let disk = |hours: u64| DiskDiagnosis {
        path: "/data".to_owned(),
        usable_bytes: hours * 3600,
        growth_bytes_per_second: Some(1.0),
        slow_sync_ms: None,
        is_broker_slow: false,
        long_sync_share: None,
        read_share: None,
        journal_long_sync_share: None,
        journal_volume_unused: false,
        stalled_moves: Vec::new(),
        largest_topic: Some("logs".to_owned()),
    };
    let found = problems(|cluster| {
        diagnosis(cluster, 1).disks = vec![disk(5), disk(24)];
        diagnosis(cluster, 2).node_certificate_seconds_left = Some(-7200);
        diagnosis(cluster, 3).node_certificate_seconds_left = Some(14 * 86_400);
        seen(cluster, &BROKERS, 101, |peer| {
            peer.certificate_seconds_left = Some(13 * 86_400);
            peer.process.as_mut().unwrap().open_files = Some(820);
        });
    });
    assert_eq!(
        found,
        [
            "The certificate of broker 2 expired 2 h ago.",
            "The certificate of controller 101 expires in 13 days.",
            "The disk under /data of broker 1 is full in 5 h; largest topic: logs.",
            "Controller 101 has 820 of 1,024 files open.",
        ]
    );
}

#[test]
fn an_internal_topic_is_not_offered_for_shrinking() {
    let found = problems(|cluster| {
        diagnosis(cluster, 1).disks = vec![DiskDiagnosis {
            path: "/data".to_owned(),
            usable_bytes: 5 * 3600,
            growth_bytes_per_second: Some(1.0),
            slow_sync_ms: None,
            is_broker_slow: false,
            long_sync_share: None,
            read_share: None,
            journal_long_sync_share: None,
            journal_volume_unused: false,
            stalled_moves: Vec::new(),
            largest_topic: Some(protocol::CONSUMER_OFFSETS.to_owned()),
        }];
    });
    assert_eq!(found, ["The disk under /data of broker 1 is full in 5 h."]);
}

#[test]
fn a_slow_disk_is_named() {
    let found = problems(|cluster| {
        diagnosis(cluster, 3).disks = vec![DiskDiagnosis {
            path: "/data".to_owned(),
            slow_sync_ms: Some(2000),
            ..DiskDiagnosis::default()
        }];
    });
    assert_eq!(
        found,
        [
            "The disk under /data of broker 3 takes 2,000 ms for a sync, many times longer than the other brokers' disks."
        ]
    );
}

#[test]
fn a_move_between_disks_that_does_not_gain_is_named_with_its_obstacle() {
    let found = problems(|cluster| {
        let stalled = |(partition, limit_bytes_per_second)| protocol::grpc::v1::StalledMove {
            topic: "logs".to_owned(),
            partition,
            limit_bytes_per_second,
        };
        diagnosis(cluster, 3).disks = vec![DiskDiagnosis {
            path: "/data".to_owned(),
            stalled_moves: [(0, Some(1000)), (1, None)].map(stalled).into(),
            ..DiskDiagnosis::default()
        }];
    });
    assert_eq!(
        found,
        [
            "The move of logs-0 to /data of broker 3 is not gaining, because replica.alter.log.dirs.io.max.bytes.per.second=1000 holds it back.",
            "The move of logs-1 to /data of broker 3 is not gaining, because its disks do not carry more than is written.",
        ]
    );
}

#[test]
fn a_volume_at_its_limit_is_a_note() {
    let report = report(|cluster| {
        for (id, of_logs, of_journal) in [(1, 0.4, None), (2, 0.1, Some(0.7)), (3, 0.86, None)] {
            diagnosis(cluster, id).disks = vec![DiskDiagnosis {
                path: "/data".to_owned(),
                long_sync_share: Some(of_logs),
                journal_long_sync_share: of_journal,
                ..DiskDiagnosis::default()
            }];
        }
    });
    assert_eq!(report.verdict(), HealthVerdict::Healthy);
    let notes: Vec<_> = report.notes.iter().map(|note| &*note.problem).collect();
    assert_eq!(
        notes,
        [
            "The journal's volume for /data of broker 2 is at its limit: writes have recently queued for it 70 % of the time.",
            "The volume under /data of broker 3 is at its limit: writes have recently queued for it 86 % of the time.",
        ]
    );
}

#[test]
fn the_note_on_a_volume_at_its_limit_names_heavy_reads() {
    let note = |read_share| {
        let mut report = report(|cluster| {
            diagnosis(cluster, 1).disks = vec![DiskDiagnosis {
                path: "/data".to_owned(),
                long_sync_share: Some(0.9),
                read_share: Some(read_share),
                ..DiskDiagnosis::default()
            }];
        });
        report.notes.remove(0)
    };
    let (reading, writing) = (note(0.7), note(0.1));
    assert!(
        reading
            .problem
            .ends_with("90 % of the time. Reads of old records are 70 % of its traffic.")
    );
    assert!(!reading.next_step.contains("compression.type"));
    assert!(writing.problem.ends_with("90 % of the time.") && writing.next_step.contains("compression.type"));
}

#[test]
fn a_copy_that_slows_the_writers_is_named() {
    let report = report(|cluster| {
        diagnosis(cluster, 1)
            .follower_waits
            .push(protocol::grpc::v1::FollowerWait {
                broker_id: 3,
                recent_share: 0.9,
                is_copying: true,
            });
    });
    let problems: Vec<_> = report.notes.iter().map(|note| note.problem.as_str()).collect();
    assert_eq!(
        problems,
        [
            "Writers on broker 1 are slowed for broker 3, which is catching up. The copy would not gain at their full rate."
        ]
    );
}

#[test]
fn a_follower_that_holds_producers_back_is_named() {
    let notes = |waits: &[(i32, i32, f64)]| {
        let report = report(|cluster| {
            for &(leader, broker_id, recent_share) in waits {
                let wait = protocol::grpc::v1::FollowerWait {
                    broker_id,
                    recent_share,
                    is_copying: false,
                };
                diagnosis(cluster, leader).follower_waits.push(wait);
            }
        });
        let notes = report.notes.into_iter();
        notes
            .map(|note| (note.problem, note.next_step))
            .collect::<Vec<_>>()
    };
    let [(problem, next_step)] = &notes(&[(1, 2, 0.1), (1, 3, 0.6), (2, 3, 0.9)])[..] else {
        panic!("one follower is slow");
    };
    assert_eq!(
        problem,
        "Broker 3 replicates slowly: commits on brokers 1 and 2 have recently waited long for it, up to 90 % of the time."
    );
    assert_eq!(next_step, "Check the network, the disks and the CPU of broker 3.");
    assert!(
        notes(&[(1, 3, 0.9)])[0]
            .1
            .starts_with("Check the network from broker 1 to broker 3")
    );
    assert!(
        notes(&[(1, 2, 0.9), (1, 3, 0.9)])[0]
            .1
            .starts_with("Broker 1 waits for other followers too")
    );
}
