//! Holds the broker's current metadata image. Callers can read it without blocking, or wait for an offset.

mod contact;
mod freshness;
mod password_logins;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use metadata::ClusterImage;
use metadata::configs::TurnedAway;
use parking_lot::Mutex;
use protocol::Offset;
use tokio::sync::watch;
use tokio::time::Instant;

use self::contact::ControllerLease;
use self::freshness::{MetadataFreshness, revokes_access};
pub use self::password_logins::PasswordLogin;
use self::password_logins::PasswordLogins;
use super::SessionTimings;

/// Holds the broker's current metadata image. Clones share the same image.
///
/// A metadata image is published here only after this broker's replicas have applied it, and only by the task that
/// applies images. Once a metadata offset is visible here, this broker is therefore acting on it.
#[derive(Clone, Debug)]
pub struct MetadataImageStore {
    current: Arc<ArcSwap<ClusterImage>>,
    published: Arc<watch::Sender<Arc<ClusterImage>>>,
    received: Arc<watch::Sender<Arc<ClusterImage>>>,
    turned_away: watch::Sender<TurnedAway>,
    password_logins: Arc<Mutex<PasswordLogins>>,
    delegation_token_changes: watch::Sender<()>,
    contact: Arc<ArcSwapOption<ControllerLease>>,
    freshness: Arc<Mutex<MetadataFreshness>>,
    /// When the metadata image becomes stale. This is a copy of the deadline in `freshness`, so that requests can read
    /// it without a lock.
    stale_at: Arc<ArcSwapOption<Instant>>,
    /// `ottla.stale.metadata.grace.ms`.
    access_grace: Duration,
}

/// The broker's metadata image did not reach the awaited offset in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this broker's metadata did not reach offset {wanted} in time: it is at {reached:?}")]
pub struct MetadataWaitTimeout {
    /// The offset that was awaited.
    pub wanted: Offset,
    /// The image's offset at the deadline.
    pub reached: Option<Offset>,
}

impl Default for MetadataImageStore {
    fn default() -> Self {
        Self::new()
    }
}

impl server::listener::MetadataImageSource for MetadataImageStore {
    fn current(&self) -> Arc<ClusterImage> {
        Self::current(self)
    }
}

impl MetadataImageStore {
    /// Creates a store with an empty metadata image.
    pub fn new() -> Self {
        let image = Arc::new(ClusterImage::default());
        Self {
            current: Arc::new(ArcSwap::new(Arc::clone(&image))),
            published: Arc::new(watch::Sender::new(Arc::clone(&image))),
            received: Arc::new(watch::Sender::new(image)),
            turned_away: watch::Sender::default(),
            password_logins: Arc::default(),
            delegation_token_changes: watch::Sender::new(()),
            contact: Arc::default(),
            freshness: Arc::default(),
            stale_at: Arc::default(),
            access_grace: Duration::ZERO,
        }
    }

    /// Lets clients be served on the last known ACLs and users for this long after the metadata has become stale.
    #[must_use]
    pub fn with_access_grace(self, access_grace: Duration) -> Self {
        Self { access_grace, ..self }
    }

    /// Returns the current metadata image without locking.
    pub fn current(&self) -> Arc<ClusterImage> {
        self.current.load_full()
    }

    /// Subscribes to metadata images, starting with the current one. A slow reader may skip images but never sees them
    /// out of order.
    pub fn subscribe(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.published.subscribe()
    }

    /// Subscribes to `ottla.clients.turned.away`. Unlike [`Self::subscribe`], it wakes nobody for other changes.
    pub fn turned_away(&self) -> watch::Receiver<TurnedAway> {
        self.turned_away.subscribe()
    }

    /// Watches the current password of `user`, if it has one. Call it before the password is checked, so that no change can
    /// fall between the two.
    pub fn watch_password(&self, user: &str) -> Option<PasswordLogin> {
        self.password_logins.lock().watch(user)
    }

    /// Subscribes to changes of the delegation tokens.
    pub fn delegation_token_changes(&self) -> watch::Receiver<()> {
        self.delegation_token_changes.subscribe()
    }

    /// Waits until the applied metadata image has reached `offset`.
    pub async fn wait_for_offset(
        &self,
        offset: Offset,
        deadline: Instant,
    ) -> Result<Arc<ClusterImage>, MetadataWaitTimeout> {
        let mut images = self.subscribe();
        let reached = images.wait_for(|image| image.offset >= Some(offset));
        match tokio::time::timeout_at(deadline, reached).await {
            Ok(Ok(image)) => Ok(Arc::clone(&image)),
            // The store holds the sender, so the channel never closes while `self` lives.
            Ok(Err(_)) | Err(_) => Err(MetadataWaitTimeout {
                wanted: offset,
                reached: self.current().offset,
            }),
        }
    }

    /// The newest metadata image received from the controller. The replicas may not have applied it yet, so it only
    /// shows what is about to change.
    pub(crate) fn received(&self) -> Arc<ClusterImage> {
        Arc::clone(&self.received.borrow())
    }

    /// Waits until the [received](Self::received) metadata image has reached `offset`. Returns `None` if the deadline
    /// passes first.
    pub(crate) async fn wait_until_received(
        &self,
        offset: Offset,
        deadline: Instant,
    ) -> Option<Arc<ClusterImage>> {
        let mut images = self.received.subscribe();
        let reached = images.wait_for(|image| image.offset >= Some(offset));
        let image = tokio::time::timeout_at(deadline, reached).await.ok()?.ok()?;
        Some(Arc::clone(&image))
    }

    /// Whether the last heartbeat response is recent enough that the controller cannot have fenced this broker for
    /// missed heartbeats.
    pub(crate) fn is_in_contact(&self) -> bool {
        let contact = self.contact.load();
        contact
            .as_ref()
            .is_some_and(|contact| contact.covers(Instant::now()))
    }

    /// Whether this broker had contact with a controller, and may have been fenced since.
    pub(crate) fn has_lost_contact(&self) -> bool {
        let contact = self.contact.load();
        contact
            .as_ref()
            .is_some_and(|contact| contact.until <= Instant::now())
    }

    /// Whether a controller has responded to one of the last two heartbeats, and has not fenced this broker.
    pub fn has_controller(&self) -> bool {
        let contact = self.contact.load();
        contact
            .as_ref()
            .is_some_and(|contact| Instant::now() < contact.overdue_at)
    }

    /// Records a heartbeat response which says that this broker is not fenced.
    pub fn record_contact(&self, timings: SessionTimings) {
        let last = self.contact.load().as_deref().copied();
        let renewed = ControllerLease::renewed(last, Instant::now(), timings);
        self.contact.store(Some(Arc::new(renewed)));
    }

    /// Records the committed metadata offset from the controller's heartbeat response. Once this broker has applied the
    /// ACL and credential changes up to that offset, it may rely on its metadata for authorization until the time
    /// `until`.
    pub fn confirm(&self, committed: Offset, until: Instant) {
        self.update_freshness(|freshness| freshness.on_response(committed, until, Instant::now()));
    }

    fn update_freshness(&self, change: impl FnOnce(&mut MetadataFreshness)) {
        let mut freshness = self.freshness.lock();
        change(&mut freshness);
        self.stale_at.store(freshness.until().map(Arc::new));
    }

    /// Whether the metadata is stale: a permission or credential may have been revoked more than a session timeout ago
    /// without the revocation being in effect on this broker.
    pub fn is_stale(&self) -> bool {
        self.fresh_until().is_none()
    }

    /// Whether the ACLs and users are too old to serve clients: the metadata is stale, and the grace period is over.
    pub fn has_access_expired(&self) -> bool {
        self.access_until().is_none()
    }

    /// Waits until [`Self::has_access_expired`].
    pub async fn until_access_expires(&self) {
        let mut received = self.received.subscribe();
        while let Some(deadline) = self.access_until() {
            tokio::select! {
                () = tokio::time::sleep_until(deadline) => {}
                _ = received.changed(), if self.is_stale() => {}
            }
        }
    }

    fn access_until(&self) -> Option<Instant> {
        self.fresh_until().or_else(|| {
            let freshness = self.freshness.lock();
            let until = freshness.until()? + self.access_grace;
            // The grace period does not cover a revocation that the broker knows of.
            (Instant::now() < until && freshness.has_applied_revocations()).then_some(until)
        })
    }

    fn fresh_until(&self) -> Option<Instant> {
        self.stale_at
            .load()
            .as_deref()
            .copied()
            .filter(|at| Instant::now() < *at)
    }

    /// Records a metadata image that was received from the controller and has not been applied yet.
    pub(crate) fn receive(&self, image: &Arc<ClusterImage>) {
        self.received.send_if_modified(|received| {
            let is_newer = image.offset >= received.offset;
            if is_newer {
                // The first ACLs and users must be in effect before any client is served.
                let changes_access = self.current.load().offset.is_none() || revokes_access(received, image);
                self.update_freshness(|freshness| freshness.on_received(image.offset, changes_access));
                *received = Arc::clone(image);
            }
            is_newer
        });
    }

    /// Makes `image` the current metadata image. Only the task that applies metadata images to the replicas may call
    /// this.
    pub fn publish(&self, image: Arc<ClusterImage>) {
        self.receive(&image);
        let setting = image.turned_away();
        let tell_connections = || {
            self.turned_away
                .send_if_modified(|known| std::mem::replace(known, setting) != setting)
        };
        // Clients stop being served before the current image confirms that. Those that wait go on only once it says where.
        if !self.turned_away.borrow().affects_all_requests() {
            tell_connections();
        }
        // The lock keeps a login from being checked against one image and watched in another.
        let mut logins = self.password_logins.lock();
        let before = self.current.swap(Arc::clone(&image));
        logins.update(&image.scram_credentials, Instant::now());
        drop(logins);
        tell_connections();
        if !before.delegation_tokens.ptr_eq(&image.delegation_tokens) {
            self.delegation_token_changes.send_replace(());
        }
        self.update_freshness(|freshness| freshness.on_applied(image.offset));
        self.published.send_replace(image);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image_at(offset: i64) -> Arc<ClusterImage> {
        let mut image = ClusterImage::default();
        image.offset = Some(Offset(offset));
        Arc::new(image)
    }

    #[tokio::test(start_paused = true)]
    async fn the_grace_period_does_not_cover_a_received_revocation() {
        use security::acl::{AclBinding, Operation, PatternType, Permission, ResourceType};

        let store = MetadataImageStore::new().with_access_grace(Duration::from_secs(60));
        assert!(store.has_access_expired(), "no ACL is known yet");
        let mut granted = image_at(1);
        Arc::make_mut(&mut granted).acls.insert(&AclBinding {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Literal,
            resource_name: "orders".to_owned(),
            principal: security::Principal::user("alice"),
            host: "*".to_owned(),
            operation: Operation::Read,
            permission: Permission::Allow,
        });
        store.publish(granted);
        store.confirm(Offset(1), Instant::now() + Duration::from_secs(3));
        tokio::time::advance(Duration::from_secs(10)).await;
        assert!(store.is_stale() && !store.has_access_expired());

        let revoked_at = Instant::now();
        tokio::join!(store.until_access_expires(), async {
            store.receive(&image_at(2));
        });
        assert_eq!(Instant::now(), revoked_at);
        store.publish(image_at(2));
        assert!(!store.has_access_expired());
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_ends_at_the_offset_or_the_deadline() {
        let store = MetadataImageStore::new();
        store.publish(image_at(3));
        let soon = Instant::now() + Duration::from_secs(1);
        assert_eq!(
            store
                .wait_for_offset(Offset(2), soon)
                .await
                .map(|image| image.offset),
            Ok(Some(Offset(3)))
        );
        let behind = store.wait_for_offset(Offset(4), soon).await;
        assert_eq!(
            behind.map(|image| image.offset),
            Err(MetadataWaitTimeout {
                wanted: Offset(4),
                reached: Some(Offset(3))
            })
        );

        let later = Instant::now() + Duration::from_secs(1);
        let (waited, ()) = tokio::join!(store.wait_for_offset(Offset(4), later), async {
            store.publish(image_at(4));
        });
        assert!(waited.is_ok());
        assert_eq!(store.current().offset, Some(Offset(4)));
    }
}
