//! Iceberg's format version 2, as far as an append-only table without partitions needs it.
//!
//! The readers here accept only what the writers here produce. No other program writes to these tables.

mod avro;
mod manifest;
mod metadata;
mod names;

pub use manifest::{
    DataFileInfo, EntryStatus, ManifestEntry, ManifestFile, read_manifest, read_manifest_list,
};
pub(crate) use manifest::{write_manifest, write_manifest_list};
pub use metadata::{Snapshot, TableMetadata};
pub(crate) use names::{COPY_ENDING, FileKind, FileName, VERSION_HINT};
