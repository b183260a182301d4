//! The messages between the event loop and the stream of one broker's session.

use std::collections::BTreeMap;

use protocol::grpc::v1::{BrokerState, ControllerAddress, DuplicateBroker, Heartbeat, KafkaError, Register};
use protocol::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};
use tokio::sync::{oneshot, watch};

use crate::decisions::SessionId;

/// A broker's request to open a session.
#[derive(Debug)]
pub(crate) struct OpenSessionRequest {
    /// The broker's registration, which is the session's first message.
    pub(crate) register: Box<Register>,
    /// Notified when the registration is committed or rejected.
    pub(crate) reply: oneshot::Sender<Result<OpenedSession, OpenSessionError>>,
}

/// A broker session that the controller has opened, as returned to the session's stream.
#[derive(Debug)]
pub(crate) struct OpenedSession {
    pub(crate) broker: BrokerId,
    pub(crate) session: SessionId,
    pub(crate) broker_epoch: BrokerEpoch,
    /// The metadata offset from which metadata images contain the broker's registration.
    pub(crate) catch_up_to: Offset,
    pub(crate) controller_epoch: LeaderEpoch,
    /// Receives the latest broker state that the session's stream must send to the broker.
    pub(crate) signal: watch::Receiver<BrokerSessionStatusUpdate>,
}

/// Why the controller did not open a broker's session.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum OpenSessionError {
    /// This controller is not active. Another one may be.
    NotActive,
    /// The broker's registration was rejected with this error.
    Rejected(KafkaError),
}

/// The latest status that the controller must send to a broker over its session stream. A newer value replaces one that
/// has not been sent yet.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct BrokerSessionStatusUpdate {
    /// The number of heartbeats processed so far. Each gets a response, even if nothing else changed.
    pub(crate) responded: u64,
    /// The broker's state.
    pub(crate) state: BrokerState,
    /// The reason for ending the session, which the stream sends to the broker before it closes. It is set at most
    /// once.
    pub(crate) end: Option<SessionEndReason>,
}

/// Why the controller ends a session.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum SessionEndReason {
    /// The broker is fenced: it may register again.
    Fenced,
    /// A later session of the same broker began.
    Replaced,
    /// This controller is no longer the active one.
    NotActive(Option<ControllerAddress>),
}

/// An event from a broker session's stream.
#[derive(Debug)]
pub(crate) enum SessionEvent {
    /// The broker sent a heartbeat.
    Heartbeat(Box<Heartbeat>),
    /// The stream ended.
    Disconnected,
}

/// The metadata offset that each live broker has applied, or −1 if it has not reported one yet.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AppliedOffsetsByBroker {
    pub(crate) brokers: BTreeMap<BrokerId, Offset>,
    /// The wall clock time of each connected broker's last heartbeat. Its changes wake no receiver.
    pub(crate) last_seen_ms: BTreeMap<BrokerId, i64>,
    /// The processes that were recently rejected because a running broker has their id. Its changes wake no receiver.
    pub(crate) duplicates: Vec<DuplicateBroker>,
    pub(crate) commit_times: super::commit_times::CommitTimes,
}

impl AppliedOffsetsByBroker {
    /// Whether every live broker has applied the metadata log up to `offset`.
    pub(crate) fn is_applied_by_all(&self, offset: Offset) -> bool {
        self.brokers.values().all(|&applied| applied >= offset)
    }
}
