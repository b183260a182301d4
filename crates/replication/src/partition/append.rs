//! The produce path. It has two phases: appends run in call order, and the waits for their acknowledgements
//! overlap.

use std::ops::ControlFlow;
use std::sync::LazyLock;

use bytes::Bytes;
use protocol::{LeaderEpoch, wall_ms};
use storage::{
    AppendError, AppendMode, AppendOrigin, AppendOutcome, LeaderAppend, SequenceError, TransactionError,
    TransactionVerificationStatus,
};
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::{Instant, timeout_at};

use super::{ActionsAfterUnlock, Partition, tail::TailCacheEntry};
use crate::{
    PartitionAppendError, PartitionState, RoleError,
    disk::SerialExecutorClaim,
    hand_off::wake_after_hand_offs,
    metric_names,
    waiters::{AppendResult, AppendResultSender, CompletedProduceResponse},
};

static BYTES_IN: LazyLock<metrics::Counter> = LazyLock::new(|| metrics::counter!(metric_names::BYTES_IN));

/// The acknowledgement level of a produce request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// `acks=0`: the producer does not wait.
    None,
    /// `acks=1`: durable at the leader.
    Leader,
    /// `acks=all`: durable at every in-sync replica.
    All,
}

/// A request to append produced records.
#[derive(Clone, Debug)]
pub struct ProduceAppendRequest {
    /// Complete batches, already validated against the topic's configuration.
    pub batches: Bytes,
    /// The acknowledgement level.
    pub acks: Acks,
    /// The leader epoch that the caller expects, if any.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The timestamp to set on the records (ms since 1970) if the topic uses LogAppendTime.
    pub log_append_time: Option<i64>,
}

/// A handle for waiting on an append.
#[derive(Debug)]
pub struct PendingAppendHandle {
    progress: AppendProgress,
    done: oneshot::Receiver<Result<AppendResult, PartitionAppendError>>,
}

#[derive(Debug)]
enum AppendProgress {
    NotQueued(PartitionAppendError),
    /// A disk thread runs the append.
    Queued(oneshot::Receiver<Result<AppendResult, PartitionAppendError>>),
    /// The calling thread has run the append.
    Finished(Result<AppendResult, PartitionAppendError>),
}

impl PendingAppendHandle {
    /// Returns the error if the append was rejected before it was queued. The waiting methods return the same error.
    pub fn not_queued(&self) -> Option<PartitionAppendError> {
        match self.progress {
            AppendProgress::NotQueued(why) => Some(why),
            AppendProgress::Queued(_) | AppendProgress::Finished(_) => None,
        }
    }

    /// Waits until the records are in the leader's log, where they may not be durable yet. It may be awaited only once.
    /// It is for `acks=0` and for callers that need the offsets early.
    pub async fn appended(&mut self) -> Result<AppendResult, PartitionAppendError> {
        match &mut self.progress {
            AppendProgress::NotQueued(why) => Err(*why),
            // The job is dropped with its queue if the disk threads have stopped.
            AppendProgress::Queued(result) => result.await.unwrap_or(Err(PartitionAppendError::Busy)),
            AppendProgress::Finished(result) => *result,
        }
    }

    /// Waits until the requested acknowledgement level is reached, or until `deadline`.
    pub async fn committed(mut self, deadline: Instant) -> Result<AppendResult, PartitionAppendError> {
        self.not_queued().map_or(Ok(()), Err)?;
        // The partitions of a request usually complete together, so only the first needs a timer.
        let response = match self.done.try_recv() {
            Err(TryRecvError::Empty) => {
                let response = timeout_at(deadline, wake_after_hand_offs(self.done)).await;
                response.ok().and_then(Result::ok)
            }
            finished => finished.ok(),
        };
        response.unwrap_or(Err(PartitionAppendError::TimedOut))
    }
}

/// An append that has not run yet.
struct AppendJob {
    origin: AppendOrigin,
    request: ProduceAppendRequest,
    done: AppendResultSender,
}

/// The result of an append, or its job if that would block.
type AppendAttempt = ControlFlow<Result<AppendResult, PartitionAppendError>, AppendJob>;

/// The leadership under which an append was admitted. It holds while the partition's serial executor is claimed.
#[derive(Clone, Copy)]
struct Admission {
    epoch: LeaderEpoch,
    has_followers: bool,
}

impl Partition {
    /// Checks that a request may be appended now.
    fn admit(
        &self,
        origin: AppendOrigin,
        acks: Acks,
        leader_epoch: Option<LeaderEpoch>,
    ) -> Result<Admission, PartitionAppendError> {
        let state = &self.core.lock().state;
        let epoch = state.check_append(leader_epoch)?;
        state.check_writable(origin)?;
        if self.may_be_behind_store() {
            return Err(PartitionAppendError::BehindStore);
        }
        if acks == Acks::All && state.is_under_min_isr() {
            return Err(PartitionAppendError::NotEnoughReplicas);
        }
        let has_followers = state.leader().is_ok_and(|leader| leader.replicas().len() > 1);
        Ok(Admission { epoch, has_followers })
    }

    /// Checks that an append would be admitted now. Call it before validating the records, as Kafka does. A producer
    /// that got a retriable error for an earlier batch must not get a fatal error for a later one. It would bump its
    /// epoch, and the retry of the earlier batch would no longer be recognized as a duplicate.
    pub fn check_produce(&self, acks: Acks) -> Result<(), PartitionAppendError> {
        let origin = AppendOrigin::Client(TransactionVerificationStatus::Inside);
        self.admit(origin, acks, None).map(|_| ())
    }

    /// Starts an append and does not block. Appends run in call order. A transactional batch is accepted only if
    /// its transaction is open in this partition. See [`Partition::append_from`].
    pub fn append(&self, request: ProduceAppendRequest) -> PendingAppendHandle {
        self.append_from(
            AppendOrigin::Client(TransactionVerificationStatus::Inside),
            request,
        )
    }

    /// Like [`Partition::append`], but `origin` says who sends the batches and thereby how they are validated.
    pub fn append_from(&self, origin: AppendOrigin, request: ProduceAppendRequest) -> PendingAppendHandle {
        let (sender, done) = oneshot::channel();
        let progress = self
            .start_append(AppendJob {
                origin,
                request,
                done: sender,
            })
            .unwrap_or_else(AppendProgress::NotQueued);
        PendingAppendHandle { progress, done }
    }

    /// Runs an append on this thread if it needs no disk I/O and no other job is ahead of it. Otherwise queues it.
    fn start_append(&self, mut job: AppendJob) -> Result<AppendProgress, PartitionAppendError> {
        let (origin, acks, leader_epoch) = (job.origin, job.request.acks, job.request.leader_epoch);
        let claim = self.claim_to_buffer(job.request.batches.len());
        let admission = self.admit(origin, acks, leader_epoch)?;
        if let Some(claim) = claim {
            let mut after = ActionsAfterUnlock::default();
            match self.append_now(AppendMode::NonBlocking, admission, job, &mut after) {
                ControlFlow::Break(result) => {
                    drop(claim);
                    self.run_deferred(after);
                    return Ok(AppendProgress::Finished(result));
                }
                ControlFlow::Continue(blocked) => job = blocked,
            }
        }
        let (sender, appended) = oneshot::channel();
        let partition = self.this();
        let counted = self.log().queue_append(job.request.batches.len());
        let queued = self.strand.submit(move || {
            let mut after = ActionsAfterUnlock::default();
            // An earlier job may have changed the role.
            let appended = match partition.admit(origin, acks, leader_epoch) {
                Ok(admission) => partition.append_now(AppendMode::Blocking, admission, job, &mut after),
                Err(why) => reject(job.done, why),
            };
            drop(counted);
            if let ControlFlow::Break(result) = appended {
                CompletedProduceResponse::new(sender, result).send();
            }
            partition.run_deferred(after);
        });
        queued
            .map(|()| AppendProgress::Queued(appended))
            .map_err(|_| PartitionAppendError::Busy)
    }

    /// Claims the serial executor if it is idle and the log is likely to take `len` bytes without disk I/O.
    pub(super) fn claim_to_buffer(&self, len: usize) -> Option<SerialExecutorClaim<'_>> {
        self.log.load().may_buffer(len).then(|| self.strand.try_claim())?
    }

    /// Appends the records, or returns the job if it would block. Runs on the partition's serial executor.
    fn append_now(
        &self,
        mode: AppendMode,
        Admission { epoch, has_followers }: Admission,
        job: AppendJob,
        after: &mut ActionsAfterUnlock,
    ) -> AppendAttempt {
        let AppendJob {
            origin,
            request,
            done,
        } = job;
        let (acks, log) = (request.acks, self.log.load());
        let append = LeaderAppend {
            batches: request.batches,
            leader_epoch: epoch,
            now_ms: wall_ms(),
            log_append_time: request.log_append_time,
            origin,
        };
        let appended = log.append_as_leader_in(mode, &append);
        let mut piece = None;
        let (first_offset, until, log_append_time) = match appended {
            Ok(AppendOutcome::Appended(info)) => {
                after.moved = true;
                (after.flush, after.write) = (info.flush_due, info.is_staged);
                BYTES_IN.increment(info.bytes);
                if has_followers {
                    piece = TailCacheEntry::of_append(&log, &append.batches, &info, epoch);
                }
                (info.first_offset, info.next_offset, info.log_append_time)
            }
            Ok(AppendOutcome::Duplicate {
                first_offset,
                last_offset,
                log_append_time,
            }) => (first_offset, last_offset.next(), log_append_time),
            Err(AppendError::WouldBlock) => {
                let request = ProduceAppendRequest {
                    batches: append.batches,
                    ..request
                };
                return ControlFlow::Continue(AppendJob {
                    origin,
                    request,
                    done,
                });
            }
            Err(error) => return reject(done, self.map_append_error(&error)),
        };
        let result = AppendResult {
            base_offset: first_offset,
            log_append_time,
            log_start_offset: log.log_start_offset(),
        };
        let core = &mut *self.core.lock();
        core.offsets.refresh(after);
        // The broker may have resigned its leaderships during the write.
        if let Err(why) = core.state.check_append(Some(epoch)) {
            after
                .due
                .push(CompletedProduceResponse::new(done, Err(why.into())));
            return ControlFlow::Break(Ok(result));
        }
        if let Some(piece) = piece {
            core.tail.push(piece);
        }
        debug_assert!(
            until <= core.offsets.end(),
            "only appended records are acknowledged"
        );
        let response = core
            .pending
            .wait_for_acks(&core.state, (acks, until), result, done);
        after.due.extend(response);
        core.durable_moved(after);
        // Only a higher durable offset can commit records.
        if after.durable_moved {
            core.event(self, after, PartitionState::on_log_progress);
        }
        ControlFlow::Break(Ok(result))
    }

    fn map_append_error(&self, error: &AppendError) -> PartitionAppendError {
        match error {
            AppendError::Sequence(SequenceError::OutOfOrder { .. }) => {
                PartitionAppendError::OutOfOrderSequence
            }
            AppendError::Sequence(SequenceError::Unconfirmed { .. }) => PartitionAppendError::UnknownProducer,
            AppendError::Sequence(SequenceError::InvalidEpoch { .. }) => {
                PartitionAppendError::InvalidProducerEpoch
            }
            AppendError::Transaction(error) => map_transaction_error(error),
            AppendError::WouldBlock => PartitionAppendError::Busy,
            AppendError::Empty | AppendError::Batch(_) => PartitionAppendError::Malformed,
            AppendError::OffsetWentBack { .. }
            | AppendError::EpochWentBack { .. }
            | AppendError::OffsetsExhausted
            | AppendError::Storage(_) => {
                tracing::error!(topic = %self.topic, partition = %self.tp.partition, %error, "append failed");
                self.storage_failed_if_dead();
                PartitionAppendError::Storage
            }
        }
    }
}

fn reject(done: AppendResultSender, why: PartitionAppendError) -> AppendAttempt {
    CompletedProduceResponse::new(done, Err(why)).send();
    ControlFlow::Break(Err(why))
}

fn map_transaction_error(error: &TransactionError) -> PartitionAppendError {
    match error {
        TransactionError::NotBegun { .. } | TransactionError::Outside { .. } => {
            PartitionAppendError::TransactionState
        }
        TransactionError::StillOpen { .. } => PartitionAppendError::EarlierTransaction,
        TransactionError::CoordinatorFenced { .. } => PartitionAppendError::CoordinatorFenced,
        TransactionError::NewLeadership { .. } => RoleError::NotLeader.into(),
        TransactionError::ControlRecords => PartitionAppendError::ControlRecords,
    }
}
