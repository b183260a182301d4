use super::*;

const GROUP: Duration = Duration::from_millis(10);

/// The MB/s with 0, 8, 16, 32 and 64 syncs per MiB, without and with compression.
type Disk = [[u64; 5]; 2];

const INCOMPRESSIBLE: Disk = [[61, 70, 36, 20, 17]; 2];
const COMPRESSIBLE: Disk = [[61, 70, 36, 20, 17], [90, 85, 36, 20, 17]];

fn policy(compresses: bool, syncs_per_mib: u8) -> WritePolicy {
    WritePolicy {
        compresses,
        syncs_per_mib,
    }
}

struct Run {
    tuner: WritePolicyTuner,
    now: Instant,
    bytes: u64,
    latency: Option<Duration>,
}

impl Run {
    fn new() -> Self {
        Self {
            tuner: WritePolicyTuner::default(),
            now: Instant::now(),
            bytes: 0,
            latency: Some(Duration::from_millis(1)),
        }
    }

    /// Runs groups, and returns their mean MB/s.
    fn load(&mut self, seconds: u64, busy: Duration, disk: Disk) -> u64 {
        let before = self.bytes;
        for _ in 0..seconds * 100 {
            let policy = self.tuner.policy();
            let step = (policy.syncs_per_mib / 4).max(1).ilog2();
            self.bytes += disk[usize::from(policy.compresses)][step as usize] * 10_000;
            self.tuner
                .on_group(self.now..self.now + busy, self.bytes, self.latency);
            self.now += GROUP;
        }
        (self.bytes - before) / seconds / 1_000_000
    }
}

#[test]
fn the_policy_follows_the_disk_and_its_trials_cost_little() {
    let mut run = Run::new();
    for (name, disk, best, mean) in [
        ("cloud volume", INCOMPRESSIBLE, policy(false, 8), 69),
        ("text on a cloud volume", COMPRESSIBLE, policy(true, 0), 89),
        ("many requests", [[61, 70, 80, 90, 100]; 2], policy(false, 64), 99),
        ("slow syncs", [[100, 50, 30, 20, 10]; 2], policy(false, 0), 99),
        (
            "both help",
            [[61, 70, 60, 20, 17], [90, 100, 60, 20, 17]],
            policy(true, 8),
            99,
        ),
        (
            "limited by the CPU",
            [[200, 203, 203, 203, 203], [170; 5]],
            policy(false, 0),
            199,
        ),
        (
            "a small gain of compression",
            [[200; 5], [220; 5]],
            policy(false, 0),
            200,
        ),
    ] {
        run.load(1200, GROUP, disk);
        assert_eq!(run.tuner.accepted, best, "{name}");
        assert_eq!(run.load(1200, GROUP, disk), mean, "{name}");
        let is_limit = best != WritePolicy::default();
        assert_eq!(run.tuner.is_volume_the_limit(), is_limit, "{name}");
    }
}

#[test]
fn a_disk_that_is_mostly_idle_gets_no_direct_syncs() {
    let mut run = Run::new();
    run.load(19, GROUP, INCOMPRESSIBLE);
    assert_eq!(run.tuner.accepted, policy(false, 8));
    assert!(!run.tuner.is_volume_the_limit());
    run.load(5, GROUP / 4, INCOMPRESSIBLE);
    assert_eq!(run.load(600, GROUP / 4, COMPRESSIBLE), 61);
}

#[test]
fn compression_stays_while_it_keeps_the_disk_idle_and_ends_with_the_load() {
    let mut run = Run::new();
    run.load(11, GROUP, COMPRESSIBLE);
    assert_eq!(run.tuner.accepted, policy(true, 0));
    assert_eq!(run.load(1200, GROUP / 4, [[61; 5], [75; 5]]), 74);
    assert!(!run.tuner.is_volume_the_limit());
    run.load(330, GROUP / 4, [[10; 5]; 2]);
    assert_eq!(run.tuner.accepted, policy(false, 0));
}

#[test]
fn the_volume_stops_being_the_limit_when_a_peak_ends() {
    for (pause, seconds) in [(Duration::ZERO, 5), (WINDOW, 1)] {
        let mut run = Run::new();
        run.load(600, GROUP, COMPRESSIBLE);
        assert!(run.tuner.is_volume_the_limit());
        run.now += pause;
        run.load(seconds, GROUP, [[40; 5]; 2]);
        assert!(!run.tuner.is_volume_the_limit(), "{pause:?}");
    }
}

#[test]
fn a_rising_or_falling_load_is_not_taken_for_a_gain() {
    let (mut rising, mut falling) = (Run::new(), Run::new());
    for second in 0..30 {
        rising.load(1, GROUP, [[10 + 10 * second; 5]; 2]);
        falling.load(1, GROUP, [[300 - 10 * second; 5]; 2]);
        assert_eq!(
            [rising.tuner.accepted, falling.tuner.accepted],
            [policy(false, 0); 2]
        );
    }
}

#[test]
fn one_fast_window_confirms_nothing() {
    for (change, expensive) in [
        (Change::FewerSyncs, policy(false, 8)),
        (Change::ToggleCompression, policy(true, 0)),
    ] {
        for (before, after, expected) in [
            (100.0, 108.0, (policy(false, 0), false)),
            (130.0, 100.0, (expensive, false)),
            (110.0, 115.0, (expensive, true)),
        ] {
            let mut tuner = WritePolicyTuner {
                change,
                ..WritePolicyTuner::starting_at(expensive)
            };
            for throughput in [before, 100.0, after] {
                tuner.on_window(throughput, DiskLoad::Saturated);
            }
            assert_eq!((tuner.accepted, tuner.is_volume_the_limit()), expected);
        }
    }
}

#[test]
fn a_steady_load_on_a_disk_without_a_limit_gets_no_trial() {
    let mut run = Run::new();
    run.latency = Some(GROUP * 9 / 10);
    for _ in 0..600 {
        run.load(1, GROUP, [[120; 5]; 2]);
        assert_eq!(run.tuner.policy(), policy(false, 0));
    }
}

#[test]
fn groups_that_wait_for_the_cpu_start_no_trial() {
    let mut run = Run::new();
    run.latency = None;
    for _ in 0..60 {
        run.load(1, GROUP, [[120; 5]; 2]);
        assert_eq!(run.tuner.policy(), policy(false, 0));
    }
}

#[test]
fn a_stall_and_its_backlog_start_no_trial() {
    let mut run = Run::new();
    run.load(10, GROUP / 4, [[70; 5]; 2]);
    run.tuner
        .on_group(run.now..run.now + WINDOW, run.bytes, run.latency);
    run.now += WINDOW;
    for busy in [GROUP, GROUP, GROUP, GROUP / 4, GROUP / 4, GROUP / 4] {
        run.load(1, busy, [[200; 5]; 2]);
        assert_eq!(run.tuner.policy(), policy(false, 0));
    }
}

#[test]
fn a_trial_ends_as_soon_as_a_broker_that_kept_up_falls_behind() {
    let mut run = Run::new();
    run.tuner = WritePolicyTuner::starting_at(policy(true, 0));
    let mut groups_on_trial = 0;
    for _ in 0..600 {
        // Without compression, the disk carries only half of the load.
        let compresses = run.tuner.policy().compresses;
        let (bytes, took) = if compresses {
            (800_000, GROUP / 4)
        } else {
            (400_000, GROUP)
        };
        groups_on_trial += u32::from(!compresses);
        run.bytes += bytes;
        run.tuner
            .on_group(run.now..run.now + took, run.bytes, run.latency);
        run.now += GROUP;
        if compresses && groups_on_trial > 0 {
            break;
        }
    }
    assert_eq!((groups_on_trial, run.tuner.accepted), (3, policy(true, 0)));
}

#[test]
fn a_pause_in_the_load_cancels_a_trial() {
    let mut run = Run::new();
    run.load(6, GROUP, COMPRESSIBLE);
    assert_eq!(run.tuner.policy(), policy(true, 0));
    run.now += WINDOW;
    run.load(1, GROUP, COMPRESSIBLE);
    assert_eq!(run.tuner.policy(), policy(false, 0));
}
