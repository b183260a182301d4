//! Tests that drive a session tracker event by event.

use metadata::{BrokerRegistration, records};
use protocol::LeaderEpoch;
use protocol::grpc::v1::{BrokerChangeRecord, MetadataRecord, metadata_record::Record};

use super::*;

const B: BrokerId = BrokerId(1);
const TIMEOUT: u64 = 3000;

fn incarnation() -> IncarnationId {
    IncarnationId::from_slice(&[1; 16]).expect("16 bytes")
}

fn registration() -> BrokerRegistration {
    BrokerRegistration {
        id: B,
        epoch: BrokerEpoch(5),
        incarnation: incarnation(),
        endpoints: vec![],
        internal_address: "host:1".to_owned(),
        rack: None,
        log_dirs: vec![],
        fenced: true,
        in_controlled_shutdown: false,
        version: String::new(),
    }
}

fn fencing(broker_id: i32, fenced: bool) -> MetadataRecord {
    records::record(Record::BrokerChange(BrokerChangeRecord {
        broker_id,
        broker_epoch: 5,
        fenced: Some(fenced),
        in_controlled_shutdown: None,
        log_dirs: None,
    }))
}

fn image(fenced: bool) -> ClusterImage {
    ClusterImage::default()
        .speculate(&[
            records::register_broker_record(&registration()),
            fencing(1, fenced),
        ])
        .expect("fits")
}

fn connect(tracker: &mut SessionTracker, now: MonotonicTime) -> SessionId {
    let address = "host:1".to_owned();
    tracker.connected(B, BrokerEpoch(5), incarnation(), address, Offset(10), now)
}

fn probe(session: SessionId) -> SessionAction {
    SessionAction::Probe {
        broker: B,
        address: "host:1".to_owned(),
        incarnation: incarnation(),
        session,
    }
}

/// Asserts that the only action is a probe, and returns its session.
fn only_probe(actions: Vec<SessionAction>) -> SessionId {
    match actions.as_slice() {
        [SessionAction::Probe { session, .. }] => {
            let session = *session;
            assert_eq!(actions, [probe(session)]);
            session
        }
        _ => panic!("not one probe: {actions:?}"),
    }
}

#[test]
fn a_new_controller_probes_and_fences_a_dead_broker() {
    for dead in [ProbeResult::Refused, ProbeResult::OtherIncarnation] {
        let mut tracker = SessionTracker::new(TIMEOUT, &image(false), MonotonicTime(100));
        assert_eq!(tracker.next_deadline(), Some(MonotonicTime(100 + GRACE_MS)));
        assert_eq!(tracker.tick(MonotonicTime(99 + GRACE_MS)), []);
        let id = only_probe(tracker.tick(MonotonicTime(100 + GRACE_MS)));
        assert_eq!(
            tracker.next_deadline(),
            Some(MonotonicTime(3100)),
            "one probe at a time"
        );
        let fence = tracker.probe_result(B, id, dead, MonotonicTime(700));
        assert_eq!(fence, Some(SessionAction::Fence(B)));
        assert_eq!(tracker.probe_result(B, id, dead, MonotonicTime(701)), None);
    }
    let fenced = SessionTracker::new(TIMEOUT, &image(true), MonotonicTime(100));
    assert_eq!(fenced.next_deadline(), None);
}

#[test]
fn a_new_controller_gives_an_unresponsive_broker_a_full_session_timeout() {
    for undecided in [ProbeResult::TimedOut, ProbeResult::Alive] {
        let mut tracker = SessionTracker::new(TIMEOUT, &image(false), MonotonicTime(100));
        let id = only_probe(tracker.tick(MonotonicTime(600)));
        assert_eq!(tracker.probe_result(B, id, undecided, MonotonicTime(1100)), None);
        assert_eq!(tracker.tick(MonotonicTime(1199)), []);
        assert_eq!(only_probe(tracker.tick(MonotonicTime(1200))), id, "asked again");
        assert_eq!(tracker.probe_result(B, id, undecided, MonotonicTime(3000)), None);
        assert_eq!(tracker.tick(MonotonicTime(3099)), []);
        assert_eq!(tracker.tick(MonotonicTime(3100)), [SessionAction::Fence(B)]);
    }
}

#[test]
fn a_stale_probe_does_not_fence_a_reconnected_broker() {
    let mut tracker = SessionTracker::new(TIMEOUT, &image(false), MonotonicTime(0));
    let expected = only_probe(tracker.tick(MonotonicTime(500)));
    // The broker connects as a new incarnation. The probed incarnation is dead, but this one is alive.
    let reborn = IncarnationId::from_slice(&[2; 16]).expect("16 bytes");
    let address = "host:1".to_owned();
    let session = tracker.connected(
        B,
        BrokerEpoch(11),
        reborn,
        address,
        Offset(11),
        MonotonicTime(510),
    );
    for late in [ProbeResult::Refused, ProbeResult::OtherIncarnation] {
        assert_eq!(tracker.probe_result(B, expected, late, MonotonicTime(520)), None);
    }
    // A probe of the new session does count.
    let actions = tracker.disconnected(B, session, MonotonicTime(530));
    assert!(
        matches!(actions.as_slice(), [SessionAction::Probe { incarnation, .. }] if *incarnation == reborn)
    );
    assert_eq!(
        tracker.probe_result(B, expected, ProbeResult::Refused, MonotonicTime(540)),
        None
    );
    assert_eq!(
        tracker.probe_result(B, session, ProbeResult::Refused, MonotonicTime(540)),
        Some(SessionAction::Fence(B))
    );
}

#[test]
fn probe_results_from_an_earlier_controller_epoch_are_ignored() {
    let claimed_in = |epoch: i32| {
        let mut image = image(false);
        image.epoch = LeaderEpoch(epoch);
        SessionTracker::new(TIMEOUT, &image, MonotonicTime(0))
    };
    let earlier = only_probe(claimed_in(4).tick(MonotonicTime(500)));
    let mut tracker = claimed_in(6);
    let later = only_probe(tracker.tick(MonotonicTime(500)));
    assert_ne!(earlier, later);
    assert_eq!(
        tracker.probe_result(B, earlier, ProbeResult::Refused, MonotonicTime(600)),
        None
    );
}

#[test]
fn concurrent_probes_are_limited_and_the_longest_overdue_goes_first() {
    let many = 3 * PROBES_AT_ONCE as i32;
    let records: Vec<_> = (1..=many)
        .flat_map(|id| {
            let broker = BrokerRegistration {
                id: BrokerId(id),
                ..registration()
            };
            [records::register_broker_record(&broker), fencing(id, false)]
        })
        .collect();
    let image = ClusterImage::default().speculate(&records).expect("fits");
    let mut tracker = SessionTracker::new(TIMEOUT, &image, MonotonicTime(0));
    let mut requested = Vec::new();
    let mut now = 500;
    // Each probe times out, and is due again before the other brokers have been probed.
    while requested.len() < many as usize {
        assert_eq!(tracker.next_deadline(), Some(MonotonicTime(now.min(500))));
        let actions = tracker.tick(MonotonicTime(now));
        assert_eq!(actions.len(), PROBES_AT_ONCE);
        assert_eq!(tracker.tick(MonotonicTime(now)), [], "all are under way");
        assert_eq!(
            tracker.next_deadline(),
            Some(MonotonicTime(TIMEOUT)),
            "nothing to do until one ends"
        );
        now += 500;
        for action in actions {
            let SessionAction::Probe { broker, session, .. } = action else {
                panic!("not a probe: {action:?}");
            };
            assert!(!requested.contains(&broker), "{broker} is asked twice");
            requested.push(broker);
            assert_eq!(
                tracker.probe_result(broker, session, ProbeResult::TimedOut, MonotonicTime(now)),
                None
            );
        }
    }
}

#[test]
fn a_broker_is_unfenced_once_it_has_caught_up() {
    let mut tracker = SessionTracker::new(TIMEOUT, &image(true), MonotonicTime(0));
    let id = connect(&mut tracker, MonotonicTime(0));
    assert_eq!(
        tracker.heartbeat(B, id, Offset(9), true, MonotonicTime(1)),
        Ok(vec![])
    );
    let unfence = SessionAction::Unfence(B, BrokerEpoch(5));
    assert_eq!(
        tracker.heartbeat(B, id, Offset(10), true, MonotonicTime(2)),
        Ok(vec![unfence])
    );
    assert_eq!(
        tracker.heartbeat(B, id, Offset(10), false, MonotonicTime(3)),
        Ok(vec![])
    );
    assert!(tracker.all_applied(&image(false), Offset(10)));
    assert!(!tracker.all_applied(&image(false), Offset(11)));
}

#[test]
fn a_dead_process_is_fenced_by_the_probe() {
    for dead in [ProbeResult::Refused, ProbeResult::OtherIncarnation] {
        let mut tracker = SessionTracker::new(TIMEOUT, &image(false), MonotonicTime(0));
        let id = connect(&mut tracker, MonotonicTime(0));
        assert_eq!(tracker.disconnected(B, id, MonotonicTime(0)), [probe(id)]);
        let fence = tracker.probe_result(B, id, dead, MonotonicTime(1));
        assert_eq!(fence, Some(SessionAction::Fence(B)));
    }
}

#[test]
fn an_unresponsive_broker_is_probed_until_the_session_timeout() {
    let mut tracker = SessionTracker::new(TIMEOUT, &image(false), MonotonicTime(0));
    let id = connect(&mut tracker, MonotonicTime(0));
    assert_eq!(tracker.disconnected(B, id, MonotonicTime(0)), [probe(id)]);
    assert_eq!(
        tracker.probe_result(B, id, ProbeResult::TimedOut, MonotonicTime(500)),
        None
    );
    assert_eq!(tracker.next_deadline(), Some(MonotonicTime(600)));
    assert_eq!(tracker.tick(MonotonicTime(600)), [probe(id)]);
    assert_eq!(
        tracker.probe_result(B, id, ProbeResult::Alive, MonotonicTime(700)),
        None
    );
    assert_eq!(tracker.tick(MonotonicTime(3000)), [SessionAction::Fence(B)]);
    assert_eq!(
        tracker.probe_result(B, id, ProbeResult::Refused, MonotonicTime(3001)),
        None
    );
}

#[test]
fn events_from_an_old_session_are_ignored() {
    let mut tracker = SessionTracker::new(TIMEOUT, &image(false), MonotonicTime(0));
    let old = connect(&mut tracker, MonotonicTime(0));
    assert_eq!(tracker.disconnected(B, old, MonotonicTime(0)), [probe(old)]);
    let new = connect(&mut tracker, MonotonicTime(10));
    assert_eq!(
        tracker.probe_result(B, old, ProbeResult::Refused, MonotonicTime(11)),
        None
    );
    assert_eq!(tracker.disconnected(B, old, MonotonicTime(11)), []);
    assert_eq!(
        tracker.heartbeat(B, old, Offset(1), false, MonotonicTime(12)),
        Err(SessionEnded)
    );
    assert_eq!(
        tracker.heartbeat(B, new, Offset(1), false, MonotonicTime(12)),
        Ok(vec![])
    );
}

#[test]
fn a_broker_that_stops_heartbeating_is_fenced_and_its_session_ends() {
    let mut tracker = SessionTracker::new(TIMEOUT, &image(false), MonotonicTime(0));
    let id = connect(&mut tracker, MonotonicTime(0));
    assert_eq!(tracker.tick(MonotonicTime(3000)), [SessionAction::Fence(B)]);
    assert_eq!(
        tracker.heartbeat(B, id, Offset(1), true, MonotonicTime(3001)),
        Err(SessionEnded)
    );
}
