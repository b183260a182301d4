//! The storage layer: one [`Log`] per partition, one [`LogManager`] per broker, and one shared [`Flusher`].
//!
//! This crate owns every file in the log directories: segments, indexes and producer snapshots in Kafka's format
//! ([`mod@format`]), leader epochs, checkpoints, identity and shutdown files, and high-watermark hints. "Durable" means
//! that the data has been through fdatasync, or is in the page cache if `flush.messages` allows that. Damaged data is
//! never repaired by guessing.
//!
//! The crate does not decide who leads, what is committed or whether a replica should exist. It has no access to the
//! network or the metadata. Every call that touches the disk blocks, so callers run on disk threads. A log's offsets
//! are atomics and may be read from any thread.
//!
//! # Log offsets
//!
//! | Offset | Everything below it |
//! |---|---|
//! | log start | was deleted by retention, DeleteRecords or a purge |
//! | recovery point | is in synced segments; recovery scans from here |
//! | durable offset | meets the `flush.messages` guarantee, in the segments or in the directory's journal; truncation lowers this offset |
//! | log end | was appended and can be read |
//!
//! log start ≤ log end, and recovery point ≤ durable ≤ log end. The high watermark belongs to replication, and may be
//! above or below this replica's durable offset.
//!
//! # Failure assumptions
//!
//! - Readable bytes may not be on disk. After a failed fsync, Linux serves them from the page cache and marks them
//!   clean. So after an unclean shutdown, everything above the recovery point is rewritten before it counts as durable.
//! - Metadata that omits a replica may be wrong. [`LogManager::mark_stray`] only renames the replica, and
//!   [`LogManager::create`] restores it if the metadata assigns it again. Until then, [`LogManager::aside`] lists it
//!   with its size and the reason. [`LogManager::topic_deleted`] removes it with its topic, and
//!   [`LogManager::remove_stray`] removes it by name.
//! - The system clock may be wrong. Time-based deletion uses a [`RetentionClock`], and pauses while that clock returns
//!   no time.
//! - A log directory may be an old copy. [`StartupReport::log_dir_epochs`] gives the broker epoch in which each
//!   directory was last used, as recorded by [`LogManager::note_broker_epoch`].
//! - A log may have lost records. It is reported as damaged until [`LogManager::losses_are_known`] is called.
//! - Any batch or segment may be damaged, unreadable or missing. The log then stays open, and lists the unreadable offsets in
//!   [`Log::damaged_ranges`] until [`Log::repair`] replaces them.
//!
//! A log that fails to open for lack of disk space or file descriptors, or because of a [`NameCollision`], is retried, and
//! [`LogManager::on_replica_recovered`] reports when it has opened.
//!
//! # Entry points
//!
//! [`LogManager::open`] loads a broker's logs. Replication and Raft build on [`Log::append_as_leader`], [`Log::read`],
//! [`Log::truncate_to`] and [`Log::flush`]. [`dump::dump_segment`] prints any segment file. [`ProducerState`] is the
//! only pure state machine here. It validates the appends of idempotent and transactional producers, and tracks open
//! transactions.

#![cfg_attr(
    not(test),
    warn(clippy::disallowed_methods, clippy::allow_attributes_without_reason)
)]

mod append_times;
mod compaction;
mod damaged_ranges;
mod disk_model;
pub mod dump;
mod error;
mod flush;
pub mod format;
pub mod fs;
mod gradual_removal;
mod health;
pub mod hints;
mod index;
mod journal;
mod log;
mod log_config;
pub mod manager;
pub mod metric_names;
pub mod os;
mod prefetch;
pub mod producers;
mod recovery;
mod scan;
mod segment;
mod space;
mod verify;
mod write_limit;

pub use append_times::AppendTimes;
pub use compaction::{
    BatchCircumstances, BatchCompactor, CompactionProgress, DirtyKeyScanner, DirtyStats, FilterError,
    IoThrottler, NewestOffsets, TombstoneRemovalBounds,
};
pub use damaged_ranges::DamagedRange;
pub use disk_model::{VolumeLoad, VolumeTotals};
pub use error::{CorruptionKind, StorageError};
pub use flush::{FlushFailed, FlushListener, FlushRequest, Flusher, RequestFlow};
pub use format::clean_shutdown::boot_id;
pub use fs::disk_probe::{DiskProbe, probe_disks};
pub use fs::durable_file::{
    create_dir_durably, read_if_present, remove_durably, sync_dir, write_atomically, write_for_owner,
};
pub use fs::name_collision::{NameCollision, ignores_case};
pub use fs::paced_file::IncrementallySyncedFile;
pub use fs::pending_writes::{longest_pending_write, since_slow_write};
pub use fs::permissions::close_to_others;
pub use fs::read::{FileContents, read_verifiable};
pub use fs::volume::{DirectoryTotals, DirectoryVolumeLoads};
pub use journal::kept::{KeptJournalReplay, replay_kept_journals};
pub use journal::location::{give_up_journals, has_journal_files};
pub use log::{
    AbortedTransaction, AppendError, AppendInfo, AppendMode, AppendOutcome, CompactError,
    CompactionRunOptions, CompactionStats, FileRange, LeaderAppend, Log, OpenOptions, PreparedLogRead,
    QueuedAppend, ReadCommittedResult, ReadOutcome, ReadRequest, Records, ScrubProgress, SegmentSpan,
    TimestampedOffset, TransferMode,
};
pub use log_config::LogConfig;
pub use manager::{
    CheckedStray, CleanupBounds, DirectorySpace, LogCreationRequest, LogDirLookup, LogDirectory, LogManager,
    LogManagerConfig, OpenError, RemoveStrayError, ReplicaLogDescription, RetentionClock, StartupReport,
    StrayLog, StrayReason,
};
pub use prefetch::{NextWork, PREFETCH_GROUP, Prefetch, prefetch_all, prefetch_ends, prefetch_shared};
pub use producers::{
    AppendOrigin, OpenTransaction, ProducerBatch, ProducerEntry, ProducerError, ProducerState, SequenceCheck,
    SequenceError, TransactionError, TransactionVerification, TransactionVerificationStatus,
    VerificationGuard,
};
pub use recovery::RecoveryReport;
pub use space::FullDisk;
pub use verify::offline::{stored_damaged_ranges, verify_closed_log};
pub use write_limit::{
    PendingWrite, ReadTicket, ReaderKind, WriteLimitStatus, WriteLimiter, WriteTicket, WriterKind,
};

// Unit tests share the integration tests' support, which names this crate from outside.
#[cfg(test)]
extern crate self as storage;
#[cfg(test)]
#[path = "../tests/support/mod.rs"]
mod test_support;
