//! The tasks that concern the whole store: checking its identity, backing up the metadata, purging deleted topics and
//! reporting unknown directories. Every broker checks the store, and the live broker with the lowest id does the rest.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use metadata::ClusterImage;
use protocol::BrokerId;
use protocol::features::TIERED_STORAGE;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{ClusterBackup, RegisterTierStore, TierPurgeRecord, TierPurgeState};
use tokio::time::Instant;

use crate::backup::{self, cluster_directory};
use crate::context::{RemoteStore, TaskError, TierContext};
use crate::format::{self, ObjectKind, ObjectName};
use crate::store::{StoreError, StoreErrorKind};

/// The maximum number of unknown objects and directories that a broker reports.
pub(crate) const MAX_UNKNOWN: usize = 20;

fn marker_directory(image: &ClusterImage) -> String {
    format!("{}/store", cluster_directory(image))
}

pub(crate) fn marker_key(image: &ClusterImage, id: &str) -> String {
    format!("{}/{id}", marker_directory(image))
}

/// Checks that a broker's store is the one that the other brokers use. Records that were uploaded to another bucket, or
/// to a folder that is not shared, would be lost with their leader.
#[derive(Debug, Default)]
pub(crate) struct StoreCheck {
    /// Whether this process has registered its store. Doing so only once keeps two brokers from taking turns.
    has_registered: bool,
    /// The id of the store in which this broker has left its confirmation.
    confirmed: Option<String>,
    /// The id of the store in which this broker has found another broker's confirmation.
    shared: Option<String>,
}

impl StoreCheck {
    /// Returns the id of the cluster's store, if this broker may write to it. In a cluster of several brokers, another one
    /// must have reached the store too. Otherwise it may be on this broker's own disk, and would replace three replicas
    /// by one copy.
    pub(crate) async fn run(
        &mut self,
        tier: &TierContext,
        store: &RemoteStore,
        (broker, url): (BrokerId, &str),
    ) -> Result<String, String> {
        let mut is_wrong = false;
        let found = self.find_or_register(tier, store, url, &mut is_wrong).await;
        store.reader.set_usable(!is_wrong);
        let (id, image) = (found?, tier.controller.image());
        let prefix = format!("{}.broker-", marker_key(&image, &id));
        let own = format!("{prefix}{broker}");
        if self.confirmed.as_ref() != Some(&id) {
            let confirmation = Bytes::from_static(b"This broker has reached the store.\n");
            let written = store.bucket.put(&own, confirmation).await;
            written.map_err(|error| error.to_string())?;
            self.confirmed = Some(id.clone());
        }
        if image.brokers.len() > 1 && self.shared.as_ref() != Some(&id) {
            let listed = store.bucket.list(&marker_directory(&image), usize::MAX).await;
            let listed = listed.map_err(|error| error.to_string())?;
            if !listed
                .iter()
                .any(|object| object.key.starts_with(&prefix) && object.key != own)
            {
                return Err(format!(
                    "no other broker has reached {url}, so it may be only on this broker's machine. Give every broker the \
                     same ottla.tier.url; a folder must be shared by all of them"
                ));
            }
            self.shared = Some(id.clone());
        }
        Ok(id)
    }

    /// Returns the id of the cluster's store, if this broker reaches that store. It registers its own if the cluster has
    /// none or has stored nothing yet. It sets `is_wrong` if the configured store responds and is another one.
    async fn find_or_register(
        &mut self,
        tier: &TierContext,
        store: &RemoteStore,
        url: &str,
        is_wrong: &mut bool,
    ) -> Result<String, String> {
        let image = tier.controller.image();
        if image.metadata_version() < TIERED_STORAGE {
            return Err(format!(
                "tiered storage needs metadata.version {TIERED_STORAGE}. Once every node runs this version, run \
                 `ottla features upgrade`"
            ));
        }
        if let Some(id) = &image.tiering.store {
            let key = marker_key(&image, id);
            match store.bucket.get(&key, 0..1).await {
                Ok(_) => return Ok(id.clone()),
                Err(error) if error.kind != StoreErrorKind::Missing => return Err(error.to_string()),
                Err(_) if self.has_registered || image.tiering.is_store_in_use() => {
                    *is_wrong = true;
                    return Err(format!(
                        "{url} is not the cluster's object store, because it lacks the object {key}. Give every broker \
                         the same ottla.tier.url; a folder must be shared by all of them"
                    ));
                }
                Err(_) => {}
            }
        }
        let id = format!("{:032x}", rand::random::<u128>());
        let marker =
            Bytes::from_static(b"This object identifies an Ottla cluster's store. Do not delete it.\n");
        store
            .bucket
            .put(&marker_key(&image, &id), marker)
            .await
            .map_err(|error| error.to_string())?;
        let change = RegisterTierStore {
            id: id.clone(),
            previous_id: image.tiering.store.clone().unwrap_or_default(),
        };
        let registered = tier.controller.alter(Change::RegisterStore(change)).await;
        registered
            .map_err(|error| format!("cannot register the object store with the controller: {error}"))?;
        self.has_registered = true;
        Ok(id)
    }
}

/// Writes the backup of the metadata whenever that has changed.
#[derive(Debug, Default)]
pub(crate) struct MetadataBackup {
    /// The newest backup in the store, once this broker has read or written it.
    written: Option<ClusterBackup>,
}

impl MetadataBackup {
    pub(crate) async fn run(&mut self, tier: &TierContext) -> Result<(), TaskError> {
        let image = tier.controller.image();
        let has_objects =
            |backup: &ClusterBackup| backup.topics.iter().any(|topic| !topic.directories.is_empty());
        if image.tiering.topics.is_empty()
            && image.tiering.purges.is_empty()
            && !self.written.as_ref().is_some_and(has_objects)
        {
            return Ok(());
        }
        let bucket = &*tier.verified_store(&image)?.bucket;
        let directory = backup::metadata_directory(&cluster_directory(&image));
        if self.written.is_none() {
            self.written = Some(match backup::read_newest(bucket, &directory).await {
                Err(error) if !error.concerns_object() => return Err(error.into()),
                read => read.ok().flatten().unwrap_or_default(),
            });
        }
        let previous = self.written.get_or_insert_default();
        let mut current = backup::cluster_backup(&image, &tier.node, previous);
        if current != *previous {
            current.written_ms = tier.clock.cluster_ms();
            let version = image.offset.map_or(0, |offset| offset.get() as u64);
            backup::write_version(bucket, &directory, version, format::encode(&current), true).await?;
            *previous = current;
        }
        Ok(())
    }
}

/// Deletes the objects of deleted topics. Its waits begin again on another broker, which only delays a purge.
#[derive(Debug, Default)]
pub(crate) struct Purger {
    /// When this broker first saw each scheduled purge.
    scheduled: HashMap<String, Instant>,
    /// When this broker first emptied each directory.
    emptied: HashMap<String, Instant>,
}

impl Purger {
    /// Advances every purge. A directory is emptied `delay` after its topic was deleted, and again `delay` later, for
    /// the uploads that were still running.
    pub(crate) async fn run(&mut self, tier: &TierContext, delay: Duration) -> Result<(), TaskError> {
        let image = tier.controller.image();
        let purges = &image.tiering.purges;
        self.scheduled
            .retain(|directory, _| purges.contains_key(directory));
        self.emptied.retain(|directory, _| purges.contains_key(directory));
        let mut result = Ok(());
        for (directory, &state) in purges {
            // One directory that cannot be deleted must not hold back the others.
            result = result.and(self.advance(tier, &image, directory, state, delay).await);
        }
        result
    }

    async fn advance(
        &mut self,
        tier: &TierContext,
        image: &ClusterImage,
        directory: &str,
        state: TierPurgeState,
        delay: Duration,
    ) -> Result<(), TaskError> {
        let set_state = |state: TierPurgeState| {
            tier.controller.alter(Change::AdvancePurge(TierPurgeRecord {
                directory: directory.to_owned(),
                state: state.into(),
            }))
        };
        if state == TierPurgeState::Scheduled {
            if self
                .scheduled
                .entry(directory.to_owned())
                .or_insert_with(Instant::now)
                .elapsed()
                < delay
                || image.undelete.owner_of(directory).is_some()
            {
                return Ok(());
            }
            tier.verified_store(image)?;
            // The controller rejects this if a restore has taken the directory over.
            set_state(TierPurgeState::Started).await?;
        }
        match self.emptied.get(directory) {
            Some(emptied) if emptied.elapsed() < delay => {}
            Some(_) => {
                empty(tier.verified_store(image)?, directory).await?;
                set_state(TierPurgeState::Ended).await?;
            }
            None => {
                empty(tier.verified_store(image)?, directory).await?;
                tracing::info!(
                    directory,
                    "deleted the remote segments of a topic that was deleted or is no longer tiered"
                );
                self.emptied.insert(directory.to_owned(), Instant::now());
            }
        }
        Ok(())
    }
}

/// Deletes the objects in a topic's directory that have Ottla's names. Manifests go first, so that no restore finds one
/// without its segments.
async fn empty(store: &RemoteStore, directory: &str) -> Result<(), StoreError> {
    for partition in store.bucket.list_directories(directory).await? {
        let (mut manifests, mut others) = (Vec::new(), Vec::new());
        for object in store.bucket.list(&partition, usize::MAX).await? {
            match ObjectName::parse_in(&object.key, &partition).map(|name| name.kind) {
                Some(ObjectKind::Manifest) => manifests.push(object.key),
                Some(_) => others.push(object.key),
                None => {}
            }
        }
        for keys in [manifests, others].into_iter().filter(|keys| !keys.is_empty()) {
            store.bucket.delete(keys).await?;
        }
    }
    Ok(())
}

/// Returns some of the cluster's directories that have objects and that the metadata does not know.
pub(crate) async fn unknown_directories(tier: &TierContext) -> Result<Vec<String>, TaskError> {
    let image = tier.controller.image();
    let (bucket, cluster) = (&tier.verified_store(&image)?.bucket, cluster_directory(&image));
    let mut listed = bucket.list_directories(&cluster).await?;
    listed.sort_unstable();
    // A topic may have been created or purged during the listing.
    let images = [image, tier.controller.image()];
    let mut known = HashSet::from([format!("{cluster}/store"), format!("{cluster}/backup")]);
    for tiering in images.iter().map(|image| &image.tiering) {
        known.extend(tiering.purges.keys().cloned());
        for topic in tiering.topics.values() {
            known.extend(topic.directories().map(str::to_owned));
        }
    }
    let mut unknown = Vec::new();
    for directory in listed {
        if unknown.len() < MAX_UNKNOWN
            && !known.contains(&directory)
            && !bucket.list(&directory, 1).await?.is_empty()
        {
            unknown.push(format!("{directory}/"));
        }
    }
    Ok(unknown)
}
