//! Topics as Apache Iceberg tables (`docs/internals/iceberg-tables.md`).
//!
//! **Owns** the files of tables: it converts a topic's committed records to Parquet, writes Iceberg's metadata, merges small
//! files, and deletes those that no snapshot names.
//!
//! **Never** decides what is published, and never delays a producer. A version counts only once the controller has committed
//! its name. All I/O goes through a [`TableHost`].

#![cfg_attr(
    not(test),
    warn(clippy::disallowed_methods, clippy::allow_attributes_without_reason)
)]

mod append;
pub mod data;
mod directory;
mod erase;
mod erased_records;
mod foreign;
pub mod format;
mod holds;
mod host;
mod latest;
mod maintenance;
mod memory;
pub mod metric_names;
mod mirrored;
mod plan;
mod progress;
mod publish;
mod rebuild;
mod removal;
mod sealing;
mod status;
mod sweep;
mod version;
mod writer;
mod writers;

pub use directory::read_metadata_file;
pub use erase::{EraseError, ErasedRows};
pub use erased_records::{UnrememberedErasure, find_unremembered_erasure, forget_erasures};
pub use foreign::foreign_files;
pub use holds::{DiskSpace, HeldRecords, HoldPlanner};
pub use host::{Computation, HostFuture, PartitionRead, ReadBatch, TableHost};
pub use maintenance::drop_lost_files;
pub use memory::concurrent_tables;
pub use publish::{CatalogError, ExternalCatalog, foreign_snapshot};
pub use rebuild::count_loss;
pub use status::check_complete;
pub use sweep::kept_until_ms;
pub use writers::{TableWriters, enabled_topics, has_table, writer_of};
