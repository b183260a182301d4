//! Decides which cluster may write and delete in a cluster's directory.
//!
//! A clone of the disks has the same metadata as its original, so no fixed id can tell them apart. The owner therefore keeps
//! replacing a random token, first in the metadata and then in the store. A copy whose token is not the store's newest has been
//! superseded. No write is conditional: two copies that renew at once both see both entries, and agree on the winner.

mod catch_up;
mod entries;
mod renewal;
mod transfer;

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use metadata::ClusterImage;
use metadata::configs::BrokerTierSettings;
use parking_lot::Mutex;
use protocol::features::TIER_OWNERSHIP;
use protocol::grpc::v1::TierOwner;
use tokio::time::Instant;

pub(crate) use self::entries::housekeeper;
use self::entries::{Holder, OwnerListing, SILENT_INTERVALS, Standing, has_moved, owner_directory};
pub(crate) use self::renewal::Renewal;
use crate::backup::cluster_directory;
use crate::context::{TaskError, TierContext};
use crate::safeguard::Safeguard;
use crate::store::{Bucket, StoreError};

/// The number of renewals that a broker must see before it deletes. Another running copy has made itself known by then.
const RENEWALS_BEFORE_DELETING: u32 = 3;
/// The number of renewal intervals for which a check allows deletions. A new owner waits longer than that.
const LEASE_INTERVALS: u32 = 2;

#[derive(Debug, Default)]
struct Observed {
    standing: Standing,
    /// When the listing behind `standing` was requested.
    checked: Option<Instant>,
    /// The generation and the time since which this process has found the cluster to be the owner.
    owner_since: Option<(u64, Instant)>,
    /// For other clusters' directories, whether this cluster has adopted them, and when that was checked.
    adoptions: HashMap<String, (bool, Instant)>,
}

/// What a broker knows about the owners in its store.
#[derive(Debug, Default)]
pub(crate) struct OwnershipState(Mutex<Observed>);

fn owner_of(image: &ClusterImage) -> TierOwner {
    image.tiering.state.owner.clone().unwrap_or_default()
}

fn dispute_lifetime(settings: BrokerTierSettings) -> Duration {
    settings
        .delete_delay
        .max(settings.renewal_interval() * SILENT_INTERVALS)
}

async fn list_owners(bucket: &dyn Bucket, cluster: &str) -> Result<OwnerListing, StoreError> {
    let listed = bucket.list(&owner_directory(cluster), usize::MAX).await?;
    Ok(OwnerListing::parse(cluster, listed))
}

/// When the cluster with this directory last renewed its ownership, by the store's clock.
pub(crate) async fn last_renewal_ms(bucket: &dyn Bucket, cluster: &str) -> Result<Option<i64>, StoreError> {
    let mut entries = list_owners(bucket, cluster).await?.entries.into_iter();
    Ok(entries
        .rfind(|entry| matches!(entry.holder, Holder::Cluster { .. }))
        .map(|entry| entry.modified_ms))
}

/// The directory of the cluster that has written the object or the directory `key`.
pub(crate) fn cluster_of(key: &str) -> &str {
    key.split_once('/').map_or(key, |(cluster, _)| cluster)
}

impl OwnershipState {
    /// Fails if the cluster must neither upload nor evict.
    pub(crate) fn check_writing(&self, image: &ClusterImage) -> Result<(), String> {
        match &self.0.lock().standing {
            Standing::Superseded(entry) => Err(match &entry.holder {
                Holder::Adopter(adopter) => format!(
                    "the restored cluster with the backup {adopter} has adopted this cluster's objects, so uploads and \
                     deletions have stopped. Shut this cluster down, or stop the other one and run `ottla tier claim`"
                ),
                Holder::Cluster { .. } if owner_of(image).recovery != image.last_recovery_start() => format!(
                    "the store's owner is this cluster as it was before its quorum recovery, so uploads and deletions have \
                     stopped. They resume once that owner has missed {SILENT_INTERVALS} renewals; if it has run since the \
                     recovery, stop it and run `ottla tier claim`"
                ),
                Holder::Cluster { .. } => "another copy of this cluster owns the store, because one of the two was started \
                     from a clone or an old snapshot of the disks, so uploads and deletions have stopped. Give a clone its \
                     own copy of the store, or stop the other cluster and run `ottla tier claim`"
                    .to_owned(),
            }),
            _ if has_moved(image) && Safeguard::Ownership.is_on() => Err(
                "all brokers have new addresses, so this cluster may be a clone, and waits for its original to appear in the \
                 store. If it was only moved, run `ottla tier claim`"
                    .to_owned(),
            ),
            _ => Ok(()),
        }
    }

    /// Why the cluster deletes nothing, although it may write.
    fn own_doubt(&self, image: &ClusterImage) -> Option<&'static str> {
        if self.0.lock().standing == Standing::Disputed {
            Some(
                "a clone of this cluster uses the same store and may need the objects, so it is unclear which one is their \
                 owner. Stop the clone or give it its own copy of the store; deletions resume after the delete delay, or \
                 after `ottla tier claim`",
            )
        } else {
            owner_of(image).is_unconfirmed.then_some(
                "all brokers got new addresses at once, so this cluster may be a clone of the store's owner. If it was only \
                 moved, run `ottla tier claim`",
            )
        }
    }

    /// Why some or all deletions have stopped, and the remedy.
    pub(crate) fn doubt(&self, image: &ClusterImage) -> Option<String> {
        self.own_doubt(image).map(str::to_owned).or_else(|| {
            let observed = self.0.lock();
            let (source, _) = observed.adoptions.iter().find(|(_, (is_adopted, _))| !is_adopted)?;
            Some(format!(
                "another cluster has become the owner of the adopted objects in {source}. Stop that cluster, and run \
                 `ottla tier adopt TOPIC` again"
            ))
        })
    }
}

/// Lists the owners of the cluster's own directory, and notes the result. Also returns the owner in the metadata.
async fn observe(tier: &TierContext) -> Result<(OwnerListing, Standing, TierOwner), TaskError> {
    let (store, began) = (tier.configured_store()?, Instant::now());
    let cluster = cluster_directory(&tier.controller.image());
    let listing = list_owners(&*store.bucket, &cluster).await?;
    let judge = |image: &ClusterImage| {
        let owner = owner_of(image);
        let standing = listing.standing(&owner, dispute_lifetime(tier.settings(image)));
        (
            if Safeguard::Ownership.is_on() {
                standing
            } else {
                Standing::Owner
            },
            owner,
        )
    };
    let (mut standing, mut owner) = judge(&tier.controller.image());
    if matches!(standing, Standing::Superseded(_)) {
        // This broker may not have received the last renewal yet. Until that is known, nothing is deleted.
        store.ownership.0.lock().checked = None;
        (standing, owner) = judge(&*tier.current_image().await?);
    }
    let mut observed = store.ownership.0.lock();
    if observed.checked <= Some(began) {
        observed.owner_since = match standing {
            Standing::Superseded(_) => None,
            _ => observed.owner_since.or(Some((owner.generation, began))),
        };
        (observed.standing, observed.checked) = (standing.clone(), Some(began));
    }
    Ok((listing, standing, owner))
}

/// Checks who owns the cluster's directory, unless that was done within `max_age`.
pub(crate) async fn refresh(tier: &TierContext, max_age: Duration) -> Result<(), TaskError> {
    let checked = tier.configured_store()?.ownership.0.lock().checked;
    if checked.is_none_or(|checked| checked.elapsed() >= max_age) {
        observe(tier).await?;
    }
    Ok(())
}

/// Checks that the store names this cluster as the undisputed owner of `key`, which is an object or a directory.
pub(crate) async fn check_deleting(tier: &TierContext, key: &str) -> Result<(), TaskError> {
    let interval = tier.settings(&tier.controller.image()).renewal_interval();
    let lease = interval * LEASE_INTERVALS;
    refresh(tier, lease).await?;
    let image = tier.controller.image();
    let (store, own, source) = (
        tier.verified_store(&image)?,
        cluster_directory(&image),
        cluster_of(key),
    );
    if !Safeguard::Ownership.is_on() {
        return Ok(());
    }
    let since = store.ownership.0.lock().owner_since;
    let is_settled = image.metadata_version() < TIER_OWNERSHIP
        || since.is_some_and(|(generation, at)| {
            // A claim skips generations, so the time counts too.
            owner_of(&image).generation >= generation + u64::from(RENEWALS_BEFORE_DELETING)
                && at.elapsed() >= interval * RENEWALS_BEFORE_DELETING
        });
    if !is_settled || store.ownership.own_doubt(&image).is_some() {
        return Err(TaskError::OwnershipInDoubt);
    }
    if source == own {
        return Ok(());
    }
    let known = store.ownership.0.lock().adoptions.get(source).copied();
    let is_adopted = match known.filter(|(_, checked)| checked.elapsed() < lease) {
        Some((is_adopted, _)) => is_adopted,
        None => {
            let (began, listing) = (Instant::now(), list_owners(&*store.bucket, source).await?);
            // An adoption by an earlier release has left no entry.
            let is_adopted = listing
                .newest()
                .is_none_or(|newest| newest.holder == Holder::Adopter(own));
            store
                .ownership
                .0
                .lock()
                .adoptions
                .insert(source.to_owned(), (is_adopted, began));
            is_adopted
        }
    };
    is_adopted.then_some(()).ok_or(TaskError::OwnershipInDoubt)
}

/// Deletes segments, pages, manifests and backups that may have been published. Nothing else does.
pub(crate) async fn delete_owned(tier: &TierContext, keys: Vec<String>) -> Result<(), TaskError> {
    let clusters: BTreeSet<String> = keys.iter().map(|key| cluster_of(key).to_owned()).collect();
    for cluster in &clusters {
        check_deleting(tier, cluster).await?;
    }
    if !keys.is_empty() {
        tier.configured_store()?.bucket.delete(keys).await?;
    }
    Ok(())
}
