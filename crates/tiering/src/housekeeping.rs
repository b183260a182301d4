//! The tasks that concern the whole store: checking its identity, purging deleted topics and reporting unknown directories.
//! Every broker checks the store, and the housekeeper does the rest.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use metadata::ClusterImage;
use metadata::tiering::{READ_ONLY_STORE, TABLES_DIRECTORY, is_table_directory};
use protocol::BrokerId;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{RegisterTierStore, TierPurgeRecord, TierPurgeState};
use tokio::time::Instant;

use crate::backup::cluster_directory;
use crate::context::{RemoteStore, TaskError, TierContext};
use crate::format::{ObjectKind, ObjectName};
use crate::ownership::{self, check_deleting, cluster_of, delete_owned};
use crate::store::{Bucket, StoreError, StoreErrorKind};
use crate::table_files;

/// The maximum number of unknown objects and directories that a broker reports.
pub(crate) const MAX_UNKNOWN: usize = 20;

/// The directories below a cluster's that are not those of tiered topics.
pub(crate) const NON_TOPIC_DIRECTORIES: [&str; 4] = ["store", "backup", "owner", TABLES_DIRECTORY];

/// The number of a partition's objects beyond which those that await a claim are not counted.
pub(crate) const MAX_COUNTED_OBJECTS: usize = 100_000;

fn marker_directory(image: &ClusterImage) -> String {
    format!("{}/store", cluster_directory(image))
}

pub(crate) fn marker_key(image: &ClusterImage, id: &str) -> String {
    format!("{}/{id}", marker_directory(image))
}

/// Writes a marker with a new id, and returns the change that registers it.
pub(crate) async fn write_marker(
    bucket: &dyn Bucket,
    image: &ClusterImage,
) -> Result<RegisterTierStore, StoreError> {
    let id = format!("{:032x}", rand::random::<u128>());
    let marker = Bytes::from_static(b"This object identifies an Ottla cluster's store. Do not delete it.\n");
    bucket.put(&marker_key(image, &id), marker).await?;
    Ok(RegisterTierStore {
        id,
        previous_id: image.tiering.store.clone().unwrap_or_default(),
    })
}

/// Checks that requests still reach the cluster's store. A folder that has been unmounted accepts writes too.
pub(crate) async fn confirm_store(bucket: &dyn Bucket, image: &ClusterImage) -> Result<(), StoreError> {
    let key = marker_key(image, image.tiering.store.as_deref().unwrap_or_default());
    match bucket.get(&key, 0..1).await {
        Err(error) if error.concerns_object() => Err(StoreError::new(
            StoreErrorKind::Unavailable,
            "find",
            &key,
            "the store has been unmounted, emptied or replaced",
        )),
        read => read.map(drop),
    }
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

/// Why a broker does not know that it reaches the cluster's store.
#[derive(Debug, thiserror::Error)]
enum StoreLookupError {
    /// The configured store responds, and is another one.
    #[error("{0}")]
    WrongStore(String),
    /// The check could not be completed, so the store may be the right one.
    #[error("{0}")]
    Undecided(String),
}

impl StoreLookupError {
    fn undecided(cause: impl std::fmt::Display) -> Self {
        Self::Undecided(cause.to_string())
    }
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
        let found = self.find_or_register(tier, store, url).await;
        let is_wrong = matches!(found, Err(StoreLookupError::WrongStore(_)));
        store.reader.set_usable(!is_wrong);
        let id = found.map_err(|error| error.to_string())?;
        let image = tier.controller.image();
        let prefix = format!("{}.broker-", marker_key(&image, &id));
        let own = format!("{prefix}{broker}");
        if store.has_write_failed.swap(false, Ordering::Relaxed) {
            self.confirmed = None;
        }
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
        let refreshed = ownership::refresh(tier, tier.settings(&image).renewal_interval() / 2).await;
        refreshed.map_err(|error| error.to_string())?;
        Ok(id)
    }

    /// Returns the id of the cluster's store, if this broker reaches that store. It registers its own if the cluster has
    /// none or has stored nothing yet.
    async fn find_or_register(
        &mut self,
        tier: &TierContext,
        store: &RemoteStore,
        url: &str,
    ) -> Result<String, StoreLookupError> {
        let image = tier.controller.image();
        if image.tiering.store.as_deref() == Some(READ_ONLY_STORE) {
            // The store has no marker yet. It is recognised by the backup that the topics were restored from.
            let inherited = image
                .tiering
                .topics
                .values()
                .find_map(|topic| topic.inherited.first());
            if let Some(source) = inherited.map(|inherited| cluster_of(&inherited.directory)) {
                let listed = store.bucket.list(source, 1).await;
                if listed.map_err(StoreLookupError::undecided)?.is_empty() {
                    return Err(StoreLookupError::WrongStore(format!(
                        "{url} lacks the backup {source}, from which topics were restored. Give every broker the same \
                         ottla.tier.url"
                    )));
                }
            }
        } else if let Some(id) = &image.tiering.store {
            let key = marker_key(&image, id);
            match store.bucket.get(&key, 0..1).await {
                Ok(_) => return Ok(id.clone()),
                Err(error) if error.kind != StoreErrorKind::Missing => {
                    return Err(StoreLookupError::undecided(error));
                }
                Err(_) if self.has_registered || image.tiering.is_store_in_use() => {
                    return Err(StoreLookupError::WrongStore(format!(
                        "{url} is not the cluster's object store, because it lacks the object {key}. Give every broker \
                         the same ottla.tier.url; a folder must be shared by all of them, and a store that is lost for good \
                         needs `ottla tier replace-store`"
                    )));
                }
                Err(_) => {}
            }
        }
        let change = write_marker(&*store.bucket, &image)
            .await
            .map_err(StoreLookupError::undecided)?;
        let id = change.id.clone();
        let registered = tier.controller.alter(Change::RegisterStore(change)).await;
        registered.map_err(|error| {
            StoreLookupError::Undecided(format!(
                "cannot register the object store with the controller: {error}"
            ))
        })?;
        self.has_registered = true;
        Ok(id)
    }
}

/// Deletes the objects of deleted topics. Its waits begin again on another broker, which only delays a purge.
#[derive(Debug, Default)]
pub(crate) struct Purger {
    /// When this broker first saw each scheduled purge.
    scheduled: HashMap<String, Instant>,
    /// When this broker first emptied each directory.
    emptied: HashMap<String, Instant>,
    /// The size of each directory that is not purged because the store's owner is in doubt.
    unpurged: HashMap<String, u64>,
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

    /// Returns the size of the deleted topics that wait because the store's owner is in doubt. Each is listed once.
    pub(crate) async fn count_unpurged(&mut self, tier: &TierContext) -> Result<u64, TaskError> {
        let (store, image) = (tier.configured_store()?, tier.controller.image());
        let (purges, is_in_doubt) = (&image.tiering.purges, store.ownership.doubt(&image).is_some());
        self.unpurged
            .retain(|directory, _| is_in_doubt && purges.contains_key(directory));
        for directory in purges.keys().filter(|_| is_in_doubt) {
            if self.unpurged.contains_key(directory) || image.undelete.owner_of(directory).is_some() {
                continue;
            }
            let mut bytes = 0;
            for partition in store.bucket.list_directories(directory).await? {
                let listed = store.bucket.list(&partition, MAX_COUNTED_OBJECTS).await?;
                bytes += listed.iter().map(|object| object.bytes).sum::<u64>();
            }
            self.unpurged.insert(directory.clone(), bytes);
        }
        Ok(self.unpurged.values().sum())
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
                || image
                    .tiering
                    .uses_at_reboots(
                        directory,
                        tier.settings(image).reboot_delete_delay,
                        tier.clock.cluster_ms(),
                    )
                    .next()
                    .is_some()
            {
                return Ok(());
            }
            check_deleting(tier, directory).await?;
            // The controller rejects this if a restore has taken the directory over.
            set_state(TierPurgeState::Started).await?;
        }
        match self.emptied.get(directory) {
            Some(emptied) if emptied.elapsed() < delay => {}
            Some(_) => {
                empty(tier, image, directory).await?;
                set_state(TierPurgeState::Ended).await?;
            }
            None => {
                empty(tier, image, directory).await?;
                tracing::info!(
                    directory,
                    "deleted the objects of a deleted topic or table, or of a topic that is no longer tiered"
                );
                self.emptied.insert(directory.to_owned(), Instant::now());
            }
        }
        Ok(())
    }
}

/// Deletes the objects in a topic's directory that have Ottla's names. Manifests go first, so that no restore finds one
/// without its segments.
async fn empty(tier: &TierContext, image: &ClusterImage, directory: &str) -> Result<(), TaskError> {
    if is_table_directory(directory) {
        return table_files::purge(tier, image, directory).await;
    }
    let store = tier.verified_store(image)?;
    for partition in store.bucket.list_directories(directory).await? {
        let (mut manifests, mut others) = (Vec::new(), Vec::new());
        for object in store.bucket.list(&partition, usize::MAX).await? {
            match ObjectName::parse_in(&object.key, &partition).map(|name| name.kind) {
                Some(ObjectKind::Manifest) => manifests.push(object.key),
                Some(_) => others.push(object.key),
                None => {}
            }
        }
        delete_owned(tier, manifests).await?;
        delete_owned(tier, others).await?;
    }
    Ok(())
}

/// The directories of this cluster and of those whose objects it has adopted.
pub(crate) fn owned_clusters(image: &ClusterImage) -> BTreeSet<String> {
    let owned = image
        .tiering
        .topics
        .values()
        .flat_map(|topic| topic.owned_directories());
    owned
        .map(|directory| cluster_of(directory).to_owned())
        .chain([cluster_directory(image)])
        .collect()
}

/// Returns some of the directories in [`owned_clusters`] that have objects and that the metadata does not know.
pub(crate) async fn unknown_directories(tier: &TierContext) -> Result<Vec<String>, TaskError> {
    let image = tier.controller.image();
    let (bucket, mut listed, mut known) = (&tier.verified_store(&image)?.bucket, Vec::new(), HashSet::new());
    for cluster in owned_clusters(&image) {
        listed.extend(bucket.list_directories(&cluster).await?);
        known.extend(NON_TOPIC_DIRECTORIES.map(|name| format!("{cluster}/{name}")));
    }
    listed.sort_unstable();
    // A topic may have been created or purged during the listing.
    let images = [image, tier.controller.image()];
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
