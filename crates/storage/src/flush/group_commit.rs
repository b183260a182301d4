//! The queue of flush requests that wait for one directory's journal.

use std::sync::LazyLock;
use std::{sync::Arc, time::Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::pacing::{GroupCommitPacer, SingleActiveLogDetector, SustainedLoadDetector};
use super::{FlushRequest, FlusherInner, NoopFlushListener};
use crate::journal::{CommitOutcome, Journal, PerLog};
use crate::metric_names;
use crate::segment::FileWrite;

static FLUSH_REQUESTS_TOTAL: LazyLock<metrics::Counter> =
    LazyLock::new(|| metrics::counter!(metric_names::FLUSH_REQUESTS_TOTAL));

/// The requests for one journal. One group commit runs at a time, on the queue's thread or on a caller's.
pub(super) struct GroupCommitQueue {
    journal: Arc<Journal>,
    state: Mutex<QueueState>,
    wake: Condvar,
}

#[derive(Default)]
struct QueueState {
    requests: PerLog<FlushRequest>,
    /// The number of calls that added to `requests`.
    submissions: usize,
    pacer: GroupCommitPacer,
    lone: SingleActiveLogDetector,
    sustained: SustainedLoadDetector,
    is_committing: bool,
    /// Whether the queue's thread waits without a timeout.
    is_parked: bool,
    shut_down: bool,
}

impl GroupCommitQueue {
    pub(super) fn new(journal: Arc<Journal>) -> Self {
        Self {
            journal,
            state: Mutex::default(),
            wake: Condvar::new(),
        }
    }

    /// Moves the requests that should go through this journal from `requests` to the queue. If `may_run` is set and a
    /// group commit can start now, it returns `true`, and the caller must call [`Self::run_claimed`].
    pub(super) fn submit(&self, requests: &mut PerLog<FlushRequest>, may_run: bool) -> bool {
        if !self.journal.is_enabled() {
            return false;
        }
        let mut guard = self.state.lock();
        let state = &mut *guard;
        if state.shut_down {
            return false;
        }
        let queued = state.requests.len();
        for request in std::mem::take(requests) {
            let log = &request.log;
            let is_journaled = log
                .enabled_journal()
                .is_some_and(|journal| Arc::ptr_eq(journal, &self.journal))
                && !log.bypasses_journal()
                && !state.lone.on_request(log.serial);
            if is_journaled {
                state.requests.push(request);
            } else {
                requests.push(request);
            }
        }
        if state.requests.len() == queued {
            return false;
        }
        state.submissions += 1;
        if state.is_committing {
            return false;
        }
        if may_run && state.pacer.wait_until(Instant::now()).is_none() {
            state.is_committing = true;
            return true;
        }
        self.unpark(state);
        false
    }

    fn unpark(&self, state: &mut QueueState) {
        if std::mem::take(&mut state.is_parked) {
            self.wake.notify_one();
        }
    }

    /// Runs the group commit that [`Self::submit`] assigned to this thread.
    pub(super) fn run_claimed(&self, flusher: &FlusherInner) {
        let mut state = self.state.lock();
        self.commit(&mut state, flusher);
        if !state.requests.is_empty() || state.shut_down {
            self.unpark(&mut state);
        }
    }

    /// Runs group commits until the queue is shut down and empty.
    pub(super) fn run(&self, flusher: &FlusherInner) {
        let mut state = self.state.lock();
        loop {
            if !state.is_committing {
                // Under load this also waits with an empty queue, so that the next request need not wake the thread.
                if let Some(until) = state.pacer.wait_until(Instant::now()) {
                    self.wake.wait_until(&mut state, until);
                    continue;
                }
                if !state.requests.is_empty() {
                    state.is_committing = true;
                    self.commit(&mut state, flusher);
                    continue;
                }
                if state.shut_down {
                    return;
                }
            }
            state.is_parked = true;
            self.wake.wait(&mut state);
        }
    }

    /// Commits the queued requests. The caller has set `is_committing`.
    fn commit(&self, state: &mut MutexGuard<'_, QueueState>, flusher: &FlusherInner) {
        let mut requests = std::mem::take(&mut state.requests);
        let submissions = std::mem::take(&mut state.submissions);
        let now = Instant::now();
        state.pacer.on_group(submissions, now);
        let is_sustained = state.sustained.on_group(now);
        MutexGuard::unlocked(state, move || {
            let submitted = requests.len();
            requests.sort_unstable_by_key(|request| request.log.serial);
            requests.dedup_by_key(|request| (request.log.serial, Arc::as_ptr(&request.listener).addr()));
            let logs: PerLog<_> = requests.iter().map(|request| &request.log).collect();
            let write = if is_sustained && logs.iter().all(|log| log.may_defer_writes()) {
                FileWrite::Deferred
            } else {
                FileWrite::Done
            };
            let outcomes = self.journal.commit(&logs, write);
            drop(logs);
            let (mut durable, mut direct) = (PerLog::with_capacity(requests.len()), PerLog::new());
            for (request, outcome) in requests.into_iter().zip(outcomes) {
                match outcome {
                    CommitOutcome::Durable => durable.push(request),
                    CommitOutcome::NeedsFlush => direct.push(request),
                }
            }
            FLUSH_REQUESTS_TOTAL.increment((submitted - direct.len()) as u64);
            let large = durable.iter().filter(|request| request.log.claim_write_behind());
            direct.extend(large.map(|request| FlushRequest {
                log: Arc::clone(&request.log),
                listener: Arc::new(NoopFlushListener),
            }));
            flusher.enqueue(direct);
            flusher.in_group_scope(&mut || {
                for FlushRequest { log, listener } in &durable {
                    listener.flushed(Ok(log.durable_offset()));
                }
            });
            let threshold = self.journal.write_buffers().write_threshold();
            for FlushRequest { log, .. } in &durable {
                if log.unwritten_bytes() > threshold {
                    log.write_buffered();
                }
            }
        });
        state.is_committing = false;
    }

    /// Rejects further requests, and lets the thread end when the queued ones are done.
    pub(super) fn shut_down(&self) {
        let mut state = self.state.lock();
        state.shut_down = true;
        self.unpark(&mut state);
    }
}
