//! The file in which a log directory keeps the metadata that its broker has applied.
//!
//! ```text
//! applied-metadata   "OTTLMETA" | format version u32 | snapshot | frames of CommittedEntry
//! snapshot           an optional frame of FormerReplicas | frames of SnapshotChunk, up to the last one
//! frame              length u32 | CRC-32C u32 of length and message | protobuf message
//! ```
//!
//! Numbers are big-endian. The snapshot is written atomically and entries are appended, so a crash can only tear the last
//! entries. Only the owner may read the file, because it holds SCRAM credentials.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use metadata::{ClusterImage, SnapshotReader, snapshot_chunks};
use prost::Message;
use protocol::checksum::{crc32c, crc32c_append};
use protocol::grpc::v1::{CommittedEntry, SnapshotChunk};
use protocol::{BrokerId, LeaderEpoch, Offset};

use super::assignment_history::{AssignmentHistory, FormerReplicas};

const FILE: &str = "applied-metadata";
/// The name to which the metadata file is renamed when the operator makes the broker follow a different controller
/// quorum.
const ABANDONED: &str = "applied-metadata.abandoned";
const HEADER: &[u8] = b"OTTLMETA\0\0\0\x01";
/// The number of bytes of entries that may be appended to the journal before a new snapshot replaces them. If the
/// snapshot is larger, its size is the limit.
const MIN_ENTRY_BYTES: usize = 1 << 20;

/// Reads the metadata that is stored in a log directory; `None` if there is none. Blocking.
pub fn read_stored_metadata(directory: &Path) -> io::Result<Option<ClusterImage>> {
    read(directory, None)
}

/// Like [`read_stored_metadata`], and adds the assignments that the file records to `history`.
pub(super) fn read(
    directory: &Path,
    history: Option<&mut AssignmentHistory>,
) -> io::Result<Option<ClusterImage>> {
    let path = directory.join(FILE);
    let Some(bytes) = storage::read_if_present(&path)? else {
        return Ok(None);
    };
    let damaged = |why| io::Error::new(io::ErrorKind::InvalidData, format!("{} {why}", path.display()));
    decode(&bytes, history).map(Some).map_err(damaged)
}

fn decode(bytes: &[u8], mut history: Option<&mut AssignmentHistory>) -> Result<ClusterImage, String> {
    let mut rest = bytes
        .strip_prefix(HEADER)
        .ok_or("is damaged, or was written by a newer version")?;
    if let Some(history) = &mut history {
        // Each of the two messages is empty when it is read as the other.
        history.add_former(&next_frame::<FormerReplicas>(&mut { rest }).unwrap_or_default());
    }
    let mut follow = |image: &ClusterImage| {
        if let Some(history) = &mut history {
            history.follow(image);
        }
    };
    let mut reader = None;
    loop {
        let chunk: SnapshotChunk = next_frame(&mut rest).ok_or("has a damaged snapshot")?;
        let unreadable = |error| format!("cannot be read: {error}");
        if let Some(header) = &chunk.header {
            reader = Some(SnapshotReader::new(header).map_err(unreadable)?);
        }
        if let (Some(reader), Some(entry)) = (&mut reader, &chunk.entry) {
            reader.entry(entry).map_err(unreadable)?;
        }
        if chunk.last {
            break;
        }
    }
    let mut image = reader.ok_or("has a snapshot without a header")?.finish();
    follow(&image);
    while let Some(committed) = next_frame::<CommittedEntry>(&mut rest) {
        let unreadable = |error: String| format!("cannot be read at offset {}: {error}", committed.offset);
        let entry = committed
            .decoded()
            .map_err(|error| unreadable(error.to_string()))?;
        let folded = image.into_folded(
            Offset(committed.offset),
            LeaderEpoch(committed.epoch),
            entry.as_ref(),
        );
        image = folded.map_err(|error| unreadable(error.to_string()))?.image;
        follow(&image);
    }
    if has_later_entry(rest) {
        let offset = image.offset.map_or(-1, Offset::get);
        return Err(format!(
            "is damaged after offset {offset}: later entries follow an invalid one"
        ));
    }
    Ok(image)
}

/// Whether the bytes from an invalid frame on end with a valid frame, and so are damaged and not torn.
fn has_later_entry(rest: &[u8]) -> bool {
    // A power loss can keep the end of one write and lose an earlier sector of it, which then reads as zeroes.
    let has_hole = rest.starts_with(&[0; 8]) || rest.as_chunks().0.contains(&[0; 256]);
    let is_last_frame = |mut frame: &[u8]| {
        frame
            .first_chunk()
            .is_some_and(|length| u32::from_be_bytes(*length) as usize + 8 == frame.len())
            && next_frame::<CommittedEntry>(&mut frame).is_some()
    };
    !has_hole && (1..rest.len()).any(|at| is_last_frame(&rest[at..]))
}

/// Takes the next frame from `rest`; `None` at the end, and at a frame that is torn.
fn next_frame<M: Message + Default>(rest: &mut &[u8]) -> Option<M> {
    let (length, after) = rest.split_first_chunk::<4>()?;
    let (crc, after) = after.split_first_chunk::<4>()?;
    let (message, after) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    if checksum(*length, message) != *crc {
        return None;
    }
    *rest = after;
    M::decode(message).ok()
}

fn put_frame(out: &mut Vec<u8>, message: &impl Message) {
    let message = message.encode_to_vec();
    let length = (message.len() as u32).to_be_bytes();
    out.extend(length);
    out.extend(checksum(length, &message));
    out.extend(message);
}

fn checksum(length: [u8; 4], message: &[u8]) -> [u8; 4] {
    crc32c_append(crc32c(&length), message).to_be_bytes()
}

/// Writes the applied metadata to one log directory's journal file, as a snapshot followed by entries.
#[derive(Debug)]
pub(super) struct MetadataJournal {
    directory: PathBuf,
    /// The open journal file. `None` until this process has written a snapshot, and after a failed write.
    open: Option<OpenJournalFile>,
    history: AssignmentHistory,
}

#[derive(Debug)]
struct OpenJournalFile {
    file: File,
    offset: Option<Offset>,
    /// How many more bytes of metadata entries may be appended to the file before a new snapshot must replace it.
    room: usize,
}

impl MetadataJournal {
    pub(super) fn new(directory: PathBuf, broker: BrokerId) -> Self {
        Self {
            directory,
            open: None,
            history: AssignmentHistory::new(broker),
        }
    }

    /// Carries on the assignments that an earlier process stored. Call it before the first image is stored, and only if
    /// that image continues the stored one.
    pub(super) fn resume(&mut self, history: AssignmentHistory) {
        self.history = history;
    }

    /// Renames the stored metadata file to `applied-metadata.abandoned`, so that another quorum's metadata does not
    /// overwrite it. Blocking.
    pub(super) fn abandon(&self) -> io::Result<()> {
        std::fs::rename(self.directory.join(FILE), self.directory.join(ABANDONED))
    }

    /// Stores the metadata `image` durably, unless the file is already up to date. `entries` are the latest metadata
    /// log entries that led to the image, in order. If there is a gap between the end of the file and these entries, a
    /// snapshot is written instead. Blocking.
    pub(super) fn store(&mut self, image: &ClusterImage, entries: &[CommittedEntry]) -> io::Result<()> {
        if self.open.as_ref().is_some_and(|open| open.offset >= image.offset) {
            return Ok(());
        }
        self.history.follow(image);
        if let Some(mut open) = self.open.take()
            && let Some(frames) = open.frames_up_to(image, entries)
        {
            open.file.write_all(&frames)?;
            open.file.sync_data()?;
            open.offset = image.offset;
            open.room -= frames.len();
            self.open = Some(open);
            return Ok(());
        }
        let mut snapshot = HEADER.to_vec();
        if let Some(former) = self.history.former_in(image) {
            put_frame(&mut snapshot, &former);
        }
        for chunk in snapshot_chunks(image) {
            put_frame(&mut snapshot, &chunk);
        }
        let path = self.directory.join(FILE);
        storage::write_for_owner(&path, &snapshot)?;
        self.open = Some(OpenJournalFile {
            file: OpenOptions::new().append(true).open(&path)?,
            offset: image.offset,
            room: snapshot.len().max(MIN_ENTRY_BYTES),
        });
        Ok(())
    }
}

impl OpenJournalFile {
    /// Encodes the metadata log entries that must be appended to bring the file up to `image`. Returns `None` if an
    /// entry is missing or they exceed the size at which a new snapshot is written instead.
    fn frames_up_to(&self, image: &ClusterImage, entries: &[CommittedEntry]) -> Option<Vec<u8>> {
        let mut last = self.offset?;
        let mut frames = Vec::new();
        for entry in entries {
            if Offset(entry.offset) == last.next() && Some(last) < image.offset {
                put_frame(&mut frames, entry);
                last = last.next();
            }
        }
        (Some(last) == image.offset && frames.len() <= self.room).then_some(frames)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use metadata::records;
    use proptest::prelude::*;
    use protocol::{ClaimId, TopicId};

    use super::*;

    /// The images after each of `count` entries, which create one topic each, and the entries.
    fn history(count: i64) -> (Vec<ClusterImage>, Vec<CommittedEntry>) {
        let (mut images, mut entries) = (Vec::new(), Vec::new());
        let mut image = ClusterImage::default();
        for offset in 0..count {
            let name = format!("t{offset}").parse().unwrap();
            let entry = records::entry(
                ClaimId::ZERO,
                vec![records::topic_record(TopicId::random(), &name)],
            );
            image = image.apply(Offset(offset), LeaderEpoch(1), Some(&entry)).unwrap();
            images.push(image.clone());
            entries.push(CommittedEntry {
                offset,
                epoch: 1,
                entry: Some(entry.encode_to_vec().into()),
            });
        }
        (images, entries)
    }

    #[test]
    fn a_torn_file_yields_every_image_that_was_synced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        let (images, entries) = history(4);
        let mut journal = MetadataJournal::new(dir.path().to_owned(), BrokerId(1));
        let mut sizes = Vec::new();
        for image in &images {
            journal.store(image, &entries).unwrap();
            assert_eq!(read_stored_metadata(dir.path()).unwrap().as_ref(), Some(image));
            sizes.push(path.metadata().unwrap().len() as usize);
        }
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        let whole = std::fs::read(&path).unwrap();
        for length in 0..whole.len() {
            let synced = sizes.iter().rposition(|&size| size <= length);
            assert_eq!(
                decode(&whole[..length], None).ok().as_ref(),
                synced.map(|at| &images[at]),
                "{length}"
            );
        }
        let zeroes_behind = [whole, vec![0; 4096]].concat();
        assert_eq!(decode(&zeroes_behind, None).as_ref(), Ok(&images[3]));
    }

    #[test]
    fn missing_entries_lead_to_a_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let (images, entries) = history(4);
        let mut journal = MetadataJournal::new(dir.path().to_owned(), BrokerId(1));
        journal.store(&images[0], &[]).unwrap();
        journal.store(&images[3], &entries[2..]).unwrap();
        journal.store(&images[1], &entries).unwrap();
        assert_eq!(
            read_stored_metadata(dir.path()).unwrap().as_ref(),
            Some(&images[3])
        );
    }

    proptest! {
        #[test]
        fn a_damaged_file_yields_an_error_or_lacks_only_its_last_entry(at: prop::sample::Index, flip in 1u8..) {
            let (images, entries) = history(3);
            let mut bytes = HEADER.to_vec();
            snapshot_chunks(&images[0]).for_each(|chunk| put_frame(&mut bytes, &chunk));
            entries[1..].iter().for_each(|entry| put_frame(&mut bytes, entry));
            *at.get_mut(&mut bytes) ^= flip;
            prop_assert!(decode(&bytes, None).ok().is_none_or(|image| image == images[1]));
        }
    }
}
