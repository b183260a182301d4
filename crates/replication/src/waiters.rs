//! Produce requests that wait for the durable offset (`acks=1`) or the high watermark (`acks=all`) to reach an offset.
//! They are ordered by offset, so that progress touches only the requests that it completes.

use std::collections::VecDeque;

use protocol::Offset;
use smallvec::SmallVec;
use storage::prefetch_ends;
use tokio::sync::oneshot;

use crate::error::PartitionAppendError;

/// The result of a successful append, as it is returned to the producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendResult {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// The timestamp that was set on the records (ms since 1970) if the topic uses LogAppendTime.
    pub log_append_time: Option<i64>,
    /// The partition's log start offset.
    pub log_start_offset: Offset,
}

/// The sender for an append's outcome. Dropping it tells the receiver that the outcome is unknown.
pub(crate) type AppendResultSender = oneshot::Sender<Result<AppendResult, PartitionAppendError>>;

/// The responses that one event completes, which is usually one.
pub(crate) type DueResponses = SmallVec<CompletedProduceResponse, 1>;

/// A response that is ready. It is sent after the partition's lock is released.
#[derive(Debug)]
pub(crate) struct CompletedProduceResponse {
    reply: AppendResultSender,
    response: Result<AppendResult, PartitionAppendError>,
}

impl CompletedProduceResponse {
    pub(crate) fn new(
        reply: AppendResultSender,
        response: Result<AppendResult, PartitionAppendError>,
    ) -> Self {
        Self { reply, response }
    }

    pub(crate) fn send(self) {
        // The producer may have disconnected or timed out.
        let _ = self.reply.send(self.response);
    }
}

/// The waiting produce requests of one partition.
#[derive(Debug, Default)]
pub(crate) struct ProduceWaiters {
    waiting: VecDeque<(Offset, AppendResult, AppendResultSender)>,
    prune_at: usize,
}

/// The number of waiting produce requests below which those whose caller has stopped waiting are not pruned.
const PRUNE_MIN: usize = 256;

impl ProduceWaiters {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn prefetch(&self) {
        prefetch_ends(&self.waiting);
    }

    /// Registers a produce request that completes with `result` once the offset `until` is reached.
    pub(crate) fn wait(&mut self, until: Offset, result: AppendResult, reply: AppendResultSender) {
        // Requests that timed out are removed when their offset is reached. Until then, pruning keeps the total within
        // twice the number of live requests, at constant amortized cost.
        if self.waiting.len() >= self.prune_at.max(PRUNE_MIN) {
            self.waiting.retain(|(.., reply)| !reply.is_closed());
            self.prune_at = self.waiting.len() * 2;
        }
        // Only the retry of an earlier batch does not go to the end.
        if self.waiting.back().is_none_or(|(last, ..)| *last <= until) {
            return self.waiting.push_back((until, result, reply));
        }
        let at = self.waiting.partition_point(|(offset, ..)| *offset <= until);
        self.waiting.insert(at, (until, result, reply));
    }

    /// Completes every request whose offset is at most `reached`.
    pub(crate) fn release(&mut self, reached: Offset, due: &mut DueResponses) {
        while let Some((_, result, reply)) = self.waiting.pop_front_if(|(offset, ..)| *offset <= reached) {
            due.push(CompletedProduceResponse::new(reply, Ok(result)));
        }
        if self.waiting.is_empty() {
            // Idle partitions must not keep the memory of a burst.
            self.waiting.shrink_to(8);
        }
    }

    /// Fails every waiting request with `why`.
    pub(crate) fn fail_all(&mut self, why: PartitionAppendError, due: &mut DueResponses) {
        for (.., reply) in std::mem::take(&mut self.waiting) {
            due.push(CompletedProduceResponse::new(reply, Err(why)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(base: i64) -> AppendResult {
        AppendResult {
            base_offset: Offset(base),
            log_append_time: None,
            log_start_offset: Offset(0),
        }
    }

    #[test]
    fn progress_completes_only_the_covered_waiters_in_order() {
        let mut waiters = ProduceWaiters::default();
        let mut answers = Vec::new();
        for until in [3, 1, 2, 2] {
            let (reply, response) = oneshot::channel();
            waiters.wait(Offset(until), result(until - 1), reply);
            answers.push((until, response));
        }
        let mut due = DueResponses::new();
        waiters.release(Offset(2), &mut due);
        assert_eq!(due.len(), 3);
        due.into_iter().for_each(CompletedProduceResponse::send);
        for (until, mut response) in answers {
            let expected = (until <= 2).then(|| Ok(result(until - 1)));
            assert_eq!(response.try_recv().ok(), expected);
        }
    }

    #[test]
    fn abandoned_waiters_are_pruned() {
        let mut waiters = ProduceWaiters::default();
        for until in 0..100_000 {
            let (reply, _) = oneshot::channel();
            waiters.wait(Offset(until), result(until), reply);
        }
        assert!(waiters.waiting.len() <= PRUNE_MIN);
    }
}
