//! Builds and splits record batches for tests.

use bytes::Bytes;
use protocol::batch::{BatchBuilder, BatchHeader, BatchIterator};

/// One uncompressed batch with a record per value.
pub fn batch(values: &[&[u8]]) -> Bytes {
    batch_with(&BatchBuilder::default(), values)
}

/// Like [`batch`], with a given header.
pub fn batch_with(header: &BatchBuilder, values: &[&[u8]]) -> Bytes {
    let records: Vec<_> = values.iter().map(|value| (None, Some(*value))).collect();
    header.build_records(&records).into()
}

/// Splits the records of a fetch response into batches, each with its parsed header and its raw bytes.
pub fn records_of(records: &Bytes) -> Vec<(BatchHeader, Bytes)> {
    BatchIterator::new(records.clone())
        .map(|batch| batch.expect("a fetch answers whole batches"))
        .collect()
}
