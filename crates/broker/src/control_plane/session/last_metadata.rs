//! The position of the last metadata entry that a broker has applied, in a file of each log directory. It protects the broker
//! from an older quorum even when the image itself could not be stored.
//!
//! ```text
//! last-metadata   two slots of 4 KiB, written in turn; each:
//!                 version=1
//!                 lineage.id=…          empty: the log had none yet
//!                 controller.epoch=…    of the entry at the offset
//!                 offset=…
//!                 crc32c=…              of the lines above
//! ```
//!
//! The file is written in place: that takes one fdatasync, and no space on a disk that is full.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use metadata::MetadataLogPosition;
use protocol::{LeaderEpoch, LineageId, Offset};
use storage::format::framing::Framing;
use tracing::warn;

const FILE: &str = "last-metadata";
const VERSION: &str = "version=1\n";
/// The size of each of the file's two slots. It is one page, so that a write torn by a power loss leaves the other slot
/// intact.
const SLOT: usize = 4096;

/// Makes a broker that has not run yet reject every quorum whose metadata log has another lineage id. It records the
/// log's first entry, the initial voters, as applied. Blocking.
pub fn require_metadata_lineage(directory: &Path, lineage: LineageId) -> io::Result<()> {
    LastAppliedMetadataOffsetFile::open(directory).write(MetadataLogPosition {
        lineage: Some(lineage),
        epoch: LeaderEpoch::ZERO,
        offset: Offset::ZERO,
    })
}

/// Whether a broker has stored a metadata position in the log directory. Blocking.
pub fn has_applied_metadata(directory: &Path) -> bool {
    LastAppliedMetadataOffsetFile::path_in(directory).exists()
}

/// The file in one log directory that stores the position of the last applied metadata entry.
#[derive(Debug)]
pub(super) struct LastAppliedMetadataOffsetFile {
    path: PathBuf,
    position: Option<MetadataLogPosition>,
    /// The open file and the next slot to write. `None` until the first write.
    open: Option<(File, u64)>,
}

impl LastAppliedMetadataOffsetFile {
    pub(super) fn path_in(directory: &Path) -> PathBuf {
        directory.join(FILE)
    }

    /// Reads the stored metadata position. A file that cannot be read is treated as absent. Blocking.
    pub(super) fn open(directory: &Path) -> Self {
        let path = Self::path_in(directory);
        let bytes = storage::read_verifiable(&path)
            .inspect_err(
                |error| warn!(file = %path.display(), %error, "failed to read the offset of the last applied metadata"),
            )
            .unwrap_or_default()
            .unwrap_or_default();
        let position = bytes.chunks(SLOT).filter_map(parse).max_by_key(|at| at.offset);
        Self {
            path,
            position,
            open: None,
        }
    }

    pub(super) fn get(&self) -> Option<MetadataLogPosition> {
        self.position
    }

    /// Stores the metadata position durably, unless the file already has this position or a later one. Blocking.
    pub(super) fn write(&mut self, position: MetadataLogPosition) -> io::Result<()> {
        if self
            .position
            .is_some_and(|stored| stored.offset >= position.offset)
        {
            return Ok(());
        }
        let mut slot = render(position);
        slot.resize(SLOT, b'\n');
        if let Some((file, next)) = &mut self.open {
            file.write_all_at(&slot, *next * SLOT as u64)?;
            file.sync_data()?;
            *next = 1 - *next;
        } else {
            // Overwrites both slots, because anything that an earlier run left in them is older.
            storage::write_atomically(&self.path, &slot.repeat(2))?;
            self.open = Some((OpenOptions::new().write(true).open(&self.path)?, 0));
        }
        self.position = Some(position);
        Ok(())
    }
}

fn render(position: MetadataLogPosition) -> Vec<u8> {
    let lineage = position.lineage.map_or_default(|id| id.to_string());
    Framing::Lines.encode(format!(
        "{VERSION}lineage.id={lineage}\ncontroller.epoch={}\noffset={}\n",
        position.epoch, position.offset
    ))
}

/// Parses one slot of the file. Returns `None` if the slot was never written, is torn, or has another format version.
fn parse(slot: &[u8]) -> Option<MetadataLogPosition> {
    let text = str::from_utf8(slot).ok()?.trim_end_matches(['\0', '\n']);
    let file = format!("{text}\n");
    let body = Framing::Lines.decode_text(file.as_bytes())?;
    let mut lines = body.strip_prefix(VERSION)?.lines();
    let mut value = |key: &str| lines.next()?.strip_prefix(key)?.strip_prefix('=');
    let lineage = match value("lineage.id")? {
        "" => None,
        id => Some(id.parse().ok()?),
    };
    Some(MetadataLogPosition {
        lineage,
        epoch: LeaderEpoch(value("controller.epoch")?.parse().ok()?),
        offset: Offset(value("offset")?.parse().ok()?),
    })
}

#[cfg(test)]
mod tests {
    use protocol::LineageId;

    use super::*;

    #[test]
    fn a_torn_write_keeps_the_previous_position() {
        let dir = tempfile::tempdir().unwrap();
        let lineage = Some(LineageId::random());
        let at = |offset| MetadataLogPosition {
            lineage,
            epoch: LeaderEpoch(3),
            offset: Offset(offset),
        };
        let mut file = LastAppliedMetadataOffsetFile::open(dir.path());
        assert_eq!(file.get(), None);
        for offset in 5..9 {
            file.write(at(offset)).unwrap();
        }
        assert_eq!(LastAppliedMetadataOffsetFile::open(dir.path()).get(), Some(at(8)));

        let whole = std::fs::read(&file.path).unwrap();
        assert_eq!(whole.len(), 2 * SLOT);
        for slot in 0..2 {
            let mut torn = whole.clone();
            torn[slot * SLOT + 40] ^= 1;
            std::fs::write(&file.path, torn).unwrap();
            let latest = LastAppliedMetadataOffsetFile::open(dir.path()).get().unwrap();
            assert!(latest == at(7) || latest == at(8), "{latest:?}");
        }
    }
}
