use super::*;

const MB: u64 = 1_000_000;

/// A model whose syncs of `sync_ms` ended every `interval_ms` for `seconds`, and the time of its creation.
fn after_syncs(sync_ms: u64, interval_ms: u64, mb_per_s: u64, seconds: u64) -> (DiskModel, Instant) {
    let start = Instant::now();
    let mut model = DiskModel::new(start);
    for ms in (0..seconds * 1000).step_by(interval_ms as usize) {
        let began = start + Duration::from_millis(ms);
        let sync = model.begin_sync(mb_per_s * interval_ms * 1000, began);
        model.end_sync(sync, began + Duration::from_millis(sync_ms));
    }
    (model, start)
}

#[test]
fn only_lasting_long_syncs_give_a_high_share() {
    let percent = |sync_ms, interval_ms, mb_per_s, seconds| {
        let (model, start) = after_syncs(sync_ms, interval_ms, mb_per_s, seconds);
        (100.0 * model.load(start + Duration::from_secs(120)).long_sync_share).round() as u64
    };
    assert_eq!(percent(10, 10, 125, 120), 86, "at the limit");
    assert_eq!(percent(50, 5, 125, 120), 86, "ten syncs at a time");
    assert_eq!(percent(50, 5, 125, 20), 5, "a burst");
    assert_eq!(percent(2, 1, 1000, 120), 0, "a fast disk that is always busy");
    assert_eq!(percent(25, 25, 5, 120), 0, "small groups on a hard disk");
    assert_eq!(percent(2000, 15_000, 10, 120), 10, "checkpoints");
}

#[test]
fn a_disk_is_loaded_until_a_second_after_its_last_long_sync() {
    let is_loaded = |sync_ms, interval_ms, at_ms| {
        let (model, start) = after_syncs(sync_ms, interval_ms, 100, 4);
        model.is_loaded(start + Duration::from_millis(at_ms))
    };
    assert!(is_loaded(100, 100, 4_500));
    assert!(!is_loaded(100, 100, 5_500));
    assert!(!is_loaded(2, 100, 4_000));
    assert!(!is_loaded(10, 500, 4_000), "single long syncs");
}

#[test]
fn the_best_write_rate_is_a_sustained_one() {
    let best =
        |mb_per_s, seconds| after_syncs(10, 10, mb_per_s, seconds).0.best_write_rate().round() as u64 / MB;
    assert_eq!([best(200, 1), best(200, 5), best(200, 30)], [36, 126, 199]);
}

#[test]
fn the_bound_of_a_disk_that_has_stopped_falls_to_the_minimum() {
    let (model, start) = after_syncs(10, 10, 500, 1);
    let bound = |seconds| model.bound(start + Duration::from_secs(seconds));
    assert_eq!([bound(1) / MB, bound(4)], [51, MIN_BOUND]);
}

#[test]
fn reads_count_towards_the_totals_the_bound_and_the_load() {
    let (mut model, start) = after_syncs(10, 10, 10, 1);
    let now = start + Duration::from_secs(1);
    let before = model.bound(now);
    model.on_paced_io(27 * MB, 0, now);
    assert!((model.bound(now) - before).abs_diff(27 * MB) < 10);
    let totals = model.totals(now);
    assert_eq!(
        (totals.syncs, totals.written, totals.read),
        (100, 10 * MB, 27 * MB)
    );
    assert_eq!((model.load(now).read_share * 100.0).round() as u64, 75);
}

#[test]
fn only_several_syncs_without_a_queue_change_the_latency() {
    let start = Instant::now();
    let (mut model, mut now) = (DiskModel::new(start), start);
    model.set_latency(Duration::from_millis(2));
    let mut latency_after = |bytes, read, ms| {
        if read > 0 {
            model.on_paced_io(read, 0, now);
        }
        let sync = model.begin_sync(bytes, now);
        now += Duration::from_millis(ms);
        model.end_sync(sync, now);
        model.latency().as_millis()
    };
    assert_eq!([(); 3].map(|()| latency_after(MB, 0, 90)), [2; 3]);
    assert_eq!([(); 3].map(|()| latency_after(4096, 0, 40)), [2, 2, 40]);
    assert_eq!(latency_after(0, 0, 0), 40);
    assert_eq!([(); 3].map(|()| latency_after(4096, MB, 90)), [40; 3]);
}

#[test]
fn readers_are_not_blamed_for_syncs_that_were_as_slow_without_them() {
    let (mut model, start) = after_syncs(50, 100, 1, 5);
    model.set_latency(Duration::ZERO);
    let mut now = start + Duration::from_secs(5);
    let mut allowance_after = |sync_ms| {
        for _ in 0..50 {
            model.on_paced_io(5 * MB, 0, now);
            let sync = model.begin_sync(4096, now);
            now += Duration::from_millis(sync_ms);
            model.end_sync(sync, now);
        }
        model.read_allowance(false, now) / 1e6
    };
    assert!(allowance_after(50) > 1000.0);
    assert!(allowance_after(200) < 25.0);
}

#[test]
fn a_background_sync_stores_what_a_slow_disk_does_within_its_horizon() {
    let kib = |sync_ms, interval_ms, mb_per_s| {
        let (model, _) = after_syncs(sync_ms, interval_ms, mb_per_s, 5);
        model.write_behind_bytes() >> 10
    };
    assert_eq!(
        [1, 5, 15, 125].map(|mb_per_s| kib(200, 200, mb_per_s)),
        [256, 488, 1464, 2048]
    );
    assert_eq!(kib(1, 200, 1), 2048, "a light load on a fast disk");
    assert_eq!(kib(50, 50, 1), 2048, "only small syncs");
}
