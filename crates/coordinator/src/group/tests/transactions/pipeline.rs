//! Consume-transform-produce workers for one partition, which commit offsets in the same transaction as their output.
//! Workers are killed, or are paused and resume after others have replaced them.

use std::collections::BTreeMap;

use kafka_protocol::protocol::StrBytes;
use protocol::{ErrorCode, ProducerId, batch::TransactionOutcome};

use super::{
    DisabledRule, Violation,
    fixture::{Markers, TransactionalFixture, commit_in_transaction},
};
use crate::{
    group::{
        GroupConfig, GroupReply, GroupRequest, RequestCorrelationToken,
        tests::bench::{error_of, fetch_of, heartbeat, join, sync, text},
    },
    random::SplitMix64,
};

const WORKERS: usize = 3;
/// The assignment of the member that owns the partition.
const PARTITION: &str = "0";

/// What a worker does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Join,
    Joining(RequestCorrelationToken),
    Syncing(RequestCorrelationToken),
    /// It has its assignment but has not fetched its position.
    Assigned,
    /// It consumes the record at this position.
    Consume(i64),
    /// It has produced it, in a transaction.
    Commit(i64),
    /// It has also committed the next offset.
    End(i64),
    /// Its transaction is committed, but the marker has not reached the group's partition.
    Ending(i64),
}

#[derive(Clone, Debug)]
struct Worker {
    phase: Phase,
    producer: ProducerId,
    member: String,
    generation: i32,
}

struct Pipeline {
    fixture: TransactionalFixture,
    random: SplitMix64,
    without: Option<DisabledRule>,
    workers: Vec<Worker>,
    producers: i64,
    /// Markers in flight to the group's partition.
    markers: Vec<(ProducerId, TransactionOutcome)>,
    /// How often each record was produced in a transaction that is committed.
    produced: BTreeMap<i64, usize>,
}

pub(super) fn run(seed: u64, without: Option<DisabledRule>) -> Result<(), Violation> {
    let mut pipeline = Pipeline {
        fixture: TransactionalFixture::with(GroupConfig::default()),
        random: SplitMix64(seed),
        without,
        workers: Vec::new(),
        producers: 0,
        markers: Vec::new(),
        produced: BTreeMap::new(),
    };
    for _ in 0..WORKERS {
        let worker = pipeline.fresh();
        pipeline.workers.push(worker);
    }
    for _ in 0..300 {
        pipeline.step();
    }
    pipeline.check()
}

impl Pipeline {
    /// A process that has just started. Its producer id stands for the epoch that fences the one before it.
    fn fresh(&mut self) -> Worker {
        self.producers += 1;
        Worker {
            phase: Phase::Join,
            producer: ProducerId(self.producers),
            member: String::new(),
            generation: -1,
        }
    }

    fn step(&mut self) {
        let at = self.random.below(WORKERS);
        match self.random.below(20) {
            0..12 => self.act(at),
            12..16 => self.deliver(),
            16 => self.kill(at),
            17 => self.fixture.fail_over(Markers::Read),
            _ => {
                let ms = 1 + self.random.below(8_000) as u64;
                self.fixture.pass(ms);
            }
        }
    }

    /// A marker reaches the group's partition.
    fn deliver(&mut self) {
        if self.markers.is_empty() {
            return;
        }
        let at = self.random.below(self.markers.len());
        let (producer, end) = self.markers.remove(at);
        self.fixture.mark(producer, end);
        for worker in &mut self.workers {
            if let Phase::Ending(position) = worker.phase
                && worker.producer == producer
            {
                worker.phase = Phase::Consume(position + 1);
            }
        }
    }

    /// Replaces a worker with a new process and aborts its open transaction.
    fn kill(&mut self, at: usize) {
        self.abort(at);
        self.workers[at] = self.fresh();
    }

    fn abort(&mut self, at: usize) {
        if let Phase::Commit(_) | Phase::End(_) = self.workers[at].phase {
            self.markers
                .push((self.workers[at].producer, TransactionOutcome::Abort));
        }
    }

    /// Handles a worker that the group has dropped: it aborts and rejoins.
    fn start_over(&mut self, at: usize, why: ErrorCode) {
        self.abort(at);
        let mut again = self.fresh();
        if matches!(why, ErrorCode::RebalanceInProgress | ErrorCode::NotCoordinator) {
            again.member = std::mem::take(&mut self.workers[at].member);
        }
        self.workers[at] = again;
    }

    fn act(&mut self, at: usize) {
        let worker = self.workers[at].clone();
        let next = match worker.phase {
            Phase::Join => {
                let request = GroupRequest::Join {
                    body: join(&worker.member, &["range"]),
                    fresh_member_id: uuid::Uuid::from_u128(worker.producer.0 as u128),
                };
                Phase::Joining(self.fixture.send(3, request))
            }
            Phase::Joining(token) | Phase::Syncing(token) => match self.fixture.response(token).cloned() {
                None => worker.phase,
                Some(reply) if error_of(&reply) != ErrorCode::None => {
                    return self.start_over(at, error_of(&reply));
                }
                Some(GroupReply::Join(joined)) => {
                    let ids: Vec<StrBytes> = joined
                        .members
                        .iter()
                        .map(|member| member.member_id.clone())
                        .collect();
                    let shares: Vec<(&str, &str)> = ids
                        .iter()
                        .zip([PARTITION].into_iter().chain(std::iter::repeat("")))
                        .map(|(id, share)| (id.as_str(), share))
                        .collect();
                    self.workers[at].member = joined.member_id.to_string();
                    self.workers[at].generation = joined.generation_id;
                    let body = sync(&joined.member_id, joined.generation_id, &shares);
                    Phase::Syncing(self.fixture.send(5, GroupRequest::Sync(body)))
                }
                Some(GroupReply::Sync(synced)) if synced.assignment == PARTITION => Phase::Assigned,
                // It has nothing to do before the next rebalance.
                Some(_) => match self.beat(&worker) {
                    ErrorCode::None => worker.phase,
                    why => return self.start_over(at, why),
                },
            },
            Phase::Assigned => self.position().map_or(worker.phase, Phase::Consume),
            // It does not always learn in time that it has been replaced.
            Phase::Consume(position) => match self.beat(&worker) {
                ErrorCode::None => Phase::Commit(position),
                _ if self.random.once_in(2) => Phase::Commit(position),
                why => return self.start_over(at, why),
            },
            Phase::Commit(position) => match self.commit(&worker, position + 1) {
                ErrorCode::None => Phase::End(position),
                why => return self.start_over(at, why),
            },
            Phase::End(position) => {
                *self.produced.entry(position).or_default() += 1;
                self.markers.push((worker.producer, TransactionOutcome::Commit));
                Phase::Ending(position)
            }
            Phase::Ending(_) => worker.phase,
        };
        self.workers[at].phase = next;
    }

    fn beat(&mut self, worker: &Worker) -> ErrorCode {
        let body = heartbeat(&worker.member, worker.generation);
        error_of(&self.fixture.ask(4, GroupRequest::Heartbeat(body)))
    }

    /// Fetches the position to resume from. `None` means that it is unstable and must be fetched again.
    fn position(&mut self) -> Option<i64> {
        let stable = self.without != Some(DisabledRule::StableOffsets);
        let GroupReply::FetchOffsets(reply) = self.fixture.ask(8, fetch_of("g", Some("t"), stable)) else {
            panic!("another reply");
        };
        let partition = &reply.topics[0].partitions[0];
        (partition.error_code == 0).then_some(partition.committed_offset.max(0))
    }

    fn commit(&mut self, worker: &Worker, offset: i64) -> ErrorCode {
        let mut body = commit_in_transaction("g", "t", offset);
        if self.without != Some(DisabledRule::Members) {
            body = body
                .with_member_id(text(&worker.member))
                .with_generation_id_or_member_epoch(worker.generation);
        }
        self.fixture.commit_as(worker.producer, body)
    }

    fn check(&self) -> Result<(), Violation> {
        if self.produced.values().any(|&times| times > 1) {
            return Err(Violation::Twice);
        }
        if self
            .produced
            .keys()
            .zip(0..)
            .any(|(&position, next)| position != next)
        {
            return Err(Violation::Lost);
        }
        Ok(())
    }
}
