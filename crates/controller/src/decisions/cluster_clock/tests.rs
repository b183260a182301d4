//! Tests that one wrong clock neither causes nor blocks deletion, however brokers and controllers share hosts.

use std::sync::Arc;

use proptest::prelude::*;
use protocol::{BrokerEpoch, IncarnationId};

use super::*;

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;
/// The true time.
const T: i64 = EARLIEST_MS + 700 * DAY;
const HOSTS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// The cluster time for brokers with these hosts and clocks, and a controller whose clock is correct.
fn agreed(clocks: &[(&str, Option<i64>)]) -> Option<i64> {
    majority_time(clocks.iter().copied(), T)
}

/// The cluster time for brokers on separate hosts.
fn apart(clocks: &[Option<i64>]) -> Option<i64> {
    majority_time(HOSTS.into_iter().zip(clocks.iter().copied()), T)
}

#[test]
fn one_wrong_clock_of_three_has_no_effect() {
    for wrong in [0, T - 30 * DAY, T + 30 * DAY, i64::MAX] {
        let three = [Some(wrong), Some(T), Some(T)];
        assert_eq!(apart(&three), Some(T), "{wrong}");
        // All brokers are on one host, each with its own clock.
        assert_eq!(agreed(&three.map(|clock| ("a", clock))), Some(T), "{wrong}");
    }
}

#[test]
fn the_earlier_of_two_clocks_wins() {
    assert_eq!(apart(&[Some(T + 30 * DAY), Some(T)]), Some(T));
    assert_eq!(apart(&[Some(T), Some(T - DAY)]), Some(T - DAY));
    assert_eq!(apart(&[Some(T), Some(1000)]), Some(T), "one was reset");
}

#[test]
fn brokers_on_one_machine_have_one_vote() {
    let wrong = T + 30 * DAY;
    let two_machines = [("a", Some(wrong)), ("a", Some(wrong + 300)), ("b", Some(T))];
    assert_eq!(agreed(&two_machines), Some(T));
}

#[test]
fn a_single_broker_clock_is_compared_with_the_controller_clock() {
    assert_eq!(apart(&[Some(T + 30 * DAY)]), Some(T));
    let alone = [("a", Some(T))];
    assert_eq!(
        majority_time(alone.into_iter(), 1000),
        Some(T),
        "the controller's was reset"
    );
    assert_eq!(majority_time(alone.into_iter(), T - DAY), Some(T - DAY));
}

#[test]
fn cluster_time_is_unknown_if_half_of_the_brokers_have_not_reported() {
    assert_eq!(apart(&[]), None);
    assert_eq!(apart(&[None]), None);
    assert_eq!(apart(&[Some(T), None]), None);
    assert_eq!(apart(&[Some(T), None, None]), None);
    assert_eq!(apart(&[Some(T), Some(T + DAY), None]), Some(T));
    assert_eq!(agreed(&[("a", Some(T)), ("a", None)]), None);
}

fn image(brokers: i32) -> ClusterImage {
    let mut image = ClusterImage::default();
    for id in (1..=brokers).map(BrokerId) {
        let broker = BrokerRegistration {
            id,
            epoch: BrokerEpoch(1),
            incarnation: IncarnationId::default(),
            endpoints: Vec::new(),
            internal_address: format!("host-{id}:19092"),
            rack: None,
            log_dirs: Vec::new(),
            fenced: true,
            in_controlled_shutdown: false,
            version: String::new(),
        };
        image.brokers.insert(id, Arc::new(broker));
    }
    image
}

#[test]
fn clocks_of_down_brokers_are_extrapolated() {
    let image = image(3);
    let mut clocks = ClusterClock::default();
    clocks.record_clock(BrokerId(1), T + 30 * DAY, MonotonicTime(0));
    assert_eq!(clocks.agreed_ms(&image, T, MonotonicTime(0)), None);
    clocks.record_clock(BrokerId(2), T + 50, MonotonicTime(50));
    assert_eq!(
        clocks.agreed_ms(&image, T, MonotonicTime(50)),
        Some(T + 50),
        "at once"
    );
    for passed in [100, 249, 251, 60_000] {
        let agreed = clocks.agreed_ms(&image, T, MonotonicTime(passed));
        assert_eq!(agreed, Some(T + passed as i64));
    }
    // The broker restarted with an older release, which does not report its clock.
    clocks.record_clock(BrokerId(2), 0, MonotonicTime(60_000));
    assert_eq!(clocks.agreed_ms(&image, T, MonotonicTime(60_000)), None);
}

#[test]
fn unregistered_brokers_are_not_waited_for() {
    let mut clocks = ClusterClock::default();
    clocks.record_clock(BrokerId(1), T, MonotonicTime(0));
    assert_eq!(clocks.agreed_ms(&image(2), T, MonotonicTime(0)), None);
    let later = T + FRESH_MS as i64;
    assert_eq!(
        clocks.agreed_ms(&image(1), later, MonotonicTime(FRESH_MS)),
        Some(later)
    );
}

/// Clocks that are correct except for heartbeat latency.
fn right() -> impl Strategy<Value = i64> {
    T - 1000..=T
}

proptest! {
    /// One machine's clock cannot advance the cluster time, for any number of brokers, any placement on machines and
    /// any set of brokers that do not report.
    #[test]
    fn one_clock_ahead_does_not_advance_cluster_time(
        wrong in any::<i64>(),
        of_wrong in 1..4_usize,
        others in prop::collection::vec((1..HOSTS.len(), prop::option::of(right())), 1..9),
    ) {
        let clocks = std::iter::repeat_n((HOSTS[0], Some(wrong)), of_wrong)
            .chain(others.into_iter().map(|(host, clock)| (HOSTS[host], clock)));
        prop_assert!(majority_time(clocks, T).is_none_or(|agreed| agreed <= T));
    }

    /// If at least three machines report their clocks, one wrong clock cannot hold the cluster time back either.
    #[test]
    fn one_clock_behind_does_not_hold_back_cluster_time(
        wrong in any::<i64>(),
        others in prop::collection::vec(right(), 2..HOSTS.len()),
    ) {
        let clocks: Vec<_> = std::iter::once(wrong).chain(others).map(Some).collect();
        let agreed = apart(&clocks);
        prop_assert!(agreed.is_some_and(|agreed| (T - 1000..=T).contains(&agreed)), "{:?}", agreed);
    }

    /// A broker that stops reporting never makes the others delete earlier.
    #[test]
    fn missing_reports_never_advance_cluster_time(
        clocks in prop::collection::vec(prop::option::of(EARLIEST_MS..T + 90 * DAY), 1..HOSTS.len()),
        silent in any::<prop::sample::Index>(),
    ) {
        let before = apart(&clocks);
        let mut after = clocks.clone();
        after[silent.index(clocks.len())] = None;
        prop_assert!(apart(&after) <= before);
    }
}
