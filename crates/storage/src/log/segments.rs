//! A log's list of segments.

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use parking_lot::{Mutex, MutexGuard};

use crate::segment::{LogFiles, Segment};

/// Segments in the order of their offsets; never empty, the last is the active one.
pub(super) type SegmentList = Vec<Arc<Segment>>;

/// Changed under the writer lock, and read without it.
#[derive(Debug)]
pub(super) struct Segments {
    list: Arc<ArcSwap<SegmentList>>,
    /// The last of the list, which is three pointers further away. It is locked while the list changes, so that no reader
    /// finds one of them newer than the other.
    active: Mutex<Arc<Segment>>,
}

fn last_of(list: &[Arc<Segment>]) -> Arc<Segment> {
    Arc::clone(list.last().expect("a log has an active segment"))
}

impl Segments {
    pub(super) fn new(files: &LogFiles, list: SegmentList) -> Self {
        Self {
            active: Mutex::new(last_of(&list)),
            list: files.list(list),
        }
    }

    pub(super) fn load(&self) -> Guard<Arc<SegmentList>> {
        self.list.load()
    }

    pub(super) fn load_full(&self) -> Arc<SegmentList> {
        self.list.load_full()
    }

    /// The active segment. This lock is never held during disk I/O, and only the write buffer's is taken under it.
    pub(super) fn active(&self) -> MutexGuard<'_, Arc<Segment>> {
        self.active.lock()
    }

    pub(super) fn try_active(&self) -> Option<MutexGuard<'_, Arc<Segment>>> {
        self.active.try_lock()
    }

    pub(super) fn store(&self, list: Arc<SegmentList>) {
        let mut active = self.active.lock();
        let replaced = (
            std::mem::replace(&mut *active, last_of(&list)),
            self.list.swap(list),
        );
        drop(active);
        // This may close files.
        drop(replaced);
    }
}
