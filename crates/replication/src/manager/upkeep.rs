//! What time brings: lagging followers, proposals to repeat, hints to note, gauges to set.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use protocol::{Offset, TopicPartition};
use storage::hints::HintStore;
use tokio::sync::Notify;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::{Hosted, ReplicaManager};
use crate::{Partition, ReplicaRole, metric_names, sweep::TICK};

/// High watermarks are noted every so many ticks.
const TICKS_PER_NOTE: u32 = 10;

/// The ticks in which each replica has its turn once.
#[derive(Debug, Default)]
struct Round {
    waiting: Vec<TopicPartition>,
    /// How many of them a tick takes.
    share: usize,
}

/// Ticks the manager's replicas until it is gone or told to stop. Those in a log directory that fails are
/// taken offline at once.
pub(super) async fn keep_up(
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
    let mut round = Round::default();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            () = directory_changed.notified() => {
                let Some(manager) = manager.upgrade() else {
                    return;
                };
                manager.hear_of_directories();
                continue;
            }
            _ = clock.tick() => {}
        }
        let Some(manager) = manager.upgrade() else {
            return;
        };
        manager.tick(&mut round);
        if tick.is_multiple_of(TICKS_PER_NOTE) {
            manager.report(&manager.partitions());
            manager.note_high_watermarks();
            manager.shared.changes.tell_unsaid();
        }
        tick = tick.wrapping_add(1);
    }
}

impl ReplicaManager {
    /// Ticks those who asked for it, and a share of those who have not had their turn in this round.
    fn tick(&self, round: &mut Round) {
        if round.waiting.is_empty() {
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
            partition.tick();
        }
    }

    fn report(&self, partitions: &[Arc<Partition>]) {
        let offline = {
            let hosted = self.partitions.read();
            hosted
                .values()
                .filter(|hosted| matches!(hosted, Hosted::Offline))
                .count()
        };
        let mut counts = [0_usize; 5];
        counts[4] = offline;
        for partition in partitions {
            let status = partition.status();
            counts[0] += usize::from(status.role == ReplicaRole::Leader);
            counts[1] += usize::from(status.under_replicated);
            counts[2] += usize::from(status.under_min_isr);
            counts[3] += usize::from(status.at_min_isr);
            counts[4] += usize::from(status.role == ReplicaRole::Offline);
        }
        let [leading, under_replicated, under_min_isr, at_min_isr, offline_all] = counts;
        metrics::gauge!(metric_names::PARTITION_COUNT).set((partitions.len() + offline) as f64);
        metrics::gauge!(metric_names::LEADER_COUNT).set(leading as f64);
        metrics::gauge!(metric_names::UNDER_REPLICATED).set(under_replicated as f64);
        metrics::gauge!(metric_names::UNDER_MIN_ISR).set(under_min_isr as f64);
        metrics::gauge!(metric_names::AT_MIN_ISR).set(at_min_isr as f64);
        metrics::gauge!(metric_names::OFFLINE_REPLICAS).set(offline_all as f64);
    }

    /// High watermarks that differ from what was last noted.
    pub(super) fn hint_changes(&self) -> Vec<(TopicPartition, Offset)> {
        let mut noted = self.noted.lock();
        let mut changes = Vec::new();
        for partition in self.partitions() {
            let high_watermark = partition.offsets().high_watermark;
            if noted.insert(partition.tp(), high_watermark) != Some(high_watermark) {
                changes.push((partition.tp(), high_watermark));
            }
        }
        changes
    }

    /// Notes what has changed, on a disk thread; a store that is still busy is left alone.
    fn note_high_watermarks(self: &Arc<Self>) {
        if self.hints.is_none() || self.noting.swap(true, Ordering::AcqRel) {
            return;
        }
        let (manager, changes) = (Arc::clone(self), self.hint_changes());
        self.shared.runtime.spawn(async move {
            let store = manager.hints.clone();
            let noted = manager
                .shared
                .reads
                .run(move || note_hints(store.as_deref(), changes, false));
            if noted.await.is_err() {
                tracing::debug!("high watermarks not noted: the disk is busy");
            }
            manager.noting.store(false, Ordering::Release);
        });
    }
}

/// Writes hints. Their loss costs a restarted broker a little time, so errors are only told.
pub(super) fn note_hints(store: Option<&HintStore>, changes: Vec<(TopicPartition, Offset)>, flush: bool) {
    let Some(store) = store else {
        return;
    };
    let written = if changes.is_empty() {
        Ok(())
    } else {
        store.set(changes)
    };
    let written = written.and_then(|()| if flush { store.flush() } else { Ok(()) });
    if let Err(error) = written {
        tracing::debug!(%error, "high watermarks not noted");
    }
}
