//! Writes chunks to the destination, each after the checkpoint that announces it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use bytes::Bytes;
use kafka_client::{FetchLimits, FetchPosition, KafkaClient, NamedPartition, OffsetSpec, RetryBackoff};
use protocol::batch::BatchIterator;
use protocol::{ErrorCode, Offset, ProducerEpoch, ProducerId};

use super::Job;
use super::checkpoint::{Checkpoint, CheckpointStore};
use super::chunk::Chunk;
use crate::admin::units;

const READ_LIMITS: FetchLimits = FetchLimits {
    max_wait: Duration::ZERO,
    min_bytes: 0,
    max_bytes: 4 << 20,
    partition_max_bytes: 4 << 20,
};

pub(super) struct ChunkWriter<'a> {
    job: &'a Job<'a>,
    /// It has the client id of mirror links, with which it also reads records that wait for a delivery delay.
    client: KafkaClient,
    /// It has a client id of its own, by which `ottla clients` and quotas know the copy.
    producer: KafkaClient,
    store: CheckpointStore<'a>,
    checkpoint: Checkpoint,
    /// Whether the destination has records of other producers after the copied ones.
    has_other_records: bool,
    /// For each partition, at least the bytes that it has got since the copy was last complete.
    backlog_bytes: Vec<u64>,
    /// What this run has written. The bytes are counted before compression.
    pub(super) records: u64,
    pub(super) bytes: u64,
}

impl<'a> ChunkWriter<'a> {
    pub(super) fn new(
        job: &'a Job<'a>,
        store: CheckpointStore<'a>,
        checkpoint: Checkpoint,
    ) -> anyhow::Result<Self> {
        let client = job.to.target.kafka_client()?;
        let mut settings = client.settings().clone();
        settings.client_id = settings.client_id.replace("ottla-mirror", "ottla-copy");
        Ok(Self {
            job,
            client,
            producer: KafkaClient::new(settings),
            store,
            has_other_records: false,
            backlog_bytes: vec![checkpoint.backlog_bytes; job.destination.partitions],
            checkpoint,
            records: 0,
            bytes: 0,
        })
    }

    pub(super) fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    pub(super) async fn write(&mut self, chunk: Chunk) -> anyhow::Result<()> {
        if !chunk.batches.is_empty() {
            self.check_order().await?;
            self.check_retention()?;
        }
        let checkpoint = &mut self.checkpoint;
        checkpoint.pending = chunk
            .until
            .iter()
            .zip(&checkpoint.next)
            .map(|(until, next)| until - next)
            .collect();
        if chunk.batches.is_empty() {
            checkpoint.complete_pending();
            return self.store.save(checkpoint).await;
        }
        checkpoint.producer = Some(match checkpoint.producer {
            // Brokers reserve the highest epoch.
            Some((id, epoch)) if epoch < i16::MAX - 1 => (id, epoch + 1),
            _ => (self.producer.new_producer_id().await?.get(), 0),
        });
        self.store.save(checkpoint).await?;
        self.produce(chunk).await
    }

    /// Compares the destination with the checkpoint, and writes the batches of the pending chunk that it lacks.
    pub(super) async fn resume(&mut self, mut pending: Chunk) -> anyhow::Result<()> {
        let has_pending = !self.checkpoint.pending.is_empty();
        if has_pending {
            // A run that is still alive stops at its next chunk.
            self.store.save(&self.checkpoint).await?;
        }
        let partitions: Vec<_> = (0..self.job.destination.partitions)
            .map(|index| self.partition(index as i32))
            .collect();
        let starts = self
            .client
            .list_offsets(&partitions, OffsetSpec::Earliest)
            .await?;
        for (partition, end) in self.client.list_offsets(&partitions, OffsetSpec::Latest).await? {
            let (index, end) = (partition.partition.get(), end?);
            let copied = Offset(self.checkpoint.destination_ends[index as usize]);
            ensure!(
                copied <= end,
                "{}-{index} has lost copied records, and ends at offset {end} instead of {copied}; copy to a new topic",
                partition.topic
            );
            let from = starts[&partition].clone()?.max(copied);
            if has_pending && let Some(offsets) = self.pending_batch(&partition, from, end).await? {
                pending.batches.remove(&index);
                self.note_batch(index, offsets);
            }
            self.has_other_records |=
                end.get() > from.get().max(self.checkpoint.destination_ends[index as usize]);
        }
        if pending.batches.is_empty() {
            self.checkpoint.complete_pending();
            return Ok(());
        }
        self.check_order().await?;
        self.produce(pending).await
    }

    /// Stores that nothing is pending, and the time up to which the source is copied, if that has advanced.
    pub(super) async fn finish(&mut self, caught_up_ms: Option<i64>) -> anyhow::Result<()> {
        let retained = self.check_retention();
        if let Some(time) = caught_up_ms.filter(|_| retained.is_ok()) {
            (self.checkpoint.caught_up_ms, self.checkpoint.backlog_bytes) = (time, 0);
        }
        self.store.save(&self.checkpoint).await?;
        if self.records > 0 {
            self.check_order().await?;
        }
        retained
    }

    /// Old records must not follow those that applications have written to the copy, where they would count as the latest.
    async fn check_order(&self) -> anyhow::Result<()> {
        if self.job.args.append || !(self.has_other_records || self.checkpoint.is_mixed) {
            return Ok(());
        }
        // The records may be those of another run.
        self.store.check_ownership().await?;
        bail!(
            "other producers have written to {}, so older records of {} would follow theirs. Copy to a new topic, or pass \
             --append if the order does not matter",
            self.job.destination.name,
            self.job.source.name
        )
    }

    /// Fails once a partition has got more than it can keep. Records can be larger in the copy, which compresses them again,
    /// and other partition counts distribute them differently. `retention.bytes` deletes only whole segments.
    fn check_retention(&self) -> anyhow::Result<()> {
        let (topic, bytes) = (self.job.destination, self.checkpoint.backlog_bytes);
        let deletes = topic.setting("cleanup.policy").contains("delete");
        if let Some(limit) = topic.limit("retention.bytes").filter(|_| deletes) {
            let kept = limit.saturating_add(topic.limit("segment.bytes").unwrap_or(0));
            ensure!(
                self.job.args.accept_gaps || bytes <= kept.unsigned_abs(),
                "a partition of {} has got {}, so retention.bytes={limit} deletes the first copied records. Copy to a new \
                 topic with --config retention.bytes=-1, or pass --accept-gaps to keep only the latest",
                topic.name,
                units::bytes(bytes)
            );
        }
        Ok(())
    }

    fn note_batch(&mut self, index: i32, offsets: Range<i64>) {
        let end = &mut self.checkpoint.destination_ends[index as usize];
        self.checkpoint.is_mixed |= offsets.start > *end;
        *end = offsets.end;
    }

    fn partition(&self, index: i32) -> NamedPartition {
        NamedPartition::new(&self.job.destination.name, index)
    }

    async fn produce(&mut self, chunk: Chunk) -> anyhow::Result<()> {
        let producer = self
            .checkpoint
            .producer
            .context("the progress names no producer")?;
        let (name, limit) = (&self.job.destination.name, self.job.max_message_bytes());
        let batches = chunk
            .batches
            .iter()
            .map(|(&index, batch)| (self.partition(index), batch.build(producer, limit)));
        let batches: BTreeMap<_, _> = batches.collect();
        for (partition, result) in self.producer.produce(&batches).await? {
            let index = partition.partition.get();
            let base_offset = result.map_err(|error| {
                let advice = match error.error_code() {
                    Some(ErrorCode::MessageTooLarge) => ". Raise its max.message.bytes",
                    Some(ErrorCode::InvalidTimestamp) => {
                        ". Raise its message.timestamp.before.max.ms or after.max.ms"
                    }
                    Some(ErrorCode::InvalidProducerEpoch | ErrorCode::OutOfOrderSequenceNumber) => {
                        ". Another run of this copy has taken over"
                    }
                    _ => "",
                };
                anyhow!("{name}-{index} has refused records: {error}{advice}")
            })?;
            let batch = &chunk.batches[&index];
            self.note_batch(
                index,
                base_offset.get()..base_offset.get() + i64::from(batch.count),
            );
            let backlog = &mut self.backlog_bytes[index as usize];
            *backlog += batches[&partition].len() as u64;
            self.checkpoint.backlog_bytes = self.checkpoint.backlog_bytes.max(*backlog);
            self.records += u64::from(batch.count.unsigned_abs());
            self.bytes += batch.bytes() as u64;
        }
        self.checkpoint.complete_pending();
        Ok(())
    }

    /// Looks for the pending chunk's batch between two offsets, and returns its offsets. The broker would recognize
    /// a duplicate too, but only for `producer.id.expiration.ms`.
    async fn pending_batch(
        &self,
        partition: &NamedPartition,
        mut from: Offset,
        end: Offset,
    ) -> anyhow::Result<Option<Range<i64>>> {
        let wanted = self
            .checkpoint
            .producer
            .map(|(id, epoch)| (ProducerId(id), ProducerEpoch(epoch)));
        let mut backoff = RetryBackoff::new(&self.client);
        while from < end {
            let read = self.read(partition, from).await;
            if !read.as_ref().is_ok_and(|batches| !batches.is_empty()) {
                if backoff.wait().await {
                    continue;
                }
                read?;
                bail!(
                    "{}-{} does not deliver offset {from} yet",
                    partition.topic,
                    partition.partition
                );
            }
            backoff = RetryBackoff::new(&self.client);
            for batch in BatchIterator::new(read?) {
                let (header, _) = batch?;
                from = header.next_offset();
                if header.producer_id.map(|id| (id, header.producer_epoch)) == wanted {
                    return Ok(Some(header.base_offset.get()..from.get()));
                }
            }
        }
        Ok(None)
    }

    async fn read(&self, partition: &NamedPartition, offset: Offset) -> anyhow::Result<Bytes> {
        let metadata = self
            .client
            .metadata(Some(std::slice::from_ref(&partition.topic)))
            .await?;
        let position = FetchPosition {
            partition: partition.clone(),
            topic_id: self.job.destination.id.parse()?,
            offset,
            current_leader_epoch: None,
            last_fetched_epoch: None,
        };
        let fetched = self
            .client
            .fetch(metadata.leader(partition)?, &[position], READ_LIMITS)
            .await?
            .pop();
        let records = fetched.map(|fetched| fetched.result).transpose()?;
        Ok(records.map_or_else(Bytes::new, |records| records.batches))
    }
}
