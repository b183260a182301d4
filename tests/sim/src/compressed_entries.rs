//! Reads the compressed entries of a journal file, in which a search of the bytes finds no records.
//!
//! `storage::journal::format` describes the format.

use std::ops::Range;

use bytes::Buf;

const BLOCK: usize = 4096;
const MAGIC: &[u8] = b"OJ01";
/// The positions of the fields `length`, with which both headers end.
const GROUP_LENGTH_AT: usize = 32;
const ENTRY_LENGTH_AT: usize = 28;
const COMPRESSED: u32 = 1 << 31;
const MAX_GROUP_BYTES: usize = 2 << 20;

/// The position and the batches of each compressed entry that begins in `range`, as its group does.
pub(crate) fn within(file: &[u8], range: Range<usize>) -> Vec<(usize, Vec<u8>)> {
    let mut found = Vec::new();
    for group in (range.start.next_multiple_of(BLOCK)..range.end).step_by(BLOCK) {
        // Most blocks begin no group, and a power loss can leave a part of one.
        read_group(file, group, &mut found);
    }
    found.retain(|(at, _)| range.contains(at));
    found
}

/// Stops at the first field that is not valid.
fn read_group(file: &[u8], group: usize, found: &mut Vec<(usize, Vec<u8>)>) -> Option<()> {
    let field = |at: usize| file.get(at..)?.try_get_u32().ok();
    file.get(group..)?.strip_prefix(MAGIC)?;
    let mut entry = group + GROUP_LENGTH_AT + 4;
    let end = entry + field(group + GROUP_LENGTH_AT)? as usize;
    while entry < end {
        let length = field(entry + ENTRY_LENGTH_AT)?;
        let start = entry + ENTRY_LENGTH_AT + 4;
        let next = start + (length & !COMPRESSED) as usize;
        if length & COMPRESSED != 0 {
            let len = (field(start)? as usize).min(MAX_GROUP_BYTES);
            let batches = lz4_flex::block::decompress(file.get(start + 4..next)?, len).ok()?;
            found.push((entry, batches));
        }
        entry = next;
    }
    Some(())
}
