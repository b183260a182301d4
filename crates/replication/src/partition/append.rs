//! The produce path. It has two phases: appends are queued in call order, and the waits for their acknowledgements
//! overlap.

use std::sync::LazyLock;

use bytes::Bytes;
use protocol::{LeaderEpoch, Offset};
use storage::{
    AppendError, AppendOrigin, AppendOutcome, LeaderAppend, TransactionError, TransactionVerificationStatus,
};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{ActionsAfterUnlock, Partition, tail::TailCacheEntry};
use crate::{
    PartitionAppendError, PartitionState, RoleError,
    disk::DiskJobCompletionCallback,
    metric_names,
    shared::SharedReplicaContext,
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

/// A handle for waiting on a queued append.
#[derive(Debug)]
pub struct PendingAppendHandle {
    appended: oneshot::Receiver<Result<AppendResult, PartitionAppendError>>,
    done: oneshot::Receiver<Result<AppendResult, PartitionAppendError>>,
    not_queued: Option<PartitionAppendError>,
}

impl PendingAppendHandle {
    /// Returns the error if the append was rejected before it was queued. The waiting methods return the same error.
    pub fn not_queued(&self) -> Option<PartitionAppendError> {
        self.not_queued
    }

    /// Waits until the records are in the leader's log, where they may not be durable yet. It may be awaited only once.
    /// It is for `acks=0` and for callers that need the offsets early.
    pub async fn appended(&mut self) -> Result<AppendResult, PartitionAppendError> {
        self.not_queued.map_or(Ok(()), Err)?;
        // The job was dropped with its queue, because the disk threads have stopped.
        (&mut self.appended)
            .await
            .unwrap_or(Err(PartitionAppendError::Busy))
    }

    /// Waits until the requested acknowledgement level is reached, or until `deadline`.
    pub async fn committed(self, deadline: Instant) -> Result<AppendResult, PartitionAppendError> {
        self.not_queued.map_or(Ok(()), Err)?;
        match tokio::time::timeout_at(deadline, self.done).await {
            Ok(Ok(response)) => response,
            Ok(Err(_)) | Err(_) => Err(PartitionAppendError::TimedOut),
        }
    }
}

/// The sending side of a [`PendingAppendHandle`], through which the append's results are reported.
struct PendingAppendSenders {
    appended: AppendResultSender,
    done: AppendResultSender,
}

impl PendingAppendSenders {
    fn reject(self, why: PartitionAppendError) {
        CompletedProduceResponse::new(self.appended, Err(why)).send();
        CompletedProduceResponse::new(self.done, Err(why)).send();
    }
}

/// Checks that a request may be appended now, and returns the leader epoch.
fn admit(
    state: &PartitionState,
    origin: AppendOrigin,
    acks: Acks,
    leader_epoch: Option<LeaderEpoch>,
) -> Result<LeaderEpoch, PartitionAppendError> {
    let epoch = state.check_append(leader_epoch)?;
    state.check_writable(origin)?;
    if acks == Acks::All && state.is_under_min_isr() {
        return Err(PartitionAppendError::NotEnoughReplicas);
    }
    Ok(epoch)
}

impl Partition {
    /// Checks that an append would be admitted now. Call it before validating the records, as Kafka does. A producer
    /// that got a retriable error for an earlier batch must not get a fatal error for a later one. It would bump its
    /// epoch, and the retry of the earlier batch would no longer be recognized as a duplicate.
    pub fn check_produce(&self, acks: Acks) -> Result<(), PartitionAppendError> {
        let origin = AppendOrigin::Client(TransactionVerificationStatus::Inside);
        admit(&self.core.lock().state, origin, acks, None).map(|_| ())
    }

    /// Queues an append and returns immediately. Appends run in call order. A transactional batch is accepted only if
    /// its transaction is open in this partition. See [`Partition::append_from`].
    pub fn append(&self, request: ProduceAppendRequest) -> PendingAppendHandle {
        self.append_from(
            AppendOrigin::Client(TransactionVerificationStatus::Inside),
            request,
        )
    }

    /// Like [`Partition::append`], but `origin` says who sends the batches and thereby how they are validated.
    pub fn append_from(&self, origin: AppendOrigin, request: ProduceAppendRequest) -> PendingAppendHandle {
        let (appended_reply, appended) = oneshot::channel();
        let (done_reply, done) = oneshot::channel();
        let senders = PendingAppendSenders {
            appended: appended_reply,
            done: done_reply,
        };
        // Reject early if possible. The strand checks again.
        let admitted = admit(
            &self.core.lock().state,
            origin,
            request.acks,
            request.leader_epoch,
        );
        let queued = admitted.and_then(|_| {
            let (partition, directory) = (self.this(), self.log.load().directory_key());
            let queued = self.strand.submit_append(directory, move || {
                let mut after = ActionsAfterUnlock::default();
                partition.append_now(origin, request, senders, &mut after);
                // Notify the followers of the records before waiting for the local flush.
                let flush = std::mem::take(&mut after.flush);
                partition.run_deferred(after);
                flush.then(|| -> DiskJobCompletionCallback {
                    Box::new(move |blocking| partition.flush(blocking))
                })
            });
            queued.map_err(|_| PartitionAppendError::Busy)
        });
        PendingAppendHandle {
            appended,
            done,
            not_queued: queued.err(),
        }
    }

    /// Appends the records. Runs on the partition's serial executor.
    fn append_now(
        &self,
        origin: AppendOrigin,
        request: ProduceAppendRequest,
        senders: PendingAppendSenders,
        after: &mut ActionsAfterUnlock,
    ) {
        let (admitted, has_followers) = {
            let state = &self.core.lock().state;
            let has_followers = state.leader().is_ok_and(|leader| leader.replicas().len() > 1);
            (
                admit(state, origin, request.acks, request.leader_epoch),
                has_followers,
            )
        };
        let epoch = match admitted {
            Ok(epoch) => epoch,
            Err(why) => return senders.reject(why),
        };
        let acks = request.acks;
        // Keep a shared slice of the request for the tail cache. With LogAppendTime, the log stores different bytes.
        let batches = request.log_append_time.is_none().then(|| request.batches.clone());
        let appended = self.log.load().append_as_leader(LeaderAppend {
            batches: request.batches,
            leader_epoch: epoch,
            now_ms: SharedReplicaContext::wall_clock_ms(),
            log_append_time: request.log_append_time,
            origin,
        });
        let mut piece = None;
        let (first_offset, until, log_append_time) = match appended {
            Ok(AppendOutcome::Appended(info)) => {
                after.moved = true;
                after.flush = info.flush_due;
                BYTES_IN.increment(info.bytes);
                piece = batches.filter(|_| has_followers).and_then(|batches| {
                    TailCacheEntry::placed(&batches, info.first_offset, info.next_offset, epoch)
                });
                (info.first_offset, info.next_offset, info.log_append_time)
            }
            Ok(AppendOutcome::Duplicate {
                first_offset,
                last_offset,
                log_append_time,
            }) => (first_offset, last_offset.next(), log_append_time),
            Err(error) => return senders.reject(self.map_append_error(&error)),
        };
        let result = AppendResult {
            base_offset: first_offset,
            log_append_time,
            log_start_offset: self.log.load().log_start_offset(),
        };
        {
            let mut core = self.core.lock();
            core.refresh(&self.log.load(), after);
            after
                .due
                .push(CompletedProduceResponse::new(senders.appended, Ok(result)));
            // The broker may have resigned its leaderships during the write.
            match core.state.check_append(Some(epoch)) {
                Err(why) => after
                    .due
                    .push(CompletedProduceResponse::new(senders.done, Err(why.into()))),
                Ok(_) => {
                    if let Some(piece) = piece {
                        core.tail.push(piece);
                    }
                    match acks {
                        Acks::None => after
                            .due
                            .push(CompletedProduceResponse::new(senders.done, Ok(result))),
                        Acks::Leader => core.durable_here.wait(until, result, senders.done),
                        Acks::All => core.wait_committed(until, result, senders.done, after),
                    }
                    core.durable_moved(&self.log.load(), after);
                    core.event(self, after, PartitionState::on_log_progress);
                }
            }
        }
    }

    fn map_append_error(&self, error: &AppendError) -> PartitionAppendError {
        match error {
            AppendError::OutOfOrderSequence { .. } => PartitionAppendError::OutOfOrderSequence,
            AppendError::InvalidProducerEpoch { .. } => PartitionAppendError::InvalidProducerEpoch,
            AppendError::Transaction(error) => map_transaction_error(error),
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

impl super::PartitionMutableState {
    /// Makes an `acks=all` request wait for the high watermark. The request completes immediately if it is a duplicate
    /// that is already committed. It fails immediately if the ISR is below `min.insync.replicas`, because the wait
    /// could be unbounded.
    fn wait_committed(
        &mut self,
        until: Offset,
        result: AppendResult,
        reply: AppendResultSender,
        after: &mut ActionsAfterUnlock,
    ) {
        if until <= self.state.high_watermark() {
            after.due.push(CompletedProduceResponse::new(reply, Ok(result)));
        } else if self.state.is_under_min_isr() {
            let why = PartitionAppendError::NotEnoughReplicasAfterAppend;
            after.due.push(CompletedProduceResponse::new(reply, Err(why)));
        } else {
            self.committed.wait(until, result, reply);
        }
    }
}
