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

/// The largest file that is encoded, and the largest input for one. Both are held in memory.
pub(crate) fn file_bytes() -> usize {
    scaled(FULL_FILE_BYTES)
}

/// The buffered values and levels at which a row group ends.
pub(crate) fn row_group_bytes() -> usize {
    file_bytes() / 2
}

/// The most bytes that any broker concatenates into one file.
pub(crate) const MAX_CONCATENATED_BYTES: usize = 128 << 20;

/// The most bytes that this broker concatenates. Erasing a row holds such a file twice, and its footer grows with the columns.
pub(crate) fn concatenated_bytes(columns: usize) -> usize {
    (Share::Tables.bytes() / 3).min(MAX_CONCATENATED_BYTES) / (1 + columns / 250)
}

/// The number of tables whose turns a task needs in order to hold `bytes`.
pub(crate) fn turns_for(bytes: usize) -> u32 {
    bytes.div_ceil(scaled(WRITER_BYTES)).clamp(1, concurrent_tables()) as u32
}

/// The memory for the keys of all tables with the latest rows. It comes on top of the share, and only such tables use it.
pub(crate) fn key_cache_bytes() -> usize {
    (memory_budget::limit() / 32).min(2 << 30) as usize
}
