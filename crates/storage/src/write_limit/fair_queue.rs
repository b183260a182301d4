//! A queue in which all logs get equal numbers of bytes, so a log that is used rarely goes to the front.

use std::collections::{BTreeMap, VecDeque};

/// Identifies a waiting request. The serial numbers of a queue's requests must rise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RequestKey {
    pub(super) log: usize,
    pub(super) serial: u64,
}

/// Only a log's oldest request has a position, so one that is cancelled leaves no debt.
#[derive(Debug)]
pub(super) struct FairQueue<T> {
    /// The serial number, the size and the waiter of each log's requests, oldest first.
    logs: BTreeMap<usize, VecDeque<(u64, u64, T)>>,
    /// The logs with waiting requests, by the position at which their oldest would end and by their arrival there.
    order: BTreeMap<(u64, u64), usize>,
    arrivals: u64,
    /// The position at which the last granted request began.
    position: u64,
    /// The position at which each log's last granted request ended.
    finishes: BTreeMap<usize, u64>,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self {
            logs: BTreeMap::new(),
            order: BTreeMap::new(),
            arrivals: 0,
            position: 0,
            finishes: BTreeMap::new(),
        }
    }
}

impl<T> FairQueue<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(super) fn push(&mut self, key: RequestKey, bytes: u64, waiter: T) {
        let requests = self.logs.entry(key.log).or_default();
        requests.push_back((key.serial, bytes, waiter));
        if requests.len() == 1 {
            self.place(key.log);
        }
    }

    /// Gives the log's oldest request its position, or forgets a log that has none.
    fn place(&mut self, log: usize) {
        let Some(&(_, bytes, _)) = self.logs[&log].front() else {
            self.logs.remove(&log);
            return;
        };
        let start = self.position.max(self.finishes.get(&log).copied().unwrap_or(0));
        self.arrivals += 1;
        self.order.insert((start + bytes, self.arrivals), log);
    }

    /// Removes the request whose turn it is, and returns it with its size.
    pub(super) fn pop(&mut self) -> Option<(RequestKey, u64, T)> {
        let ((finish, _), log) = self.order.pop_first()?;
        let oldest = self.logs.get_mut(&log).and_then(VecDeque::pop_front);
        let (serial, bytes, waiter) = oldest.expect("a log with a position has a request");
        self.position = self.position.max(finish.saturating_sub(bytes));
        self.finishes.insert(log, finish);
        self.place(log);
        self.forget_if_empty();
        Some((RequestKey { log, serial }, bytes, waiter))
    }

    /// The log keeps its position for its next request.
    pub(super) fn remove(&mut self, key: RequestKey) -> Option<T> {
        let requests = self.logs.get_mut(&key.log)?;
        let at = requests.binary_search_by_key(&key.serial, |&(serial, ..)| serial);
        let (.., waiter) = requests.remove(at.ok()?)?;
        if requests.is_empty() {
            self.logs.remove(&key.log);
            self.order.retain(|_, log| *log != key.log);
            self.forget_if_empty();
        }
        Some(waiter)
    }

    fn forget_if_empty(&mut self) {
        if self.is_empty() {
            self.finishes.clear();
        }
    }
}
