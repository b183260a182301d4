//! The queue of flush requests that wait for one directory's journal.

use std::sync::{Arc, atomic::Ordering};
use std::time::Instant;

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::direct_syncs::DirectSyncs;
use super::pacing::{CommittedGroup, GroupCommitPacer, SingleActiveLogDetector, SustainedLoadDetector};
use super::write_policy::{WritePolicy, WritePolicyTuner};
use super::{FLUSH_REQUESTS, FlushRequest, FlusherInner, NoopFlushListener};
use crate::journal::{CommitOutcome, Journal, PerLog};
use crate::segment::FileWrite;

/// The number of groups without a pause after which writes to segments are deferred. Until then a record is in its
/// segment's file before it is acknowledged, so that the file can be inspected or copied at once.
const DEFER_AFTER_GROUPS: u32 = 200;

/// The requests for one journal, whose group commits run on one thread.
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
    tuner: WritePolicyTuner,
    /// No more direct syncs start until these have ended.
    direct_syncs: Option<DirectSyncs>,
    lone: SingleActiveLogDetector,
    sustained: SustainedLoadDetector,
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

    /// Whether the log is in this journal's directory.
    pub(super) fn holds(&self, log: &crate::Log) -> bool {
        log.write_limiter()
            .is_some_and(|limiter| Arc::ptr_eq(limiter, self.journal.write_limiter()))
    }

    /// Moves the requests that should go through this journal from `requests` to the queue.
    pub(super) fn submit(&self, requests: &mut PerLog<FlushRequest>) {
        if !self.journal.is_enabled() {
            return;
        }
        let now = Instant::now();
        let mut guard = self.state.lock();
        let state = &mut *guard;
        if state.shut_down {
            return;
        }
        let queued = state.requests.len();
        for request in std::mem::take(requests) {
            let log = &request.log;
            let is_journaled = log
                .enabled_journal()
                .is_some_and(|journal| Arc::ptr_eq(journal, &self.journal))
                && !log.bypasses_journal()
                && !state.lone.on_request(log.serial, now);
            if is_journaled {
                state.requests.push(request);
            } else {
                requests.push(request);
            }
        }
        if state.requests.len() == queued {
            return;
        }
        state.submissions += 1;
        if std::mem::take(&mut state.is_parked) || state.pacer.is_complete(state.submissions) {
            drop(guard);
            self.wake.notify_one();
        }
    }

    /// Runs group commits until the queue is shut down and empty.
    pub(super) fn run(&self, flusher: &FlusherInner) {
        let mut state = self.state.lock();
        loop {
            // Under load this also waits with an empty queue, so that the next request need not wake the thread.
            if let Some(until) = state.pacer.wait_until(state.submissions, Instant::now()) {
                self.wake.wait_until(&mut state, until);
            } else if !state.requests.is_empty() {
                self.commit(&mut state, flusher);
            } else if state.shut_down {
                return;
            } else {
                state.is_parked = true;
                self.wake.wait(&mut state);
            }
        }
    }

    /// Commits the queued requests.
    fn commit(&self, state: &mut MutexGuard<'_, QueueState>, flusher: &FlusherInner) {
        let mut requests = std::mem::take(&mut state.requests);
        let submissions = std::mem::take(&mut state.submissions);
        let began = Instant::now();
        let is_sustained = state.sustained.on_event(began) >= DEFER_AFTER_GROUPS;
        state.direct_syncs.take_if(|syncs| syncs.have_ended());
        let WritePolicy {
            compresses,
            syncs_per_mib,
        } = state.tuner.policy();
        self.journal.compresses.store(compresses, Ordering::Relaxed);
        self.journal
            .has_direct_syncs
            .store(syncs_per_mib > 0, Ordering::Relaxed);
        let budget = if state.direct_syncs.is_some() {
            0
        } else {
            syncs_per_mib
        };
        let direct_syncs = MutexGuard::unlocked(state, move || {
            let submitted = requests.len();
            requests.sort_unstable_by_key(|request| request.log.serial);
            requests.dedup_by_key(|request| (request.log.serial, Arc::as_ptr(&request.listener).addr()));
            let merged = submitted - requests.len();
            let direct_syncs = DirectSyncs::start(&mut requests, budget, flusher);
            let logs: PerLog<_> = requests.iter().map(|request| &request.log).collect();
            let write = if is_sustained && logs.iter().all(|log| log.may_defer_writes()) {
                FileWrite::Deferred
            } else {
                FileWrite::Done
            };
            let bytes = logs.iter().map(|log| log.unflushed_bytes()).sum();
            let outcomes = self.journal.commit(&logs, write);
            let group = CommittedGroup {
                submissions,
                requests: submitted,
                logs: logs.len(),
                bytes,
                duration: began..Instant::now(),
            };
            drop(logs);
            let in_flight = {
                // This precedes the journal's acknowledgements, so that a client's next request does not count as well as its last.
                let state = &mut *self.state.lock();
                state.pacer.on_group(&group, state.submissions);
                submissions + state.submissions
            };
            let (mut durable, mut direct) = (PerLog::with_capacity(requests.len()), PerLog::new());
            for (request, outcome) in requests.into_iter().zip(outcomes) {
                match outcome {
                    CommitOutcome::Durable => durable.push(request),
                    CommitOutcome::NeedsFlush => direct.push(request),
                }
            }
            FLUSH_REQUESTS.increment((merged + durable.len()) as u64);
            let large = durable.iter().filter(|request| request.log.claim_write_behind());
            direct.extend(large.map(|request| FlushRequest {
                log: Arc::clone(&request.log),
                listener: Arc::new(NoopFlushListener),
            }));
            flusher.enqueue(direct);
            flusher.group_scope.run(&mut || {
                for FlushRequest { log, listener } in &durable {
                    listener.flushed(Ok(log.durable_offset()));
                }
            });
            let threshold = self.journal.write_buffers().write_threshold();
            let logs = durable.into_iter().map(|request| request.log);
            logs.filter(|log| log.unwritten_bytes() > threshold)
                .for_each(|log| flusher.enqueue_write(log));
            direct_syncs
                .inspect(DirectSyncs::wait)
                .map(|syncs| (syncs, in_flight))
        });
        let duration = began..Instant::now();
        if state.tuner.is_volume_the_limit() {
            crate::fs::sync_times::record_at_limit(self.journal.folder(), began, duration.end);
        }
        if let Some((syncs, in_flight)) = direct_syncs {
            state.direct_syncs = Some(syncs);
            state.pacer.on_direct_syncs(duration.clone(), in_flight);
        }
        state
            .tuner
            .on_group(duration, self.journal.flushed_bytes.load(Ordering::Relaxed));
    }

    #[cfg(test)]
    pub(super) fn set_policy(&self, policy: WritePolicy) {
        self.state.lock().tuner = WritePolicyTuner::starting_at(policy);
    }

    /// Rejects further requests, and lets the thread end when the queued ones are done.
    pub(super) fn shut_down(&self) {
        self.state.lock().shut_down = true;
        self.wake.notify_one();
    }
}
