//! Finds the newest complete cut. It reads a bounded number of cuts, however many the store has kept while deletions were stopped.

use std::collections::{BTreeMap, HashMap};

use metadata::ClusterImage;
use protocol::PartitionIndex;
use protocol::grpc::v1::TierCut;

use super::cut::{AwaitedUpload, awaited_uploads};
use super::cut_store::{MAX_CUTS, read_cut_topics};
use super::version_of;
use crate::store::{Bucket, ListedObject, StoreError};

/// The uploads for which the newest cuts in the store still wait, by version.
#[derive(Debug, Default)]
pub(super) struct CutProgress(BTreeMap<u64, Vec<AwaitedUpload>>);

/// Whether the directory `LINEAGE/TOPIC.GENERATION` was created after `image`.
fn is_later(directory: &str, image: &ClusterImage) -> bool {
    let generation = directory
        .rsplit('.')
        .next()
        .and_then(|text| text.parse::<i64>().ok());
    generation
        .zip(image.offset)
        .is_some_and(|(generation, offset)| generation > offset.get())
}

impl CutProgress {
    pub(super) fn insert(&mut self, version: u64, cut: &TierCut) {
        self.0.insert(version, awaited_uploads(cut));
    }

    /// The first upload for which a cut after `complete` waits.
    pub(super) fn first_awaited(&self, complete: u64) -> Option<&AwaitedUpload> {
        self.0.range(complete..).find_map(|(_, awaited)| awaited.first())
    }

    /// Returns the version of the newest cut whose uploads `image` has committed. `listed` has the newest cut first.
    pub(super) async fn newest_complete(
        &mut self,
        bucket: &dyn Bucket,
        image: &ClusterImage,
        listed: &[ListedObject],
    ) -> Result<Option<u64>, StoreError> {
        let topics = image.tiering.topics.values();
        let topics: HashMap<_, _> = topics.map(|topic| (&topic.directory, topic)).collect();
        let is_awaited = |upload: &AwaitedUpload| match topics.get(&upload.directory) {
            Some(topic) => {
                topic
                    .pointer(PartitionIndex(upload.partition))
                    .evictable_below()
                    .get()
                    < upload.end
            }
            // The topic has been deleted, unless this broker has yet to learn of it.
            None => is_later(&upload.directory, image),
        };
        let listed = &listed[..listed.len().min(2 * MAX_CUTS)];
        self.0
            .retain(|version, _| listed.iter().any(|object| version_of(object) == *version));
        for object in listed {
            let version = version_of(object);
            if !self.0.contains_key(&version)
                && let Some(cut) = read_cut_topics(bucket, object).await?
            {
                self.insert(version, &cut);
            }
            if let Some(awaited) = self.0.get_mut(&version) {
                awaited.retain(is_awaited);
                if awaited.is_empty() {
                    return Ok(Some(version));
                }
            }
        }
        Ok(None)
    }
}
