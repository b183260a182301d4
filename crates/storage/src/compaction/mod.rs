//! Log compaction, which keeps the last record of each key.
//!
//! The decisions are pure: [`plan`] finds the dirty range and groups segments, [`offset_map`] holds each key's newest
//! offset in bounded memory, [`transactions`] identifies aborted records, and [`filter`] filters one batch.
//! `Log::compact` applies them to files and swaps in the result. `LogManager`'s cleaner threads choose the log, and the
//! [`IoThrottler`] limits their I/O.
//!
//! The rules are those of Kafka's `Cleaner` and `LogCleanerManager`:
//!
//! - Records keep their offsets and bytes, and batches keep their offset range and sequence.
//! - A tombstone is removed `delete.retention.ms` after compaction first finds it as its key's last record (KIP-534).
//! - The last batch of each active producer is kept, even if it is empty.
//!
//! There are two differences. The last batch of every output segment is also kept, so that a segment's offset range is
//! known from its batches alone. The removal of markers and tombstones waits for all replicas ([`removal`]).

mod detached;
pub(crate) mod filter;
pub(crate) mod offset_map;
pub(crate) mod plan;
pub(crate) mod removal;
pub(crate) mod retained_offsets;
mod throttle;
pub(crate) mod transactions;

pub use detached::{BatchCircumstances, BatchCompactor, DirtyKeyScanner, NewestOffsets};
pub use filter::FilterError;
pub use plan::DirtyStats;
pub use removal::{CompactionProgress, TombstoneRemovalBounds};
pub use throttle::IoThrottler;
