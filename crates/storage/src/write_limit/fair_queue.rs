//! A queue in which all owners get equal numbers of bytes, so one that asks rarely goes to the front. An owner is a log or a producer.

use std::collections::{BTreeMap, VecDeque};

/// Identifies a waiting request. The serial numbers of a queue's requests must rise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RequestKey {
    pub(super) owner: usize,
    pub(super) serial: u64,
}

/// Only an owner's oldest request has a position, so one that is cancelled leaves no debt.
#[derive(Debug)]
pub(super) struct FairQueue<T> {
    /// The serial number, the size and the waiter of each owner's requests, oldest first.
    owners: BTreeMap<usize, VecDeque<(u64, u64, T)>>,
    /// The owners with waiting requests, by the position at which their oldest would end and by their arrival there.
    order: BTreeMap<(u64, u64), usize>,
    arrivals: u64,
    /// The position at which the last granted request ended. Every grant advances it, so new owners cannot starve the others.
    position: u64,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self {
            owners: BTreeMap::new(),
            order: BTreeMap::new(),
            arrivals: 0,
            position: 0,
        }
    }
}

impl<T> FairQueue<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(super) fn push(&mut self, key: RequestKey, bytes: u64, waiter: T) {
        let requests = self.owners.entry(key.owner).or_default();
        requests.push_back((key.serial, bytes, waiter));
        if requests.len() == 1 {
            self.place(key.owner);
        }
    }

    /// Gives the owner's oldest request its position, or forgets an owner that has none.
    fn place(&mut self, owner: usize) {
        let Some(&(_, bytes, _)) = self.owners[&owner].front() else {
            self.owners.remove(&owner);
            return;
        };
        self.arrivals += 1;
        self.order.insert((self.position + bytes, self.arrivals), owner);
    }

    /// Removes the request whose turn it is, and returns it with its size.
    pub(super) fn pop(&mut self) -> Option<(RequestKey, u64, T)> {
        let ((finish, _), owner) = self.order.pop_first()?;
        let oldest = self.owners.get_mut(&owner).and_then(VecDeque::pop_front);
        let (serial, bytes, waiter) = oldest.expect("an owner with a position has a request");
        self.position = finish;
        self.place(owner);
        Some((RequestKey { owner, serial }, bytes, waiter))
    }

    /// The owner keeps its position for its next request.
    pub(super) fn remove(&mut self, key: RequestKey) -> Option<T> {
        let requests = self.owners.get_mut(&key.owner)?;
        let at = requests.binary_search_by_key(&key.serial, |&(serial, ..)| serial);
        let (.., waiter) = requests.remove(at.ok()?)?;
        if requests.is_empty() {
            self.owners.remove(&key.owner);
            self.order.retain(|_, owner| *owner != key.owner);
        }
        Some(waiter)
    }
}
