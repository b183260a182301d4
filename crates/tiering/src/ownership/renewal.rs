//! Renews the cluster's ownership of its directory, or shows the owner that this copy is running too.

use bytes::Bytes;
use protocol::CONSUMER_OFFSETS;
use protocol::grpc::v1::tier_state_change::Kind;
use protocol::grpc::v1::{TierOwner, TierOwnerChange};
use tokio::time::Instant;

use super::catch_up::catch_up_after_recovery;
use super::continuity::{Continuity, addresses, continuity, has_moved, is_copy};
use super::entries::{Holder, OwnerListing, SILENT_INTERVALS, Standing, dispute_key, entry_key};
use super::reboots::review_reboots;
use super::{dispute_lifetime, observe};
use crate::backup::cluster_directory;
use crate::context::{TaskError, TierContext};

pub(super) const ENTRY_TEXT: Bytes = Bytes::from_static(
    b"This object's name says which Ottla cluster uses this directory. Do not delete it.\n",
);

/// The housekeeper's state between two renewals.
#[derive(Debug, Default)]
pub(crate) struct Renewal {
    /// The newest generation in the store, and since when this broker has seen no other.
    unchanged: Option<(u64, Instant)>,
}

impl Renewal {
    /// Runs once per renewal interval.
    pub(crate) async fn run(&mut self, tier: &TierContext) -> Result<(), TaskError> {
        let image = tier.controller.image();
        let (store, cluster) = (tier.identified_store(&image)?, cluster_directory(&image));
        if image.is_behind_store() {
            catch_up_after_recovery(tier, &image).await?;
        }
        let tiering = &image.tiering;
        if tiering.state.owner.is_none()
            && !tiering.has_topics_or_tables()
            && tiering.purges.is_empty()
            && image.recoveries.is_empty()
        {
            return Ok(());
        }
        let ((listing, standing, owner), settings) = (observe(tier).await?, tier.settings(&image));
        let stored = listing.newest().map_or(0, |newest| newest.generation);
        self.unchanged.take_if(|(generation, _)| *generation != stored);
        let silence = self
            .unchanged
            .get_or_insert_with(|| (stored, Instant::now()))
            .1
            .elapsed();
        let is_unconfirmed = owner.is_copy
            || is_copy(&image)
            || settings.is_ownership_strict
                && (owner.is_unconfirmed || continuity(&image) != Continuity::Same);
        if let Standing::Superseded(newest) = standing {
            let Holder::Cluster { interval_ms, .. } = newest.holder else {
                return Ok(());
            };
            // A recovery loses renewals. An owner that has run since then is another cluster.
            let window_ms = i64::from(interval_ms) * i64::from(SILENT_INTERVALS);
            let is_predecessor = image.recoveries.last().is_some_and(|recovery| {
                owner.recovery != recovery.start.get()
                    && newest.modified_ms < recovery.time_ms.saturating_add(window_ms)
            });
            if is_predecessor && silence.as_millis() as i64 >= window_ms {
                tracing::warn!("taking over the object store after the quorum recovery");
                return supersede(tier, &listing, &owner, is_unconfirmed).await;
            }
            return Ok(store
                .bucket
                .put(&dispute_key(&cluster, owner.token), ENTRY_TEXT)
                .await?);
        }
        // An original that starts at the same time as its clone must win.
        if has_moved(&image) && silence < settings.renewal_interval() * SILENT_INTERVALS {
            return Ok(());
        }
        // The metadata must never be two generations ahead, because that supersedes any other copy.
        if stored < owner.generation {
            return write_entry(tier, &owner).await;
        }
        review_reboots(tier, &image, owner.generation).await?;
        advance(tier, &owner, owner.generation + 1, is_unconfirmed).await?;
        let old = listing
            .entries
            .iter()
            .filter(|entry| entry.generation < owner.generation);
        let mut keys: Vec<_> = old
            .map(|entry| entry_key(&cluster, entry.generation, &entry.holder))
            .collect();
        for dispute in &listing.disputes {
            if !listing.is_recent(dispute, dispute_lifetime(settings)) {
                keys.push(dispute.key.clone());
            }
        }
        if !keys.is_empty()
            && let Err(error) = store.bucket.delete(keys).await
        {
            tracing::debug!(%error, "cannot delete old entries of the store's owner");
        }
        Ok(())
    }
}

async fn write_entry(tier: &TierContext, owner: &TierOwner) -> Result<(), TaskError> {
    let image = tier.controller.image();
    let holder = Holder::Cluster {
        token: owner.token,
        interval_ms: tier.settings(&image).renewal_interval().as_millis() as u32,
    };
    let key = entry_key(&cluster_directory(&image), owner.generation, &holder);
    Ok(tier.configured_store()?.bucket.put(&key, ENTRY_TEXT).await?)
}

/// Commits a new token, and then writes it to the store.
async fn advance(
    tier: &TierContext,
    previous: &TierOwner,
    generation: u64,
    is_unconfirmed: bool,
) -> Result<(), TaskError> {
    let image = tier.controller.image();
    let owner = TierOwner {
        generation,
        token: rand::random(),
        previous_token: previous.token,
        recovery: image.last_recovery_start(),
        // A broker that is down now may be the only live one at the next renewal.
        addresses: image
            .brokers
            .values()
            .flat_map(|broker| addresses(broker))
            .collect(),
        is_unconfirmed,
        is_copy: is_unconfirmed && (previous.is_copy || is_copy(&image)),
        disks: image.tiering.state.disks.clone(),
        offsets_epochs: image
            .topic(CONSUMER_OFFSETS)
            .into_iter()
            .flat_map(|topic| topic.partitions.values())
            .map(|partition| partition.leader_epoch.get())
            .collect(),
        fork: previous.fork.clone(),
        is_lenient_by_default: previous.generation == 0 || previous.is_lenient_by_default,
    };
    let change = TierOwnerChange {
        owner: Some(owner.clone()),
        previous_generation: previous.generation,
    };
    tier.alter_state(Kind::Owner(change)).await?;
    if is_unconfirmed && !previous.is_unconfirmed {
        tracing::warn!(
            "all brokers were rebooted or moved at once, so deletions in the object store have stopped; if this cluster is no \
             clone, run `ottla tier claim`"
        );
    }
    write_entry(tier, &owner).await
}

/// The generation that supersedes `newest`, and also a renewal of it that is committed and not written yet.
pub(super) fn generation_above(newest: u64) -> u64 {
    newest + 3
}

/// Makes this cluster the owner, whatever `listing` has. A copy that still runs writes its dispute again.
pub(super) async fn supersede(
    tier: &TierContext,
    listing: &OwnerListing,
    previous: &TierOwner,
    is_unconfirmed: bool,
) -> Result<(), TaskError> {
    let newest = listing
        .newest()
        .map_or(0, |newest| newest.generation)
        .max(previous.generation);
    advance(tier, previous, generation_above(newest), is_unconfirmed).await?;
    let disputes: Vec<_> = listing
        .disputes
        .iter()
        .map(|dispute| dispute.key.clone())
        .collect();
    if !disputes.is_empty() {
        tier.configured_store()?.bucket.delete(disputes).await?;
    }
    observe(tier).await.map(drop)
}
