//! The state that the session's tasks share: the broker's status, and the single path for resigning leaderships.

use std::sync::Arc;

use metadata::ClusterImage;
use parking_lot::{Mutex, MutexGuard};
use protocol::BrokerEpoch;
use tokio::sync::watch;
use tokio::time::Instant;

use super::applier::MetadataImageWithBrokerEpoch;
use super::{LeaseState, MetadataImageListener, SessionStatus};

/// The session state that is shared by the controller client, the task that applies metadata images and the task that
/// watches the session timeout.
pub(super) struct SessionState {
    pub(super) consumer: Arc<dyn MetadataImageListener>,
    pub(super) status: watch::Sender<SessionStatus>,
    /// When a controller last confirmed that this broker is not fenced. `None` after the broker has resigned its
    /// leaderships.
    pub(super) contact: watch::Sender<Option<Instant>>,
    /// The newest received metadata image that contains this broker's current registration and can therefore be applied
    /// to the replicas.
    pub(super) ready: watch::Sender<Option<MetadataImageWithBrokerEpoch>>,
    /// How many times the broker has resigned all its leaderships. A resignation ends the session, because the broker
    /// must register again before it can lead.
    pub(super) resignations: watch::Sender<u64>,
    /// Whether the broker has resigned its leaderships and has not started applying a metadata image since. The lock
    /// keeps a resignation from racing with the start of applying an image.
    resigned: Mutex<bool>,
}

impl SessionState {
    pub(super) fn new(consumer: Arc<dyn MetadataImageListener>) -> Self {
        Self {
            consumer,
            status: watch::Sender::default(),
            contact: watch::Sender::default(),
            ready: watch::Sender::default(),
            resignations: watch::Sender::default(),
            resigned: Mutex::new(false),
        }
    }

    /// Resigns all leaderships and discards every unapplied metadata image, because it may predate the broker's
    /// fencing.
    pub(super) fn resign(&self) {
        let mut resigned = self.resigned.lock();
        *resigned = true;
        self.status.send_modify(|status| {
            // This ends the session, so its remaining messages no longer apply.
            status.registered = false;
            status.unfenced = false;
            status.caught_up = false;
            status.lease = LeaseState::NotExpired;
        });
        self.contact.send_replace(None);
        self.ready.send_replace(None);
        self.consumer.resign_all();
        drop(resigned);
        self.resignations.send_modify(|count| *count += 1);
    }

    /// Records that no controller has confirmed the broker for the session timeout. A broker that was last told that it is
    /// fenced resigns instead.
    pub(super) fn on_lease_expired(&self, is_serving: bool) {
        let before = *self.status.borrow();
        if before.lease == LeaseState::NotExpired && !before.unfenced {
            return self.resign();
        }
        let lease = LeaseState::Expired { is_serving };
        self.status.send_if_modified(|status| {
            (status.unfenced, status.caught_up) = (false, false);
            std::mem::replace(&mut status.lease, lease) != lease
        });
    }

    /// Returns the next metadata image to apply to the replicas, unless the broker has resigned its leaderships since
    /// it was received. The caller must start applying it before dropping the result: a resignation waits for the drop,
    /// and then sees the work in progress. `current` is the last applied image.
    pub(super) fn begin(
        &self,
        ready: &mut watch::Receiver<Option<MetadataImageWithBrokerEpoch>>,
        current: Arc<ClusterImage>,
    ) -> Option<PendingMetadataImageUpdate<'_>> {
        let mut resigned = self.resigned.lock();
        let MetadataImageWithBrokerEpoch { image, epoch } = ready.borrow_and_update().clone()?;
        if *resigned && !self.status.borrow().registered {
            // The broker must register again before it can lead.
            return None;
        }
        self.await_contact(&image, epoch);
        let older = if std::mem::take(&mut *resigned) {
            // Compares with an empty image, so that every partition is re-evaluated.
            Arc::default()
        } else {
            current
        };
        Some(PendingMetadataImageUpdate {
            older,
            image,
            epoch,
            _order: resigned,
        })
    }

    /// Starts the session timeout if the metadata image shows this broker as unfenced and no heartbeat response has
    /// started it yet. Otherwise the broker would not notice the loss of all controllers.
    fn await_contact(&self, image: &ClusterImage, epoch: BrokerEpoch) {
        self.contact.send_if_modified(|contact| {
            let mut brokers = image.brokers.values();
            let begins = contact.is_none() && brokers.any(|broker| broker.epoch == epoch && !broker.fenced);
            if begins {
                *contact = Some(Instant::now());
            }
            begins
        });
    }
}

/// A metadata image that is about to be applied to the replicas.
pub(super) struct PendingMetadataImageUpdate<'a> {
    /// The earlier metadata image that the new one is compared with.
    pub(super) older: Arc<ClusterImage>,
    pub(super) image: Arc<ClusterImage>,
    pub(super) epoch: BrokerEpoch,
    _order: MutexGuard<'a, bool>,
}

#[cfg(test)]
mod tests {
    use futures::future::BoxFuture;
    use metadata::BrokerRegistration;
    use protocol::{BrokerId, DirectoryId, IncarnationId, TopicPartition};

    use super::*;

    const EPOCH: BrokerEpoch = BrokerEpoch(7);

    /// Counts the calls to `resign_all`.
    #[derive(Default)]
    struct Replicas(Mutex<u32>);

    impl MetadataImageListener for Replicas {
        fn apply_image<'a>(
            &'a self,
            _: &'a ClusterImage,
            _: Arc<ClusterImage>,
            _: BrokerEpoch,
        ) -> BoxFuture<'a, ()> {
            Box::pin(std::future::ready(()))
        }

        fn resign_all(&self) {
            *self.0.lock() += 1;
        }

        fn lead_without_controller<'a>(
            &'a self,
            _: Instant,
            _: &'a (dyn Fn(bool) + Sync),
        ) -> BoxFuture<'a, ()> {
            Box::pin(std::future::pending())
        }

        fn failed_replicas(&self) -> Vec<TopicPartition> {
            Vec::new()
        }

        fn offline_directories(&self) -> Vec<DirectoryId> {
            Vec::new()
        }

        fn failures(&self) -> watch::Receiver<u64> {
            watch::Sender::default().subscribe()
        }
    }

    fn image(fenced: bool) -> MetadataImageWithBrokerEpoch {
        let mut image = ClusterImage::default();
        let broker = BrokerRegistration {
            id: BrokerId(1),
            epoch: EPOCH,
            incarnation: IncarnationId::ZERO,
            endpoints: Vec::new(),
            internal_address: String::new(),
            rack: None,
            log_dirs: Vec::new(),
            fenced,
            in_controlled_shutdown: false,
            version: String::new(),
        };
        image.brokers.insert(broker.id, Arc::new(broker));
        MetadataImageWithBrokerEpoch {
            image: Arc::new(image),
            epoch: EPOCH,
        }
    }

    #[tokio::test]
    async fn after_resigning_images_apply_only_after_a_new_registration() {
        let standing = SessionState::new(Arc::new(Replicas::default()));
        let mut ready = standing.ready.subscribe();
        let register = |registered| {
            standing
                .status
                .send_modify(|status| status.registered = registered);
        };
        register(true);
        standing.ready.send_replace(Some(image(false)));
        assert!(standing.begin(&mut ready, Arc::default()).is_some());

        standing.ready.send_replace(Some(image(false)));
        standing.resign();
        assert!(standing.begin(&mut ready, Arc::default()).is_none(), "void");
        // A late image from the session that the resignation ends.
        standing.ready.send_replace(Some(image(false)));
        assert!(standing.begin(&mut ready, Arc::default()).is_none());
        assert_eq!(*standing.contact.borrow(), None);

        register(true);
        let known = Arc::clone(&image(false).image);
        let begun = standing.begin(&mut ready, known).expect("it counts");
        assert!(
            begun.older.brokers.is_empty(),
            "every partition is looked at again"
        );
        assert!(standing.contact.borrow().is_some(), "it leads: the timeout runs");
    }

    #[tokio::test]
    async fn a_fenced_broker_starts_no_session_timer() {
        let status = SessionState::new(Arc::new(Replicas::default()));
        let mut ready = status.ready.subscribe();
        status.ready.send_replace(Some(image(true)));
        assert!(status.begin(&mut ready, Arc::default()).is_some());
        assert_eq!(*status.contact.borrow(), None);
    }
}
