//! The thread that stores the index entries and takes the checkpoints of active segments. It visits only logs that have grown.
//!
//! Every sync on a busy disk waits for the whole queue. So a round first submits the files of all its logs, and then syncs the
//! logs at the same time. They then share the file system's commits and the disk's cache flushes.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::{Arc, Weak},
    thread,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use super::background::{BackgroundThread, BackgroundThreadWakeSignal};
use crate::error::StorageError;
use crate::log::{CheckpointBacklog, Log};

const INTERVAL: Duration = Duration::from_secs(1);
/// The time in which all growing logs can get a checkpoint.
const CYCLE: Duration = Duration::from_secs(20);
/// A longer time between two rounds does not enlarge the second beyond [`SMALL_ROUND`]. That would make it slower, and the
/// next one larger again.
const MAX_COUNTED_INTERVAL: Duration = Duration::from_secs(3);
/// A round may have this many logs after any interval, because it then takes its time for the disk's latency, and not for their number.
const SMALL_ROUND: usize = 32;
/// The most checkpoints that begin in one round. Producers' syncs wait behind their requests.
const MAX_PER_ROUND: usize = 128;
/// The most time that a round's duration adds to the pause after it. A stall therefore postpones no checkpoint for long.
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// The longest time for which a checkpoint that is worth taking is postponed, if the disk allows it.
const MAX_WAIT: Duration = Duration::from_secs(120);
/// The time that a checkpoint waits for other syncs to store its batches. The journal's checkpoints need less.
const FLUSH_WAIT: Duration = Duration::from_secs(25);
/// A smaller fraction of `segment.bytes` is cheaper to scan than to checkpoint. By default it is 512 KiB.
const MIN_FRACTION: u64 = 2048;
/// Checkpoints do not wait once all backlogs together are this part of a segment. By default it is 128 MiB.
const URGENT_SEGMENTS: f64 = 0.125;
/// The bytes that must be appended per producer, so that snapshots cost little beside the appends.
const MIN_BYTES_PER_PRODUCER: u64 = 2048;

/// A log that has grown since its last checkpoint.
#[derive(Clone, Copy, Debug)]
struct Candidate {
    serial: usize,
    backlog: CheckpointBacklog,
    /// The time since its last checkpoint began, or since it has been growing.
    waited: Duration,
}

fn is_worth_a_checkpoint(backlog: CheckpointBacklog) -> bool {
    backlog.bytes > backlog.segment_bytes / MIN_FRACTION
        && backlog.bytes >= backlog.producers * MIN_BYTES_PER_PRODUCER
}

/// The logs whose checkpoints begin in this round. Spreading them over the cycle keeps the sum of the backlogs even. A busy
/// disk has fewer rounds, so each takes as many logs as the `interval` since the last one is a part of the cycle.
fn choose(mut candidates: Vec<Candidate>, interval: Duration) -> Vec<usize> {
    let share = |time: Duration| (candidates.len() as f64 * time.div_duration_f64(CYCLE)).ceil() as usize;
    let count = share(interval).min(share(MAX_COUNTED_INTERVAL).clamp(SMALL_ROUND, MAX_PER_ROUND));
    let in_segments = |log: &Candidate| log.backlog.bytes as f64 / log.backlog.segment_bytes as f64;
    let is_urgent = candidates.iter().map(in_segments).sum::<f64>() >= URGENT_SEGMENTS;
    candidates.retain(|log| !log.backlog.has_begun && (is_urgent || log.waited >= MAX_WAIT));
    candidates.sort_unstable_by_key(|log| (Reverse(log.backlog.bytes), log.serial));
    candidates.iter().take(count).map(|log| log.serial).collect()
}

/// Logs by their serial numbers, each with the time since which it waits.
type WaitingLogs = BTreeMap<usize, (Weak<Log>, Instant)>;

#[derive(Debug, Default)]
pub(super) struct Checkpointer {
    pub(super) thread: BackgroundThread,
    pub(super) changed: Arc<Mutex<WaitingLogs>>,
}

impl Checkpointer {
    /// Notes that a log may have grown.
    pub(super) fn watch(&self, log: &Arc<Log>) {
        self.changed
            .lock()
            .insert(log.serial, (Arc::downgrade(log), Instant::now()));
    }
}

/// Runs until the thread is stopped. Rounds take at most a third of the time, so that they leave a slow disk to the producers.
pub(super) fn run(changed: &Mutex<WaitingLogs>, signal: &BackgroundThreadWakeSignal) {
    let (mut waiting, mut took, mut pause) = (WaitingLogs::new(), Duration::ZERO, INTERVAL);
    while signal.wait(Instant::now() + pause) {
        let began = Instant::now();
        let changed = std::mem::take(&mut *changed.lock());
        for (serial, log) in changed {
            waiting.entry(serial).or_insert(log);
        }
        let mut chosen = Vec::new();
        for serial in choose(visit(&mut waiting), took + pause) {
            if let Some((log, since)) = waiting.get_mut(&serial) {
                *since = Instant::now();
                chosen.extend(log.upgrade());
            }
        }
        take_step(&chosen, Log::begin_checkpoint);
        take_step(&chosen, Log::sync_checkpoint);
        took = began.elapsed();
        pause = INTERVAL.saturating_sub(took).max(2 * took).min(MAX_PAUSE);
    }
}

/// Runs a step on all logs at the same time. Even a write can wait for a busy disk, which must first read the rest of its page.
fn take_step(logs: &[Arc<Log>], step: fn(&Log) -> Result<(), StorageError>) {
    thread::scope(|scope| {
        for log in logs {
            let run = move || {
                log.contain_panic("checkpoint", || report(log, step(log)));
            };
            let builder = thread::Builder::new().name("ottla-log-checkpoint".to_owned());
            if builder.spawn_scoped(scope, run).is_err() {
                run();
            }
        }
    });
}

/// Stores the logs' index entries and completes their checkpoints. Forgets the logs that need no checkpoint, and returns the others.
fn visit(waiting: &mut WaitingLogs) -> Vec<Candidate> {
    // The stored recovery points reach many checkpoints at once, and each completion is a request to the disk.
    let (mut candidates, mut completions_left) = (Vec::new(), 3 * MAX_PER_ROUND);
    let flushes_end = Instant::now() + INTERVAL;
    waiting.retain(|&serial, (log, since)| {
        let Some(log) = log.upgrade().filter(|log| !log.is_closed() && !log.has_failed()) else {
            return false;
        };
        log.contain_panic("checkpoint", || {
            report(&log, log.store_index_entries());
            if completions_left > 0 {
                let completed = log.complete_checkpoint();
                completions_left -= usize::from(matches!(completed, Ok(true)));
                report(&log, completed);
            }
            if since.elapsed() >= FLUSH_WAIT && Instant::now() < flushes_end {
                report(&log, log.flush_for_checkpoint());
            }
        });
        let Some(backlog) = log.checkpoint_backlog() else {
            return true;
        };
        let is_needed = backlog.has_begun || is_worth_a_checkpoint(backlog);
        candidates.extend(is_needed.then(|| Candidate {
            serial,
            backlog,
            waited: since.elapsed(),
        }));
        is_needed
    });
    candidates
}

/// A failure only makes the next recovery longer. Appends and the directory's probe report a full or failed disk.
fn report<T>(log: &Log, outcome: Result<T, StorageError>) {
    match outcome {
        Err(error) if !error.is_exhaustion() && !log.is_closed() && !log.has_failed() => {
            tracing::warn!(log = %log.dir().display(), %error, "cannot write the active segment's indexes or checkpoint; will retry");
        }
        Ok(_) | Err(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backlog(bytes: u64) -> CheckpointBacklog {
        CheckpointBacklog {
            bytes,
            producers: 1,
            segment_bytes: 1 << 30,
            has_begun: false,
        }
    }

    /// Runs a round every `interval` seconds while the logs grow by `bytes_per_second` together, and checkpoints complete
    /// after `delay` seconds. Returns the largest sum of the backlogs in seconds of writing, and the number of
    /// checkpoints.
    fn run_rounds(logs: usize, bytes_per_second: u64, interval: usize, delay: u64) -> (u64, usize) {
        let mut rounds = vec![(0, None); logs];
        let (mut most, mut checkpoints) = (0, 0);
        for now in (0..600).step_by(interval) {
            for (covered, begun) in &mut rounds {
                *covered = begun.take_if(|at| *at + delay <= now).unwrap_or(*covered);
            }
            let candidate = |(serial, &(covered, begun)): (usize, &(u64, Option<u64>))| Candidate {
                serial,
                backlog: CheckpointBacklog {
                    has_begun: begun.is_some(),
                    ..backlog((now - covered) * bytes_per_second / logs as u64)
                },
                waited: Duration::from_secs(now - covered),
            };
            let mut all: Vec<_> = rounds.iter().enumerate().map(candidate).collect();
            if now >= 60 {
                most = most.max(all.iter().map(|log| log.backlog.bytes).sum());
            }
            all.retain(|log| is_worth_a_checkpoint(log.backlog));
            for serial in choose(all, Duration::from_secs(interval as u64)) {
                rounds[serial].1 = Some(now);
                checkpoints += 1;
            }
        }
        (most / bytes_per_second, checkpoints)
    }

    #[test]
    fn the_backlog_of_a_busy_broker_does_not_grow_with_time_or_with_its_logs() {
        for logs in [1, 10, 100, 1000] {
            let [idle_disk, busy_disk] = [1, 3].map(|interval| run_rounds(logs, 60_000_000, interval, 8).0);
            assert!(idle_disk <= 20, "{logs} logs: {idle_disk} s");
            assert!(busy_disk <= 24, "{logs} logs on a busy disk: {busy_disk} s");
        }
    }

    #[test]
    fn rare_rounds_do_not_lengthen_the_cycle_of_a_hundred_logs() {
        let (backlog, _) = run_rounds(100, 60_000_000, 6, 8);
        assert!(backlog <= 24, "{backlog} s");
    }

    #[test]
    fn a_light_load_gets_a_checkpoint_every_two_minutes() {
        assert_eq!(run_rounds(10, 500_000, 1, 8).1, 10 * 4);
    }

    #[test]
    fn a_small_backlog_is_not_worth_a_checkpoint() {
        assert!(!is_worth_a_checkpoint(backlog(512 << 10)) && is_worth_a_checkpoint(backlog(513 << 10)));
        let crowded = CheckpointBacklog {
            producers: 100_000,
            ..backlog(1 << 20)
        };
        assert!(
            !is_worth_a_checkpoint(crowded),
            "the snapshot would be larger than the batches"
        );
    }
}
