//! A test fixture with a shard and its log, including transactional records and markers.

use std::collections::{BTreeMap, HashMap, HashSet};

use kafka_protocol::messages::{
    TxnOffsetCommitRequest,
    txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
};
use protocol::{ErrorCode, Offset, ProducerEpoch, ProducerId, batch::TransactionOutcome};
use replication::TransactionVerificationStatus;

use crate::{
    group::{
        AuthorizedTopicsFilter, CoordinatorRecord, DeferredGroupResponse, EventTime, GroupConfig,
        GroupCoordinatorResult, GroupReply, GroupRequest, GroupShard, RequestCorrelationToken,
        RequestingClientInfo, tests::bench::text,
    },
    runtime::TransactionalProducerContext,
};

/// The entry at one log offset.
#[derive(Clone, Debug)]
pub(super) enum Entry {
    Record {
        transaction_of: Option<ProducerId>,
        record: CoordinatorRecord,
    },
    Marker {
        producer: ProducerId,
        end: TransactionOutcome,
    },
}

/// Whether a load applies transaction markers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Markers {
    Read,
    /// Markers are ignored.
    Skipped,
}

/// Entries by offset. Compaction may leave gaps.
type Log = BTreeMap<i64, Entry>;

/// A TxnOffsetCommit request for partition 0 of a topic, without group member information.
pub(super) fn commit_in_transaction(group: &str, topic: &str, offset: i64) -> TxnOffsetCommitRequest {
    let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(text(topic).into())
        .with_partitions(vec![partition]);
    TxnOffsetCommitRequest::default()
        .with_group_id(text(group).into())
        .with_topics(vec![topic])
}

#[derive(Debug)]
pub(super) struct TransactionalFixture {
    pub(super) shard: GroupShard,
    pub(super) log: Log,
    pub(super) now: EventTime,
    config: GroupConfig,
    requested: u64,
    answers: HashMap<RequestCorrelationToken, GroupReply>,
}

impl TransactionalFixture {
    pub(super) fn with(config: GroupConfig) -> Self {
        let now = EventTime {
            instant_ms: 5_000,
            wall_ms: 1_700_000_000_000,
            deletion_ms: Some(1_700_000_000_000),
        };
        let mut shard = GroupShard::new(config.clone());
        shard.loaded(now);
        Self {
            shard,
            log: Log::new(),
            now,
            config,
            requested: 0,
            answers: HashMap::new(),
        }
    }

    pub(super) fn end(&self) -> i64 {
        self.log.last_key_value().map_or(0, |(last, _)| last + 1)
    }

    fn append(&mut self, entry: Entry) -> Offset {
        let offset = self.end();
        self.log.insert(offset, entry);
        Offset(offset)
    }

    fn take(&mut self, answers: Vec<DeferredGroupResponse>) {
        for DeferredGroupResponse { token, reply, .. } in answers {
            assert!(self.answers.insert(token, reply).is_none(), "answered once");
        }
    }

    fn absorb(&mut self, outcome: GroupCoordinatorResult) {
        for record in outcome.records {
            self.append(Entry::Record {
                transaction_of: None,
                record,
            });
        }
        self.take(outcome.replies);
    }

    pub(super) fn send(&mut self, api_version: i16, request: GroupRequest) -> RequestCorrelationToken {
        let token = RequestCorrelationToken(self.requested);
        self.requested += 1;
        let caller = RequestingClientInfo {
            client_id: text("app"),
            client_host: text("/127.0.0.1"),
            api_version,
            topics: AuthorizedTopicsFilter::All,
        };
        let writer = request.writer();
        let before = writer.map(|_| self.shard.snapshot());
        let outcome = self.shard.handle(self.now, &caller, token, request);
        let Some(TransactionalProducerContext { producer_id, .. }) = writer else {
            self.absorb(outcome);
            return token;
        };
        assert_eq!(
            before,
            Some(self.shard.snapshot()),
            "the log has not taken it yet"
        );
        for record in outcome.records {
            let offset = self.append(Entry::Record {
                transaction_of: Some(producer_id),
                record: record.clone(),
            });
            let replayed =
                self.shard
                    .replay_in_transaction(producer_id, offset, &record.key, record.value.as_deref());
            replayed.expect("what was written can be read");
        }
        self.take(outcome.replies);
        token
    }

    pub(super) fn response(&self, token: RequestCorrelationToken) -> Option<&GroupReply> {
        self.answers.get(&token)
    }

    pub(super) fn ask(&mut self, api_version: i16, request: GroupRequest) -> GroupReply {
        let token = self.send(api_version, request);
        self.answers.remove(&token).expect("answered at once")
    }

    /// Commits in a producer's transaction, assuming that the transaction coordinator and the log allow it.
    pub(super) fn commit_as(&mut self, producer: ProducerId, body: TxnOffsetCommitRequest) -> ErrorCode {
        let writer = TransactionalProducerContext {
            producer_id: producer,
            epoch: ProducerEpoch(0),
            permit: TransactionVerificationStatus::Unverified,
        };
        let reply = self.ask(5, GroupRequest::CommitInTransaction { body, writer });
        super::super::bench::error_of(&reply)
    }

    pub(super) fn mark(&mut self, producer: ProducerId, end: TransactionOutcome) {
        self.append(Entry::Marker { producer, end });
        self.shard.transaction_ended(producer, end);
    }

    pub(super) fn topic_deleted(&mut self, topic: &str) {
        let outcome = self.shard.topics_deleted(self.now, &[topic]);
        self.absorb(outcome);
    }

    /// Advances the clock and fires the timers that become due.
    pub(super) fn pass(&mut self, ms: u64) {
        let end_ms = self.now.instant_ms + ms;
        while let Some(due) = self.shard.next_deadline().filter(|due| *due <= end_ms) {
            self.advance_to(due.max(self.now.instant_ms));
            let outcome = self.shard.tick(self.now);
            self.absorb(outcome);
        }
        self.advance_to(end_ms);
    }

    fn advance_to(&mut self, instant_ms: u64) {
        let passed = i64::try_from(instant_ms - self.now.instant_ms).expect("not long");
        self.now.wall_ms += passed;
        self.now.deletion_ms = self.now.deletion_ms.map(|deletion_ms| deletion_ms + passed);
        self.now.instant_ms = instant_ms;
    }

    /// Builds a shard by replaying a log.
    pub(super) fn load(&self, log: &Log, markers: Markers) -> GroupShard {
        let mut shard = GroupShard::new(self.config.clone());
        for (&offset, entry) in log {
            match entry {
                Entry::Record {
                    transaction_of,
                    record: CoordinatorRecord { key, value },
                } => match transaction_of {
                    Some(producer) => {
                        shard.replay_in_transaction(*producer, Offset(offset), key, value.as_deref())
                    }
                    None => shard.replay(key, value.as_deref()),
                }
                .expect("what was written can be read"),
                Entry::Marker { producer, end } if markers == Markers::Read => {
                    shard.transaction_ended(*producer, *end);
                }
                Entry::Marker { .. } => {}
            }
        }
        shard
    }

    /// Replaces the coordinator with one loaded from the log.
    pub(super) fn fail_over(&mut self, markers: Markers) {
        let next = self.load(&self.log, markers);
        let old = std::mem::replace(&mut self.shard, next);
        self.take(old.unload());
        self.shard.loaded(self.now);
    }

    /// Compacts the log up to `clean` or the first open transaction, whichever comes first. It keeps each key's last
    /// effective record, and the markers of the remaining records.
    pub(super) fn compacted(&self, clean: i64) -> Log {
        let clean = clean.min(self.first_undecided());
        let mut last = HashMap::new();
        let mut kept = Log::new();
        for (&offset, entry) in &self.log {
            if let Entry::Record { record, .. } = entry
                && offset < clean
                && self.counts(offset) == Some(TransactionOutcome::Commit)
            {
                last.insert(&record.key, offset);
            }
        }
        let mut left = HashSet::new();
        for (&offset, entry) in &self.log {
            let stays = match entry {
                _ if offset >= clean => true,
                Entry::Record { record, .. } => {
                    last.get(&record.key) == Some(&offset) && record.value.is_some()
                }
                Entry::Marker { producer, .. } => left.remove(producer),
            };
            if stays {
                if let Entry::Record {
                    transaction_of: Some(producer),
                    ..
                } = entry
                {
                    left.insert(*producer);
                }
                kept.insert(offset, entry.clone());
            }
        }
        kept
    }

    fn first_undecided(&self) -> i64 {
        let offsets = self.log.keys().copied();
        offsets
            .into_iter()
            .find(|&offset| self.counts(offset).is_none())
            .unwrap_or(i64::MAX)
    }

    /// Returns the result of the record's transaction according to the log, or `None` while it is open.
    pub(super) fn counts(&self, offset: i64) -> Option<TransactionOutcome> {
        let Some(Entry::Record {
            transaction_of: Some(producer),
            ..
        }) = self.log.get(&offset)
        else {
            return Some(TransactionOutcome::Commit);
        };
        self.log.range(offset..).find_map(|(_, entry)| match entry {
            Entry::Marker { producer: ended, end } if ended == producer => Some(*end),
            _ => None,
        })
    }
}
