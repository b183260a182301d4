//! The waiters for in-flight records, and the event loop's end of each broker session.

use protocol::{BrokerEpoch, IncarnationId, Offset};
use tokio::sync::{oneshot, watch};

use super::operation::{CommitOutcome, ResponseCallback};
use super::session_messages::{OpenSessionError, OpenedSession, SessionEndReason, SessionSignal};
use crate::decisions::{RegistrationResult, SessionId};

/// The party to notify when the outcome of a group of records is known.
pub(super) enum CommitWaiter {
    /// There is no waiter.
    Nobody,
    /// A request.
    ResponseCallback(ResponseCallback),
    /// A broker whose session begins with its registration.
    Session(Box<PendingSession>),
}

impl CommitWaiter {
    /// Notifies the waiter that there is no result, and why.
    pub(super) fn fail(self, settled: CommitOutcome) {
        match self {
            Self::Nobody => {}
            Self::ResponseCallback(response) => response(settled),
            // Registering again is harmless whether or not this registration was committed.
            Self::Session(pending) => pending.reject(OpenSessionError::NotActive),
        }
    }
}

/// A registration that is being committed.
pub(super) struct PendingSession {
    pub(super) registered: RegistrationResult,
    pub(super) incarnation: IncarnationId,
    pub(super) internal_address: String,
    pub(super) reply: oneshot::Sender<Result<OpenedSession, OpenSessionError>>,
}

impl PendingSession {
    /// Notifies the broker that its session was rejected.
    pub(super) fn reject(self, rejection: OpenSessionError) {
        // The broker may have disconnected.
        let _ = self.reply.send(Err(rejection));
    }
}

/// The event loop's end of a session.
pub(super) struct SessionLink {
    pub(super) session: SessionId,
    pub(super) broker_epoch: BrokerEpoch,
    pub(super) catch_up_to: Offset,
    pub(super) signal: watch::Sender<SessionSignal>,
    pub(super) wants_shutdown: bool,
}

impl SessionLink {
    /// Makes the stream send the reason and close.
    pub(super) fn end(&self, end: SessionEndReason) {
        self.signal.send_modify(|signal| {
            if end == SessionEndReason::Fenced {
                signal.state.fenced = true;
            }
            signal.end.get_or_insert(end);
        });
    }
}
