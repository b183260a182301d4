//! The format of journal files.
//!
//! A file is named `<id>.journal`, where the id is 16 random hexadecimal digits. It holds groups. Each group starts at a
//! multiple of [`BLOCK`] and is padded with zeroes, so that no write touches a block with acknowledged entries. All
//! numbers are big-endian.
//!
//! ```text
//! group   magic "OJ01"   crc32c of the rest: u32   file id: u64   sequence: u64   replay from: u64   length: u32
//!         `length` bytes of entries
//! entry   token: u64   segment base offset: i64   position: u32   end offset: i64   length: u32
//!         `length` bytes of record batches
//! ```
//! The highest bit of an entry's `length` says that its bytes are [compressed](compression). A
//! group's size limit applies before compression, and the next group begins where it would without compression. The
//! gap before it keeps the file's older bytes.
//!
//! Files are reused without being erased, so a file may also hold older groups and fragments of them. The sequence
//! number identifies older groups. Clients do not know the file id, so a record in a fragment cannot pass for a group.

use std::{borrow::Cow, fmt, io::IoSlice};

use bytes::{Buf, BufMut};
use protocol::Offset;
use protocol::checksum::crc32c;

use super::compression::{self, Compressor};

/// The alignment of groups, which is the largest common sector size.
pub(crate) const BLOCK: usize = 4096;
/// The largest group, including its header and padding.
pub(crate) const MAX_GROUP_BYTES: usize = 2 << 20;
pub(crate) const ENTRY_HEADER_LEN: usize = 32;

const MAGIC: [u8; 4] = *b"OJ01";
const GROUP_HEADER_LEN: usize = 36;
/// The position in a group from which the checksum is computed.
const CHECKED_FROM: usize = 8;
/// The position of `length` in an entry.
const ENTRY_LENGTH_AT: usize = 28;
/// The bit of an entry's `length` that marks it as compressed.
const COMPRESSED: u32 = 1 << 31;
const FILE_SUFFIX: &str = ".journal";
pub(super) const KEPT_SUFFIX: &str = ".journal-kept";
pub(super) const UNSYNCED_SUFFIX: &str = ".unsynced-writes";
pub(super) const LOCATION_SUFFIX: &str = ".journal-location";
const LIST_SUFFIX: &str = ".journal-files";
const TOKEN_SUFFIX: &str = ".journal-token";

/// The random id of one process's journal. It is the upper half of the ids of its files and of its tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JournalId(u32);

/// The id of a journal file. Its lower half is random too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JournalFileId(pub(crate) u64);

/// The id that ties journal entries to a log. It is stored as the name of an empty file in the log's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct JournalToken(pub(crate) u64);

impl JournalId {
    pub(crate) fn random() -> Self {
        Self(random_u32())
    }

    pub(crate) fn new_file(self) -> JournalFileId {
        JournalFileId(u64::from(self.0) << 32 | u64::from(random_u32()))
    }

    pub(crate) fn token(self, serial: u32) -> JournalToken {
        JournalToken(u64::from(self.0) << 32 | u64::from(serial))
    }

    /// The name of the file which records that a startup could not replay the whole journal.
    pub(crate) fn kept_file_name(self) -> String {
        format!("{:08x}{KEPT_SUFFIX}", self.0)
    }

    /// The name of the file which records that the journal's files are outside the log directory.
    pub(super) fn location_file_name(self) -> String {
        format!("{:08x}{LOCATION_SUFFIX}", self.0)
    }

    /// The name of the file with the sequence of the last synced group.
    pub(crate) fn sequence_file_name(self) -> String {
        format!("{:08x}.journal-sequence", self.0)
    }

    /// The name of the marker which records that segments may lack this journal's records. It does not contain
    /// "journal", so that it outlasts a removal of the other files by a pattern.
    pub(crate) fn unsynced_marker_name(self) -> String {
        format!("{:08x}{UNSYNCED_SUFFIX}", self.0)
    }

    pub(super) fn from_file_name(name: &str, suffix: &str) -> Option<Self> {
        let digits = name.strip_suffix(suffix)?;
        let id = u32::from_str_radix(digits, 16).ok()?;
        (format!("{id:08x}") == digits).then_some(Self(id))
    }

    /// The name of the file that lists the journal's files, each on a line with its size.
    pub(crate) fn list_file_name(self) -> String {
        format!("{:08x}{LIST_SUFFIX}", self.0)
    }
}

impl JournalFileId {
    pub(crate) fn journal(self) -> JournalId {
        JournalId((self.0 >> 32) as u32)
    }

    pub(crate) fn file_name(self) -> String {
        format!("{:016x}{FILE_SUFFIX}", self.0)
    }

    pub(crate) fn from_file_name(name: &str) -> Option<Self> {
        parse_id(name, FILE_SUFFIX).map(Self)
    }
}

impl JournalToken {
    pub(crate) fn journal(self) -> JournalId {
        JournalId((self.0 >> 32) as u32)
    }

    pub(super) fn serial(self) -> u32 {
        self.0 as u32
    }

    pub(crate) fn file_name(self) -> String {
        format!("{self}{TOKEN_SUFFIX}")
    }

    pub(crate) fn from_file_name(name: &str) -> Option<Self> {
        parse_id(name, TOKEN_SUFFIX).map(Self)
    }
}

impl fmt::Display for JournalToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

fn random_u32() -> u32 {
    uuid::Uuid::new_v4().as_fields().0
}

fn parse_id(name: &str, suffix: &str) -> Option<u64> {
    let digits = name.strip_suffix(suffix)?;
    let is_canonical = digits.len() == 16 && digits.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    u64::from_str_radix(digits, 16).ok().filter(|_| is_canonical)
}

/// The place of an entry's batches in their log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntryHeader {
    pub(crate) token: JournalToken,
    /// The base offset of the segment.
    pub(crate) segment: Offset,
    /// The byte position in the segment.
    pub(crate) position: u32,
    /// The offset after the last batch.
    pub(crate) end: Offset,
}

/// The fields that order a group among the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GroupHeader {
    /// Consecutive from 1 on. A checkpoint marker, which has no entries, has sequence 0.
    pub(crate) sequence: u64,
    /// The entries of all groups below this sequence are synced in their segments.
    pub(crate) replay_from: u64,
}

/// A buffer in which a group is built. It is aligned for direct I/O.
pub(crate) struct GroupBuffer {
    bytes: Vec<u8>,
    /// The position of the aligned part of `bytes`.
    start: usize,
    capacity: usize,
    len: usize,
    compressor: Option<Compressor>,
}

impl fmt::Debug for GroupBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupBuffer")
            .field("len", &self.len)
            .finish_non_exhaustive()
    }
}

impl GroupBuffer {
    /// Creates an empty group of at most `capacity` bytes, which is a multiple of [`BLOCK`].
    pub(crate) fn new(capacity: usize) -> Self {
        let bytes = vec![0; capacity + BLOCK];
        Self {
            start: bytes.as_ptr().addr().wrapping_neg() % BLOCK,
            bytes,
            capacity,
            len: GROUP_HEADER_LEN,
            compressor: None,
        }
    }

    /// The aligned bytes of a new buffer, which are all zero.
    pub(crate) fn zeroes(&self) -> &[u8] {
        &self.bytes[self.start..][..self.capacity]
    }

    pub(crate) fn clear(&mut self) {
        self.len = GROUP_HEADER_LEN;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == GROUP_HEADER_LEN
    }

    /// The size of the group without its padding.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Adds an entry. The caller has checked that it fits.
    pub(crate) fn push<'a>(&mut self, header: EntryHeader, batches: impl IntoIterator<Item = &'a [u8]>) {
        let entry = &mut self.bytes[self.start + self.len..self.start + self.capacity];
        let (mut fields, mut rest) = entry.split_at_mut(ENTRY_HEADER_LEN);
        let room = rest.len();
        batches.into_iter().for_each(|slice| rest.put_slice(slice));
        let len = room - rest.len();
        fields.put_u64(header.token.0);
        fields.put_i64(header.segment.0);
        fields.put_u32(header.position);
        fields.put_i64(header.end.0);
        fields.put_u32(len as u32);
        self.len += ENTRY_HEADER_LEN + len;
    }

    /// Compresses the entries that become shorter. Call it at most once, after the last [`Self::push`].
    pub(crate) fn compress(&mut self) {
        let compressor = self.compressor.get_or_insert_default();
        let group = &mut self.bytes[self.start..][..self.len];
        let (mut from, mut to) = (GROUP_HEADER_LEN, GROUP_HEADER_LEN);
        while from < group.len() {
            let len = (&group[from + ENTRY_LENGTH_AT..]).get_u32() as usize;
            let end = from + ENTRY_HEADER_LEN + len;
            if let Some(stored) = compressor.compress(&group[end - len..end]) {
                group.copy_within(from..from + ENTRY_LENGTH_AT, to);
                let mut rest = &mut group[to + ENTRY_LENGTH_AT..];
                rest.put_u32(stored.len() as u32 | COMPRESSED);
                rest.put_slice(stored);
                to += ENTRY_HEADER_LEN + stored.len();
            } else {
                group.copy_within(from..end, to);
                to += end - from;
            }
            debug_assert!(to <= end, "an entry never overwrites the next");
            from = end;
        }
        self.len = to;
    }

    /// Completes the group with its header and its padding.
    pub(crate) fn finish(&mut self, file: JournalFileId, header: GroupHeader) {
        let group = &mut self.bytes[self.start..][..self.len.next_multiple_of(BLOCK)];
        group[self.len..].fill(0);
        let mut fields = &mut group[CHECKED_FROM..GROUP_HEADER_LEN];
        fields.put_u64(file.0);
        fields.put_u64(header.sequence);
        fields.put_u64(header.replay_from);
        fields.put_u32((self.len - GROUP_HEADER_LEN) as u32);
        let crc = crc32c(&group[CHECKED_FROM..self.len]);
        group[..4].copy_from_slice(&MAGIC);
        group[4..CHECKED_FROM].copy_from_slice(&crc.to_be_bytes());
    }

    /// The blocks of a finished group.
    pub(crate) fn blocks(&self) -> IoSlice<'_> {
        IoSlice::new(&self.bytes[self.start..][..self.len.next_multiple_of(BLOCK)])
    }
}

/// A valid group in a file.
#[derive(Clone, Debug)]
pub(crate) struct Group<'a> {
    pub(crate) header: GroupHeader,
    /// The group's byte position in the file.
    pub(crate) position: usize,
    pub(crate) entries: Vec<Entry<'a>>,
}

/// An entry of a valid group.
#[derive(Clone, Debug)]
pub(crate) struct Entry<'a> {
    pub(crate) header: EntryHeader,
    /// The byte position of the stored batches in the journal file.
    pub(crate) batches_at: usize,
    /// Their size there, if they are compressed.
    pub(crate) compressed_len: Option<u32>,
    pub(crate) batches: Cow<'a, [u8]>,
}

/// The valid groups in the contents of the file `id`, in the order of their positions.
pub(crate) fn groups(id: JournalFileId, file: &[u8]) -> impl Iterator<Item = Group<'_>> {
    let mut at = 0;
    std::iter::from_fn(move || {
        while at < file.len() {
            match parse_group(id, file, at) {
                Some((group, len)) => {
                    at += len.next_multiple_of(BLOCK);
                    return Some(group);
                }
                None => at += BLOCK,
            }
        }
        None
    })
}

/// The highest sequence number in any group header of the file `id`, even if that group's checksum is wrong.
pub(crate) fn last_begun(id: JournalFileId, file: &[u8]) -> Option<u64> {
    let sequences = file.as_chunks::<BLOCK>().0.iter().filter_map(|block| {
        let mut fields = &block[CHECKED_FROM..];
        (fields.get_u64() == id.0).then(|| fields.get_u64())
    });
    sequences.max()
}

/// Parses the group at `position`, and also returns its length.
fn parse_group(id: JournalFileId, file: &[u8], position: usize) -> Option<(Group<'_>, usize)> {
    let mut fields = file[position..].get(..GROUP_HEADER_LEN)?.strip_prefix(&MAGIC)?;
    let (crc, file_id) = (fields.get_u32(), fields.get_u64());
    let header = GroupHeader {
        sequence: fields.get_u64(),
        replay_from: fields.get_u64(),
    };
    let len = GROUP_HEADER_LEN.checked_add(fields.get_u32() as usize)?;
    let group = file[position..].get(..len)?;
    if file_id != id.0 || len > MAX_GROUP_BYTES || crc32c(&group[CHECKED_FROM..]) != crc {
        return None;
    }
    let (mut rest, mut entries) = (&group[GROUP_HEADER_LEN..], Vec::new());
    let mut room = MAX_GROUP_BYTES - GROUP_HEADER_LEN;
    while !rest.is_empty() {
        let (mut fields, after) = rest.split_at_checked(ENTRY_HEADER_LEN)?;
        let header = EntryHeader {
            token: JournalToken(fields.get_u64()),
            segment: Offset(fields.get_i64()),
            position: fields.get_u32(),
            end: Offset(fields.get_i64()),
        };
        if header.segment < Offset::ZERO || header.end <= header.segment {
            return None;
        }
        let batches_at = position + len - after.len();
        let length = fields.get_u32();
        let (stored, after) = after.split_at_checked((length & !COMPRESSED) as usize)?;
        let compressed_len = (length & COMPRESSED != 0).then_some(length & !COMPRESSED);
        let batches = match compressed_len {
            Some(_) => Cow::Owned(compression::decompress(stored)?),
            None => Cow::Borrowed(stored),
        };
        room = room.checked_sub(ENTRY_HEADER_LEN + batches.len())?;
        entries.push(Entry {
            header,
            batches_at,
            compressed_len,
            batches,
        });
        rest = after;
    }
    let group = Group {
        header,
        position,
        entries,
    };
    Some((group, len))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: JournalFileId = JournalFileId(7);
    const ENTRY: EntryHeader = EntryHeader {
        token: JournalToken(0xabc),
        segment: Offset(10),
        position: 300,
        end: Offset(15),
    };

    fn group(file: JournalFileId, sequence: u64, batches: &[u8]) -> Vec<u8> {
        let mut buffer = GroupBuffer::new(MAX_GROUP_BYTES);
        buffer.push(ENTRY, batches.chunks(1000));
        let header = GroupHeader {
            sequence,
            replay_from: 1,
        };
        buffer.finish(file, header);
        let blocks = buffer.blocks();
        assert_eq!((blocks.as_ptr().addr() % BLOCK, blocks.len() % BLOCK), (0, 0));
        blocks.to_vec()
    }

    fn sequences(file: &[u8]) -> Vec<u64> {
        groups(FILE, file).map(|group| group.header.sequence).collect()
    }

    #[test]
    fn the_stored_format_does_not_change() {
        let bytes = group(FILE, 2, b"xy");
        let expected = [
            &[0, 0, 0, 0, 0, 0, 0, 7][..],
            &[0, 0, 0, 0, 0, 0, 0, 2],
            &[0, 0, 0, 0, 0, 0, 0, 1],
            &[0, 0, 0, 34],
            &[0, 0, 0, 0, 0, 0, 0xa, 0xbc],
            &[0, 0, 0, 0, 0, 0, 0, 10],
            &[0, 0, 1, 44],
            &[0, 0, 0, 0, 0, 0, 0, 15],
            &[0, 0, 0, 2],
            b"xy",
        ]
        .concat();
        let crc = crc32c(&expected).to_be_bytes();
        assert_eq!(bytes[..70], [b"OJ01", &crc[..], &expected].concat());
        let entry = &groups(FILE, &bytes).next().expect("a group").entries[0];
        assert_eq!(
            (entry.header, &*entry.batches, entry.batches_at),
            (ENTRY, &b"xy"[..], 68)
        );
    }

    fn compressed_group(capacity: usize, entries: &[&[u8]]) -> Vec<u8> {
        let mut buffer = GroupBuffer::new(capacity);
        for &batches in entries {
            buffer.push(ENTRY, [batches]);
        }
        buffer.compress();
        let header = GroupHeader {
            sequence: 1,
            replay_from: 1,
        };
        buffer.finish(FILE, header);
        buffer.blocks().to_vec()
    }

    #[test]
    fn the_compressed_format_does_not_change() {
        // One literal, a match of 93 bytes at a distance of 1, and six literals.
        let block = [0x1f, b'x', 1, 0, 74, 0x60, b'x', b'x', b'x', b'x', b'x', b'x'];
        let stored = [&[0, 0, 0, 100][..], &block].concat();
        assert_eq!(compression::decompress(&stored), Some(vec![b'x'; 100]));
        let bytes = compressed_group(BLOCK, &[&[b'x'; 100]]);
        assert_eq!(bytes[64..84], [&[0x80, 0, 0, 16][..], &stored].concat());
    }

    #[test]
    fn a_group_can_mix_compressed_and_plain_entries() {
        let entries: [&[u8]; 5] = [b"first", &[1; 10_000], b"between", &[2; 50], b"last"];
        let bytes = compressed_group(MAX_GROUP_BYTES, &entries);
        assert_eq!(bytes.len(), BLOCK);
        let found = groups(FILE, &bytes).next().expect("a group").entries;
        let is_compressed: Vec<_> = found.iter().map(|entry| entry.compressed_len.is_some()).collect();
        assert_eq!(is_compressed, [false, true, false, true, false]);
        for (entry, batches) in found.iter().zip(entries) {
            assert_eq!((entry.header, &*entry.batches), (ENTRY, batches));
        }
    }

    #[test]
    fn a_group_that_decompresses_beyond_the_limit_is_invalid() {
        let batches = vec![0; (128 << 10) - 100];
        for (entries, expected) in [(16, &[1][..]), (17, &[])] {
            let bytes = compressed_group(2 * MAX_GROUP_BYTES, &vec![&batches[..]; entries]);
            assert_eq!(sequences(&bytes), expected);
        }
    }

    #[test]
    fn a_damaged_group_is_skipped_and_later_groups_are_found() {
        let file = [group(FILE, 1, &[1; 5000]), group(FILE, 2, b"next")].concat();
        assert_eq!(sequences(&file), [1, 2]);
        for at in (0..68).chain([4096, 5067]) {
            let mut damaged = file.clone();
            damaged[at] ^= 1;
            assert_eq!(sequences(&damaged), [2], "byte {at}");
        }
        assert_eq!(sequences(&file[..5000]), [0; 0]);
    }

    #[test]
    fn a_group_of_another_file_inside_a_record_is_ignored() {
        let record = [&[0; BLOCK - 68][..], &group(JournalFileId(8), 99, b"forged")].concat();
        let mut file = group(FILE, 1, &record);
        file[..BLOCK].copy_from_slice(&group(FILE, 5, b"newer"));
        assert_eq!(sequences(&file), [5]);
    }

    #[test]
    fn file_names_round_trip() {
        assert_eq!(JournalFileId::from_file_name(&FILE.file_name()), Some(FILE));
        let token = ENTRY.token.file_name();
        assert_eq!(JournalToken::from_file_name(&token), Some(ENTRY.token));
        for other in [
            &token,
            "7.journal",
            "+000000000000007.journal",
            "000000000000000A.journal",
        ] {
            assert_eq!(JournalFileId::from_file_name(other), None, "{other}");
        }
    }
}
