//! The records inside a batch: bounded decompression, recompression, iteration and search by timestamp.
//!
//! Records are never decoded. Keys, values and headers are skipped or kept as raw bytes, and recompression copies them
//! unchanged, so everything that a client writes is preserved exactly, including repeated header keys. Uncompressed
//! records are read in place.
//!
//! All of this is CPU-bound, so callers should process large batches outside the async workers.

mod decompress;
mod iterator;
mod one_shot;
mod plain;
mod recompress;
mod snappy;
mod timestamp_search;

pub use decompress::{DecompressionLimits, open};
pub use iterator::{
    MalformedRecordReason, RecordByteRange, RecordIterator, RecordIteratorError, RecordView,
    RequiredOffsetDeltaOrder, put_with_timestamp_delta,
};
pub use one_shot::{ONE_SHOT_BYTES, OneShotError, with_decompressed};
pub use plain::{decompress_leniently, is_plain};
pub use recompress::{RecompressError, TargetCodecAndLevel, recompress};
pub use timestamp_search::{TimestampSearchError, first_at_or_after, largest_timestamp};
