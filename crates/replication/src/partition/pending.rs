//! The requests that wait at a leader. They all fail when it stops leading, because its records may then be truncated.

use protocol::Offset;
use tokio::sync::oneshot;

use super::Acks;
use crate::waiters::{AppendResultSender, CompletedProduceResponse, DueResponses, ProduceWaiters};
use crate::{AppendResult, PartitionAppendError, PartitionEventInputs, PartitionState, RoleError};

#[derive(Default)]
pub(super) struct PendingRequests {
    /// The `acks=all` produce requests, which wait for the high watermark.
    committed: ProduceWaiters,
    /// The `acks=1` produce requests, which wait for their records to become durable on the leader.
    durable_here: ProduceWaiters,
    /// The DeleteRecords requests, which wait until every live replica's log starts at their offset.
    deletions: Vec<(Offset, oneshot::Sender<Result<(), RoleError>>)>,
}

impl PendingRequests {
    pub(super) fn prefetch(&self) {
        self.committed.prefetch();
        self.durable_here.prefetch();
    }

    pub(super) fn awaits_commit(&self) -> bool {
        !self.committed.is_empty()
    }

    /// Makes a produce request wait until `acks` holds for the offsets below `until`. With `acks=all`, a duplicate may be
    /// committed already, and an ISR below `min.insync.replicas` fails the request because the wait could be unbounded.
    pub(super) fn wait_for_acks(
        &mut self,
        state: &PartitionState,
        (acks, until): (Acks, Offset),
        result: AppendResult,
        reply: AppendResultSender,
    ) -> Option<CompletedProduceResponse> {
        debug_assert!(state.leader().is_ok(), "only a leader acknowledges records");
        match acks {
            Acks::Leader => self.durable_here.wait(until, result, reply),
            Acks::All if until > state.high_watermark() && state.is_under_min_isr() => {
                let why = PartitionAppendError::NotEnoughReplicasAfterAppend;
                return Some(CompletedProduceResponse::new(reply, Err(why)));
            }
            Acks::All if until > state.high_watermark() => self.wait_for_commit(until, result, reply),
            Acks::All | Acks::None => return Some(CompletedProduceResponse::new(reply, Ok(result))),
        }
        None
    }

    pub(super) fn wait_for_commit(&mut self, until: Offset, result: AppendResult, reply: AppendResultSender) {
        self.committed.wait(until, result, reply);
    }

    pub(super) fn wait_for_deletion(&mut self, up_to: Offset) -> oneshot::Receiver<Result<(), RoleError>> {
        let (reply, response) = oneshot::channel();
        self.deletions.push((up_to, reply));
        response
    }

    pub(super) fn on_durable(&mut self, durable: Offset, due: &mut DueResponses) {
        self.durable_here.release(durable, due);
    }

    pub(super) fn on_committed(&mut self, high_watermark: Offset, due: &mut DueResponses) {
        self.committed.release(high_watermark, due);
    }

    pub(super) fn on_under_min_isr(&mut self, due: &mut DueResponses) {
        let why = PartitionAppendError::NotEnoughReplicasAfterAppend;
        self.committed.fail_all(why, due);
    }

    /// Completes the requests whose records every live replica has deleted, and drops those that have timed out. A
    /// response only wakes a task, so it may be sent under the state lock.
    pub(super) fn release_deletions(&mut self, state: &PartitionState, facts: &PartitionEventInputs<'_>) {
        self.deletions.retain(|(_, reply)| !reply.is_closed());
        if !self.deletions.is_empty()
            && let Ok(low_watermark) = state.low_watermark(facts)
        {
            for (_, reply) in self.deletions.extract_if(.., |entry| entry.0 <= low_watermark) {
                let _ = reply.send(Ok(()));
            }
        }
    }

    pub(super) fn fail_all(&mut self, why: RoleError, due: &mut DueResponses) {
        self.committed.fail_all(why.into(), due);
        self.durable_here.fail_all(why.into(), due);
        for (_, reply) in std::mem::take(&mut self.deletions) {
            let _ = reply.send(Err(why));
        }
    }
}
