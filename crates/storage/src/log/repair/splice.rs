//! Replaces bytes of a segment file.

use std::{fs::File, ops::Range, path::Path};

use crate::error::StorageError;
use crate::format::{FileKind, TEMP_SUFFIX};
use crate::fs::disk;
use crate::log::{Log, damage::StructureGuard};
use crate::segment::Segment;

impl Log {
    /// Durably replaces the bytes `old`, which nobody reads, with `new`. If no other batch has to move, the file is
    /// written in place. Otherwise, or if the bytes stay unreadable, a copy replaces it.
    pub(in crate::log) fn splice(
        &self,
        structure: &StructureGuard<'_>,
        segment: &Segment,
        old: Range<u64>,
        new: &[u8],
    ) -> Result<(), StorageError> {
        let (path, new_end) = (segment.path(FileKind::Log), old.start + new.len() as u64);
        let is_readable = segment.is_readable(old.clone())?;
        if new_end != old.end || !is_readable {
            self.seal(structure, segment)?;
        }
        if !is_readable && new_end == old.end && overwrite_unreadable(segment, old.clone(), new)? {
            return Ok(());
        }
        let grows_at_end = new_end > old.end && old.end == segment.size();
        if is_readable && (new_end == old.end || grows_at_end) {
            let file = disk::open_for_write(&path)?;
            let written =
                disk::overwrite(&file, &path, new, old.start).and_then(|()| disk::sync_data(&file, &path));
            match written {
                Ok(()) if grows_at_end => segment.grow_sealed(new_end),
                Err(_) if grows_at_end => disk::set_len(&file, &path, old.end)?,
                _ => {}
            }
            return written;
        }
        let temp = path.with_extension(format!("log{TEMP_SUFFIX}"));
        let replace = || {
            let from = if is_readable {
                segment.file()?
            } else {
                segment.direct_file()?
            };
            write_copy(segment, &from, &temp, old, new)?;
            segment.pin_file()?;
            // The positions in the old index would be wrong.
            disk::remove(&segment.path(FileKind::OffsetIndex))?;
            disk::rename(&temp, &path)
        };
        if let Err(error) = replace() {
            segment.unpin();
            // The next start removes a file that stays.
            let _ = disk::remove(&temp);
            return Err(error);
        }
        self.list_segment(structure, segment.base())
            .map_err(|error| self.fail(&error))?;
        disk::sync_dir(&self.files.dir()).map_err(|error| self.fail(&error))
    }
}

/// Writes `new` over unreadable bytes, and returns whether they are readable now. Most disks replace a bad sector when it is written.
fn overwrite_unreadable(segment: &Segment, old: Range<u64>, new: &[u8]) -> Result<bool, StorageError> {
    let path = segment.path(FileKind::Log);
    let file = disk::open_for_write(&path)?;
    match disk::overwrite(&file, &path, new, old.start) {
        Err(error) if error.is_unreadable() => return Ok(false),
        written => written?,
    }
    disk::sync_data(&file, &path)?;
    segment.is_readable(old)
}

fn write_copy(
    segment: &Segment,
    from: &File,
    path: &Path,
    old: Range<u64>,
    new: &[u8],
) -> Result<(), StorageError> {
    let copy = disk::create(path)?;
    segment.copy_bytes(from, 0..old.start, (&copy, path), 0)?;
    disk::overwrite(&copy, path, new, old.start)?;
    segment.copy_bytes(
        from,
        old.end..segment.size(),
        (&copy, path),
        old.start + new.len() as u64,
    )?;
    disk::sync_data(&copy, path)
}
