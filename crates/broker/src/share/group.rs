//! What the partitions of one share group have in common on a broker: the settings, and the queues of its tasks.

use std::sync::{Arc, Weak};
use std::time::Duration;

use metadata::ClusterImage;
use metadata::configs::ShareGroupSettings;
use parking_lot::Mutex;
use replication::FetchIsolation;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::partition::SharePartition;
use super::window::DeliveryRules;
use super::write_batching::{WRITE_LINGER, WriteBatching};
use crate::config::BrokerConfig;
use crate::control_plane::session::MetadataImageStore;

/// A share group's settings in one metadata image.
#[derive(Debug)]
pub struct ResolvedShareSettings {
    pub(crate) configured: ShareGroupSettings,
    pub(crate) rules: DeliveryRules,
    pub(crate) isolation: FetchIsolation,
}

impl ResolvedShareSettings {
    pub(crate) fn new(config: &BrokerConfig, image: &ClusterImage, group: &str) -> Self {
        let configured = config.groups.share.for_group(image, group);
        let millis = |ms: i32| Duration::from_millis(ms.unsigned_abs().into());
        Self {
            rules: DeliveryRules {
                lock_duration: millis(configured.record_lock_duration_ms),
                retry_backoff: millis(configured.retry_backoff_ms),
                max_retry_backoff: millis(configured.retry_backoff_max_ms),
                delivery_limit: configured.delivery_count_limit.clamp(1, 1000) as i16,
                max_locks: configured.partition_max_record_locks.max(1).into(),
                has_dead_letters: configured.dead_letter_topic.is_some(),
            },
            isolation: if configured.read_committed {
                FetchIsolation::ReadCommitted
            } else {
                FetchIsolation::ReadUncommitted
            },
            configured,
        }
    }
}

/// The settings of one group, resolved once per metadata image.
#[derive(Debug)]
pub(crate) struct ShareSettingsCache {
    pub(crate) group_id: Arc<str>,
    config: Arc<BrokerConfig>,
    images: MetadataImageStore,
    cached: Mutex<Option<(Weak<ClusterImage>, Arc<ResolvedShareSettings>)>>,
}

impl ShareSettingsCache {
    pub(super) fn new(group_id: Arc<str>, config: Arc<BrokerConfig>, images: MetadataImageStore) -> Self {
        Self {
            group_id,
            config,
            images,
            cached: Mutex::default(),
        }
    }

    pub(crate) fn current(&self) -> Arc<ResolvedShareSettings> {
        let image = self.images.current();
        let mut cached = self.cached.lock();
        match &*cached {
            Some((known, settings)) if known.as_ptr() == Arc::as_ptr(&image) => Arc::clone(settings),
            _ => {
                let settings = Arc::new(ResolvedShareSettings::new(&self.config, &image, &self.group_id));
                *cached = Some((Arc::downgrade(&image), Arc::clone(&settings)));
                settings
            }
        }
    }
}

/// A share group on a broker that leads some of its partitions.
#[derive(Debug)]
pub(crate) struct ShareGroup {
    pub(crate) settings: ShareSettingsCache,
    /// The partitions whose windows must be loaded or stored. Each is listed at most once.
    to_sync: Mutex<Vec<Weak<SharePartition>>>,
    sync_due: Notify,
    batching: Mutex<WriteBatching>,
    batch_full: Notify,
    /// Notified when a record starts to wait for the dead-letter topic.
    pub(crate) dead_letters_due: Notify,
}

impl ShareGroup {
    pub(super) fn new(settings: ShareSettingsCache) -> Self {
        Self {
            settings,
            to_sync: Mutex::default(),
            sync_due: Notify::new(),
            batching: Mutex::default(),
            batch_full: Notify::new(),
            dead_letters_due: Notify::new(),
        }
    }

    pub(crate) fn id(&self) -> &str {
        &self.settings.group_id
    }

    pub(super) fn queue_sync(&self, partition: Weak<SharePartition>) {
        self.to_sync.lock().push(partition);
        self.sync_due.notify_one();
    }

    /// Returns partitions from [`Self::next_to_sync`] to the front of the queue.
    pub(crate) fn requeue(&self, partitions: impl ExactSizeIterator<Item = Arc<SharePartition>>) {
        if partitions.len() > 0 {
            let partitions: Vec<_> = partitions.map(|partition| Arc::downgrade(&partition)).collect();
            self.to_sync.lock().splice(..0, partitions);
            self.sync_due.notify_one();
        }
    }

    /// Counts a request whose acknowledgements have been applied and wait for the next write.
    pub(crate) fn add_waiting_request(&self) {
        let mut batching = self.batching.lock();
        batching.add_request();
        if batching.is_full() {
            self.batch_full.notify_waiters();
        }
    }

    /// Records that a request to the coordinator has ended after `duration`. Call it before consumers are confirmed.
    pub(crate) fn finish_write(&self, duration: Duration) {
        self.batching.lock().finish_write(duration);
    }

    /// Waits until windows must be loaded or stored, and takes their partitions from the queue.
    pub(crate) async fn next_to_sync(&self) -> Vec<Arc<SharePartition>> {
        while self.to_sync.lock().is_empty() {
            self.sync_due.notified().await;
        }
        let full = self.batch_full.notified();
        if !self.batching.lock().is_full() {
            // After a timeout, the write goes ahead with fewer requests.
            let _ = timeout(WRITE_LINGER, full).await;
        }
        self.batching.lock().start_write();
        let queued = std::mem::take(&mut *self.to_sync.lock());
        queued.iter().filter_map(Weak::upgrade).collect()
    }
}
