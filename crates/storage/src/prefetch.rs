//! Loads the state of several partitions into the CPU's cache at once.
//!
//! A small batch passes its partition's state about four times on each replica, and other work evicts that state in between.
//! Waiting for its cache lines one after another can take longer than all the instructions.

use std::collections::VecDeque;

use branches::prefetch_read_data;

/// How many values are loaded together. Their state must fit in the core's own cache, beside their batches.
pub const PREFETCH_GROUP: usize = 32;
const CACHE_LINE_BYTES: usize = 64;
/// The size of the reference counts that precede the value of an `Arc`.
const COUNT_BYTES: usize = 2 * size_of::<usize>();

/// The work that is about to be done on a partition, which decides how much of its state is loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextWork {
    /// A batch is appended.
    Append,
    /// The new batches are copied to the journal.
    Journal,
    /// An offset advances or is reported, after a sync or an acknowledgement.
    Progress,
}

impl NextWork {
    /// The number of objects in the longest chain of pointers. An append's leads from the replica over its log and its segment
    /// to the write buffer.
    fn depths(self) -> usize {
        match self {
            Self::Append => 4,
            Self::Journal => 3,
            Self::Progress => 2,
        }
    }
}

/// A value whose state is worth loading before it is used. This is only a hint, so doing nothing is correct.
pub trait Prefetch {
    /// Starts to load what lies `depth` pointers away. It may read everything that is nearer, and waits for no lock.
    fn prefetch(&self, work: NextWork, depth: usize);
}

/// Loads the state of at most [`PREFETCH_GROUP`] values. A single one gains nothing, and is skipped.
pub fn prefetch_all<'a, T: Prefetch + ?Sized + 'a>(
    work: NextWork,
    values: impl Iterator<Item = &'a T> + Clone,
) {
    if values.clone().nth(1).is_none() {
        return;
    }
    for depth in 0..work.depths() {
        values.clone().for_each(|value| value.prefetch(work, depth));
    }
}

/// Iterates over `items`, and loads the `state` of each group of them first.
pub(crate) fn prefetched<'a, I, T: Prefetch + ?Sized + 'a>(
    work: NextWork,
    items: &'a [I],
    state: impl Fn(&'a I) -> &'a T + Copy,
) -> impl Iterator<Item = &'a I> {
    items.chunks(PREFETCH_GROUP).flat_map(move |group| {
        prefetch_all(work, group.iter().map(state));
        group
    })
}

#[inline]
fn prefetch_range(start: *const u8, len: usize) {
    if len == 0 {
        return;
    }
    let before = start.addr() % CACHE_LINE_BYTES;
    for offset in (0..before + len).step_by(CACHE_LINE_BYTES) {
        prefetch_read_data::<_, 0>(start.wrapping_sub(before).wrapping_add(offset));
    }
}

/// Starts to load the value's own bytes.
#[inline]
pub(crate) fn prefetch_bytes<T: ?Sized>(value: &T) {
    prefetch_range(std::ptr::from_ref(value).cast(), size_of_val(value));
}

/// Starts to load the value of an `Arc` with its reference counts. It is not read, so it may have been dropped.
#[inline]
pub fn prefetch_shared<T>(value: *const T) {
    prefetch_range(
        value.cast::<u8>().wrapping_sub(COUNT_BYTES),
        COUNT_BYTES + size_of::<T>(),
    );
}

/// Starts to load the first and the last element of a queue.
pub fn prefetch_ends<T>(queue: &VecDeque<T>) {
    queue
        .front()
        .into_iter()
        .chain(queue.back())
        .for_each(prefetch_bytes);
}
