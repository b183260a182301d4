//! Rebuilds the list of a partition's segments from their footers, for a restore that finds no manifest.
//!
//! A restore writes nothing, so its pointer names the object [`REBUILT`], which never exists. The leader rebuilds the same list
//! when it misses that object, and publishes it as its first manifest.

use std::cmp::Reverse;

use futures::future::join_all;
use protocol::Offset;
use protocol::grpc::v1::{RemoteSegment, TierEpochStart};

use super::manifests::is_isolated;
use crate::format::{Block, Footer, Manifest, ObjectKind, ObjectName};
use crate::store::{Bucket, ListedObject, StoreError};

pub(super) const REBUILT: &str = "rebuilt";
/// The sizes of the ends of a segment that are searched for its footer, in this order.
const TAIL_BYTES: [u64; 2] = [16 << 10, 2 << 20];
const SEGMENTS_AT_A_TIME: usize = 4;

/// Reads a segment's footer and the base offset of its first batch.
async fn describe(bucket: &dyn Bucket, object: &ListedObject) -> Result<RemoteSegment, StoreError> {
    let key = &object.key;
    for tail_bytes in TAIL_BYTES {
        let start = object.bytes.saturating_sub(tail_bytes);
        let tail = bucket.get(key, start..object.bytes.max(1)).await?;
        let Some((batch_bytes, footer)) = Footer::find(&tail, start) else {
            continue;
        };
        let head = if start == 0 {
            tail
        } else {
            bucket.get(key, 0..8).await?
        };
        let blocks = &footer.0.blocks;
        let base_offset = head.first_chunk().map_or(-1, |bytes| i64::from_be_bytes(*bytes));
        if !(0..blocks[0].end_offset).contains(&base_offset) {
            break;
        }
        let segment = RemoteSegment {
            key: key.clone(),
            base_offset,
            end_offset: blocks[blocks.len() - 1].end_offset,
            batch_bytes,
            footer_bytes: object.bytes.saturating_sub(batch_bytes),
            max_timestamp: blocks.iter().map(|block| block.max_timestamp).max().unwrap_or(-1),
            uploaded_ms: object.modified_ms,
            first_timestamp: -1,
        };
        return Ok(segment);
    }
    Err(StoreError::damaged(key, "it has no valid footer or first batch"))
}

/// The leader epoch of the segment's last batch.
async fn last_epoch(bucket: &dyn Bucket, segment: &RemoteSegment) -> Result<TierEpochStart, StoreError> {
    let blocks = crate::integrity::read_footer(bucket, segment).await?.0.blocks;
    let listed = &blocks[blocks.len() - 1];
    let bytes = bucket
        .get(
            &segment.key,
            listed.position..listed.position + u64::from(listed.bytes),
        )
        .await?;
    let block = Block::new(bytes, listed).map_err(|why| StoreError::damaged(&segment.key, why))?;
    let last = block.batches_from(Offset::ZERO).last();
    let (header, _) = last.ok_or_else(|| StoreError::damaged(&segment.key, "it has no batch"))?;
    Ok(TierEpochStart {
        epoch: header.leader_epoch.get(),
        start_offset: header.base_offset.get(),
    })
}

/// Lists the intact segments up to `limit` without overlaps. Of two that end at the same offset, the newer one counts.
pub(super) async fn rebuild_manifest(
    bucket: &dyn Bucket,
    directory: &str,
    limit: i64,
) -> Result<Option<Manifest>, StoreError> {
    let mut listed = bucket.list(directory, usize::MAX).await?;
    listed.retain(|object| {
        ObjectName::parse_in(&object.key, directory).is_some_and(|name| name.kind == ObjectKind::Segment)
    });
    let mut segments = Vec::new();
    for chunk in listed.chunks(SEGMENTS_AT_A_TIME) {
        let reads: Vec<_> = chunk.iter().map(|object| describe(bucket, object)).collect();
        for read in join_all(reads).await {
            match read {
                Err(error) if is_isolated(&error) => {}
                read => segments.push(read?),
            }
        }
    }
    segments.sort_by_cached_key(|segment| Reverse((segment.end_offset, segment.key.clone())));
    let (mut manifest, mut below) = (Manifest::default(), limit);
    for segment in segments {
        if segment.end_offset > below {
            continue;
        }
        if manifest.0.segments.is_empty() {
            match last_epoch(bucket, &segment).await {
                Err(error) if is_isolated(&error) => continue,
                epoch => manifest.0.epochs.push(epoch?),
            }
            // Any of the batches may be transactional.
            (manifest.0.end_offset, manifest.0.transactional_end) = (segment.end_offset, segment.end_offset);
        }
        below = segment.base_offset;
        manifest.0.segments.push(segment);
    }
    manifest.0.segments.reverse();
    manifest.0.log_start_offset = below;
    Ok((!manifest.0.segments.is_empty()).then_some(manifest))
}
