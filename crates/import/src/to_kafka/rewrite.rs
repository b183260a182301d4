//! Copies a replica's segments, and lowers the epochs in them to those that Kafka's metadata knows.
//!
//! No batch changes its offsets. Indexes and producer snapshots are not copied, because Kafka rebuilds them
//! from the batches when an index is missing.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use coordinator::group::records::GroupStateChange;
use protocol::batch::{BatchHeader, Compression, EndMarker, HEADER_LEN, placed_prefix, renew_crc};
use protocol::records::{RecordIterator, RequiredOffsetDeltaOrder};
use protocol::{CONSUMER_OFFSETS, LeaderEpoch, Offset, ProducerId, TRANSACTION_STATE, TopicName};
use storage::format::epochs::EpochCache;
use storage::format::{EPOCH_CHECKPOINT_FILE, FileKind};

use super::group_records::GroupRecordFilter;
use super::stored_log::StoredLog;
use crate::error::{Result, io_error, reject};
use crate::from_kafka::translate::PRODUCER_ID_RANGE;
use crate::kraft::KafkaMetadata;
use crate::segments::{self, BUFFER_BYTES, BatchReader, for_each_record};
use crate::{CopyProgress, files};

const ADVICE: &str =
    "Start Ottla, run `ottla partitions verify` until the replica is repaired, and stop it cleanly";
/// The position of the coordinator epoch in a transaction marker's value.
const COORDINATOR_EPOCH_AT: usize = 2;
/// The position of the leader epoch in a committed offset's value.
const COMMITTED_EPOCH_AT: usize = 10;

/// Rewrites batches for one Kafka cluster.
#[derive(Debug)]
pub(super) struct BatchRewriter<'a> {
    kafka: &'a KafkaMetadata,
    /// The lowest epoch that any of Kafka's transaction coordinators has.
    coordinator_epoch: i32,
    warnings: Mutex<Vec<String>>,
}

impl<'a> BatchRewriter<'a> {
    pub(super) fn new(kafka: &'a KafkaMetadata) -> Self {
        let partitions = kafka
            .topic(TRANSACTION_STATE)
            .into_iter()
            .flat_map(|topic| topic.partitions.values());
        let coordinator_epoch = partitions
            .map(|partition| partition.leader_epoch)
            .min()
            .unwrap_or(0);
        Self {
            kafka,
            coordinator_epoch,
            warnings: Mutex::default(),
        }
    }

    /// Warnings about the batches that were copied or verified so far.
    pub(super) fn warnings(&self) -> Vec<String> {
        self.warnings
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Verifies every batch of `source`, and writes the rewritten log into `target` if there is one. `epoch` is the
    /// partition's leader epoch in Kafka.
    pub(super) fn copy_log(
        &self,
        (topic, epoch): (&TopicName, LeaderEpoch),
        source: &StoredLog,
        target: Option<&Path>,
        progress: &CopyProgress,
    ) -> Result<()> {
        let (mut end, mut epochs) = (Offset::ZERO, EpochCache::default());
        for &(stored, start) in source.epochs.entries() {
            epochs.assign_if_newer(stored.min(epoch), start);
        }
        let filter = (topic.as_str() == CONSUMER_OFFSETS)
            .then(|| GroupRecordFilter::scan(&source.dir, ADVICE))
            .transpose()?;
        if let Some(filter) = &filter {
            self.warnings
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .extend(filter.warnings());
        }
        for segment in segments::list(&source.dir)? {
            let mut reader = BatchReader::open(&segment.path, ADVICE)?;
            let mut output = None;
            if let Some(target) = target {
                let path = FileKind::Log.path(target, segment.base);
                let file = File::create_new(&path).map_err(io_error("create", &path))?;
                output = Some((BufWriter::with_capacity(BUFFER_BYTES, file), path));
            }
            end = segment.base;
            while let Some(header) = reader.next_batch()? {
                end = header.next_offset();
                let unissued = self.unissued_producer_id(topic, &header, reader.batch());
                if let Some(id) = unissued.map_err(|problem| reader.invalid(problem))? {
                    reject!(
                        "{} has producer id {id}, which Kafka has not issued yet. Kafka would take the first records of that \
                         future producer for duplicates, and discard them. Add {topic} to --skip-topics, and copy its records \
                         with MirrorMaker 2",
                        source.dir.display()
                    );
                }
                let rewritten = self.rewrite(topic, epoch, &header, reader.batch());
                rewritten.map_err(|problem| reader.invalid(problem))?;
                if let Some((file, path)) = &mut output {
                    let thinned = filter
                        .as_ref()
                        .map_or(Ok(None), |filter| filter.thinned(&header, reader.batch()));
                    let thinned = thinned.map_err(|problem| reader.invalid(problem))?;
                    let whole = &*reader.batch();
                    file.write_all(thinned.as_deref().unwrap_or(whole))
                        .map_err(io_error("write", path))?;
                }
                progress.add(header.size);
            }
            if let Some((mut file, path)) = output {
                file.flush().map_err(io_error("write", &path))?;
            }
        }
        if end.get() != source.bounds.end {
            reject!(
                "{} ends at offset {end}, but its broker closed it at {}. {ADVICE}",
                source.dir.display(),
                source.bounds.end
            );
        }
        match storage::verify_closed_log(&source.dir, source.checkpointed_start, end) {
            Ok(None) => {}
            Ok(Some(range)) => reject!(
                "{} is damaged from offset {} up to {}: {}. {ADVICE}",
                source.dir.display(),
                range.start,
                range.end,
                range.cause
            ),
            Err(error) => reject!("{error}. {ADVICE}"),
        }
        target.map_or(Ok(()), |target| {
            files::write(&target.join(EPOCH_CHECKPOINT_FILE), epochs.to_text())
        })
    }

    /// A producer id in the batch that Kafka will give to another producer. A cluster that was not imported may have some.
    fn unissued_producer_id(
        &self,
        topic: &TopicName,
        header: &BatchHeader,
        batch: &[u8],
    ) -> Result<Option<ProducerId>, String> {
        let is_unissued =
            |id: &ProducerId| (self.kafka.next_producer_id..PRODUCER_ID_RANGE).contains(&id.get());
        let mut found = header.producer_id.filter(is_unissued);
        if topic.as_str() == TRANSACTION_STATE && !header.is_control() {
            for_each_record(header, batch, |_, key, value| {
                if let Ok((_, Some(transaction))) = coordinator::transaction::record::decode(key, value)
                    && is_unissued(&transaction.producer.id)
                {
                    found = Some(transaction.producer.id);
                }
                Ok(())
            })?;
        }
        Ok(found)
    }

    fn rewrite(
        &self,
        topic: &TopicName,
        epoch: LeaderEpoch,
        header: &BatchHeader,
        batch: &mut [u8],
    ) -> Result<(), String> {
        if header.leader_epoch > epoch {
            // The checksum does not cover the leader epoch.
            let prefix = placed_prefix(batch, header.base_offset, epoch);
            batch[..prefix.len()].copy_from_slice(&prefix);
        }
        if let Some(marker) = EndMarker::of(header, batch) {
            // Kafka rejects a producer's marker if its last one had a higher coordinator epoch.
            if marker.coordinator_epoch.get() > self.coordinator_epoch {
                return patch_values(header, batch, |_, _| {
                    Some((COORDINATOR_EPOCH_AT, self.coordinator_epoch.to_be_bytes()))
                });
            }
        } else if topic.as_str() == CONSUMER_OFFSETS
            && !header.is_control()
            && header.compression() == Ok(Compression::None)
        {
            // Kafka hides an offset with another topic's id, but accepts the zero id.
            patch_values(header, batch, |key, value| {
                Some((self.unknown_topic_id_at(key, value)?, [0; 16]))
            })?;
            // Only Kafka compresses this topic. A Java consumer stalls on a committed epoch above its leader's.
            return patch_values(header, batch, |key, value| {
                self.has_unknown_epoch(key, value)
                    .then_some((COMMITTED_EPOCH_AT, (-1_i32).to_be_bytes()))
            });
        }
        Ok(())
    }

    /// The position of a committed offset's topic id, if its topic has another id in Kafka.
    fn unknown_topic_id_at(&self, key: &[u8], value: &[u8]) -> Option<usize> {
        let Ok(GroupStateChange::Offset(key, Some(offset))) = GroupStateChange::decode(key, Some(value))
        else {
            return None;
        };
        let id = offset
            .topic_id
            .filter(|id| self.kafka.topic_ids.get(&*key.topic) != Some(id))?;
        value.windows(16).rposition(|bytes| bytes == id.0.as_bytes())
    }

    /// Whether the record is a committed offset with a leader epoch that its partition has not reached in Kafka.
    fn has_unknown_epoch(&self, key: &[u8], value: &[u8]) -> bool {
        let Ok(GroupStateChange::Offset(key, Some(value))) = GroupStateChange::decode(key, Some(value))
        else {
            return false;
        };
        let partition = self
            .kafka
            .topic(&key.topic)
            .and_then(|topic| topic.partitions.get(&key.partition.get()));
        value.leader_epoch > partition.map(|partition| LeaderEpoch(partition.leader_epoch))
    }
}

/// Overwrites a field in some values of an uncompressed batch, and renews the checksum. `choose` gets a record's key
/// and value, and returns the position within the value and the new bytes.
fn patch_values<const N: usize>(
    header: &BatchHeader,
    batch: &mut [u8],
    choose: impl Fn(&[u8], &[u8]) -> Option<(usize, [u8; N])>,
) -> Result<(), String> {
    let mut patches = Vec::new();
    let mut records = RecordIterator::new(&batch[HEADER_LEN..], header, RequiredOffsetDeltaOrder::Ascending);
    while let Some((record, bytes)) = records.next_in_place().map_err(|error| error.to_string())? {
        if let (Some(key), Some(value)) = (record.key, record.value.map(|value| value.of(bytes)))
            && let Some((at, field)) = choose(key.of(bytes), value)
        {
            patches.push((value.as_ptr().addr() - batch.as_ptr().addr() + at, field));
        }
    }
    for &(at, field) in &patches {
        batch[at..at + N].copy_from_slice(&field);
    }
    if !patches.is_empty() {
        renew_crc(batch);
    }
    Ok(())
}
