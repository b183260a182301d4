//! The waiters for in-flight records, and the event loop's end of each broker session.

use protocol::{BrokerEpoch, IncarnationId, Offset};
use tokio::sync::{oneshot, watch};

use super::operation::{CommitOutcome, ResponseCallback};
use super::session_messages::{BrokerSessionStatusUpdate, OpenSessionError, OpenedSession, SessionEndReason};
use crate::decisions::{RegistrationResult, SessionId};

/// The party to notify once a group of metadata records has been committed or has failed.
pub(super) enum CommitWaiter {
    /// There is no waiter.
    Nobody,
    /// A request, whose response this callback sends.
    ResponseCallback(ResponseCallback),
    /// A broker whose session begins with its registration.
    Session(Box<PendingSession>),
}

impl CommitWaiter {
    /// Notifies the waiting request or broker session that its metadata records failed to commit, or that their outcome
    /// is unknown.
    pub(super) fn fail(self, settled: CommitOutcome) {
        match self {
            Self::Nobody => {}
            Self::ResponseCallback(response) => response(settled),
            // Registering again is harmless whether or not this registration was committed.
            Self::Session(pending) => pending.reject(OpenSessionError::NotActive),
        }
    }
}

/// A broker session that is waiting for the broker's registration to be committed.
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

/// The event loop's handle for sending updates to the stream of one broker session.
pub(super) struct BrokerSessionHandle {
    pub(super) session: SessionId,
    pub(super) broker_epoch: BrokerEpoch,
    pub(super) catch_up_to: Offset,
    pub(super) signal: watch::Sender<BrokerSessionStatusUpdate>,
    pub(super) wants_shutdown: bool,
}

impl BrokerSessionHandle {
    /// Ends the session: its stream sends the reason to the broker and then closes.
    pub(super) fn end(&self, end: SessionEndReason) {
        self.signal.send_modify(|signal| {
            if end == SessionEndReason::Fenced {
                signal.state.fenced = true;
            }
            signal.end.get_or_insert(end);
        });
    }
}
