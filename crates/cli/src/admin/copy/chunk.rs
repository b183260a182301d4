//! Collects records into at most one batch for each destination partition.

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::batch::{BatchBuilder, Compression, HEADER_LEN, put_record};
use protocol::grpc::v1::FetchedRecord;
use protocol::records::recompress;

/// The most bytes of records in a chunk, and in one of its batches, unless a single record is larger.
const CHUNK_BYTES: usize = 16 << 20;
const BATCH_BYTES: usize = 1 << 20;

/// The records of a chunk for one destination partition.
#[derive(Debug, Default)]
pub(super) struct OpenBatch {
    records: Vec<u8>,
    pub(super) count: i32,
    base_timestamp: i64,
    max_timestamp: i64,
}

#[derive(Debug, Default)]
pub(super) struct Chunk {
    pub(super) batches: BTreeMap<i32, OpenBatch>,
    /// For each source partition, the offset after the chunk.
    pub(super) until: Vec<i64>,
    bytes: usize,
}

/// A record's headers as they are stored.
pub(super) fn stored_headers(
    record: &FetchedRecord,
) -> impl ExactSizeIterator<Item = (&[u8], Option<&[u8]>)> {
    record.headers.iter().enumerate().map(|(index, header)| {
        let key = record
            .binary_header_keys
            .get(index)
            .map_or(header.key.as_bytes(), |key| &key[..]);
        (key, header.value.as_deref())
    })
}

impl Chunk {
    /// Adds a record, unless that would make the chunk or a batch too large. `max_message_bytes` is the destination's
    /// setting, and without it there is no limit.
    pub(super) fn add(
        &mut self,
        partition: i32,
        record: &FetchedRecord,
        max_message_bytes: Option<usize>,
    ) -> bool {
        if max_message_bytes.is_some() && self.bytes >= CHUNK_BYTES {
            return false;
        }
        let time = record.timestamp_ms;
        let first = || OpenBatch {
            base_timestamp: time,
            max_timestamp: time,
            ..OpenBatch::default()
        };
        let batch = self.batches.entry(partition).or_insert_with(first);
        let (before, delta) = (batch.records.len(), time.wrapping_sub(batch.base_timestamp));
        let parts = (record.key.as_deref(), record.value.as_deref());
        put_record(
            &mut batch.records,
            delta,
            batch.count.into(),
            parts,
            stored_headers(record),
        );
        if before > 0
            && max_message_bytes
                .is_some_and(|limit| HEADER_LEN + batch.records.len() > limit.min(BATCH_BYTES))
        {
            batch.records.truncate(before);
            return false;
        }
        (batch.count, batch.max_timestamp) = (batch.count + 1, batch.max_timestamp.max(time));
        self.bytes += batch.records.len() - before;
        true
    }
}

impl OpenBatch {
    pub(super) fn bytes(&self) -> usize {
        self.records.len()
    }

    /// The batch, compressed if that makes it smaller. The source may have held a record only because its producer had
    /// compressed it well, so stronger codecs are tried for one that is too large.
    pub(super) fn build(&self, (producer_id, producer_epoch): (i64, i16), max_message_bytes: usize) -> Bytes {
        let builder = BatchBuilder {
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            producer_id,
            producer_epoch,
            base_sequence: 0,
            ..BatchBuilder::default()
        };
        let plain = builder.build(&self.records, self.count);
        let limit = max_message_bytes.min(plain.len());
        let codecs = [Compression::Lz4, Compression::Zstd, Compression::Gzip];
        let tried = if plain.len() > max_message_bytes {
            codecs.len()
        } else {
            1
        };
        let compressed = codecs[..tried]
            .iter()
            .find_map(|&codec| recompress(&plain, &self.records[..], codec, limit).ok());
        compressed.unwrap_or(plain).into()
    }
}

#[cfg(test)]
mod tests {
    use protocol::batch::BatchHeader;

    use super::*;

    #[test]
    fn a_batch_fits_the_destination_or_has_one_record() {
        let record = |bytes: usize| FetchedRecord {
            value: Some(vec![7; bytes].into()),
            ..FetchedRecord::default()
        };
        let mut chunk = Chunk::default();
        assert!(chunk.add(0, &record(600), Some(1000)));
        assert!(!chunk.add(0, &record(600), Some(1000)));
        assert!(chunk.add(1, &record(500_000), Some(1000)));
        for batch in chunk.batches.values() {
            let header = BatchHeader::parse(&batch.build((5, 2), 1000)).unwrap();
            assert!(header.size <= 1000 && header.record_count == 1, "{header:?}");
        }
    }
}
