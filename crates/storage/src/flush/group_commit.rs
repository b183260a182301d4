//! The queue of flush requests that wait for one directory's journal.
//!
//! One thread runs the group commits. A second one joins it only while a full group is waiting, and prepares that group
//! while the last one syncs. A group with room to spare is never prepared early, because later requests would miss it.

use std::sync::{Arc, atomic::Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::direct_syncs::DirectSyncs;
use super::pacing::{
    Arrivals, CommittedGroup, GroupCommitPacer, RequestFlow, SingleActiveLogDetector, SustainedLoadDetector,
};
use super::write_policy::WritePolicyTuner;
use super::{FLUSH_REQUESTS, FlushRequest, FlusherInner, NoopFlushListener};
use crate::journal::{CommitOutcome, FULL_GROUP_BYTES, Journal, PerLog};
use crate::prefetch::{NextWork, prefetched};
use crate::segment::FileWrite;

/// The number of groups without a pause after which writes to segments are deferred. Until then a record is in its
/// segment's file before it is acknowledged, so that the file can be inspected or copied at once.
const DEFER_AFTER_GROUPS: u32 = 200;
/// The longest that a group waits for room in a full journal.
const MAX_WAIT_FOR_ROOM: Duration = Duration::from_millis(500);
/// The most background syncs that one group commit starts. A stall lowers their size for a moment, and every log would then be due.
const MAX_WRITE_BEHINDS: usize = 16;

/// The requests for one journal.
pub(super) struct GroupCommitQueue {
    journal: Arc<Journal>,
    state: Mutex<QueueState>,
    wake_first: Condvar,
    wake_second: Condvar,
}

#[derive(Default)]
struct QueueState {
    /// The requests that did not fit in their group, and go first in the next.
    carried: PerLog<FlushRequest>,
    requests: PerLog<FlushRequest>,
    /// The new bytes of the logs in `carried` and `requests`, at least up to those of a full group.
    bytes: u64,
    /// What has been added to `requests`.
    arrivals: Arrivals,
    /// The number of threads that are committing requests.
    running: usize,
    pacer: GroupCommitPacer,
    tuner: WritePolicyTuner,
    /// No more direct syncs start until these have ended.
    direct_syncs: Option<DirectSyncs>,
    lone: SingleActiveLogDetector,
    sustained: SustainedLoadDetector,
    /// Whether the first thread waits for any request.
    is_parked: bool,
    shut_down: bool,
}

impl GroupCommitQueue {
    pub(super) fn new(journal: Arc<Journal>) -> Self {
        Self {
            journal,
            state: Mutex::default(),
            wake_first: Condvar::new(),
            wake_second: Condvar::new(),
        }
    }

    /// Whether the log is in this journal's directory.
    pub(super) fn holds(&self, log: &crate::Log) -> bool {
        log.write_limiter()
            .is_some_and(|limiter| Arc::ptr_eq(limiter, self.journal.write_limiter()))
    }

    /// Whether `bytes` fill a group that may begin beside a running one. With direct syncs the disk is the limit, and each
    /// group waits for those of the last.
    fn may_overlap(state: &QueueState, bytes: u64) -> bool {
        bytes >= FULL_GROUP_BYTES && state.tuner.policy().syncs_per_mib == 0
    }

    /// Wakes a thread for a full group.
    fn wake_for_full_group(&self, state: &QueueState) {
        if !self.wake_first.notify_one() && state.running > 0 {
            self.wake_second.notify_one();
        }
    }

    /// Moves the requests that should go through this journal from `requests` to the queue.
    pub(super) fn submit(&self, requests: &mut PerLog<FlushRequest>, flow: RequestFlow) {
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
                state.bytes += log.take_unqueued_bytes();
                state.arrivals.requests += 1;
                state.arrivals.records += log.take_unqueued_records();
                state.requests.push(request);
            } else {
                requests.push(request);
            }
        }
        if state.requests.len() == queued {
            return;
        }
        state.arrivals.submissions += 1;
        state.arrivals.flow = state.arrivals.flow.max(flow);
        let was_parked = std::mem::take(&mut state.is_parked);
        if Self::may_overlap(state, state.bytes) {
            self.wake_for_full_group(state);
        } else if state.running == 0 && (was_parked || state.pacer.is_complete(state.arrivals)) {
            drop(guard);
            self.wake_first.notify_one();
        }
    }

    /// Runs group commits until the queue is shut down and empty.
    pub(super) fn run_first(&self, flusher: &FlusherInner) {
        let mut state = self.state.lock();
        loop {
            if Self::may_overlap(&state, state.bytes) {
                self.commit(&mut state, flusher);
            } else if state.running > 0 {
                self.wake_first.wait(&mut state);
            } else if let Some(until) = state.pacer.wait_until(state.arrivals, Instant::now()) {
                // Under load this also waits with an empty queue, so that the next request need not wake the thread.
                self.wake_first.wait_until(&mut state, until);
            } else if !state.requests.is_empty() || !state.carried.is_empty() {
                self.commit(&mut state, flusher);
            } else if state.shut_down {
                return;
            } else {
                state.is_parked = true;
                self.wake_first.wait(&mut state);
            }
        }
    }

    /// Commits full groups beside [`Self::run_first`], until the queue is shut down.
    pub(super) fn run_second(&self, flusher: &FlusherInner) {
        let mut state = self.state.lock();
        while !state.shut_down {
            if Self::may_overlap(&state, state.bytes) {
                self.commit(&mut state, flusher);
                self.wake_first.notify_one();
            } else {
                self.wake_second.wait(&mut state);
            }
        }
    }

    /// Commits the queued requests, except those that it leaves to the other thread.
    fn commit(&self, state: &mut MutexGuard<'_, QueueState>, flusher: &FlusherInner) {
        let (carried, mut requests) = (
            std::mem::take(&mut state.carried),
            std::mem::take(&mut state.requests),
        );
        let arrivals = std::mem::take(&mut state.arrivals);
        (state.bytes, state.running) = (0, state.running + 1);
        let began = Instant::now();
        let is_sustained = state.sustained.on_event(began) >= DEFER_AFTER_GROUPS;
        state.direct_syncs.take_if(|syncs| syncs.have_ended());
        let policy = state.tuner.policy();
        self.journal.set_policy(policy);
        let budget = if state.direct_syncs.is_some() {
            0
        } else {
            policy.syncs_per_mib
        };
        let direct_syncs = MutexGuard::unlocked(state, move || {
            let submitted = requests.len();
            requests.sort_by_cached_key(|request| request.log.serial);
            requests
                .dedup_by_key(|request| (Arc::as_ptr(&request.log), Arc::as_ptr(&request.listener).addr()));
            FLUSH_REQUESTS.increment((submitted - requests.len()) as u64);
            let direct_syncs = DirectSyncs::start(&mut requests, budget.into(), flusher);
            requests.splice(0..0, carried);
            let (outcomes, bytes) = self.write_groups(&mut requests, is_sustained, flusher);
            let group = CommittedGroup {
                arrivals,
                logs: requests.len(),
                bytes,
                duration: began..Instant::now(),
            };
            let in_flight = {
                // This precedes the journal's acknowledgements, so that a client's next request does not count as well as its last.
                let state = &mut *self.state.lock();
                state.pacer.on_group(&group, state.arrivals);
                arrivals.submissions + state.arrivals.submissions
            };
            self.complete(requests, outcomes, flusher);
            direct_syncs
                .inspect(DirectSyncs::wait)
                .map(|syncs| (syncs, in_flight))
        });
        let duration = began..Instant::now();
        state.running -= 1;
        state.sustained.on_end(duration.end);
        if state.tuner.is_volume_the_limit() {
            self.journal.disk().model.lock().on_at_limit(began, duration.end);
        }
        if let Some((syncs, in_flight)) = direct_syncs {
            state.direct_syncs = Some(syncs);
            state.pacer.on_direct_syncs(duration.clone(), in_flight);
        }
        let flushed_bytes = self.journal.flushed_bytes.load(Ordering::Relaxed);
        let model = self.journal.disk().model.lock();
        let latency = model.is_loaded(duration.end).then(|| model.latency());
        state.tuner.on_group(duration, flushed_bytes, latency);
    }

    /// Writes as many groups as the requests need, and returns each request's outcome and the groups' bytes. Requests that
    /// are left to the other thread are removed.
    fn write_groups(
        &self,
        requests: &mut PerLog<FlushRequest>,
        is_sustained: bool,
        flusher: &FlusherInner,
    ) -> (PerLog<CommitOutcome>, u64) {
        let (mut outcomes, mut bytes) = (PerLog::with_capacity(requests.len()), 0);
        while outcomes.len() < requests.len() {
            let first = outcomes.len();
            // Direct syncs carry less than the journal, so room is worth waiting for as long as they would take.
            self.journal.wait_for_room(|| {
                let rounds = (requests.len() - first) / flusher.pool_of(&requests[first].log).size();
                let latency = self.journal.write_limiter().logs_volume().model.lock().latency();
                latency.mul_f64(rounds as f64).min(MAX_WAIT_FOR_ROOM)
            });
            let logs = prefetched(NextWork::Journal, &requests[first..], |request| &*request.log);
            let group = self
                .journal
                .prepare(requests.len() - first, logs.map(|request| &request.log));
            bytes += group.bytes();
            self.carry_over(requests, first + group.logs());
            let covered = &requests[first..][..group.logs()];
            let logs: PerLog<_> = covered.iter().map(|request| &request.log).collect();
            let write = if is_sustained && logs.iter().all(|log| log.may_defer_writes()) {
                FileWrite::Deferred
            } else {
                FileWrite::Done
            };
            outcomes.extend(group.commit(&logs, write));
        }
        (outcomes, bytes)
    }

    /// Returns the requests from `first` on to the queue, if they fill a group together with the new ones.
    fn carry_over(&self, requests: &mut PerLog<FlushRequest>, first: usize) {
        if first == requests.len() {
            return;
        }
        let mut bytes = 0;
        for request in &requests[first..] {
            bytes += request.log.unflushed_bytes();
            if bytes >= FULL_GROUP_BYTES {
                break;
            }
        }
        let mut state = self.state.lock();
        if Self::may_overlap(&state, state.bytes + bytes) {
            state.bytes += bytes;
            state.carried.extend(requests.drain(first..));
            self.wake_for_full_group(&state);
        }
    }

    /// Notifies the listeners of the durable logs, and passes the remaining work to the flush threads.
    fn complete(
        &self,
        requests: PerLog<FlushRequest>,
        outcomes: PerLog<CommitOutcome>,
        flusher: &FlusherInner,
    ) {
        let (mut durable, mut direct) = (PerLog::with_capacity(requests.len()), PerLog::new());
        for (request, outcome) in requests.into_iter().zip(outcomes) {
            match outcome {
                CommitOutcome::Durable => durable.push(request),
                CommitOutcome::NeedsFlush => direct.push(request),
            }
        }
        FLUSH_REQUESTS.increment(durable.len() as u64);
        let volume = self.journal.write_limiter().logs_volume();
        let average = volume.model.lock().write_behind_bytes();
        let large = durable
            .iter()
            .filter(|request| request.log.claim_write_behind(average));
        direct.extend(large.take(MAX_WRITE_BEHINDS).map(|request| FlushRequest {
            log: Arc::clone(&request.log),
            listener: Arc::new(NoopFlushListener),
        }));
        flusher.enqueue(direct);
        flusher.group_scope.run(&mut || {
            let requests = prefetched(NextWork::Progress, &durable, |request| &*request.listener);
            for FlushRequest { log, listener } in requests {
                listener.flushed(Ok(log.durable_offset()));
            }
        });
        let threshold = self.journal.write_buffers().write_threshold();
        let logs = durable.into_iter().map(|request| request.log);
        logs.filter(|log| log.unwritten_bytes() > threshold)
            .for_each(|log| flusher.enqueue_write(log));
    }

    #[cfg(test)]
    pub(super) fn set_policy(&self, policy: crate::journal::WritePolicy) {
        self.state.lock().tuner = WritePolicyTuner::starting_at(policy);
    }

    /// Rejects further requests, and lets the threads end when the queued ones are done.
    pub(super) fn shut_down(&self) {
        self.state.lock().shut_down = true;
        self.wake_first.notify_one();
        self.wake_second.notify_one();
    }
}
