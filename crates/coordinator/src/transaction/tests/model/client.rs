//! A simulated producer. It sends one request at a time, and retries until it gets a response.

use protocol::ProducerId;
use protocol::batch::{TransactionOutcome, TransactionVersion};

use super::random::SplitMix64;
use crate::transaction::tests::bench::{TIMEOUT_MS, partitions};
use crate::transaction::{
    AddPartitions, EndTransaction, InitializeProducer, ProducerIdAndEpoch, TransactionRequest,
    TransactionalId,
};

/// How many partitions there are.
pub(super) const PARTITIONS: usize = 3;

/// A client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientRequest {
    Initialize(Option<ProducerIdAndEpoch>),
    Add(usize),
    End(TransactionOutcome),
}

#[derive(Debug)]
pub(super) struct Client {
    pub(super) id: TransactionalId,
    pub(super) version: TransactionVersion,
    /// Whether another client has the same transactional id.
    pub(super) contends: bool,
    pub(super) me: Option<ProducerIdAndEpoch>,
    /// The number of its transaction.
    pub(super) open: Option<usize>,
    pub(super) asks: Option<ClientRequest>,
    /// The number of requests sent. Responses to earlier requests are ignored.
    pub(super) sent: u64,
    /// Whether fencing it is legitimate, because its transaction timed out or another client took its transactional id.
    pub(super) excused: bool,
}

impl Client {
    /// Creates four clients. One per protocol has its own transactional id, and the other two share one.
    pub(super) fn all() -> Vec<Self> {
        let client = |(name, version, contends): (&str, TransactionVersion, bool)| Self {
            id: name.into(),
            version,
            contends,
            me: None,
            open: None,
            asks: None,
            sent: 0,
            excused: contends,
        };
        let clients = [
            ("one", TransactionVersion::V1, false),
            ("two", TransactionVersion::V2, false),
            ("both", TransactionVersion::V1, true),
            ("both", TransactionVersion::V2, true),
        ];
        clients.into_iter().map(client).collect()
    }

    /// Returns its next or retried request. `next_transaction` is the number for a transaction that it may start.
    pub(super) fn next(&mut self, random: &mut SplitMix64, next_transaction: usize) -> ClientRequest {
        if let Some(asks) = self.asks {
            return asks;
        }
        let asks = match (self.me, self.open) {
            (None, _) => ClientRequest::Initialize(None),
            (me, None) if random.once_in(8) => ClientRequest::Initialize(me),
            (_, None) => {
                self.open = Some(next_transaction);
                ClientRequest::Add(random.below(PARTITIONS))
            }
            (_, Some(_)) => match random.below(5) {
                0..2 => ClientRequest::Add(random.below(PARTITIONS)),
                2..4 => ClientRequest::End(TransactionOutcome::Commit),
                _ => ClientRequest::End(TransactionOutcome::Abort),
            },
        };
        self.asks = Some(asks);
        asks
    }

    /// Restarts the process, which loses its state.
    pub(super) fn restart(&mut self) {
        self.me = None;
        self.open = None;
        self.asks = None;
        self.sent += 1;
        self.excused = self.contends;
    }

    pub(super) fn request(&self, asks: ClientRequest, fresh: ProducerId) -> TransactionRequest {
        let transactional_id = self.id.clone();
        let producer = self.me.unwrap_or_else(|| ProducerIdAndEpoch::first(fresh));
        match asks {
            ClientRequest::Initialize(current) => TransactionRequest::Initialize(InitializeProducer {
                transactional_id,
                timeout_ms: TIMEOUT_MS,
                current,
                fresh_producer_id: Some(fresh),
            }),
            ClientRequest::Add(partition) => TransactionRequest::Add(AddPartitions {
                transactional_id,
                producer,
                partitions: partitions(&[partition as i32]),
                version: self.version,
            }),
            ClientRequest::End(end) => TransactionRequest::End(EndTransaction {
                transactional_id,
                producer,
                end,
                version: self.version,
                fresh_producer_id: producer.has_exhausted_epochs().then_some(fresh),
            }),
        }
    }
}
