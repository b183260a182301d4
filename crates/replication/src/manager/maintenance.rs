//! Periodic work: removing lagging followers from the ISR, retrying ISR proposals, saving high watermarks and updating
//! gauges.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use protocol::{BrokerId, TopicPartition, wall_ms};
use storage::{
    CleanupBounds,
    hints::{PersistentHighWatermarkCache, SavedHighWatermark},
};
use tokio::sync::Notify;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::{HostedReplica, ReplicaManager};
use crate::catch_up_pace::PacedCopy;
use crate::follower_waits::LateFollowers;
use crate::{FollowerWait, metric_names, partition::ReplicaCounts, sweep::TICK};

/// The number of maintenance ticks between two saves of the high watermarks to disk.
const TICKS_PER_SAVE: u32 = 10;

/// One pass of periodic maintenance: a series of ticks that together process each replica once.
#[derive(Debug, Default)]
struct MaintenancePass {
    waiting: Vec<TopicPartition>,
    /// The number of replicas that one tick processes.
    share: usize,
    late_followers: LateFollowers,
}

/// Runs periodic maintenance on the manager's replicas until the manager is dropped or stopped. When a log directory
/// fails, its replicas are taken offline immediately.
pub(super) async fn run_maintenance(
    manager: Weak<ReplicaManager>,
    directory_changed: Arc<Notify>,
    stop: CancellationToken,
) {
    let Some(lag_max) = manager.upgrade().map(|manager| manager.lag_max) else {
        return;
    };
    let mut clock = tokio::time::interval((lag_max / 2).clamp(Duration::from_millis(10), TICK));
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut tick: u32 = 0;
    let mut round = MaintenancePass::default();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            () = directory_changed.notified() => {
                let Some(manager) = manager.upgrade() else {
                    return;
                };
                manager.on_directory_change();
                continue;
            }
            _ = clock.tick() => {}
        }
        let Some(manager) = manager.upgrade() else {
            return;
        };
        manager.tick(&mut round);
        manager.sample_copies();
        if tick.is_multiple_of(TICKS_PER_SAVE) {
            manager.report();
            manager.save_high_watermarks();
            manager.shared.changes.log_suppressed();
        }
        tick = tick.wrapping_add(1);
    }
}

impl ReplicaManager {
    /// How far retention and compaction may go in a replica's log; `None` if it is not online here.
    pub fn cleanup_bounds(&self, tp: TopicPartition) -> Option<CleanupBounds> {
        self.partition(tp).ok()?.cleanup_bounds()
    }

    /// Runs one maintenance tick, for the replicas that have a retry pending and for a share of those that the current
    /// pass has not processed yet.
    fn tick(&self, round: &mut MaintenancePass) {
        if round.waiting.is_empty() {
            let mut late = std::mem::take(&mut round.late_followers);
            let awaited = self.shared.catch_up_paces.take_awaited().into_iter();
            late.copying.extend(awaited.map(|copy| match copy {
                PacedCopy::Follower(follower) => follower,
                PacedCopy::Move(_) => self.shared.broker,
            }));
            self.shared.follower_waits.lock().sample(&late, self.shared.now());
            round.waiting.extend(self.partitions.read().keys());
            round.share = self.share_of_tick(round.waiting.len());
        }
        let mut due = std::mem::take(&mut *self.shared.retrying.lock());
        due.extend(
            round
                .waiting
                .drain(round.waiting.len().saturating_sub(round.share)..),
        );
        for partition in due.into_iter().filter_map(|tp| self.partition(tp).ok()) {
            partition.contain_panic(|| partition.tick());
            partition.collect_late_followers(&mut round.late_followers);
        }
    }

    fn report(&self) {
        let mut counts = ReplicaCounts::default();
        let partitions = self.partitions.read();
        for hosted in partitions.values() {
            match hosted {
                HostedReplica::Online(partition) => partition.count_in(&mut counts),
                HostedReplica::Offline => counts.offline += 1,
            }
        }
        metrics::gauge!(metric_names::PARTITION_COUNT).set(partitions.len() as f64);
        metrics::gauge!(metric_names::LEADER_COUNT).set(counts.leading as f64);
        metrics::gauge!(metric_names::UNDER_REPLICATED).set(counts.under_replicated as f64);
        metrics::gauge!(metric_names::UNDER_MIN_ISR).set(counts.under_min_isr as f64);
        metrics::gauge!(metric_names::AT_MIN_ISR).set(counts.at_min_isr as f64);
        metrics::gauge!(metric_names::OFFLINE_REPLICAS).set(counts.offline as f64);
        metrics::gauge!(metric_names::DAMAGED_RANGES).set(counts.damaged_ranges as f64);
        metrics::gauge!(metric_names::UNREPAIRABLE_RANGES).set(counts.unrepairable_ranges as f64);
        for (follower, wait) in self.follower_waits() {
            metrics::counter!(metric_names::FOLLOWER_WAIT_SECONDS, "follower" => follower.to_string())
                .absolute(wait.total.as_secs());
        }
        let scrub_age_ms = match self.scrub_status().last_pass_ms {
            Some(ended_ms) => wall_ms().abs_diff(ended_ms),
            None => self.shared.now().0,
        };
        metrics::gauge!(metric_names::SCRUB_AGE).set(Duration::from_millis(scrub_age_ms).as_secs_f64());
    }

    /// Returns how long commits and writers have waited for each follower that has ever delayed one.
    pub fn follower_waits(&self) -> BTreeMap<BrokerId, FollowerWait> {
        self.shared.follower_waits.lock().all().clone()
    }

    /// Returns the followers that are lastingly slower than the other followers of the same partitions.
    pub fn slow_followers(&self) -> Vec<BrokerId> {
        self.shared.follower_waits.lock().slow()
    }

    /// Returns the high watermarks that have changed since they were last saved.
    pub(super) fn hint_changes(&self) -> Vec<(TopicPartition, SavedHighWatermark)> {
        let partitions = self.partitions.read();
        let changed = partitions.iter().filter_map(|(&tp, hosted)| match hosted {
            HostedReplica::Online(partition) => Some((tp, partition.take_hint()?)),
            HostedReplica::Offline => None,
        });
        changed.collect()
    }

    /// Saves the changed high watermarks on a disk thread. Does nothing if the previous save is still running.
    fn save_high_watermarks(self: &Arc<Self>) {
        if self.hints.is_none() || self.saving_hints.swap(true, Ordering::AcqRel) {
            return;
        }
        let (manager, changes) = (Arc::clone(self), self.hint_changes());
        supervision::spawn_contained_on(&self.shared.runtime, "high watermark cache", async move {
            let store = manager.hints.clone();
            // After a crash, the saved values show which records were committed.
            let flush = !changes.is_empty() && manager.full_directories().is_empty();
            let noted = manager
                .shared
                .reads
                .run(move || write_hints(store.as_deref(), changes, flush));
            if noted.await.is_err() {
                tracing::debug!("high watermarks were not saved: the disk queue is full");
            }
            manager.saving_hints.store(false, Ordering::Release);
        });
    }
}

/// Removes a partition's saved high watermark. Errors are only logged, because a value is checked against the log before its use.
pub(super) fn remove_hint(store: Option<&PersistentHighWatermarkCache>, tp: TopicPartition) {
    if let Some(Err(error)) = store.map(|store| store.remove(tp)) {
        tracing::debug!(%error, "failed to remove the saved high watermark");
    }
}

/// Saves high watermarks to their on-disk store. Losing them only delays a restarted broker slightly, so errors are
/// only logged.
pub(super) fn write_hints(
    store: Option<&PersistentHighWatermarkCache>,
    changes: Vec<(TopicPartition, SavedHighWatermark)>,
    flush: bool,
) {
    let Some(store) = store else {
        return;
    };
    let written = store
        .set(changes)
        .and_then(|()| if flush { store.flush() } else { Ok(()) });
    if let Err(error) = written {
        tracing::debug!(%error, "cannot save the high watermarks");
    }
}
