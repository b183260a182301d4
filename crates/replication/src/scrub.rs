//! The scrubber, which reads all replicas of a broker in the background, so that damage is found while other copies
//! are still intact.

mod pace;
mod pass;
mod verify;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use metadata::configs::ScrubSettings;
use parking_lot::Mutex;
use protocol::wall_ms;
use storage::ReaderKind;
use storage::format::scrub_checkpoint::ScrubCheckpoint;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::shared::SharedReplicaContext;
use crate::{Partition, ReplicaManager, metric_names};
use pace::{BrokerSize, ScrubStep, pass_interval, step_bytes};
use pass::ScrubPass;
pub use verify::VerifiedRange;

/// The delay before the first step, during which the replicas catch up after a restart.
const STARTUP_DELAY: Duration = Duration::from_secs(10);
/// The interval between two writes of the checkpoint during a pass, and between two measurements of the broker's size.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30);
/// The minimum number of bytes that a segment counts for, because opening its files costs as much as reading these.
const SEGMENT_COST_BYTES: u64 = 128 << 10;
/// The number of bytes that a replica counts for if it has never had a record.
const EMPTY_REPLICA_COST_BYTES: u64 = 1 << 10;

/// The progress of a broker's scrubber.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubStatus {
    /// Whether `ottla.scrub.bytes.per.second` is above zero.
    pub is_enabled: bool,
    /// When the last complete pass ended, in ms since 1970.
    pub last_pass_ms: Option<i64>,
    /// The number of replicas that the current or last pass has finished.
    pub replicas_done: usize,
    /// The number of replicas in that pass.
    pub replicas_total: usize,
}

/// The scrubber's state that the replica manager uses.
#[derive(Debug, Default)]
pub(crate) struct ScrubControl {
    settings: watch::Sender<ScrubSettings>,
    status: Mutex<ScrubStatus>,
}

impl ScrubControl {
    pub(crate) fn configure(&self, settings: ScrubSettings) {
        self.status.lock().is_enabled = settings.bytes_per_second > 0;
        self.settings
            .send_if_modified(|current| std::mem::replace(current, settings) != settings);
    }

    pub(crate) fn status(&self) -> ScrubStatus {
        *self.status.lock()
    }
}

struct Scrubber {
    manager: Weak<ReplicaManager>,
    shared: Arc<SharedReplicaContext>,
    settings: watch::Receiver<ScrubSettings>,
    checkpoint: ScrubCheckpoint,
    stored: (ScrubCheckpoint, Instant),
}

/// Scrubs the manager's replicas until it stops, and then stores the position.
pub(crate) async fn run_scrubber(manager: Weak<ReplicaManager>, shared: Arc<SharedReplicaContext>) {
    let dir = shared.logs.first_dir().to_owned();
    let loaded = shared.reads.run(move || ScrubCheckpoint::load(&dir)).await;
    let checkpoint = loaded.ok().flatten().unwrap_or_default();
    shared.scrub.status.lock().last_pass_ms = checkpoint.last_pass_ms;
    let mut scrubber = Scrubber {
        manager,
        settings: shared.scrub.settings.subscribe(),
        shared,
        checkpoint,
        stored: (checkpoint, Instant::now()),
    };
    scrubber.run().await;
    scrubber.store_checkpoint().await;
}

impl Scrubber {
    /// Returns only when the broker stops.
    async fn run(&mut self) -> Option<()> {
        // The settings arrive once the first metadata image has opened the replicas.
        self.pause(Instant::now(), |_| Duration::ZERO).await?;
        let ScrubCheckpoint {
            position,
            last_pass_ms,
        } = self.checkpoint;
        for replica in self.manager.upgrade()?.partitions() {
            replica
                .repair
                .last_scrub_ms
                .store(last_pass_ms.unwrap_or(0), Ordering::Relaxed);
        }
        self.pause(Instant::now(), |settings| settings.interval.min(STARTUP_DELAY))
            .await?;
        if let (None, Some(ended_ms)) = (position, last_pass_ms) {
            let age = Duration::from_millis(wall_ms().abs_diff(ended_ms));
            self.pause(Instant::now(), |settings| settings.interval.saturating_sub(age))
                .await?;
        }
        loop {
            let began = Instant::now();
            let cost = self.run_pass().await?;
            self.pause(began, |settings| pass_interval(cost, settings))
                .await?;
        }
    }

    /// Returns the number of bytes that the pass has cost.
    async fn run_pass(&mut self) -> Option<u64> {
        let mut total = 0;
        let replicas = self
            .manager
            .upgrade()?
            .partitions()
            .iter()
            .map(|replica| replica.tp())
            .collect();
        let mut pass = ScrubPass::new(replicas, self.checkpoint.position);
        let mut size = self.broker_size()?;
        while pass.position().is_some() {
            let (began, manager) = (Instant::now(), self.manager.upgrade()?);
            let budget = step_bytes(*self.settings.borrow(), size);
            let replica = pass.position().and_then(|(tp, _)| manager.partition(tp).ok());
            let ticket = replica.and_then(|replica| replica.log().queue_read(ReaderKind::Broker, budget));
            let turn = self
                .shared
                .repair
                .stop
                .run_until_cancelled(crate::read_turn(ticket))
                .await?;
            let task = tokio::task::spawn_blocking(move || (scrub_step(&manager, &mut pass, budget), pass));
            let step;
            (step, pass) = match task.await {
                Ok(scrubbed) => scrubbed,
                Err(error) => {
                    assert!(!error.is_panic(), "a step of the scrubber has failed: {error}");
                    return None;
                }
            };
            drop(turn);
            total += step.cost;
            self.checkpoint.position = pass.position();
            {
                let mut status = self.shared.scrub.status.lock();
                (status.replicas_done, status.replicas_total) = pass.progress();
            }
            if self.stored.1.elapsed() >= CHECKPOINT_INTERVAL && pass.position().is_some() {
                self.store_checkpoint().await;
                size = self.broker_size()?;
            }
            self.pause(began, |settings| step.interval(settings, size))
                .await?;
        }
        metrics::counter!(metric_names::SCRUB_PASSES).increment(1);
        self.checkpoint.last_pass_ms = Some(wall_ms());
        self.shared.scrub.status.lock().last_pass_ms = self.checkpoint.last_pass_ms;
        self.store_checkpoint().await;
        Some(total)
    }

    fn broker_size(&self) -> Option<BrokerSize> {
        let replicas = self.manager.upgrade()?.partitions();
        Some(BrokerSize {
            stored_bytes: replicas.iter().map(|replica| replica.log().size_bytes()).sum(),
            memory_bytes: memory_budget::limit(),
        })
    }

    /// Waits until the scrubber is enabled and `delay` has passed since `since`. Changed settings take effect at once.
    /// Returns `None` if the broker stops.
    async fn pause(&mut self, since: Instant, delay: impl Fn(ScrubSettings) -> Duration) -> Option<()> {
        let waiting = async {
            loop {
                let settings = *self.settings.borrow_and_update();
                let delay = if settings.bytes_per_second == 0 {
                    Duration::MAX
                } else {
                    delay(settings)
                };
                match timeout(delay.saturating_sub(since.elapsed()), self.settings.changed()).await {
                    Ok(changed) => changed.ok()?,
                    Err(_elapsed) => return Some(()),
                }
            }
        };
        self.shared.repair.stop.run_until_cancelled(waiting).await?
    }

    async fn store_checkpoint(&mut self) {
        self.stored.1 = Instant::now();
        // The path of an offline directory may be an empty mount point.
        if self.shared.logs.online_directories().first() != self.shared.logs.directories().first() {
            return;
        }
        let checkpoint = self.checkpoint;
        if std::mem::replace(&mut self.stored.0, checkpoint) == checkpoint {
            return;
        }
        let dir = self.shared.logs.first_dir().to_owned();
        if let Ok(Err(error)) = self.shared.reads.run(move || checkpoint.store(&dir)).await {
            tracing::debug!(%error, "cannot store the scrubber's position");
        }
    }
}

/// Advances the pass by about `budget` bytes. Blocking.
fn scrub_step(manager: &ReplicaManager, pass: &mut ScrubPass, budget: u64) -> ScrubStep {
    let (began, mut cost, mut met_loaded_disk) = (std::time::Instant::now(), 0, false);
    while let Some((tp, from)) = pass.position().filter(|_| cost < budget) {
        let Ok(replica) = manager.partition(tp) else {
            pass.advance(None);
            continue;
        };
        met_loaded_disk |= replica
            .log()
            .write_limiter()
            .is_some_and(|limiter| limiter.is_loaded());
        let until = pass.end_of_replica(replica.log().log_end_offset());
        let (next, bytes) = match replica.scrub_blocking(from, until, budget - cost) {
            Ok(verified) => {
                if verified.next.is_none() {
                    on_replica_scrubbed(replica);
                }
                (verified.next, verified.bytes)
            }
            // The error has been logged, and the next pass tries again.
            Err(_) => (None, 0),
        };
        metrics::counter!(metric_names::SCRUB_BYTES).increment(bytes);
        cost += bytes.max(if until.get() == 0 {
            EMPTY_REPLICA_COST_BYTES
        } else {
            SEGMENT_COST_BYTES
        });
        pass.advance(next);
    }
    ScrubStep {
        cost,
        took: began.elapsed(),
        met_loaded_disk,
    }
}

fn on_replica_scrubbed(replica: Arc<Partition>) {
    replica.repair.last_scrub_ms.store(wall_ms(), Ordering::Relaxed);
    // Skipped ranges and gaps have no repair task, but another replica may have the records.
    if !replica.needs_repair() && replica.may_lack_records() {
        let stop = replica.shared().repair.stop.clone();
        supervision::spawn_contained("repair", async move {
            stop.run_until_cancelled(replica.repair_now()).await
        });
    }
}
