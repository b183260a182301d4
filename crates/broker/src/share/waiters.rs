//! The fetches that wait for records of one share partition, in order of arrival.
//!
//! A change wakes only the first of them. When that fetch ends, it wakes the next one if records are left.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use protocol::TopicPartition;
use replication::ProgressListener;
use tokio::sync::Notify;

/// A waiting fetch.
#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) wakeup: Notify,
    /// Whether it may leave records to the fetches behind it, because it waits for `MinBytes` or for a write of the window.
    pub(super) may_pass: bool,
}

#[derive(Debug, Default)]
pub(super) struct WaiterQueue(Mutex<VecDeque<Arc<Waiter>>>);

impl WaiterQueue {
    pub(super) fn push(&self, waiter: &Arc<Waiter>) {
        self.0.lock().push_back(Arc::clone(waiter));
    }

    /// Removes a waiter, and returns whether others remain.
    pub(super) fn remove(&self, waiter: &Arc<Waiter>) -> bool {
        let mut queue = self.0.lock();
        if let Some(at) = queue.iter().position(|known| Arc::ptr_eq(known, waiter)) {
            queue.remove(at);
        }
        !queue.is_empty()
    }

    pub(super) fn wake_first(&self) {
        for waiter in self.0.lock().iter() {
            waiter.wakeup.notify_one();
            if !waiter.may_pass {
                break;
            }
        }
    }

    pub(super) fn wake_all(&self) {
        for waiter in self.0.lock().iter() {
            waiter.wakeup.notify_one();
        }
    }
}

impl ProgressListener for WaiterQueue {
    fn progressed(&self, _: TopicPartition) {
        self.wake_first();
    }
}
