//! Finds a partition's newest manifest without the metadata.
//!
//! That manifest may never have been committed. It is valid anyway, because a leader uploads only committed records, and
//! writes a manifest only after the objects that it names.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use protocol::grpc::v1::ManifestSummary;

use crate::format::{MAX_MESSAGE_BYTES, Manifest, ObjectKind, ObjectName, Page};
use crate::store::{Bucket, StoreError, StoreErrorKind};

/// The newest manifest in a directory.
#[derive(Debug)]
pub(crate) struct FoundManifest {
    pub(crate) manifest: Manifest,
    pub(crate) summary: ManifestSummary,
    /// The newer manifests that are damaged, and the first object of this one that is missing or damaged.
    pub(crate) problems: Vec<StoreError>,
}

async fn read<T>(
    bucket: &dyn Bucket,
    key: &str,
    bytes: u64,
    decode: fn(&[u8]) -> Result<T, String>,
) -> Result<T, StoreError> {
    let bytes = bucket.get(key, 0..bytes.clamp(1, MAX_MESSAGE_BYTES)).await?;
    decode(&bytes).map_err(|why| StoreError::damaged(key, why))
}

/// Returns the intact manifest with the highest leader epoch and sequence number. It fails if there are manifests and
/// none is intact.
pub(crate) async fn find_manifest(
    bucket: &dyn Bucket,
    directory: &str,
) -> Result<Option<FoundManifest>, StoreError> {
    let listed = bucket.list(directory, usize::MAX).await?;
    let named = listed
        .iter()
        .filter_map(|object| Some((ObjectName::parse_in(&object.key, directory)?, object)));
    let mut candidates: Vec<_> = named
        .filter(|(name, _)| name.kind == ObjectKind::Manifest)
        .collect();
    candidates
        .sort_unstable_by_key(|(name, object)| Reverse((name.epoch, name.sequence, object.modified_ms)));
    let mut problems = Vec::new();
    for (name, object) in candidates {
        let manifest = match read(bucket, &object.key, object.bytes, Manifest::decode).await {
            Ok(manifest) => manifest,
            Err(error) if error.concerns_object() => {
                problems.push(error);
                continue;
            }
            Err(error) => return Err(error),
        };
        let existing = HashMap::from([(
            directory.to_owned(),
            listed.iter().map(|object| object.key.clone()).collect(),
        )]);
        match check_objects(bucket, &manifest, existing).await {
            Ok(()) => {}
            Err(error) if error.concerns_object() => problems.push(error),
            Err(error) => return Err(error),
        }
        return Ok(Some(FoundManifest {
            summary: manifest.summary(object.key.clone(), object.bytes, name.sequence),
            manifest,
            problems,
        }));
    }
    problems.into_iter().next().map_or(Ok(None), Err)
}

/// Checks that the manifest's pages and segments exist. `existing` has the keys in each directory that has been listed.
async fn check_objects(
    bucket: &dyn Bucket,
    manifest: &Manifest,
    mut existing: HashMap<String, HashSet<String>>,
) -> Result<(), StoreError> {
    let mut keys: Vec<_> = manifest
        .0
        .segments
        .iter()
        .map(|segment| segment.key.clone())
        .collect();
    for page in &manifest.0.pages {
        let page = read(bucket, &page.key, page.page_bytes, Page::decode).await?;
        keys.extend(page.0.segments.into_iter().map(|segment| segment.key));
    }
    for key in keys {
        let Some((directory, _)) = key.rsplit_once('/').filter(|_| ObjectName::parse(&key).is_some()) else {
            return Err(StoreError::damaged(
                &key,
                "its manifest lists it under an invalid name",
            ));
        };
        if !existing.contains_key(directory) {
            let listed = bucket.list(directory, usize::MAX).await?;
            existing.insert(
                directory.to_owned(),
                listed.into_iter().map(|object| object.key).collect(),
            );
        }
        if !existing[directory].contains(&key) {
            return Err(StoreError::new(
                StoreErrorKind::Missing,
                "find",
                &key,
                "the object does not exist",
            ));
        }
    }
    Ok(())
}
