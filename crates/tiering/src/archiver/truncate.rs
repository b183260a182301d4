//! Removes the uploaded records that a mirror's truncation cuts off.
//!
//! Only whole objects go, and the link copies the rest of the last one again. A footer has the outcome of every transaction in its
//! object, so an object also goes if one of those markers is cut off: the source may have decided otherwise.

use std::collections::HashMap;
use std::sync::Arc;

use metadata::configs::TopicTierSettings;
use protocol::Offset;
use protocol::batch::BatchIterator;
use protocol::grpc::v1::{MirrorTruncation, TierCommit};
use replication::{MirrorPosition, Partition};

use super::{PartitionArchiver, StepContext, start_commit};
use crate::TieredStorage;
use crate::context::TaskError;
use crate::format::Expiry;
use crate::reader::{Access, LookupError};
use crate::store::StoreError;

/// What a mirror's truncation does to its uploaded records.
#[derive(Clone, Debug, Default)]
pub struct RemoteTruncation {
    /// Whether the whole partition is copied again.
    pub discard_all: bool,
    /// The new pointer, if it changes. The controller commits it together with the truncation.
    pub commit: Option<TierCommit>,
}

/// The end of the last object that has neither a record nor a transaction's marker at or after `offset`, or 0.
async fn kept_end(step: &StepContext<'_>, replica: &Partition, offset: Offset) -> Result<Offset, TaskError> {
    let (reader, pointer) = (&step.tier.configured_store()?.reader, &step.pointer);
    let mut end = offset.min(pointer.end());
    while end > pointer.log_start {
        let located = reader
            .locate(pointer, Offset(end.get() - 1), Access::Download)
            .await;
        let (segment, footer) = located.map_err(LookupError::into_store_error)?;
        if segment.end_offset > end.get() {
            end = Offset(segment.base_offset.min(end.get() - 1));
            continue;
        }
        let producers = footer
            .outcomes(end)
            .map_err(|why| StoreError::damaged(&segment.key, why))?
            .open;
        let mut open: HashMap<_, _> = producers
            .open_transactions()
            .map(|open| (open.producer_id, open.first_offset))
            .collect();
        let mut from = end;
        while !open.is_empty() && from < offset {
            let read = replica.read_mirrored(from..offset).await;
            let read = read.map_err(|error| TaskError::Log(error.to_string()))?;
            from = read.first.map_or(offset, |_| read.next_offset);
            for (header, _) in BatchIterator::new(read.bytes).map_while(Result::ok) {
                if let Some(producer) = header.producer_id.filter(|_| header.is_control()) {
                    open.remove(&producer);
                }
            }
        }
        match open.into_values().min() {
            None => return Ok(end),
            Some(first) => end = first.min(Offset(end.get() - 1)),
        }
    }
    Ok(Offset::ZERO)
}

/// Writes a manifest that ends at `end`, which is 0 or the end of an object.
async fn write_manifest(step: &StepContext<'_>, end: Offset) -> Result<TierCommit, TaskError> {
    let mut archiver = PartitionArchiver::new(step.tp);
    let mut draft = archiver.begin_draft(step).await?;
    if end == Offset::ZERO {
        // This needs no page.
        draft.manifest.expire_whole(
            &mut Expiry::new(step.pointer.end(), None, None, 0),
            step.tier.clock.cluster_ms(),
        );
    }
    let prepared = draft.replace(end.get()..i64::MAX, Vec::new()).await;
    let manifest = &mut draft.manifest.0;
    manifest.end_offset = end.get();
    manifest.epochs.retain(|start| start.start_offset < end.get());
    manifest.compacted_offset = manifest.compacted_offset.min(end.get());
    manifest.transactional_end = manifest.transactional_end.min(end.get());
    let mut commit = archiver
        .finish_draft(draft, prepared, step.pointer.log_start.min(end))
        .await?;
    for rollback in commit
        .manifest
        .iter_mut()
        .flat_map(|summary| &mut summary.rollbacks)
    {
        rollback.end_offset = rollback.end_offset.min(end.get());
    }
    Ok(commit)
}

impl TieredStorage {
    /// Prepares the truncation of a mirror that this broker leads at `position`. It changes nothing until the result is committed.
    pub async fn prepare_truncation(
        &self,
        replica: &Partition,
        position: MirrorPosition,
        truncation: MirrorTruncation,
    ) -> Result<RemoteTruncation, String> {
        let (tier, tp, offset) = (&self.context, replica.tp(), Offset(truncation.offset));
        let image = tier.controller.image();
        let Some(topic) = image.tiering.topics.get(&tp.topic_id) else {
            return Ok(RemoteTruncation::default());
        };
        let step = StepContext {
            tier,
            settings: tier.settings(&image),
            tp,
            epoch: position.leader_epoch,
            pointer: topic.pointer(tp.partition),
            topic: Arc::clone(topic),
            image: Arc::clone(&image),
        };
        let is_cut = offset < position.log_end;
        // Compaction has removed earlier records in favour of those that are cut off.
        let is_incomplete = is_cut
            && TopicTierSettings::resolve(&image, replica.topic(), &tier.node)
                .compaction
                .is_some();
        let end = if truncation.discard_all || is_incomplete || offset < position.log_start {
            Offset::ZERO
        } else if is_cut && step.pointer.has_remote_records() {
            kept_end(&step, replica, offset)
                .await
                .map_err(|error| error.to_string())?
        } else {
            return Ok(RemoteTruncation::default());
        };
        let discard_all = end == Offset::ZERO;
        let commit = if end < step.pointer.end() {
            Some(
                write_manifest(&step, end)
                    .await
                    .map_err(|error| error.to_string())?,
            )
        } else {
            discard_all.then(|| start_commit(tp, step.epoch, topic, end))
        };
        Ok(RemoteTruncation { discard_all, commit })
    }
}
