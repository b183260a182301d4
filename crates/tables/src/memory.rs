//! The sizes that keep a broker's table writers within their share of its memory.

use memory_budget::Share;

/// About the most that a table holds while it converts or merges files of the full size.
const WRITER_BYTES: usize = 100 << 20;
const FULL_FILE_BYTES: usize = 32 << 20;

/// Sizes are halved unless two tables fit, because a table with a backlog delays those that wait for its turn.
fn scaled(bytes: usize) -> usize {
    if Share::Tables.bytes() < 2 * WRITER_BYTES {
        bytes / 2
    } else {
        bytes
    }
}

/// The number of tables that convert or merge at one time on this machine.
pub fn concurrent_tables() -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (Share::Tables.bytes() / scaled(WRITER_BYTES)).clamp(1, (cores / 2).max(2))
}

/// The largest data file, and the largest input of a merge. Both are held in memory.
pub(crate) fn file_bytes() -> usize {
    scaled(FULL_FILE_BYTES)
}

/// The buffered values and levels at which a row group ends.
pub(crate) fn row_group_bytes() -> usize {
    file_bytes() / 2
}
