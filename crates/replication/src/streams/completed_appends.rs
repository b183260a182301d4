//! Reports the results of a follower's appends from the disk threads to the stream's task.

use std::sync::Arc;

use parking_lot::Mutex;
use protocol::{StreamGeneration, TopicPartition};
use tokio::sync::Notify;

use super::stream_state::FollowerAppendJob;
use crate::hand_off::notify_after_hand_offs;

/// The result of one append to a follower's log.
#[derive(Clone, Copy, Debug)]
pub(super) struct CompletedAppend {
    pub(super) partition: TopicPartition,
    pub(super) generation: StreamGeneration,
    pub(super) bytes: usize,
    pub(super) appended: bool,
}

/// The results that the stream's task has not taken yet. Their number is bounded by the appends that it has started.
#[derive(Debug)]
pub(super) struct CompletedAppends {
    results: Mutex<Vec<CompletedAppend>>,
    wake: Arc<Notify>,
}

impl CompletedAppends {
    pub(super) fn new(wake: Arc<Notify>) -> Arc<Self> {
        let results = Mutex::default();
        Arc::new(Self { results, wake })
    }

    /// Returns the handle through which the result of `append` is reported.
    pub(super) fn expect(self: &Arc<Self>, append: &FollowerAppendJob) -> AppendCompletion {
        AppendCompletion {
            queue: Arc::clone(self),
            wakes_task: true,
            result: CompletedAppend {
                partition: append.partition,
                generation: append.generation,
                bytes: append.batches.len(),
                appended: false,
            },
        }
    }

    /// Moves the results to the end of `into`.
    pub(super) fn take(&self, into: &mut Vec<CompletedAppend>) {
        into.append(&mut self.results.lock());
    }
}

/// A handle that reports the result of one follower append to its replication stream. Dropping it reports a failure.
#[derive(Debug)]
pub struct AppendCompletion {
    queue: Arc<CompletedAppends>,
    result: CompletedAppend,
    wakes_task: bool,
}

impl AppendCompletion {
    /// Reports whether the batches were appended.
    pub fn finish(mut self, appended: bool) {
        self.result.appended = appended;
    }

    /// Reports success without waking the stream's task, because the task is running or a flush will wake it. At the
    /// latest, the task sees the result at its next heartbeat.
    pub fn succeed_without_wake_up(mut self) {
        (self.result.appended, self.wakes_task) = (true, false);
    }
}

impl Drop for AppendCompletion {
    fn drop(&mut self) {
        self.queue.results.lock().push(self.result);
        if self.wakes_task {
            notify_after_hand_offs(&self.queue.wake);
        }
    }
}
