//! The task that moves one replica to another log directory.
//!
//! It fills and verifies the future log while the replica stays in use. It then pauses the replica, copies the rest,
//! has the controller record the new directory, swaps the logs, and resumes the replica. Nothing is appended between
//! the controller's decision and the swap. The directory that the metadata names therefore has all records, whenever
//! the process stops. For the same reason, a request with an unknown outcome is retried while the replica stays paused.

use std::sync::Arc;
use std::time::Duration;

use protocol::{DirectoryId, ErrorCode};
use storage::{Log, ReadRequest, ReadTicket, ReaderKind, WriteTicket, WriterKind};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{LogDirMoveCancellationTokens, ReplicaManager};
use crate::catch_up_pace::PacedCopy;
use crate::log_dir_move::{
    CHUNK, FutureLogCopyProgress, LogDirMoveError, settle, take_synced_steps, verify_step,
};
use crate::{DirectoryAssignmentError, Partition};

/// The delay before a retry when disk space, file descriptors or disk threads are exhausted.
const PAUSE: Duration = Duration::from_secs(1);
/// The delay before a request to the controller is retried. The replica stays paused in the meantime.
const ASSIGN_RETRY_DELAY: Duration = Duration::from_millis(200);
/// How often a throttled move checks whether the rate limit has changed.
const THROTTLE_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// How the task that moves a replica to another log directory ended.
#[derive(Debug)]
enum LogDirMoveOutcome {
    /// The replica is in the new directory.
    Moved,
    /// The move was cancelled, or the broker is stopping. The code that cancelled it is responsible for the future log.
    Cancelled,
    /// The controller rejected the new directory. The future log is deleted.
    Refused(ErrorCode),
    /// The move cannot continue. The future log is deleted, because compaction would wait for it forever. It is kept if
    /// the replica has failed too, because it may then be the only remaining copy.
    Failed(LogDirMoveError),
}

/// The outcome of asking the controller to record a replica's new log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DirectoryAssignmentOutcome {
    Yes,
    /// The controller rejected the first and only request, so the directory is not recorded.
    Rejected(ErrorCode),
    /// The controller rejected the last request, but an earlier request got no response and may have been recorded.
    RejectedAfterUnknown(ErrorCode),
    /// The outcome is unknown, because the broker stopped or the replica was removed before the controller responded.
    Unknown,
}

/// The state of the task that moves one replica to another log directory.
pub(super) struct LogDirMoveTask {
    pub(super) manager: Arc<ReplicaManager>,
    pub(super) replica: Arc<Partition>,
    pub(super) future: Arc<Log>,
    pub(super) to: DirectoryId,
    pub(super) signals: LogDirMoveCancellationTokens,
}

impl LogDirMoveTask {
    pub(super) async fn run(self) {
        let tp = self.replica.tp();
        self.replica.set_moving(true);
        let outcome = self.fill_and_swap().await;
        self.replica.set_moving(false);
        match outcome {
            LogDirMoveOutcome::Moved | LogDirMoveOutcome::Cancelled => {}
            LogDirMoveOutcome::Refused(code) => {
                tracing::warn!(%tp, %code, "the controller rejected the log directory move; the replica stays in its current directory");
                self.drop_future().await;
            }
            LogDirMoveOutcome::Failed(error) => {
                tracing::error!(%tp, %error, "the log directory move failed; the replica stays in its current directory");
                let has_failed = self.replica.is_failed() || self.replica.log().has_failed();
                if !has_failed && !self.signals.cancel.is_cancelled() {
                    self.drop_future().await;
                }
            }
        }
    }

    async fn drop_future(&self) {
        let tp = self.replica.tp();
        let dropped = self.manager.on_disk(move |logs| logs.cancel_move(tp));
        if dropped.await.is_err() {
            tracing::error!(%tp, "cannot delete the future log of a failed move; it stays until the broker restarts");
        }
    }

    async fn fill_and_swap(&self) -> LogDirMoveOutcome {
        loop {
            let turn = tokio::select! {
                biased;
                () = self.signals.cancel.cancelled() => return LogDirMoveOutcome::Cancelled,
                turn = self.manager.moves.turns.acquire() => turn,
            };
            let Ok(turn) = turn else {
                return LogDirMoveOutcome::Cancelled;
            };
            // Other moves can use the permit during the pause.
            let pause = match self.fill_and_verify().await {
                Ok(()) if self.signals.cancel.is_cancelled() => return LogDirMoveOutcome::Cancelled,
                Ok(()) => match self.swap().await {
                    Some(end) => return end,
                    None => ASSIGN_RETRY_DELAY,
                },
                Err(error) if error.is_retriable() => {
                    tracing::warn!(tp = %self.replica.tp(), %error, "the log directory move is paused; retrying");
                    PAUSE
                }
                Err(error) => return LogDirMoveOutcome::Failed(error),
            };
            drop(turn);
            self.pause(pause).await;
        }
    }

    /// Fills the future log, reads it back, and copies what has arrived meanwhile. A move can take days and span
    /// restarts, and the scrubber does not read future logs.
    async fn fill_and_verify(&self) -> Result<(), LogDirMoveError> {
        self.fill().await?;
        let mut next = Some(self.future.log_start_offset());
        while let Some(from) = next.filter(|_| !self.signals.cancel.is_cancelled()) {
            let future = Arc::clone(&self.future);
            let step = self.manager.shared.reads.run(move || verify_step(&future, from));
            match step.await {
                Ok(rest) => next = rest?,
                Err(_busy) => self.pause(PAUSE).await,
            }
        }
        if self.future.log_end_offset() == self.replica.log().log_end_offset() {
            return Ok(());
        }
        self.fill().await
    }

    /// Copies records to the future log until only a small remainder is not yet copied, or until the log
    /// directory move is cancelled.
    async fn fill(&self) -> Result<(), LogDirMoveError> {
        let filled = self.copy_steps().await;
        let tp = self.replica.tp();
        self.manager.moves.progress.lock().remove(&tp);
        self.manager.catch_up_paces().forget(PacedCopy::Move(tp));
        filled
    }

    fn sample(&self, is_throttled: bool) {
        self.manager
            .sample_move(&self.replica, (&self.future, self.to), is_throttled);
    }

    async fn copy_steps(&self) -> Result<(), LogDirMoveError> {
        loop {
            self.sample(false);
            let remaining = self
                .replica
                .log()
                .size_bytes()
                .saturating_sub(self.future.size_bytes());
            if !self.future.fits_copy(remaining) {
                return Err(LogDirMoveError::Full(remaining));
            }
            self.wait_for_throttle().await;
            // The turn would stop the source's other readers while the target is busy. The bytes are charged in any case.
            drop(self.wait_for_source_disk().await);
            let (bytes, _ticket) = self.wait_for_disk().await;
            if self.signals.cancel.is_cancelled() {
                return Ok(());
            }
            let (current, future) = (self.replica.log(), Arc::clone(&self.future));
            let steps = move || take_synced_steps(&current, &future, bytes);
            match self.manager.shared.reads.run(steps).await?? {
                FutureLogCopyProgress::Copied { bytes, whole_chunk } => {
                    self.future.on_copied(bytes);
                    self.manager.moves.copied(bytes);
                    let paces = &self.manager.shared.catch_up_paces;
                    paces.on_copied(PacedCopy::Move(self.replica.tp()), bytes);
                    if let Some(limiter) = self.future.write_limiter() {
                        limiter.on_copied(bytes);
                    }
                    if !whole_chunk {
                        return Ok(());
                    }
                }
                FutureLogCopyProgress::Truncated => {}
                FutureLogCopyProgress::Same => return Ok(()),
            }
        }
    }

    /// Waits for the move's turn on the source disk, unless its records are in the page cache or it is cancelled.
    async fn wait_for_source_disk(&self) -> Option<ReadTicket> {
        let source = self.replica.log();
        let read = ReadRequest::new(self.future.log_end_offset()..source.log_end_offset(), CHUNK);
        let turn = crate::read_turn(source.queue_if_cold(ReaderKind::Broker, &read));
        let began = Instant::now();
        let ticket = self.signals.cancel.run_until_cancelled(turn).await?;
        let paces = self.manager.catch_up_paces();
        paces.on_queued(PacedCopy::Move(self.replica.tp()), began.elapsed());
        ticket
    }

    /// Waits for the move's turn on the target disk, or until the move is cancelled. Returns the bytes that it may copy.
    async fn wait_for_disk(&self) -> (u64, Option<WriteTicket>) {
        let Some(limiter) = self.future.write_limiter() else {
            return (CHUNK as u64, None);
        };
        // A step under a throttle copies a quarter of a second's worth at most.
        let throttled = (self.manager.moves.throttle.rate() / 4.0) as u64;
        let bytes = CHUNK.max(throttled.min(limiter.limit() / 2) as usize);
        let write = self.future.pending_write(WriterKind::Copy, bytes);
        if limiter.admits(write) {
            return (write.bytes, None);
        }
        let granted = Arc::<Notify>::default();
        let wake = Arc::clone(&granted);
        let ticket = limiter.wait(write, move || wake.notify_one());
        while !ticket.poll() && !self.signals.cancel.is_cancelled() && !self.future.has_failed() {
            self.sample(false);
            let _ = tokio::time::timeout(WriteTicket::POLL_INTERVAL, granted.notified()).await;
        }
        (write.bytes, Some(ticket))
    }

    /// Waits until the rate limit allows another chunk, or until the move is cancelled. The wait comes before each
    /// chunk and not after the last one, which leaves less to copy while the replica is paused.
    async fn wait_for_throttle(&self) {
        while !self.signals.cancel.is_cancelled() {
            let owed = self.manager.moves.throttle.owed(Instant::now().into_std());
            if owed.is_zero() {
                return;
            }
            self.sample(true);
            let paces = &self.manager.shared.catch_up_paces;
            paces.on_throttled(
                PacedCopy::Move(self.replica.tp()),
                owed.min(THROTTLE_CHECK_INTERVAL),
            );
            self.pause(owed.min(THROTTLE_CHECK_INTERVAL)).await;
        }
    }

    async fn pause(&self, how_long: Duration) {
        tokio::select! {
            () = self.signals.cancel.cancelled() => {}
            () = tokio::time::sleep(how_long) => {}
        }
    }

    /// Pauses writes to the replica, copies the remaining records and replaces the current log with the future log.
    /// Returns `None` if that must be retried later.
    async fn swap(&self) -> Option<LogDirMoveOutcome> {
        let tp = self.replica.tp();
        // Keep the reconciler from reporting the old directory while this task reports the new one.
        if !self.manager.reporting_directory.lock().insert(tp) {
            return None;
        }
        let end = self.swap_while_paused().await;
        self.manager.reporting_directory.lock().remove(&tp);
        end
    }

    async fn swap_while_paused(&self) -> Option<LogDirMoveOutcome> {
        let tp = self.replica.tp();
        let Ok(hold) = self.replica.hold().await else {
            return Some(LogDirMoveOutcome::Cancelled);
        };
        if self.replica.is_failed() || self.replica.is_unassigned() {
            return None;
        }
        let shared = &self.manager.shared;
        let (current, future) = (self.replica.log(), Arc::clone(&self.future));
        let compared = (Arc::clone(&current), Arc::clone(&future));
        let before = Arc::clone(&current);
        match shared.reads.run(move || settle(&current, &future)).await {
            Ok(Ok(copied)) => self.manager.moves.copied(copied),
            Ok(Err(error)) if error.is_retriable() => return None,
            Ok(Err(error)) => return Some(LogDirMoveOutcome::Failed(error)),
            Err(_busy) => return None,
        }
        if self.signals.cancel.is_cancelled() {
            return Some(LogDirMoveOutcome::Cancelled);
        }
        let from = shared.logs.directory_of(tp)?;
        match self.assign(self.to).await {
            DirectoryAssignmentOutcome::Yes => {}
            DirectoryAssignmentOutcome::Rejected(code) => return Some(LogDirMoveOutcome::Refused(code)),
            // An earlier attempt may have been committed. The future log may go once the metadata names the old directory.
            DirectoryAssignmentOutcome::RejectedAfterUnknown(code)
                if self.assign(from).await == DirectoryAssignmentOutcome::Yes =>
            {
                return Some(LogDirMoveOutcome::Refused(code));
            }
            DirectoryAssignmentOutcome::RejectedAfterUnknown(_) | DirectoryAssignmentOutcome::Unknown => {
                // It is unknown which directory the metadata names. Neither log may be appended to until the next start
                // has resolved that.
                if !self.signals.abandon.is_cancelled() {
                    self.replica.storage_failed();
                }
                return Some(LogDirMoveOutcome::Cancelled);
            }
        }
        let logs = Arc::clone(&shared.logs);
        let swapped = shared
            .reads
            .run(move || logs.complete_move(tp, (&compared.0, &compared.1)))
            .await;
        match swapped {
            Ok(Ok(())) => {
                self.replica.take_log(Arc::clone(&self.future));
                drop(hold);
                Some(LogDirMoveOutcome::Moved)
            }
            Ok(Err(error)) => {
                // If the old directory has failed, it is unknown whether its log was renamed. The future log has all
                // records and the metadata still names its directory, so the next start uses whichever log it finds.
                if before.has_failed() || self.assign(from).await != DirectoryAssignmentOutcome::Yes {
                    self.replica.storage_failed();
                }
                Some(LogDirMoveOutcome::Failed(error.into()))
            }
            Err(_stopping) => {
                self.replica.storage_failed();
                Some(LogDirMoveOutcome::Cancelled)
            }
        }
    }

    /// Asks the controller to record the replica's directory, and retries until it responds.
    async fn assign(&self, directory: DirectoryId) -> DirectoryAssignmentOutcome {
        let Some(channel) = self.manager.shared.directories.get() else {
            return DirectoryAssignmentOutcome::Yes;
        };
        let mut is_retry = false;
        let (stop, abandon) = (&self.manager.stop, &self.signals.abandon);
        loop {
            let noted = tokio::select! {
                () = stop.cancelled() => return DirectoryAssignmentOutcome::Unknown,
                () = abandon.cancelled() => return DirectoryAssignmentOutcome::Unknown,
                noted = channel.assign(self.replica.tp(), directory) => noted,
            };
            match noted {
                Ok(()) => return DirectoryAssignmentOutcome::Yes,
                Err(DirectoryAssignmentError::Refused(code)) if is_retry => {
                    return DirectoryAssignmentOutcome::RejectedAfterUnknown(code);
                }
                Err(DirectoryAssignmentError::Refused(code)) => {
                    return DirectoryAssignmentOutcome::Rejected(code);
                }
                Err(DirectoryAssignmentError::Unknown) => is_retry = true,
            }
            tokio::select! {
                () = stop.cancelled() => return DirectoryAssignmentOutcome::Unknown,
                () = abandon.cancelled() => return DirectoryAssignmentOutcome::Unknown,
                () = tokio::time::sleep(ASSIGN_RETRY_DELAY) => {}
            }
        }
    }
}
