//! Ottla's disk: one [`Log`] per partition, a [`LogManager`] per broker, a [`Flusher`] for all.
//!
//! **Owns** every byte in the log directories: segments, indexes and producer snapshots in Kafka's
//! format ([`mod@format`]), leader epochs, checkpoints, identity and shutdown files, high-watermark hints.
//! What it calls durable has been through fdatasync, or, where `flush.messages` says so, is in the page
//! cache; what it finds damaged it never repairs by guessing.
//!
//! **Never** decides: who leads, what is committed, whether a replica should exist. It knows no socket,
//! no peer and no metadata. Every call that touches the disk blocks, so callers run on disk threads; the
//! offsets of a log are atomics and may be read anywhere.
//!
//! # Pointers of a log, and their order
//!
//! | pointer | everything below it |
//! |---|---|
//! | log start | was deleted: by retention, by DeleteRecords, by a purge |
//! | recovery point | was in synced segments at the last flush; recovery scans from here |
//! | durable offset | survives what `flush.messages` promises to survive; lowered by a truncation |
//! | log end | was appended and can be read |
//!
//! log start ≤ log end, and recovery point ≤ durable ≤ log end. The high watermark belongs to replication;
//! it may lie above or below this replica's durable offset.
//!
//! # What is believed
//!
//! - *Bytes that can be read* may not be on the disk: where an fsync has failed, Linux shows them from its cache and calls
//!   them written. After an unclean stop all above the recovery point is written again before anything is promised on it.
//! - *Metadata that does not know a replica* may be wrong. [`LogManager::mark_stray`] only renames it, and
//!   [`LogManager::create`] takes it back when the metadata asks for it. Until then [`LogManager::aside`] lists it, with its
//!   size and the reason; [`LogManager::topic_deleted`] removes it with its topic, [`LogManager::remove_aside`] by its name.
//! - *The machine's clock* may be wrong: data goes for its age by a [`DeletionClock`], and not while that says nothing.
//! - *A log directory* may be a copy from the past: [`StartupReport::log_dir_epochs`] says under which broker epoch each was
//!   last in use, as [`LogManager::note_broker_epoch`] has told it.
//! - *A log that is shorter than it was* is told as damaged until [`LogManager::losses_are_known`]; one from which segments
//!   were removed stays offline.
//!
//! What could not be opened for want of space or descriptors is tried again, and
//! [`LogManager::on_replica_recovered`] tells when it is there.
//!
//! # Where to begin
//!
//! [`LogManager::open`] finds the logs of a broker; [`Log::append_as_leader`], [`Log::read`],
//! [`Log::truncate_to`] and [`Log::flush`] are what replication and Raft stand on; [`dump::dump_segment`]
//! prints any of the files. [`ProducerState`] is the one pure state machine here: what idempotent
//! and transactional producers may append, and which transactions are open.

pub mod checkpoint;
pub mod clean_shutdown;
mod compaction;
pub mod descriptors;
mod disk;
pub mod dump;
mod durable_file;
pub mod epochs;
mod error;
mod flush;
pub mod format;
mod gradual_removal;
mod health;
pub mod hints;
mod index;
mod log;
mod log_config;
pub mod manager;
pub mod meta_properties;
pub mod metric_names;
mod paced_file;
pub mod partition_metadata;
pub mod producer_snapshot;
pub mod producers;
mod properties;
mod recovery;
mod scan;
mod segment;
mod space;
mod syncfs;

pub use clean_shutdown::boot_id;
pub use compaction::{CompactionProgress, Dirtiness, FilterError, RemovalBounds, Throttle};
pub use durable_file::{read_if_present, remove_durably, sync_dir, write_atomically, write_for_owner};
pub use error::{Damage, StorageError};
pub use flush::{FlushFailed, FlushListener, Flusher};
pub use log::{
    AbortedTransaction, AppendError, AppendInfo, AppendOutcome, CachedRead, CommittedRead, CompactError,
    Compacted, CompactionResources, FileRange, LeaderAppend, Log, OpenOptions, ReadOutcome, ReadRequest,
    Records, TimestampedOffset, Transfer,
};
pub use log_config::LogConfig;
pub use manager::{
    AsideLog, AsideReason, CleanerConfig, CleanupBounds, DeletionClock, DirectorySpace, DirectoryStatus,
    LogManager, ManagerConfig, NamedDirectory, NewLog, OpenError, RemoveAsideError, ReplicaSize,
    StartupReport, WallClock,
};
pub use paced_file::PacedFile;
pub use producers::{
    Joining, OpenTransaction, Origin, Permit, ProducerBatch, ProducerEntry, ProducerError, ProducerState,
    SequenceCheck, SequenceError, TransactionError, TransactionGuard,
};
pub use recovery::RecoveryReport;
pub use space::FullDisk;

// Unit tests share the integration tests' support, which names this crate from outside.
#[cfg(test)]
extern crate self as storage;
#[cfg(test)]
#[path = "../tests/support/mod.rs"]
mod test_support;
