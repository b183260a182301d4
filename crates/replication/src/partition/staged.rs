//! Writes the staged appends of one request or replication message, with one job for each log directory.

use std::sync::Arc;

use super::Partition;
use crate::hand_off::{merge_hand_offs, schedule_flush, schedule_write};

impl Partition {
    /// Has the staged appends written, unless a running write will find them when it ends. So a slow file takes one thread.
    pub(super) fn want_write(&self) {
        if !self.writing_staged.is_locked() {
            schedule_write(self.this());
        }
    }

    /// Has the staged appends of `partitions` written on their directories' append threads. The directory's bound on
    /// unsynced bytes limits the jobs that wait. Not blocking.
    pub(crate) fn request_writes(mut partitions: Vec<Arc<Self>>) {
        while let Some(first) = partitions.first().cloned() {
            let is_of_pool = |partition: &mut Arc<Self>| partition.strand.shares_pool_with(&first.strand);
            let of_pool: Arc<[_]> = partitions.extract_if(.., is_of_pool).collect();
            let job = Arc::clone(&of_pool);
            if first
                .strand
                .submit_unordered(move || Self::write_staged(&job))
                .is_err()
            {
                // A flush writes them too.
                of_pool.iter().cloned().for_each(schedule_flush);
            }
        }
    }

    /// The results are reported together, so that a request or a stream is woken once.
    fn write_staged(partitions: &[Arc<Self>]) {
        merge_hand_offs(|| {
            for partition in partitions {
                // The other replicas still need their writes after a panic.
                partition.contain_panic(|| {
                    let Some(writing) = partition.writing_staged.try_lock() else {
                        return;
                    };
                    let is_written = partition.log().write_staged();
                    drop(writing);
                    // An append takes the state lock before it looks for a running write, so one of the two sees the other.
                    partition.update(|core, after| {
                        let log = partition.log.load();
                        (after.flush, after.write) = (!is_written, log.has_staged_appends());
                        core.on_stored(partition, after);
                    });
                });
            }
        });
    }
}
