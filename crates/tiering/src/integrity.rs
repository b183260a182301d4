//! Reads objects past the caches, to learn what the store really has.

use std::ops::Range;

use bytes::Bytes;
use futures::future::try_join_all;
use protocol::Offset;
use protocol::checksum::crc32c;
use protocol::grpc::v1::{ManifestSummary, RemoteBlock, RemoteSegment, TierPageSummary};
use tokio::time::Instant;

use crate::format::{Footer, MAX_MESSAGE_BYTES, Manifest, Page};
use crate::store::{Bucket, StoreError};

/// The number of blocks that [`check_segment`] downloads at a time.
pub(crate) const BLOCKS_AT_A_TIME: usize = 4;

async fn read<T>(
    bucket: &dyn Bucket,
    key: &str,
    (position, bytes): (u64, u64),
    decode: fn(&[u8]) -> Result<T, String>,
) -> Result<T, StoreError> {
    let Some(end) = position.checked_add(bytes.clamp(1, MAX_MESSAGE_BYTES)) else {
        return Err(StoreError::damaged(
            key,
            format_args!("it cannot have {position} bytes"),
        ));
    };
    decode(&bucket.get(key, position..end).await?).map_err(|why| StoreError::damaged(key, why))
}

pub(crate) async fn read_manifest(
    bucket: &dyn Bucket,
    key: &str,
    bytes: u64,
) -> Result<Manifest, StoreError> {
    read(bucket, key, (0, bytes), Manifest::decode).await
}

/// Reads the segments of a page that have not expired.
pub(crate) async fn read_page(
    bucket: &dyn Bucket,
    page: &TierPageSummary,
) -> Result<Vec<RemoteSegment>, StoreError> {
    Ok(read(bucket, &page.key, (0, page.page_bytes), Page::decode)
        .await?
        .retained(page)
        .to_vec())
}

pub(crate) async fn read_footer(bucket: &dyn Bucket, segment: &RemoteSegment) -> Result<Footer, StoreError> {
    let footer = read(
        bucket,
        &segment.key,
        (segment.batch_bytes, segment.footer_bytes),
        Footer::decode,
    )
    .await?;
    if footer.0.blocks.last().map(|last| last.end_offset) != Some(segment.end_offset) {
        return Err(StoreError::damaged(
            &segment.key,
            "it has other offsets than its manifest says",
        ));
    }
    Ok(footer)
}

/// Downloads a block, and verifies its checksum.
pub(crate) async fn read_block(
    bucket: &dyn Bucket,
    key: &str,
    block: &RemoteBlock,
) -> Result<Bytes, StoreError> {
    let bytes = bucket
        .get(key, block.position..block.position + u64::from(block.bytes))
        .await?;
    if bytes.len() != block.bytes as usize || crc32c(&bytes) != block.crc {
        let position = block.position;
        return Err(StoreError::damaged(
            key,
            format_args!("the block at byte {position} does not match its checksum"),
        ));
    }
    Ok(bytes)
}

/// The blocks that have any of `offsets`.
pub(crate) fn blocks_with(footer: &Footer, offsets: Range<i64>) -> &[RemoteBlock] {
    if offsets.is_empty() {
        return &[];
    }
    let blocks = &footer.0.blocks;
    let first = blocks.partition_point(|block| block.end_offset <= offsets.start);
    let last = blocks.partition_point(|block| block.end_offset < offsets.end);
    &blocks[first..blocks.len().min(last + 1)]
}

/// Checks a segment's footer, and the checksums of the blocks that have any of `offsets`.
pub(crate) async fn check_segment(
    bucket: &dyn Bucket,
    segment: &RemoteSegment,
    offsets: Range<i64>,
) -> Result<(), StoreError> {
    let footer = read_footer(bucket, segment).await?;
    for chunk in blocks_with(&footer, offsets).chunks(BLOCKS_AT_A_TIME) {
        let checks: Vec<_> = chunk
            .iter()
            .map(|block| read_block(bucket, &segment.key, block))
            .collect();
        try_join_all(checks).await?;
    }
    Ok(())
}

/// Checks the records in `range`, and returns the offset that it has reached. It begins no further segment after `deadline`.
pub(crate) async fn check_records(
    bucket: &dyn Bucket,
    summary: &ManifestSummary,
    range: Range<Offset>,
    deadline: Instant,
) -> Result<Offset, StoreError> {
    let (from, until) = (range.start, range.end.get());
    let mut manifest = read_manifest(bucket, &summary.key, summary.manifest_bytes)
        .await?
        .0;
    manifest
        .pages
        .retain(|page| page.end_offset > from.get() && page.base_offset < until);
    for index in 0..=manifest.pages.len() {
        let mut segments = match manifest.pages.get(index) {
            Some(page) => read_page(bucket, page).await?,
            None => std::mem::take(&mut manifest.segments),
        };
        segments.retain(|segment| segment.end_offset > from.get() && segment.base_offset < until);
        for segment in &segments {
            check_segment(bucket, segment, from.get()..segment.end_offset).await?;
            if Instant::now() >= deadline {
                return Ok(Offset(segment.end_offset));
            }
        }
    }
    Ok(range.end)
}
