//! The threads that flush the logs of one log directory in their own files.
//!
//! Each directory has its own, so that a disk that hangs blocks no other. A flush that has taken long does not count
//! towards their number: a disk with slow syncs serves many at once as quickly as one, and the directory's
//! [bound](crate::write_limit) limits their bytes.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{
    FLUSH_SECONDS, FLUSHES, FlushFailed, FlushListener, FlushRequest, GroupScope, count_failure, join_all,
};
use crate::log::Log;

/// The duration from which a flush makes room for two more, so that the threads double in this time.
const SLOW_FLUSH: Duration = Duration::from_millis(250);
/// The most flushes that run at once because others are slow.
const MAX_EXTRA_FLUSHES: usize = 256;
/// How long an extra thread waits for work before it ends.
const IDLE_TIME: Duration = Duration::from_secs(30);

pub(super) struct DirectFlushPool {
    /// The number of flushes that run at once while none is slow.
    size: usize,
    group_scope: Arc<GroupScope>,
    state: Mutex<PoolState>,
    wake: Condvar,
}

#[derive(Default)]
struct PoolState {
    /// The serial numbers of the logs with a flush to begin, in the order of their requests.
    queue: VecDeque<usize>,
    /// The logs that are in `queue` or are being flushed.
    logs: HashMap<usize, FlushJob>,
    /// When each running job began, oldest first.
    running: VecDeque<Instant>,
    handles: Vec<JoinHandle<()>>,
    threads: usize,
    /// The flushes that run at once beyond the pool's size, because the disk's requests take long.
    extra_width: usize,
    /// Whether a thread waits for the next running job to become slow.
    is_watched: bool,
    shut_down: bool,
}

/// A flush to run and its listeners. Without listeners, it only writes the log's buffer.
struct FlushJob {
    log: Arc<Log>,
    listeners: Vec<Arc<dyn FlushListener>>,
}

impl DirectFlushPool {
    pub(super) fn new(size: usize, group_scope: Arc<GroupScope>) -> Arc<Self> {
        Arc::new(Self {
            size: size.max(1),
            group_scope,
            state: Mutex::default(),
            wake: Condvar::new(),
        })
    }

    /// The number of flushes that run at once while none is slow.
    pub(super) fn size(&self) -> usize {
        self.size
    }

    /// Starts `size` threads named `ottla-flush-N`, at least one. The caller must shut them down, also after an error.
    pub(super) fn start(self: &Arc<Self>) -> io::Result<()> {
        let state = &mut *self.state.lock();
        (0..self.size).try_for_each(|_| self.spawn(state))
    }

    fn spawn(self: &Arc<Self>, state: &mut PoolState) -> io::Result<()> {
        let pool = Arc::clone(self);
        let builder = thread::Builder::new().name(format!("ottla-flush-{}", state.threads));
        state.handles.push(supervision::spawn_essential_thread(
            builder,
            "log flush",
            move || pool.run(),
        )?);
        state.threads += 1;
        Ok(())
    }

    /// Queues a direct flush.
    pub(super) fn enqueue(self: &Arc<Self>, FlushRequest { log, listener }: FlushRequest) {
        let mut state = self.state.lock();
        if state.shut_down {
            drop(state);
            return listener.flushed(Err(FlushFailed::ShutDown));
        }
        let waiting = self.schedule(&mut state, log);
        if !waiting.iter().any(|other| Arc::ptr_eq(other, &listener)) {
            waiting.push(listener);
        }
    }

    /// Queues a write of the log's buffer, unless the log already has a job. A flush writes the buffer too.
    pub(super) fn enqueue_write(self: &Arc<Self>, log: Arc<Log>) {
        self.schedule(&mut self.state.lock(), log);
    }

    /// Returns the listeners of the log's next job. A log whose job is running is queued again when that has ended.
    fn schedule<'a>(
        self: &Arc<Self>,
        state: &'a mut PoolState,
        log: Arc<Log>,
    ) -> &'a mut Vec<Arc<dyn FlushListener>> {
        let key = log.serial;
        if !state.logs.contains_key(&key) {
            state.queue.push_back(key);
            self.attend_queue(state);
        }
        let listeners = Vec::new();
        &mut state
            .logs
            .entry(key)
            .or_insert(FlushJob { log, listeners })
            .listeners
    }

    /// Ensures that a thread begins the first queued job, or waits until it may.
    fn attend_queue(self: &Arc<Self>, state: &mut PoolState) {
        let running = state.running.len();
        if state.is_watched && running >= self.size + state.extra_width {
            return;
        }
        if state.threads > running {
            self.wake.notify_one();
        } else if running < self.size + MAX_EXTRA_FLUSHES
            && !state.shut_down
            && let Err(error) = self.spawn(state)
        {
            tracing::debug!(%error, "cannot start another flush thread; the existing ones run the flushes");
        }
    }

    fn run(self: &Arc<Self>) {
        let mut state = self.state.lock();
        while let Some(key) = self.next(&mut state) {
            let began = Instant::now();
            state.running.push_back(began);
            if !state.queue.is_empty() {
                self.attend_queue(&mut state);
            }
            let queued = state.logs.get_mut(&key).expect("a queued log has requests");
            let job = FlushJob {
                log: Arc::clone(&queued.log),
                listeners: std::mem::take(&mut queued.listeners),
            };
            MutexGuard::unlocked(&mut state, || self.flush(job, began));
        }
        state.threads -= 1;
        if !state.shut_down {
            state
                .handles
                .retain(|handle| handle.thread().id() != thread::current().id());
        }
    }

    /// Waits for a log to flush. `None` means that the thread is no longer needed.
    fn next(&self, state: &mut MutexGuard<'_, PoolState>) -> Option<usize> {
        loop {
            if state.queue.is_empty() {
                // A flush on another thread may still queue its log again.
                if state.shut_down && state.logs.is_empty() {
                    return None;
                }
                if state.threads <= self.size {
                    self.wake.wait(state);
                } else if self.wake.wait_for(state, IDLE_TIME).timed_out()
                    && state.threads > self.size
                    && state.queue.is_empty()
                {
                    return None;
                }
            } else if let Some(until) =
                full_until(self.size + state.extra_width, &state.running, Instant::now)
            {
                if std::mem::replace(&mut state.is_watched, true) {
                    self.wake.wait_for(state, IDLE_TIME);
                } else {
                    self.wake.wait_until(state, until);
                    state.is_watched = false;
                }
            } else {
                return state.queue.pop_front();
            }
        }
    }

    fn flush(self: &Arc<Self>, FlushJob { log, listeners }: FlushJob, began: Instant) {
        if listeners.is_empty() {
            log.write_buffered();
            return self.ended(&log, began);
        }
        let had_failed = log.has_failed();
        let result = log.flush();
        FLUSH_SECONDS.record(began.elapsed());
        FLUSHES.increment(1);
        if let (Err(error), false) = (&result, had_failed) {
            count_failure(error);
        }
        let result = result.map_err(|error| FlushFailed::Storage(Arc::new(error)));
        // Do this before the listeners run, so that their appends and requests go into the next flush immediately.
        self.ended(&log, began);
        self.group_scope.run(&mut || {
            for listener in &listeners {
                listener.flushed(result.clone());
            }
        });
    }

    fn ended(self: &Arc<Self>, log: &Log, began: Instant) {
        let factor = log.write_limiter().map_or(1, |limiter| {
            limiter.logs_volume().model.lock().concurrency_factor()
        });
        let (key, mut state) = (log.serial, self.state.lock());
        state.extra_width = (self.size * (factor - 1)).min(MAX_EXTRA_FLUSHES);
        if let Some(at) = state.running.iter().position(|&other| other == began) {
            state.running.remove(at);
        }
        let requests = state.logs.get(&key).expect("a running log has requests");
        if requests.listeners.is_empty() {
            state.logs.remove(&key);
            if state.shut_down && state.logs.is_empty() {
                self.wake.notify_all();
            }
        } else {
            state.queue.push_back(key);
            self.attend_queue(&mut state);
        }
    }

    /// Completes the pending requests and stops the threads.
    pub(super) fn shut_down(&self) {
        let mut state = self.state.lock();
        state.shut_down = true;
        let handles = std::mem::take(&mut state.handles);
        drop(state);
        self.wake.notify_all();
        join_all(handles);
    }
}

/// Returns the time at which to ask again, if a pool of `size` may begin no more jobs now.
fn full_until(size: usize, running: &VecDeque<Instant>, now: impl FnOnce() -> Instant) -> Option<Instant> {
    if running.len() < size {
        return None;
    }
    let now = now();
    let slow = running.partition_point(|&began| began + SLOW_FLUSH <= now);
    let next_slow = *running.get(slow)? + SLOW_FLUSH;
    (running.len() >= size + 2 * slow).then_some(next_slow)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_hundred_slow_flushes_all_begin_within_a_second() {
        let (start, mut running) = (Instant::now(), VecDeque::new());
        let mut now = start;
        while running.len() < 200 {
            match full_until(8, &running, || now) {
                Some(until) => {
                    assert!(now > start || running.len() == 8);
                    now = until;
                }
                None => running.push_back(now),
            }
        }
        assert_eq!(now - start, Duration::from_secs(1));
    }
}
