//! Models `coordinator::runtime` without its tasks. The shard decides, its records are appended to its partition's log,
//! and the replies and commands that depend on them are released once they are committed.

use std::collections::{BTreeMap, VecDeque};

use coordinator::runtime::{
    CoordinatorRecord, CoordinatorResult, CoordinatorShard, EventTime, LogRecord, RequestCorrelationToken,
    ResponseSendCondition,
};
use coordinator::transaction::ProducerIdAndEpoch;
use protocol::{ErrorCode, Offset};
use replication::EndTransaction;
use storage::producers::{AppendOrigin, TransactionVerificationStatus};

use super::log::{Content, Log, Writer};

/// A loaded shard. `A` identifies the sender of a request.
pub(super) struct Host<S: CoordinatorShard, A> {
    pub(super) shard: S,
    end: Offset,
    tokens: u64,
    requested: BTreeMap<RequestCorrelationToken, A>,
    waiting: VecDeque<(Offset, RequestCorrelationToken, S::Reply)>,
    ordered: VecDeque<(Offset, S::Command)>,
}

/// The replies and commands that a shard releases.
pub(super) struct Leaving<S: CoordinatorShard, A> {
    pub(super) replies: Vec<(A, Result<S::Reply, ErrorCode>)>,
    pub(super) orders: Vec<S::Command>,
}

impl<S: CoordinatorShard, A> Default for Leaving<S, A> {
    fn default() -> Self {
        Self {
            replies: Vec::new(),
            orders: Vec::new(),
        }
    }
}

/// Builds a shard by replaying the log.
pub(super) fn replay<S: CoordinatorShard>(log: &Log, context: &S::Context) -> S {
    let mut shard = S::new(context);
    for batch in &log.batches {
        match (&batch.content, batch.header.producer_id) {
            (Content::Marker(marker), Some(producer)) => shard.transaction_ended(producer, marker.end),
            (Content::Records(records), producer) => {
                let transaction_of = producer.filter(|_| batch.header.is_transactional());
                take_over(&mut shard, batch.header.base_offset, transaction_of, records);
            }
            (Content::Marker(_) | Content::Value(_), _) => {}
        }
    }
    shard
}

fn take_over<S: CoordinatorShard>(
    shard: &mut S,
    base: Offset,
    transaction_of: Option<protocol::ProducerId>,
    records: &[CoordinatorRecord],
) {
    for (offset, record) in (base.0..).zip(records) {
        let replayed = shard.replay(LogRecord {
            offset: Offset(offset),
            transaction_of,
            key: &record.key,
            value: record.value.as_deref(),
        });
        assert!(replayed.is_ok(), "a shard cannot read what it wrote");
    }
}

impl<S: CoordinatorShard, A> Host<S, A> {
    /// Loads a shard. Everything in the log is committed by then.
    pub(super) fn load(log: &Log, context: &S::Context, now: EventTime) -> Self {
        let mut shard: S = replay(log, context);
        shard.follow(context);
        shard.lead(log.epoch);
        shard.loaded(now);
        Self {
            shard,
            end: log.end(),
            tokens: 0,
            requested: BTreeMap::new(),
            waiting: VecDeque::new(),
            ordered: VecDeque::new(),
        }
    }

    pub(super) fn ask(
        &mut self,
        log: &mut Log,
        now: EventTime,
        request: S::Request,
        requester: A,
    ) -> Leaving<S, A> {
        self.tokens += 1;
        let token = RequestCorrelationToken(self.tokens);
        self.requested.insert(token, requester);
        let writer = S::writer(&request);
        let outcome = self.shard.handle(now, token, request);
        let Some(writer) = writer.filter(|_| !outcome.records.is_empty()) else {
            return self.write(log, outcome);
        };
        // The log may legitimately reject this append, so the shard changes only after it succeeds.
        let producer = ProducerIdAndEpoch {
            id: writer.producer_id,
            epoch: writer.epoch,
        };
        let in_whose_name = Some(Writer {
            producer,
            sequence: 0,
        });
        let content = Content::Records(outcome.records.clone());
        match log.append(AppendOrigin::Coordinator(writer.permit), in_whose_name, content) {
            Ok(placed) => {
                take_over(&mut self.shard, placed.base, Some(producer.id), &outcome.records);
                self.end = placed.end;
                self.leave(outcome)
            }
            Err(refused) => {
                // The same error mapping as in the runtime.
                let refused = match refused {
                    ErrorCode::InvalidTxnState => ErrorCode::TransactionAbortable,
                    ErrorCode::NotLeaderOrFollower => ErrorCode::NotCoordinator,
                    refused => refused,
                };
                let mut leaving = Leaving::default();
                leaving.replies.extend(
                    self.requested
                        .remove(&token)
                        .map(|requester| (requester, Err(refused))),
                );
                leaving
            }
        }
    }

    pub(super) fn tick(&mut self, log: &mut Log, now: EventTime) -> Leaving<S, A> {
        let mut leaving = Leaving::default();
        while self
            .shard
            .next_deadline()
            .is_some_and(|due| due <= now.instant_ms)
        {
            let outcome = self.shard.tick(now);
            let more = self.write(log, outcome);
            leaving.replies.extend(more.replies);
            leaving.orders.extend(more.orders);
        }
        leaving
    }

    /// Ends a transaction in this partition. Returns the offset after its marker.
    pub(super) fn end_transaction(
        &mut self,
        log: &mut Log,
        end: &EndTransaction,
    ) -> Result<Offset, ErrorCode> {
        let placed = mark(log, end)?;
        self.end = placed;
        self.shard.transaction_ended(end.producer_id, end.marker.end);
        Ok(placed)
    }

    fn write(&mut self, log: &mut Log, outcome: CoordinatorResult<S::Reply, S::Command>) -> Leaving<S, A> {
        if !outcome.records.is_empty() {
            let content = Content::Records(outcome.records.clone());
            let placed = log.append(
                AppendOrigin::Coordinator(TransactionVerificationStatus::Inside),
                None,
                content,
            );
            self.end = placed.expect("a coordinator's own records are always taken").end;
        }
        self.leave(outcome)
    }

    fn leave(&mut self, outcome: CoordinatorResult<S::Reply, S::Command>) -> Leaving<S, A> {
        let mut leaving = Leaving::default();
        for response in outcome.replies {
            match response.after {
                ResponseSendCondition::Now => leaving.replies.extend(
                    self.requested
                        .remove(&response.token)
                        .map(|requester| (requester, Ok(response.reply))),
                ),
                ResponseSendCondition::Committed => {
                    self.waiting.push_back((self.end, response.token, response.reply));
                }
            }
        }
        for order in outcome.commands {
            match order.after {
                ResponseSendCondition::Now => leaving.orders.push(order.command),
                ResponseSendCondition::Committed => self.ordered.push_back((self.end, order.command)),
            }
        }
        leaving
    }

    /// Releases the replies and commands whose records are below `high_watermark`.
    pub(super) fn committed(&mut self, high_watermark: Offset) -> Leaving<S, A> {
        let mut leaving = Leaving::default();
        while self
            .waiting
            .front()
            .is_some_and(|first| first.0 <= high_watermark)
            && let Some((_, token, reply)) = self.waiting.pop_front()
        {
            leaving.replies.extend(
                self.requested
                    .remove(&token)
                    .map(|requester| (requester, Ok(reply))),
            );
        }
        while self
            .ordered
            .front()
            .is_some_and(|first| first.0 <= high_watermark)
            && let Some((_, order)) = self.ordered.pop_front()
        {
            leaving.orders.push(order);
        }
        leaving
    }

    /// Drops the pending commands without executing them.
    pub(super) fn forget_orders(&mut self) {
        self.ordered.clear();
    }

    /// Unloads the shard. Returns the senders that still wait, which must be told that the coordinator has moved.
    pub(super) fn resign(self) -> impl Iterator<Item = A> {
        self.requested.into_values()
    }
}

/// Writes the marker that ends a transaction. Returns the offset after it.
pub(super) fn mark(log: &mut Log, end: &EndTransaction) -> Result<Offset, ErrorCode> {
    let producer = ProducerIdAndEpoch {
        id: end.producer_id,
        epoch: end.producer_epoch,
    };
    let writer = Writer {
        producer,
        sequence: -1,
    };
    let placed = log.append(
        AppendOrigin::Marker(end.version),
        Some(writer),
        Content::Marker(end.marker),
    )?;
    Ok(placed.end)
}
