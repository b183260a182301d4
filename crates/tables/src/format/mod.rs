//! Iceberg's format version 2, as far as daily partitions and position deletes need it.
//!
//! The readers here accept only what the writers here produce. No other program writes to these tables.

mod avro;
mod bundle;
mod manifest;
mod metadata;
mod names;
mod summary;

pub(crate) use bundle::{is_bundled, read_bundle, write_bundle};
pub(crate) use manifest::{DAY_MS, ManifestFormat, write_manifest, write_manifest_list};
pub use manifest::{
    DataFileInfo, EntryStatus, ManifestEntry, ManifestFile, read_manifest, read_manifest_list,
};
pub(crate) use metadata::{LAYOUT_PROPERTY, Layout};
pub use metadata::{Snapshot, TableMetadata};
pub(crate) use names::{COPY_ENDING, FileKind, FileName, VERSION_HINT};
pub(crate) use summary::Summary;
