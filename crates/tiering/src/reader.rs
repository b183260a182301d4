//! Reads manifests, pages, footers and blocks through the caches, and serves consumers' fetches from them.

use std::any::Any;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all, try_join};
use metadata::tiering::TierPointer;
use parking_lot::Mutex;
use prost::Message;
use protocol::grpc::v1::{ManifestSummary, RemoteBlock, RemoteSegment, TierPage, TierPageSummary};
use protocol::{LeaderEpoch, Offset, TopicPartition};
use replication::{EpochEndOffset, RemoteLogReader, RemoteReadFailed, TieredOutcomes};
use storage::{ReadCommittedResult, ReadOutcome, ReadRequest, TimestampedOffset};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

use crate::backup::{find_successor, missing_objects};
use crate::cache::{Cache, CacheKey};
use crate::format::{Block, Footer, MAX_MESSAGE_BYTES, Manifest, Page};
use crate::integrity::check_records;
use crate::ownership::Conflicts;
use crate::rate::RateLimiter;
use crate::store::{Bucket, StoreError, StoreErrorKind, StoreFuture};
use crate::{metric_names, rollback};

/// How long a downloaded block waits for its reader before it may be evicted.
const BLOCK_PROTECTION: Duration = Duration::from_secs(2);
/// The least memory that is accounted for a block. It bounds the number of cached blocks.
const MIN_BLOCK_WEIGHT: usize = 64 << 10;
/// How far ahead of a sequential reader blocks are downloaded, in bytes and in segments.
const READ_AHEAD_BYTES: u64 = 16 << 20;
const READ_AHEAD_SEGMENTS: usize = 8;
/// How much of a footer a lookup reads. It holds the blocks of a full segment and about 2,000 aborted transactions.
const SEGMENT_INDEX_BYTES: u64 = 40 << 10;
/// The memory for manifests, pages and footers in a small cache.
const MIN_INDEX_CACHE_BYTES: usize = 8 << 20;
/// How long an unused block stays cached.
const BLOCK_LIFETIME: Duration = Duration::from_secs(120);
/// The same for the other values. A manifest is needed again for the partition's next upload.
const INDEX_LIFETIME: Duration = Duration::from_secs(3600);
/// The minimum interval between two log messages about failed reads.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// How long a missing or damaged object is reported after it was last needed.
const DAMAGE_LIFETIME: Duration = Duration::from_mins(15);

/// How long a new replica waits for the check of the objects that it would skip.
const SKIP_CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for reading records back, which covers the object that was begun last.
const READ_BACK_TIMEOUT: Duration = Duration::from_secs(20);
/// The number of partitions whose records are read back for new replicas at a time.
const SKIP_CHECKS: usize = 4;

/// The position in the cache key of a manifest's substitute.
const SUCCESSOR: u64 = u64::MAX;
/// The position in the cache key of a footer without its producers.
const SEGMENT_INDEX: u64 = u64::MAX - 1;

/// Whether a lookup may download.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// The lookup never waits, and fails with [`LookupError::NotCached`] instead.
    CacheOnly,
    Download,
}

/// Why a part of an object is not available.
#[derive(Debug)]
pub(crate) enum LookupError {
    NotCached,
    Store(StoreError),
}

impl From<StoreError> for LookupError {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl LookupError {
    /// The error of a lookup with [`Access::Download`].
    pub(crate) fn into_store_error(self) -> StoreError {
        match self {
            Self::Store(error) => error,
            Self::NotCached => unreachable!("the lookup was allowed to download"),
        }
    }
}

#[derive(Debug, Default)]
struct ReadFailures {
    logged: Option<Instant>,
    damaged: Option<(Instant, StoreError)>,
}

/// The reader of one broker. Clones share the caches.
#[derive(Clone)]
pub(crate) struct RemoteReader {
    bucket: Arc<dyn Bucket>,
    /// Manifests, pages and footers. They have their own cache, so that they never wait for memory behind blocks.
    indexes: Arc<Cache<Arc<dyn Any + Send + Sync>>>,
    blocks: Arc<Cache<Arc<Block>>>,
    pub(crate) rate: Arc<RateLimiter>,
    pub(crate) conflicts: Arc<Conflicts>,
    failures: Arc<Mutex<ReadFailures>>,
    is_usable: Arc<AtomicBool>,
    skip_checks: Arc<Semaphore>,
    runtime: Handle,
}

impl RemoteReader {
    pub(crate) fn new(bucket: Arc<dyn Bucket>, cache_bytes: usize, runtime: Handle) -> Self {
        let index_bytes = (cache_bytes / 8).max(MIN_INDEX_CACHE_BYTES.min(cache_bytes / 3));
        Self {
            bucket,
            indexes: Cache::new(index_bytes, Duration::ZERO, runtime.clone()),
            blocks: Cache::new(cache_bytes - index_bytes, BLOCK_PROTECTION, runtime.clone()),
            rate: Arc::new(RateLimiter::unlimited()),
            conflicts: Arc::default(),
            failures: Arc::default(),
            is_usable: Arc::default(),
            skip_checks: Arc::new(Semaphore::new(SKIP_CHECKS)),
            runtime,
        }
    }

    /// The memory of a decoded manifest, page or footer of `bytes` bytes. A read needs one of each in the cache at once, so
    /// none counts as more than a quarter of it.
    fn index_weight(&self, bytes: u64) -> usize {
        (1024 + 3 * bytes as usize).min(self.indexes.capacity() / 4)
    }

    /// Sets the result of [`RemoteLogReader::may_be_cluster_store`].
    pub(crate) fn set_usable(&self, is_usable: bool) {
        self.is_usable.store(is_usable, Ordering::Relaxed);
    }

    pub(crate) fn cached_bytes(&self) -> usize {
        self.indexes.reserved() + self.blocks.reserved()
    }

    /// Frees the cached values that no reader has used for a while.
    pub(crate) fn evict_unused(&self) {
        self.blocks.evict_unused(BLOCK_LIFETIME);
        self.indexes.evict_unused(INDEX_LIFETIME);
    }

    /// The latest missing or damaged object, if it was needed recently.
    pub(crate) fn recent_damage(&self) -> Option<StoreError> {
        let damaged = self.failures.lock().damaged.clone();
        damaged
            .filter(|(at, _)| at.elapsed() < DAMAGE_LIFETIME)
            .map(|(_, error)| error)
    }

    /// Stops reporting an object, because it has been replaced.
    pub(crate) fn forget_damage(&self, repaired: &StoreError) {
        self.failures
            .lock()
            .damaged
            .take_if(|(_, error)| error.object_name() == repaired.object_name());
    }

    /// Records and logs the failure to read an object that a committed manifest names.
    pub(crate) fn report(&self, error: &StoreError) -> RemoteReadFailed {
        let (mut failures, now) = (self.failures.lock(), Instant::now());
        if error.concerns_object() {
            metrics::counter!(metric_names::DAMAGED_OBJECTS).increment(1);
            failures.damaged = Some((now, error.clone()));
        }
        if failures.logged.is_none_or(|logged| now - logged >= LOG_INTERVAL) {
            failures.logged = Some(now);
            tracing::error!(%error, "a read from tiered storage failed");
        }
        RemoteReadFailed
    }

    async fn index<T: Any + Send + Sync>(
        &self,
        key: &str,
        (position, bytes): (u64, u64),
        decode: fn(&[u8]) -> Result<T, String>,
        access: Access,
    ) -> Result<Arc<T>, LookupError> {
        let (Some(end), 1..=MAX_MESSAGE_BYTES) = (position.checked_add(bytes), bytes) else {
            return Err(StoreError::damaged(key, format_args!("its index cannot have {bytes} bytes")).into());
        };
        let cache_key = (key.to_owned(), position);
        let value = match access {
            Access::CacheOnly => self.indexes.peek(&cache_key).ok_or(LookupError::NotCached)??,
            Access::Download => {
                let (bucket, key) = (Arc::clone(&self.bucket), key.to_owned());
                let load = async move {
                    let bytes = bucket.get(&key, position..end).await?;
                    let value = decode(&bytes).map_err(|why| StoreError::damaged(&key, why))?;
                    Ok(Arc::new(value) as Arc<dyn Any + Send + Sync>)
                };
                self.indexes
                    .get(cache_key, self.index_weight(bytes), load)
                    .await?
            }
        };
        value
            .downcast()
            .map_err(|_| StoreError::damaged(key, "it is listed as two kinds of object").into())
    }

    async fn manifest_with(
        &self,
        summary: &ManifestSummary,
        access: Access,
    ) -> Result<Arc<Manifest>, LookupError> {
        self.index(
            &summary.key,
            (0, summary.manifest_bytes),
            Manifest::decode,
            access,
        )
        .await
    }

    /// Like [`Self::manifest_with`]. A cluster that reads another one's objects may find that their owner has replaced the
    /// manifest. The same offsets of the newest manifest then serve instead. No deletion may be based on them.
    async fn readable_manifest_with(
        &self,
        summary: &ManifestSummary,
        access: Access,
    ) -> Result<Arc<Manifest>, LookupError> {
        let key = (summary.key.clone(), SUCCESSOR);
        let successor = match self.indexes.peek(&key) {
            Some(Ok(cached)) => cached,
            failed => match self.manifest_with(summary, access).await {
                Err(LookupError::Store(missing))
                    if missing.kind == StoreErrorKind::Missing && failed.is_none() =>
                {
                    if access == Access::CacheOnly {
                        return Err(LookupError::NotCached);
                    }
                    let (bucket, wanted) = (Arc::clone(&self.bucket), summary.clone());
                    let load = async move {
                        let found = find_successor(&*bucket, &wanted).await?.ok_or(missing)?;
                        Ok(Arc::new(found) as Arc<dyn Any + Send + Sync>)
                    };
                    self.indexes
                        .get(key, self.index_weight(summary.manifest_bytes), load)
                        .await?
                }
                read => return read,
            },
        };
        successor
            .downcast()
            .map_err(|_| StoreError::damaged(&summary.key, "it is listed as two kinds of object").into())
    }

    pub(crate) async fn readable_manifest(
        &self,
        summary: &ManifestSummary,
    ) -> Result<Arc<Manifest>, StoreError> {
        self.readable_manifest_with(summary, Access::Download)
            .await
            .map_err(LookupError::into_store_error)
    }

    async fn page_with(&self, page: &TierPageSummary, access: Access) -> Result<Arc<Page>, LookupError> {
        self.index(&page.key, (0, page.page_bytes), Page::decode, access)
            .await
    }

    async fn footer_with(&self, segment: &RemoteSegment, access: Access) -> Result<Arc<Footer>, LookupError> {
        let range = (segment.batch_bytes, segment.footer_bytes);
        let footer = self.index(&segment.key, range, Footer::decode, access).await?;
        if !footer.ends_like(segment) {
            return Err(
                StoreError::damaged(&segment.key, "it has other offsets than its manifest says").into(),
            );
        }
        Ok(footer)
    }

    /// Like [`Self::footer_with`], but the result may lack the producers, which can take a megabyte.
    async fn segment_index_with(
        &self,
        segment: &RemoteSegment,
        access: Access,
    ) -> Result<Arc<Footer>, LookupError> {
        let (start, length) = (segment.batch_bytes, segment.footer_bytes);
        let (Some(end), SEGMENT_INDEX_BYTES..=MAX_MESSAGE_BYTES) = (start.checked_add(length), length) else {
            return self.footer_with(segment, access).await;
        };
        let cache_key = (segment.key.clone(), SEGMENT_INDEX);
        let value = match access {
            Access::CacheOnly => self.indexes.peek(&cache_key).ok_or(LookupError::NotCached)??,
            Access::Download => {
                let (bucket, key) = (Arc::clone(&self.bucket), segment.key.clone());
                let load = async move {
                    let head = bucket.get(&key, start..start + SEGMENT_INDEX_BYTES);
                    let (head, checksum) = try_join(head, bucket.get(&key, end - 4..end)).await?;
                    let index = Footer::decode_index(&head, &checksum, length as usize);
                    Ok(Arc::new(index.map(Arc::new)) as Arc<dyn Any + Send + Sync>)
                };
                let weight = self.index_weight(SEGMENT_INDEX_BYTES);
                let value = self.indexes.get(cache_key.clone(), weight, load).await?;
                if let Some(index) = value.downcast_ref::<Option<Arc<Footer>>>() {
                    let bytes = index.as_ref().map_or(0, |index| index.0.encoded_len());
                    self.indexes.shrink(&cache_key, self.index_weight(bytes as u64));
                }
                value
            }
        };
        match value.downcast_ref::<Option<Arc<Footer>>>() {
            Some(Some(index)) if index.ends_like(segment) => Ok(Arc::clone(index)),
            // The index is longer, or it is damaged.
            _ => self.footer_with(segment, access).await,
        }
    }

    /// The blocks and the aborted transactions of a segment.
    pub(crate) async fn segment_index(&self, segment: &RemoteSegment) -> Result<Arc<Footer>, StoreError> {
        self.segment_index_with(segment, Access::Download)
            .await
            .map_err(LookupError::into_store_error)
    }

    pub(crate) async fn manifest(&self, summary: &ManifestSummary) -> Result<Arc<Manifest>, StoreError> {
        self.manifest_with(summary, Access::Download)
            .await
            .map_err(LookupError::into_store_error)
    }

    pub(crate) async fn page(&self, page: &TierPageSummary) -> Result<Arc<Page>, StoreError> {
        let stored = self
            .page_with(page, Access::Download)
            .await
            .map_err(LookupError::into_store_error)?;
        match stored.retained(page) {
            [] => Err(StoreError::damaged(
                &page.key,
                "it has other offsets than its manifest says",
            )),
            all if all.len() == stored.0.segments.len() => Ok(Arc::clone(&stored)),
            some => Ok(Arc::new(Page(TierPage {
                segments: some.to_vec(),
            }))),
        }
    }

    pub(crate) async fn footer(&self, segment: &RemoteSegment) -> Result<Arc<Footer>, StoreError> {
        self.footer_with(segment, Access::Download)
            .await
            .map_err(LookupError::into_store_error)
    }

    /// Lists up to `limit` of the manifest's segments that end after `from`.
    pub(crate) async fn segments_after(
        &self,
        manifest: &Manifest,
        from: Offset,
        limit: usize,
    ) -> Result<Vec<RemoteSegment>, StoreError> {
        let is_wanted = |segment: &&RemoteSegment| segment.end_offset > from.get();
        let mut found = Vec::new();
        for page in &manifest.0.pages {
            if page.end_offset > from.get() && found.len() < limit {
                found.extend(
                    self.page(page)
                        .await?
                        .0
                        .segments
                        .iter()
                        .filter(is_wanted)
                        .cloned(),
                );
            }
        }
        found.extend(manifest.0.segments.iter().filter(is_wanted).cloned());
        found.truncate(limit);
        Ok(found)
    }

    /// Caches a manifest that this broker has just written, so that its next upload need not read it.
    pub(crate) fn remember(&self, summary: &ManifestSummary, manifest: Manifest) {
        let value: Arc<dyn Any + Send + Sync> = Arc::new(manifest);
        let weight = self.index_weight(summary.manifest_bytes);
        drop(
            self.indexes
                .get((summary.key.clone(), 0), weight, std::future::ready(Ok(value))),
        );
    }

    /// Downloads and verifies a block without the cache.
    pub(crate) fn download_block(
        &self,
        segment: &RemoteSegment,
        listed: &RemoteBlock,
    ) -> StoreFuture<Arc<Block>> {
        let (bucket, rate, key, listed) = (
            Arc::clone(&self.bucket),
            Arc::clone(&self.rate),
            segment.key.clone(),
            *listed,
        );
        Box::pin(async move {
            rate.acquire(listed.bytes as usize).await;
            let bytes = bucket
                .get(&key, listed.position..listed.position + u64::from(listed.bytes))
                .await?;
            Block::new(bytes, &listed)
                .map(Arc::new)
                .map_err(|why| StoreError::damaged(&key, why))
        })
    }

    /// Starts downloading a block, unless it is cached.
    pub(crate) fn block(&self, segment: &RemoteSegment, listed: &RemoteBlock) -> StoreFuture<Arc<Block>> {
        let bytes = listed.bytes as usize;
        let weight = (bytes + bytes / 256).max(MIN_BLOCK_WEIGHT);
        self.blocks.get(
            block_key(segment, listed),
            weight,
            self.download_block(segment, listed),
        )
    }

    /// Lets the cache evict a block, because its reader is done with it.
    pub(crate) fn release(&self, segment: &RemoteSegment, listed: &RemoteBlock) {
        self.blocks.release(&block_key(segment, listed));
    }

    /// Returns the first segment that ends after `offset`.
    async fn segment_with(
        &self,
        pointer: &TierPointer,
        offset: Offset,
        access: Access,
    ) -> Result<Option<RemoteSegment>, LookupError> {
        let Some(summary) = &pointer.manifest else {
            return Ok(None);
        };
        let manifest = self.readable_manifest_with(summary, access).await?;
        let find = |segments: &[RemoteSegment]| {
            segments
                .get(segments.partition_point(|segment| segment.end_offset <= offset.get()))
                .cloned()
        };
        let pages = &manifest.0.pages;
        match pages.get(pages.partition_point(|page| page.end_offset <= offset.get())) {
            Some(page) => Ok(find(self.page_with(page, access).await?.retained(page))),
            None => Ok(find(&manifest.0.segments)),
        }
    }

    /// Like [`Self::segment_with`] for an offset below the tiered end.
    async fn listed_segment(
        &self,
        pointer: &TierPointer,
        offset: Offset,
        access: Access,
    ) -> Result<RemoteSegment, LookupError> {
        self.segment_with(pointer, offset, access).await?.ok_or_else(|| {
            let key = pointer
                .manifest
                .as_ref()
                .map_or("the manifest", |summary| &summary.key);
            StoreError::damaged(key, format_args!("it lists no segment with offset {offset}")).into()
        })
    }

    /// Returns the segment with an offset below the tiered end, and its whole footer.
    pub(crate) async fn locate(
        &self,
        pointer: &TierPointer,
        offset: Offset,
        access: Access,
    ) -> Result<(RemoteSegment, Arc<Footer>), LookupError> {
        let segment = self.listed_segment(pointer, offset, access).await?;
        let footer = self.footer_with(&segment, access).await?;
        Ok((segment, footer))
    }

    /// Like [`Self::locate`] for a reader of records, which needs no producers.
    async fn seek(
        &self,
        pointer: &TierPointer,
        offset: Offset,
        access: Access,
    ) -> Result<(RemoteSegment, Arc<Footer>), LookupError> {
        let segment = self.listed_segment(pointer, offset, access).await?;
        let index = self.segment_index_with(&segment, access).await?;
        Ok((segment, index))
    }

    /// Copies batches from the cached blocks of one segment. The copy does not keep a block in memory.
    async fn read(
        &self,
        pointer: &TierPointer,
        request: ReadRequest,
    ) -> Result<ReadCommittedResult, LookupError> {
        let (segment, footer) = self.seek(pointer, request.from, Access::CacheOnly).await?;
        let (mut bytes, mut first, mut next) = (Vec::new(), None, request.from);
        let mut has_finished_block = false;
        for listed in &footer.0.blocks[footer.block_with(request.from)..] {
            let block = match self.blocks.peek(&block_key(&segment, listed)) {
                Some(Ok(block)) => block,
                _ if first.is_some() => break,
                Some(Err(error)) => return Err(error.into()),
                None => return Err(LookupError::NotCached),
            };
            let batches = block.batches_from(next);
            let mut taken = Vec::new();
            let mut size = bytes.len();
            let mut is_full = false;
            for (header, batch) in batches {
                let fits =
                    size + batch.len() <= request.max_bytes || (first.is_none() && request.min_one_batch);
                if !fits || header.next_offset() > request.upper {
                    is_full = true;
                    break;
                }
                first.get_or_insert(header.base_offset);
                (size, next) = (size + batch.len(), header.next_offset());
                taken.push(batch);
            }
            bytes.reserve_exact(size - bytes.len());
            for batch in taken {
                bytes.extend_from_slice(batch);
            }
            if is_full {
                break;
            }
            self.release(&segment, listed);
            has_finished_block = true;
        }
        if has_finished_block && next < pointer.end() {
            supervision::spawn_contained_on(
                &self.runtime,
                "tiered read-ahead",
                self.clone().read_ahead(pointer.clone(), next),
            );
        }
        let mut found = ReadCommittedResult {
            aborted: if first.is_some() {
                footer.aborted_within(request.from, next)
            } else {
                Vec::new()
            },
            read: ReadOutcome {
                bytes: Bytes::from(bytes),
                first,
                next_offset: next,
            },
        };
        rollback::apply(pointer.rollbacks(), &mut found);
        Ok(found)
    }

    /// Whether the cache and the link have room. Reading ahead then delays no block that a reader is waiting for.
    fn may_read_ahead(&self) -> bool {
        (self.blocks.downloading() as u64) < self.bucket.download_window() && self.blocks.has_spare_room()
    }

    /// Starts the downloads that a sequential reader at `from` needs next, as far as there is room. Failures are left to the
    /// reader that needs the records.
    async fn read_ahead(self, pointer: TierPointer, from: Offset) {
        let (mut offset, mut budget, mut ranges) = (from, READ_AHEAD_BYTES, Vec::new());
        while budget > 0 && ranges.len() < READ_AHEAD_SEGMENTS && self.may_read_ahead() {
            let Ok(Some(segment)) = self.segment_with(&pointer, offset, Access::Download).await else {
                break;
            };
            // Only the first segment's footer is needed to know how much of the segment remains.
            let mut start = 0;
            if offset.get() > segment.base_offset
                && let Ok(footer) = self.segment_index(&segment).await
            {
                start = footer.0.blocks[footer.block_with(offset)].position;
            }
            let bytes = segment.batch_bytes.saturating_sub(start).min(budget);
            (offset, budget) = (Offset(segment.end_offset), budget - bytes);
            ranges.push((segment, start..start + bytes));
        }
        let reader = &self;
        let downloads = ranges.iter().map(|(segment, range)| async move {
            let Ok(footer) = reader.segment_index(segment).await else {
                return;
            };
            let blocks = footer
                .0
                .blocks
                .iter()
                .filter(|block| range.contains(&block.position));
            for listed in blocks.take_while(|_| reader.may_read_ahead()) {
                drop(reader.block(segment, listed));
            }
        });
        join_all(downloads).await;
    }

    /// Returns the producers at the tiered end, and the outcomes of the transactions that span it.
    pub(crate) async fn outcomes_at_end(&self, pointer: &TierPointer) -> Result<TieredOutcomes, StoreError> {
        let located = self
            .locate(pointer, Offset(pointer.end().get() - 1), Access::Download)
            .await;
        let (segment, footer) = located.map_err(LookupError::into_store_error)?;
        let mut outcomes = footer
            .outcomes(pointer.end())
            .map_err(|why| StoreError::damaged(&segment.key, why))?;
        if pointer
            .rollbacks()
            .iter()
            .any(|rollback| rollback.end_offset == pointer.end().get())
        {
            outcomes.aborted = outcomes
                .open
                .open_transactions()
                .map(|open| open.producer_id)
                .collect();
        }
        Ok(outcomes)
    }

    /// Runs a lookup on the store's runtime, because it may decompress batches.
    fn lookup<T: Send + 'static>(
        &self,
        lookup: impl Future<Output = Result<T, StoreError>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, RemoteReadFailed>> {
        let (reader, task) = (
            self.clone(),
            tokio_util::task::AbortOnDropHandle::new(supervision::spawn_contained_on(
                &self.runtime,
                "tiered lookup",
                lookup,
            )),
        );
        task.map(move |found| {
            found
                .map_err(|_stopped| RemoteReadFailed)?
                .map_err(|error| reader.report(&error))
        })
        .boxed()
    }
}

fn block_key(segment: &RemoteSegment, listed: &RemoteBlock) -> CacheKey {
    (segment.key.clone(), listed.position)
}

impl RemoteLogReader for RemoteReader {
    fn may_be_cluster_store(&self) -> bool {
        self.is_usable.load(Ordering::Relaxed)
    }

    fn may_be_ahead_of(&self, partition: TopicPartition) -> bool {
        self.conflicts.rejects_writes(partition)
    }

    fn may_lack_objects(&self, pointer: TierPointer, from: Offset) -> BoxFuture<'static, bool> {
        let bucket = Arc::clone(&self.bucket);
        Box::pin(async move {
            let Some(summary) = &pointer.manifest else {
                return false;
            };
            let search = missing_objects(&*bucket, summary, from.get());
            let found = timeout(SKIP_CHECK_TIMEOUT, search).await;
            let Ok(Ok(problems)) = found else {
                return true;
            };
            if let Some(problem) = problems.first() {
                tracing::warn!(%problem, "the object store lacks uploaded records, so new replicas copy them");
            }
            !problems.is_empty()
        })
    }

    fn intact_below(&self, pointer: TierPointer, range: Range<Offset>) -> BoxFuture<'static, Option<Offset>> {
        let (reader, deadline) = (self.clone(), Instant::now() + SKIP_CHECK_TIMEOUT);
        let check = self.lookup(async move {
            let (Some(summary), Ok(_turn)) = (
                &pointer.manifest,
                timeout_at(deadline, reader.skip_checks.acquire()).await,
            ) else {
                return Ok(Some(range.start));
            };
            let check = check_records(
                &*reader.bucket,
                summary,
                range.start.max(pointer.log_start)..range.end,
                deadline,
            );
            timeout(READ_BACK_TIMEOUT, check).await.ok().transpose()
        });
        check.map(|reached| reached.ok().flatten()).boxed()
    }

    fn finds_loss(&self, pointer: TierPointer, range: Range<Offset>) -> BoxFuture<'static, Option<bool>> {
        let (reader, deadline) = (self.clone(), Instant::now() + SKIP_CHECK_TIMEOUT);
        let search = self.lookup(async move {
            let Some(summary) = &pointer.manifest else {
                return Ok(Some(false));
            };
            match timeout_at(
                deadline,
                missing_objects(&*reader.bucket, summary, range.start.get()),
            )
            .await
            {
                Ok(Ok(missing)) if missing.is_empty() => {}
                Ok(Ok(_)) => return Ok(Some(true)),
                _ => return Ok(None),
            }
            let check = async {
                let _turn = reader.skip_checks.acquire().await;
                check_records(&*reader.bucket, summary, range, deadline).await
            };
            Ok(match timeout_at(deadline, check).await {
                Ok(Err(error)) => error.concerns_object().then_some(true),
                _ => Some(false),
            })
        });
        search.map(|found| found.ok().flatten()).boxed()
    }

    fn read_cached(
        &self,
        pointer: &TierPointer,
        request: ReadRequest,
    ) -> Option<Result<ReadCommittedResult, RemoteReadFailed>> {
        match self.read(pointer, request).now_or_never()? {
            Ok(read) => Some(Ok(read)),
            Err(LookupError::NotCached) => None,
            Err(LookupError::Store(error)) => Some(Err(self.report(&error))),
        }
    }

    fn download(&self, pointer: TierPointer, from: Offset) -> BoxFuture<'static, ()> {
        let reader = self.clone();
        Box::pin(async move {
            // The caches keep a failure for the read that follows.
            if let Ok((segment, footer)) = reader.seek(&pointer, from, Access::Download).await {
                let _ = reader
                    .block(&segment, &footer.0.blocks[footer.block_with(from)])
                    .await;
            }
        })
    }

    fn offset_for_timestamp(
        &self,
        pointer: TierPointer,
        timestamp: i64,
        until: Offset,
    ) -> BoxFuture<'static, Result<Option<TimestampedOffset>, RemoteReadFailed>> {
        let reader = self.clone();
        self.lookup(async move { reader.find_timestamp(&pointer, timestamp, until).await })
    }

    fn largest_timestamp(
        &self,
        pointer: TierPointer,
    ) -> BoxFuture<'static, Result<Option<i64>, RemoteReadFailed>> {
        let reader = self.clone();
        self.lookup(async move { reader.find_largest_timestamp(&pointer).await })
    }

    fn epochs(
        &self,
        pointer: TierPointer,
    ) -> BoxFuture<'static, Result<Vec<(LeaderEpoch, Offset)>, RemoteReadFailed>> {
        let reader = self.clone();
        self.lookup(async move {
            let Some(summary) = &pointer.manifest else {
                return Ok(Vec::new());
            };
            let manifest = reader.readable_manifest(summary).await?;
            let epochs = manifest.0.epochs.iter();
            Ok(epochs
                .map(|start| (LeaderEpoch(start.epoch), Offset(start.start_offset)))
                .collect())
        })
    }

    fn end_of_epoch(
        &self,
        pointer: TierPointer,
        epoch: LeaderEpoch,
    ) -> BoxFuture<'static, Result<Option<EpochEndOffset>, RemoteReadFailed>> {
        let reader = self.clone();
        self.lookup(async move {
            match &pointer.manifest {
                Some(summary) => Ok(reader.readable_manifest(summary).await?.end_of_epoch(epoch)),
                None => Ok(None),
            }
        })
    }
}

#[cfg(test)]
mod tests;
