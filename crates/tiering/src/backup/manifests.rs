//! Finds a partition's newest manifest without the metadata.
//!
//! That manifest may never have been committed. It is valid anyway, because a leader uploads only committed records, and
//! writes a manifest only after the objects that it names.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use protocol::grpc::v1::{ManifestSummary, RemoteSegment};

use super::rebuild::{REBUILT, rebuild_manifest};
use crate::format::{Manifest, ObjectKind, ObjectName};
use crate::integrity::{read_manifest, read_page};
use crate::store::{Bucket, ListedObject, StoreError, StoreErrorKind};

/// The newest manifest in a directory.
#[derive(Debug)]
pub(crate) struct FoundManifest {
    pub(crate) manifest: Manifest,
    pub(crate) summary: ManifestSummary,
    /// The newer manifests that are damaged or missing.
    pub(crate) problems: Vec<StoreError>,
    pub(super) listed: Vec<ListedObject>,
}

/// Returns the intact manifest with the highest leader epoch and sequence number. It fails if there are manifests and
/// none is intact.
pub(crate) async fn find_manifest(
    bucket: &dyn Bucket,
    directory: &str,
) -> Result<Option<FoundManifest>, StoreError> {
    let listed = bucket.list(directory, usize::MAX).await?;
    let mut candidates: Vec<_> = listed
        .iter()
        .filter_map(|object| Some((ObjectName::parse_in(&object.key, directory)?, object)))
        .collect();
    let highest = candidates
        .iter()
        .map(|(name, _)| (name.epoch, name.sequence))
        .max();
    candidates.retain(|(name, _)| name.kind == ObjectKind::Manifest);
    candidates
        .sort_unstable_by_key(|(name, object)| Reverse((name.epoch, name.sequence, object.modified_ms)));
    let (mut problems, mut found) = (Vec::new(), None);
    for (name, object) in candidates {
        match read_manifest(bucket, &object.key, object.bytes).await {
            Ok(manifest) => {
                found = Some((
                    manifest.summary(object.key.clone(), object.bytes, name.sequence),
                    manifest,
                ));
                break;
            }
            Err(error) if error.concerns_object() => problems.push(error),
            Err(error) => return Err(error),
        }
    }
    let Some((summary, manifest)) = found else {
        return problems.into_iter().next().map_or(Ok(None), Err);
    };
    // An upload begins only after the previous manifest has been written.
    if problems.is_empty()
        && highest.is_some_and(|(_, sequence)| sequence > summary.sequence.saturating_add(1))
    {
        problems.push(StoreError::missing(&format!(
            "the manifest after {}",
            summary.key
        )));
    }
    Ok(Some(FoundManifest {
        manifest,
        summary,
        problems,
        listed,
    }))
}

/// Builds a substitute for a manifest that has been replaced and deleted: the newest one's segments up to the same offset.
/// There is none if compaction has merged the segments around that offset.
pub(crate) async fn find_successor(
    bucket: &dyn Bucket,
    replaced: &ManifestSummary,
) -> Result<Option<Manifest>, StoreError> {
    let (directory, name) = replaced.key.rsplit_once('/').unwrap_or_default();
    if name == REBUILT {
        let rebuilt = rebuild_manifest(bucket, directory, replaced.end_offset).await?;
        return Ok(rebuilt.filter(|rebuilt| {
            rebuilt.0.end_offset == replaced.end_offset && rebuilt.segment_bytes() >= replaced.segment_bytes
        }));
    }
    let found = find_manifest(bucket, directory).await?;
    let Some(found) = found.filter(|found| found.summary.sequence > replaced.sequence) else {
        return Ok(None);
    };
    let (mut manifest, end) = (found.manifest.0, replaced.end_offset);
    let whole = manifest.pages.partition_point(|page| page.end_offset < end);
    if let Some(page) = manifest.pages.split_off(whole).first() {
        manifest.segments = read_page(bucket, page).await?;
    }
    manifest.segments.retain(|segment| segment.end_offset <= end);
    manifest.epochs.retain(|start| start.start_offset < end);
    manifest.released.clear();
    manifest.end_offset = end;
    manifest.transactional_end = manifest.transactional_end.min(end);
    let is_same = manifest.compacted_offset <= end
        && manifest
            .segments
            .last()
            .is_some_and(|last| last.end_offset == end)
        && manifest
            .epochs
            .last()
            .is_some_and(|last| last.epoch == replaced.end_epoch);
    Ok(is_same.then_some(Manifest(manifest)))
}

/// Describes the objects that a manifest needs for the records from `from` on, and that are missing or have the wrong size.
pub(crate) async fn missing_objects(
    bucket: &dyn Bucket,
    summary: &ManifestSummary,
    from: i64,
) -> Result<Vec<String>, StoreError> {
    let mut manifest = match read_manifest(bucket, &summary.key, summary.manifest_bytes).await {
        Err(error) if error.concerns_object() => return Ok(vec![error.to_string()]),
        read => read?,
    };
    manifest.0.pages.retain(|page| page.end_offset > from);
    manifest.0.segments.retain(|segment| segment.end_offset > from);
    let (directory, _) = summary.key.rsplit_once('/').unwrap_or_default();
    let listed = bucket.list(directory, usize::MAX).await?;
    let found = FoundManifest {
        manifest,
        summary: summary.clone(),
        problems: Vec::new(),
        listed,
    };
    let mut problems = Vec::new();
    found.existing_segments(bucket, &mut problems).await?;
    Ok(problems)
}

/// Whether a failure to read one object leaves the others worth reading.
pub(super) fn is_isolated(error: &StoreError) -> bool {
    error.concerns_object() || error.kind == StoreErrorKind::Denied
}

/// Describes the loss of the records in `base..end`.
pub(super) fn unreadable(base: i64, end: i64, error: &StoreError) -> String {
    format!("offsets {base} to {}: {error}", end - 1)
}

impl FoundManifest {
    /// A manifest of the intact segments in a directory that has none.
    pub(super) async fn rebuilt(bucket: &dyn Bucket, directory: &str) -> Result<Option<Self>, StoreError> {
        let Some(manifest) = rebuild_manifest(bucket, directory, i64::MAX).await? else {
            return Ok(None);
        };
        let bytes = prost::Message::encoded_len(&manifest.0) as u64;
        let summary = manifest.summary(format!("{directory}/{REBUILT}"), bytes, 1);
        let listed = bucket.list(directory, usize::MAX).await?;
        Ok(Some(Self {
            manifest,
            summary,
            problems: Vec::new(),
            listed,
        }))
    }

    /// Returns the segments that exist with the right size, and adds the other objects to `problems`.
    pub(super) async fn existing_segments(
        &self,
        bucket: &dyn Bucket,
        problems: &mut Vec<String>,
    ) -> Result<Vec<RemoteSegment>, StoreError> {
        let mut segments = Vec::new();
        for page in &self.manifest.0.pages {
            match read_page(bucket, page).await {
                Err(error) if is_isolated(&error) => {
                    problems.push(unreadable(page.base_offset, page.end_offset, &error));
                }
                read => segments.extend(read?),
            }
        }
        segments.extend_from_slice(&self.manifest.0.segments);
        let parent = |key: &str| key.rsplit_once('/').unwrap_or_default().0.to_owned();
        let mut directories = HashSet::from([parent(&self.summary.key)]);
        let mut sizes: HashMap<_, _> = self
            .listed
            .iter()
            .map(|object| (object.key.clone(), object.bytes))
            .collect();
        let mut existing = Vec::new();
        for segment in segments {
            let (key, directory) = (&segment.key, parent(&segment.key));
            if !directory.is_empty()
                && ObjectName::parse(key).is_some()
                && directories.insert(directory.clone())
            {
                let listed = bucket.list(&directory, usize::MAX).await?;
                sizes.extend(listed.into_iter().map(|object| (object.key, object.bytes)));
            }
            let expected = segment.batch_bytes.saturating_add(segment.footer_bytes);
            let error = match sizes.get(key) {
                Some(&bytes) if bytes == expected => {
                    existing.push(segment);
                    continue;
                }
                Some(bytes) => {
                    StoreError::damaged(key, format_args!("it has {bytes} bytes instead of {expected}"))
                }
                None => StoreError::missing(key),
            };
            problems.push(unreadable(segment.base_offset, segment.end_offset, &error));
        }
        Ok(existing)
    }
}
