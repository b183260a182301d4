//! A partition's log as its leaders see it: the batches, the high watermark, and the product's own producer state.
//! Replicas are not modelled individually. A new leader has every committed batch and some of the uncommitted ones.

use bytes::Bytes;
use coordinator::runtime::CoordinatorRecord;
use protocol::batch::{BatchBuilder, BatchHeader, EndMarker, TransactionVersion};
use protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset, ProducerId};
use storage::format::TransactionIndexEntry;
use storage::producers::{
    AppendOrigin, ProducerError, ProducerState, SequenceCheck, SequenceError, TransactionError,
};

use super::Fault;
use crate::random::Random;

const TRANSACTIONAL: i16 = 0x10;

/// What a batch holds.
#[derive(Clone, Debug)]
pub(super) enum Content {
    /// One record with a unique value.
    Value(u64),
    /// Records of a coordinator.
    Records(Vec<CoordinatorRecord>),
    Marker(EndMarker),
}

#[derive(Clone, Debug)]
pub(super) struct Batch {
    pub(super) header: BatchHeader,
    pub(super) content: Content,
}

/// The offsets of an appended batch. `end` is exclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Placed {
    pub(super) base: Offset,
    pub(super) end: Offset,
}

/// The producer and sequence with which a batch is written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Writer {
    pub(super) producer: coordinator::transaction::ProducerIdAndEpoch,
    pub(super) sequence: i32,
}

#[derive(Debug)]
pub(super) struct Log {
    pub(super) batches: Vec<Batch>,
    pub(super) high_watermark: Offset,
    pub(super) epoch: LeaderEpoch,
    /// `None` during an election.
    pub(super) leader: Option<BrokerId>,
    pub(super) producers: ProducerState,
    /// The offset up to which batches were sent to the followers.
    pub(super) sent: Offset,
    /// The aborted transactions, as in `.txnindex`.
    aborted: Vec<TransactionIndexEntry>,
    fault: Option<Fault>,
}

impl Log {
    pub(super) fn new(fault: Option<Fault>) -> Self {
        Self {
            batches: Vec::new(),
            high_watermark: Offset::ZERO,
            epoch: LeaderEpoch(1),
            leader: Some(BrokerId(1)),
            producers: ProducerState::new(),
            sent: Offset::ZERO,
            aborted: Vec::new(),
            fault,
        }
    }

    pub(super) fn end(&self) -> Offset {
        self.batches
            .last()
            .map_or(Offset::ZERO, |batch| batch.header.next_offset())
    }

    /// Appends a batch as the leader. A duplicate is not appended again.
    pub(super) fn append(
        &mut self,
        origin: AppendOrigin,
        writer: Option<Writer>,
        content: Content,
    ) -> Result<Placed, ErrorCode> {
        let batch: Bytes = match &content {
            Content::Marker(marker) => {
                let producer = writer.expect("a marker is somebody's").producer;
                marker.batch(producer.id, producer.epoch, 0).into()
            }
            Content::Value(_) => self.builder(writer).build_records(&[(None, None)]).into(),
            Content::Records(records) => {
                let blank = vec![(None, None); records.len()];
                self.builder(writer).build_records(&blank).into()
            }
        };
        let mut header = BatchHeader::parse(&batch).expect("the simulation builds whole batches");
        (header.base_offset, header.leader_epoch) = (self.end(), self.epoch);
        let marker = EndMarker::of(&header, &batch);
        match self.admit(&header, marker, origin) {
            Ok(SequenceCheck::New) => {}
            Ok(SequenceCheck::Duplicate {
                first_offset,
                last_offset,
                ..
            }) => {
                return Ok(Placed {
                    base: first_offset,
                    end: last_offset.next(),
                });
            }
            Err(refused) => return Err(code_of(refused)),
        }
        self.apply_batch(&header, marker);
        if origin == AppendOrigin::Marker(TransactionVersion::V1)
            && let Some(producer) = header.producer_id
        {
            self.producers.void_guards(producer, header.base_offset);
        }
        let placed = Placed {
            base: header.base_offset,
            end: header.next_offset(),
        };
        self.batches.push(Batch { header, content });
        Ok(placed)
    }

    fn admit(
        &self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
        origin: AppendOrigin,
    ) -> Result<SequenceCheck, ProducerError> {
        if self.fault == Some(Fault::MarkersUnfenced) && marker.is_some() {
            return Ok(SequenceCheck::New);
        }
        self.producers.admit(header, marker, origin, self.epoch)
    }

    fn builder(&self, writer: Option<Writer>) -> BatchBuilder {
        let builder = BatchBuilder {
            base_offset: self.end(),
            leader_epoch: self.epoch,
            ..BatchBuilder::default()
        };
        match writer {
            None => builder,
            Some(Writer { producer, sequence }) => BatchBuilder {
                attributes: TRANSACTIONAL,
                producer_id: producer.id.0,
                producer_epoch: producer.epoch.0,
                base_sequence: sequence,
                ..builder
            },
        }
    }

    fn apply_batch(&mut self, header: &BatchHeader, marker: Option<EndMarker>) {
        self.aborted.extend(self.producers.apply_batch(header, marker));
    }

    /// Removes the leader. The next one has every committed batch and some of the uncommitted ones.
    pub(super) fn lose_leader(&mut self, random: &mut Random) {
        self.leader = None;
        let uncommitted = |batch: &Batch| batch.header.base_offset >= self.high_watermark;
        let committed = self
            .batches
            .iter()
            .take_while(|batch| !uncommitted(batch))
            .count();
        let kept = random.between(committed as u64, self.batches.len() as u64) as usize;
        let is_whole = kept == self.batches.len();
        self.batches.truncate(kept);
        let before = std::mem::take(&mut self.producers);
        self.aborted.clear();
        for batch in std::mem::take(&mut self.batches) {
            self.apply_batch(&batch.header, batch.marker());
            self.batches.push(batch);
        }
        assert!(
            !is_whole || self.producers == before,
            "a replay knows other producers than the leader did"
        );
    }

    pub(super) fn begin_to_lead(&mut self, leader: BrokerId) {
        self.leader = Some(leader);
        self.sent = Offset::ZERO;
        self.epoch = LeaderEpoch(self.epoch.0 + 1);
    }

    /// The offset up to which `read_committed` consumers may read.
    pub(super) fn last_stable_offset(&mut self) -> Offset {
        if self.fault == Some(Fault::ReadsUndecided) {
            return self.high_watermark;
        }
        self.producers.last_stable_offset(self.high_watermark)
    }

    /// The values that a `read_committed` consumer gets below the last stable offset. It skips an aborted transaction's
    /// batches, from the first one up to its marker.
    pub(super) fn read_committed(&mut self) -> Vec<u64> {
        let until = self.last_stable_offset();
        let mut aborted: Vec<&TransactionIndexEntry> = self.aborted.iter().collect();
        aborted.retain(|entry| entry.first_offset < until);
        aborted.sort_by_key(|entry| std::cmp::Reverse(entry.first_offset));
        let mut passed_over: Vec<ProducerId> = Vec::new();
        let mut values = Vec::new();
        for batch in self
            .batches
            .iter()
            .take_while(|batch| batch.header.next_offset() <= until)
        {
            while let Some(entry) = aborted.pop_if(|entry| entry.first_offset <= batch.header.base_offset) {
                passed_over.push(entry.producer_id);
            }
            let is_passed_over = batch
                .header
                .producer_id
                .is_some_and(|id| passed_over.contains(&id));
            match batch.content {
                Content::Marker(_) => passed_over.retain(|&id| Some(id) != batch.header.producer_id),
                Content::Value(value) if !is_passed_over => values.push(value),
                Content::Value(_) | Content::Records(_) => {}
            }
        }
        values
    }
}

impl Batch {
    pub(super) fn marker(&self) -> Option<EndMarker> {
        match self.content {
            Content::Marker(marker) => Some(marker),
            Content::Value(_) | Content::Records(_) => None,
        }
    }
}

/// The same error mapping as in `replication::PartitionAppendError`.
fn code_of(refused: ProducerError) -> ErrorCode {
    match refused {
        ProducerError::Sequence(SequenceError::OutOfOrder { .. }) => ErrorCode::OutOfOrderSequenceNumber,
        ProducerError::Sequence(SequenceError::InvalidEpoch { .. }) => ErrorCode::InvalidProducerEpoch,
        ProducerError::Transaction(refused) => match refused {
            TransactionError::NotBegun { .. } | TransactionError::Outside { .. } => {
                ErrorCode::InvalidTxnState
            }
            TransactionError::StillOpen { .. } => ErrorCode::ConcurrentTransactions,
            TransactionError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
            TransactionError::NewLeadership { .. } => ErrorCode::NotLeaderOrFollower,
            TransactionError::ControlRecords => ErrorCode::InvalidRecord,
        },
    }
}
