//! Prints a segment's files in the format of Kafka's `kafka-dump-log`, using the broker's own parsers.
//!
//! A dump never modifies a file. Invalid data is reported in the output and counted in the [`DumpSummary`].

use std::{
    ffi::OsStr,
    fs::File,
    io::{self, Write},
    path::{Path, PathBuf},
};

use protocol::Offset;

use crate::error::StorageError;
use crate::format::producer_snapshot::SnapshotError;
use crate::format::{DAMAGED_EXTENSION, FileKind};
use crate::journal::format::JournalFileId;

mod batches;
mod context;
mod indexes;
mod journal;
mod producers;

/// What to print besides the batches' headers.
#[derive(Clone, Copy, Debug, Default)]
pub struct DumpOptions {
    /// `--deep-iteration`: a line for each record.
    pub deep: bool,
    /// `--print-data-log`: also print each record's key and value. Implies `deep`.
    pub print_data: bool,
    /// `--verify-index-only`: print only the index entries that do not match the log.
    pub verify_only: bool,
    /// `--max-bytes`: end after this many bytes of a `.log` or `.journal` file.
    pub max_bytes: Option<u64>,
}

/// The counts of valid and invalid data in a dump.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DumpSummary {
    /// Batches, index entries or producers printed.
    pub entries: u64,
    /// The number of invalid batches and of index entries that do not match the log.
    pub invalid: u64,
    /// The number of trailing bytes that do not form a batch or an index entry.
    pub invalid_bytes: u64,
}

impl DumpSummary {
    /// Whether the dump found no invalid data.
    pub fn is_sound(&self) -> bool {
        self.invalid == 0 && self.invalid_bytes == 0
    }
}

/// Why a file could not be printed.
#[derive(Debug, thiserror::Error)]
pub enum DumpError {
    /// The file name is not that of a segment file.
    #[error(
        "{} is not a segment file: expected twenty digits and .log, .index, .timeindex, .txnindex, .snapshot or .damaged, \
         or a .journal file with its original name",
        .0.display()
    )]
    NotASegmentFile(PathBuf),
    /// The `.log` file that is needed to verify an index is missing.
    #[error("the segment {} of the index {} is missing", log.display(), index.display())]
    NoLogBeside {
        /// The index.
        index: PathBuf,
        /// The expected path of the index's segment file.
        log: PathBuf,
    },
    /// The file could not be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The producer snapshot is damaged.
    #[error("{}: {source}", path.display())]
    Snapshot {
        /// The file.
        path: PathBuf,
        /// The error from parsing the snapshot.
        source: SnapshotError,
    },
    /// The output was closed, or its disk is full.
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

/// Prints the segment file or journal file at `path` to `out`.
pub fn dump_segment(
    path: &Path,
    options: &DumpOptions,
    out: &mut dyn Write,
) -> Result<DumpSummary, DumpError> {
    let name = path.file_name().and_then(OsStr::to_str).unwrap_or_default();
    if let Some(id) = JournalFileId::from_file_name(name) {
        return journal::dump(path, id, options, out);
    }
    let Some((base, kind)) = FileKind::parse(name).or_else(|| parse_damaged_name(name)) else {
        return Err(DumpError::NotASegmentFile(path.to_owned()));
    };
    match kind {
        FileKind::Log => batches::dump(path, base, options, out),
        FileKind::OffsetIndex => indexes::dump_offsets(path, base, options, out),
        FileKind::TimeIndex => indexes::dump_times(path, base, options, out),
        FileKind::ProducerSnapshot => producers::dump(path, out),
        FileKind::TransactionIndex => indexes::dump_aborted(path, options, out),
    }
}

/// Parses `OFFSET.damaged` or `OFFSET.INODE.damaged`, which hold bytes of a `.log` file.
fn parse_damaged_name(name: &str) -> Option<(Offset, FileKind)> {
    let (offset, rest) = name.split_once('.')?;
    let is_damaged = rest.rsplit('.').next() == Some(DAMAGED_EXTENSION);
    FileKind::parse(&format!("{offset}.{}", FileKind::Log.extension())).filter(|_| is_damaged)
}

/// Prints the heading of a file's dump. Call it only once the file is known to exist.
fn print_title(path: &Path, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "Dumping {}", path.display())
}

fn open(path: &Path) -> Result<(File, u64), StorageError> {
    let file = File::open(path).map_err(StorageError::io("open", path))?;
    let size = file.metadata().map_err(StorageError::io("stat", path))?.len();
    Ok((file, size))
}

/// The path of the `.log` file in the same segment as `path`.
fn log_beside(path: &Path, base: Offset) -> PathBuf {
    path.with_file_name(FileKind::Log.path(Path::new(""), base))
}

#[cfg(test)]
mod tests;
