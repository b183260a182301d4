//! Retries replicas that failed to open for lack of disk space or file descriptors, or because another topic has their
//! directory, until they open.
//!
//! The backoff grows after each failure, and also delays replicas that would fail for the same reason. The maintenance
//! thread retries one replica at a time, because recovery can be slow and other tasks are due meanwhile.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use protocol::{Backoff, DirectoryId, TopicPartition};

use super::LogManager;
use crate::error::StorageError;
use crate::format::checkpoint::PartitionName;
use crate::log::Log;
use crate::log_config::LogConfig;

/// The delay before opening a replica is retried.
const OPEN_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(10));

/// A requested replica that could not be opened or created.
#[derive(Clone, Debug)]
struct PendingLogOpenRetry {
    name: PartitionName,
    home: Option<DirectoryId>,
    config: LogConfig,
    due: Instant,
    backoff: Backoff,
}

fn is_retriable(error: &StorageError) -> bool {
    error.is_exhaustion() || matches!(error, StorageError::NameCollision { .. })
}

/// The replicas to retry, and the listener to notify when one opens.
#[derive(Default)]
pub(super) struct LogOpenRetryQueue {
    wanted: Mutex<HashMap<TopicPartition, PendingLogOpenRetry>>,
    listener: OnceLock<Box<dyn Fn(TopicPartition) + Send + Sync>>,
}

impl LogManager {
    /// Registers a listener for replicas that [`LogManager::create`] could not open or create, and that a retry has now
    /// opened. `create` then returns the log. The listener runs on the maintenance thread with no lock held, and must be
    /// quick. Only the first listener is kept.
    pub fn on_replica_recovered(&self, listener: impl Fn(TopicPartition) + Send + Sync + 'static) {
        // A second listener is a caller's bug, and is ignored.
        let _ = self.retries.listener.set(Box::new(listener));
    }

    /// Schedules or cancels the replica's retries, according to the result of [`LogManager::create`]. The caller holds
    /// the lock on the replica's name.
    pub(super) fn note_outcome(
        &self,
        partition: TopicPartition,
        (name, home, config): (&PartitionName, Option<DirectoryId>, &LogConfig),
        outcome: &Result<Arc<Log>, StorageError>,
    ) {
        let mut wanted = self.retries.wanted.lock();
        if !outcome.as_ref().is_err_and(is_retriable) {
            wanted.remove(&partition);
            return;
        }
        let backoff = wanted
            .get(&partition)
            .map_or(OPEN_BACKOFF, |wanted| wanted.backoff);
        let again = PendingLogOpenRetry {
            name: name.clone(),
            home,
            config: config.clone(),
            due: Instant::now() + backoff.delay(),
            backoff,
        };
        wanted.insert(partition, again);
        drop(wanted);
        self.background.wake();
    }

    /// Cancels the replica's retries.
    pub(super) fn want_no_longer(&self, partition: TopicPartition) {
        self.retries.wanted.lock().remove(&partition);
    }

    /// The name of a replica with a pending retry.
    pub(super) fn wanted_name(&self, partition: TopicPartition) -> Option<PartitionName> {
        let wanted = self.retries.wanted.lock();
        wanted.get(&partition).map(|wanted| wanted.name.clone())
    }

    /// When the next replica is to be tried again.
    pub(super) fn next_retry(&self) -> Option<Instant> {
        self.retries.wanted.lock().values().map(|wanted| wanted.due).min()
    }

    /// Retries the next replica if it is due at `now`.
    pub(super) fn retry_due(&self, now: Instant) {
        let Some((partition, wanted)) = self.first_due(now) else {
            return;
        };
        let PendingLogOpenRetry {
            name, home, config, ..
        } = &wanted;
        let outcome = {
            let _held = self.names.lock(name);
            // It may have been deleted or opened while this thread waited for the name lock.
            if self.wanted_name(partition).is_none() {
                return;
            }
            let outcome = self.create_held(partition, name, *home, config);
            self.note_outcome(partition, (name, *home, config), &outcome);
            outcome
        };
        match outcome {
            Ok(log) => {
                tracing::info!(log = %log.dir().display(), "the offline replica was reopened and can be used again");
                if let Some(listener) = self.retries.listener.get() {
                    listener(partition);
                }
            }
            Err(error) if is_retriable(&error) => {
                tracing::debug!(%partition, %error, "cannot open the replica; will retry");
                self.postpone(partition, &error, now);
            }
            Err(error) => {
                tracing::error!(%partition, %error, "cannot reopen the replica's log; the replica stays offline");
            }
        }
    }

    fn first_due(&self, now: Instant) -> Option<(TopicPartition, PendingLogOpenRetry)> {
        let wanted = self.retries.wanted.lock();
        let due = wanted.iter().filter(|(_, wanted)| wanted.due <= now);
        let first = due.min_by_key(|(id, wanted)| (wanted.due, **id));
        first.map(|(&id, wanted)| (id, wanted.clone()))
    }

    /// Doubles the replica's backoff, and applies the same delay to other replicas that failed for the same reason (no
    /// disk space or no file descriptors).
    fn postpone(&self, partition: TopicPartition, error: &StorageError, now: Instant) {
        let full = match error {
            StorageError::NoSpace { path, .. } => {
                let home = self.directories.iter().find(|home| path.starts_with(home.path()));
                home.map(super::DataDirectory::id)
            }
            _ => None,
        };
        let mut wanted = self.retries.wanted.lock();
        let Some(failed) = wanted.get_mut(&partition) else {
            return;
        };
        failed.backoff.advance();
        failed.due = now + failed.backoff.delay();
        // A collision affects one replica and can last, so it must not keep the others from their turn.
        if !error.is_exhaustion() {
            return;
        }
        let until = failed.due;
        for other in wanted.values_mut() {
            if full.is_none() || other.home.is_none_or(|home| Some(home) == full) {
                other.due = other.due.max(until);
            }
        }
    }
}
