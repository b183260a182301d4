//! The operator's commands that change an owner: `adopt`, `claim` and `replace-store`.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use metadata::ClusterImage;
use protocol::LineageId;
use protocol::grpc::v1::tier_state_change::Kind;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{
    AdoptTieredObjectsRequest, ClusterBackup, ManifestSummary, TierClaimMode, TierConflict, TierFork,
};

use super::catch_up::{Uploads, catch_up_metadata, catch_up_partitions};
use super::continuity::awaits_disk_report;
use super::entries::{Holder, SILENT_INTERVALS, Standing, UNKNOWN_RESTORE, entry_key, restore_key};
use super::reboots::remove_reboots;
use super::renewal::{ENTRY_TEXT, generation_above, supersede};
use super::{cluster_of, list_owners, observe, owner_of};
use crate::backup::{
    Backups, RestoreError, cluster_backup, cluster_directory, metadata_directory, read_newest,
};
use crate::housekeeping::{marker_key, write_marker};
use crate::safeguard::Safeguard;
use crate::store::{Bucket, StoreError, StoreErrorKind};

/// How long a command waits for an owner to count as stopped.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// How long a claim waits for restarted brokers to report their disks. A broker without a store never does.
const DISK_REPORT_WAIT: Duration = Duration::from_secs(5);
/// The longest chain of adoptions that is followed.
const MAX_ADOPTIONS: usize = 64;
/// The number of objects that are searched for a recent write by a cluster that does not renew its ownership.
const MAX_SEARCHED_OBJECTS: usize = 200_000;

const OWNER: &str = "the objects' owner";

/// The last write of the cluster that owns a directory.
#[derive(Debug, PartialEq, Eq)]
struct LastWrite {
    cluster: String,
    modified_ms: i64,
    /// The silence after which the cluster counts as stopped.
    window: Duration,
}

/// The cluster that has adopted the directory of `cluster`, if one has.
pub(crate) async fn adopter_of(bucket: &dyn Bucket, cluster: &str) -> Result<Option<String>, StoreError> {
    let newest = list_owners(bucket, cluster).await?.entries.pop();
    Ok(newest.and_then(|newest| match newest.holder {
        Holder::Adopter(adopter) => Some(adopter),
        Holder::Cluster { .. } => None,
    }))
}

impl Backups<'_> {
    /// Finds the last write of the owner of `source`, unless this cluster has adopted it.
    async fn last_write(self, source: &str) -> Result<Option<LastWrite>, RestoreError> {
        let (bucket, image, mut cluster) = (self.bucket()?, self.0.controller.image(), source.to_owned());
        for _ in 0..MAX_ADOPTIONS {
            let Some(newest) = list_owners(bucket, &cluster).await?.entries.pop() else {
                break;
            };
            match newest.holder {
                Holder::Adopter(adopter) if adopter == cluster_directory(&image) => return Ok(None),
                Holder::Adopter(adopter) => cluster = adopter,
                Holder::Cluster { interval_ms, .. } => {
                    let window = Duration::from_millis(interval_ms.into()) * SILENT_INTERVALS;
                    return Ok(Some(LastWrite {
                        cluster,
                        modified_ms: newest.modified_ms,
                        window,
                    }));
                }
            }
        }
        // A cluster of an earlier release, which records no owner, shows itself only by its uploads and backups.
        let mut listed = bucket.list(&cluster, MAX_SEARCHED_OBJECTS).await?;
        listed.extend(
            bucket
                .list(&format!("{cluster}/backup"), MAX_SEARCHED_OBJECTS)
                .await?,
        );
        let settings = self.0.settings(&image);
        let window = settings.upload_interval + settings.renewal_interval() * SILENT_INTERVALS;
        let newest = listed.iter().map(|object| object.modified_ms).max();
        Ok(newest.map(|modified_ms| LastWrite {
            cluster,
            modified_ms,
            window,
        }))
    }

    /// Reads the store's clock by writing an object, so that no broker's clock matters.
    async fn store_time_ms(self) -> Result<i64, RestoreError> {
        let (bucket, directory) = (self.bucket()?, marker_key(&self.0.controller.image(), "clock"));
        let text = Bytes::from_static(b"Ottla writes this object to read the store's clock.\n");
        bucket.put(&format!("{directory}/now"), text).await?;
        let listed = bucket.list(&directory, 1).await?;
        let unlisted =
            || RestoreError::Invalid(format!("the store does not list {directory}/now yet; try again"));
        listed
            .first()
            .map(|object| object.modified_ms)
            .ok_or_else(unlisted)
    }

    /// Fails unless the owner of `source` has stopped writing to the store. The error calls it `role`.
    async fn check_stopped(self, source: &str, role: &str) -> Result<(), RestoreError> {
        let Some(last) = self
            .last_write(source)
            .await?
            .filter(|_| Safeguard::Ownership.is_on())
        else {
            return Ok(());
        };
        let silence = Duration::from_millis(self.store_time_ms().await?.abs_diff(last.modified_ms));
        let (mut left, cluster) = (last.window.saturating_sub(silence), &last.cluster);
        if left > MAX_WAIT {
            return Err(RestoreError::Invalid(format!(
                "{role}, the cluster with the backup {cluster}, wrote to the store {} s ago and may be running. \
                 If it has stopped for good, repeat this in {} s",
                silence.as_secs(),
                left.as_secs() + 1
            )));
        }
        loop {
            if self.last_write(source).await?.is_some_and(|now| now != last) {
                return Err(RestoreError::Invalid(format!(
                    "{role}, the cluster with the backup {cluster}, is running and needs them. Stop it for good \
                     first; a rehearsal needs no ownership"
                )));
            }
            if left.is_zero() {
                return Ok(());
            }
            let pause = left.min(Duration::from_secs(1));
            tokio::time::sleep(pause).await;
            left = left.saturating_sub(pause);
        }
    }

    /// Finds the other clusters whose backups have a topic that was restored from one of `directories`. Fails if one is running.
    async fn other_restores(
        self,
        directories: &BTreeSet<String>,
        own: &str,
    ) -> Result<Vec<String>, RestoreError> {
        let mut stopped = Vec::new();
        if directories.is_empty() {
            return Ok(stopped);
        }
        let bucket = self.bucket()?;
        for cluster in bucket.list_directories("").await? {
            if cluster == own || cluster.parse::<LineageId>().is_err() {
                continue;
            }
            let backup = match read_newest::<ClusterBackup>(bucket, &metadata_directory(&cluster)).await {
                // A running cluster replaces a damaged backup.
                Err(error) if error.concerns_object() => continue,
                read => read?.unwrap_or_default(),
            };
            let needs_objects = backup.topics.iter().any(|topic| {
                !topic.deleted
                    && topic
                        .directories
                        .iter()
                        .skip(1)
                        .any(|inherited| directories.contains(inherited))
            });
            if needs_objects {
                self.check_stopped(&cluster, "another restore of the objects")
                    .await?;
                stopped.push(cluster);
            }
        }
        Ok(stopped)
    }

    /// Fails if the store has uploads that one of the restored `topics` lacks, in an old cluster or in another restore of it.
    async fn check_newest(self, image: &ClusterImage, topics: &BTreeSet<&str>) -> Result<(), RestoreError> {
        let mut adopted = Vec::new();
        for topic in cluster_backup(image, &self.0.node).topics {
            let tiered = image
                .topic_ids
                .get(topic.name.as_str())
                .and_then(|id| image.tiering.topics.get(id));
            let Some(tiered) = tiered.filter(|tiered| {
                !topic.deleted
                    && !topic.lost
                    && topics.contains(topic.name.as_str())
                    && tiered.inherited.iter().any(|inherited| !inherited.owned)
            }) else {
                continue;
            };
            let manifests = tiered.pointers.iter().filter_map(|(index, pointer)| {
                Some((index.get(), ManifestSummary::clone(pointer.manifest.as_ref()?)))
            });
            self.check_no_newer_uploads(&topic, &manifests.collect(), 1)
                .await?;
            adopted.push(topic);
        }
        self.check_other_branches(&adopted).await
    }

    /// Lets restored topics delete the objects that they were restored from. Their old cluster can no longer write or delete.
    ///
    /// Unless the operator abandons other restores, the objects stay for the stopped ones, which are returned. They also stay for one
    /// sweep interval, in which a restore with read-only credentials can report the adoption. A request without topics only abandons them.
    pub async fn adopt(self, request: &AdoptTieredObjectsRequest) -> Result<Vec<String>, RestoreError> {
        let (image, abandons_others) = (self.0.controller.image(), request.abandon_other_restores);
        let (store, own) = (self.0.verified_store(&image)?, cluster_directory(&image));
        if abandons_others && request.topic.is_empty() && request.more_topics.is_empty() {
            return self.abandon_other_restores().await.map(|()| Vec::new());
        }
        let topics = request.more_topics.iter().chain([&request.topic]);
        let topics: BTreeSet<_> = topics.map(String::as_str).collect();
        let (mut sources, mut unowned) = (BTreeSet::new(), BTreeSet::new());
        for &topic in &topics {
            let tiered = image
                .topic_ids
                .get(topic)
                .and_then(|id| image.tiering.topics.get(id));
            let tiered = tiered.ok_or_else(|| {
                RestoreError::Invalid(format!(
                    "topic {topic:.255} does not exist or is not tiered; `ottla tier status` lists the tiered topics"
                ))
            })?;
            unowned.extend(
                tiered
                    .inherited
                    .iter()
                    .filter(|inherited| !inherited.owned)
                    .map(|inherited| inherited.directory.clone()),
            );
            sources.extend(
                tiered
                    .directories()
                    .map(|directory| cluster_of(directory).to_owned()),
            );
        }
        sources.remove(&own);
        for source in &sources {
            self.check_stopped(source, OWNER).await?;
        }
        let mut stopped = self.other_restores(&unowned, &own).await?;
        stopped.retain(|cluster| !abandons_others && !sources.contains(cluster));
        if !request.ignore_newer_uploads && !unowned.is_empty() {
            self.check_newest(&image, &topics).await?;
        }
        let holder = Holder::Adopter(own);
        for source in &sources {
            let newest = list_owners(&*store.bucket, source).await?.entries.pop();
            let is_new = newest.as_ref().is_none_or(|newest| newest.holder != holder);
            let mut kept_for = stopped.clone();
            kept_for.extend((is_new && !abandons_others).then(|| UNKNOWN_RESTORE.to_owned()));
            for restore in kept_for {
                store
                    .bucket
                    .put(&restore_key(source, &restore), ENTRY_TEXT)
                    .await?;
            }
            if is_new {
                let generation = generation_above(newest.map_or(0, |newest| newest.generation));
                store
                    .bucket
                    .put(&entry_key(source, generation, &holder), ENTRY_TEXT)
                    .await?;
            }
        }
        store.ownership.0.lock().sources.clear();
        for topic in topics {
            self.0
                .controller
                .alter(Change::AdoptTopic(topic.to_owned()))
                .await?;
        }
        if abandons_others {
            self.abandon_other_restores().await?;
        }
        Ok(stopped)
    }

    /// Stops keeping the adopted objects for other restores, also those of deleted topics. Fails if such a cluster runs again.
    async fn abandon_other_restores(self) -> Result<(), RestoreError> {
        let (bucket, image) = (self.bucket()?, self.0.controller.image());
        let own = cluster_directory(&image);
        for source in super::sources(&image).into_keys() {
            let listing = list_owners(bucket, &source).await?;
            if listing
                .newest()
                .is_none_or(|newest| newest.holder != Holder::Adopter(own.clone()))
            {
                continue;
            }
            for (other, _) in listing.restores {
                if other != own && other != UNKNOWN_RESTORE {
                    self.check_stopped(&other, "another restore of the objects")
                        .await?;
                }
                bucket.delete(vec![restore_key(&source, &other)]).await?;
            }
        }
        Ok(())
    }

    /// Makes this cluster the owner of its own directory, or gives it a new store. `conflicts` are those that the leaders
    /// report. In any other partition, the local records at the offsets of unknown uploads are set aside.
    pub async fn claim(self, mode: TierClaimMode, conflicts: &[TierConflict]) -> Result<(), RestoreError> {
        let (tier, image) = (self.0, self.0.controller.image());
        let keeps_uploads = match mode {
            TierClaimMode::Unspecified => {
                return Err(RestoreError::Invalid("the request has no known mode".to_owned()));
            }
            TierClaimMode::ReplaceStore => return self.replace_store().await,
            TierClaimMode::KeepUploads => true,
            TierClaimMode::DiscardUploads => false,
        };
        tier.identified_store(&image)?;
        // The claim records the brokers' disks. A report that came after it would look like another move.
        let began = tokio::time::Instant::now();
        while awaits_disk_report(&tier.controller.image()) && began.elapsed() < DISK_REPORT_WAIT {
            tokio::time::sleep(DISK_REPORT_WAIT / 100).await;
        }
        let image = tier.controller.image();
        let (listing, standing, known) = observe(tier).await?;
        if matches!(standing, Standing::Superseded(_)) {
            self.check_stopped(&cluster_directory(&image), OWNER).await?;
            let uploads = if keeps_uploads {
                Uploads::Claimed(conflicts)
            } else {
                Uploads::Discarded
            };
            catch_up_partitions(tier, &image, uploads).await?;
            // This cluster's own backup is older than its metadata.
            let is_newer = keeps_uploads && listing.has_other_copy(&known);
            catch_up_metadata(tier, &image, |backup| {
                // The other copy may lack this cluster's last renewal, but no earlier one.
                is_newer && backup.generation >= known.generation.saturating_sub(1)
            })
            .await?;
            if let Some(discarded) = listing.newest().filter(|_| !keeps_uploads) {
                self.dismiss_lost_schemas().await?;
                // The other copy may have committed a renewal that it has not written.
                tier.alter_state(Kind::DiscardedGeneration(discarded.generation + 1))
                    .await?;
            }
        } else {
            let window = tier.settings(&image).renewal_interval() * SILENT_INTERVALS;
            if listing
                .disputes
                .iter()
                .any(|dispute| listing.is_recent(dispute, window))
            {
                return Err(RestoreError::Invalid(format!(
                    "another copy of this cluster is running or has just stopped, and may need the objects. Repeat this {} s \
                     after it has stopped for good",
                    window.as_secs()
                )));
            }
        }
        let mut attempts = 0;
        loop {
            // The housekeeper's renewal may come first.
            let mut owner = owner_of(&*tier.current_image().await?);
            if let Standing::Superseded(newest) = &standing {
                owner.fork = Some(TierFork {
                    generation: newest.generation + 1,
                    offsets_epochs: known.offsets_epochs.clone(),
                });
            }
            let result = supersede(tier, &listing, &owner, false).await;
            attempts += 1;
            if result.is_ok() || attempts == 3 {
                result?;
                let reboots = tier.controller.image().tiering.reboots.keys().copied().collect();
                return Ok(remove_reboots(tier, reboots).await?);
            }
        }
    }

    /// Registers the configured store in place of a lost one. It changes nothing if the store has the cluster's marker.
    async fn replace_store(self) -> Result<(), RestoreError> {
        let (bucket, image) = (self.bucket()?, self.0.controller.image());
        if let Some(id) = &image.tiering.store {
            match bucket.get(&marker_key(&image, id), 0..1).await {
                Err(error) if error.kind == StoreErrorKind::Missing => {}
                found => return Ok(found.map(drop)?),
            }
        }
        let change = write_marker(bucket, &image).await?;
        Ok(self.0.alter_state(Kind::ReplaceStore(change)).await?)
    }
}
