//! Remembers a node of an old release that a handshake shows while this controller's log is below the [floor](protocol::floor).

use protocol::floor::ReleaseBelowFloor;
use tokio::sync::watch;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    NoMigration,
    Pending,
    Refused(ReleaseBelowFloor),
}

/// Whether the migration is still ahead, and which node has stopped it. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct MigrationGuard(watch::Sender<State>);

impl MigrationGuard {
    /// The controller starts on a log from below the floor.
    pub(crate) fn begin(&self) {
        self.0.send_replace(State::Pending);
    }

    /// The cluster has reached the floor, so old nodes are merely rejected from now on.
    pub(crate) fn end(&self) {
        self.0.send_replace(State::NoMigration);
    }

    pub(crate) fn is_pending(&self) -> bool {
        *self.0.borrow() != State::NoMigration
    }

    pub(crate) fn on_old_release(&self, old: ReleaseBelowFloor) {
        self.0.send_if_modified(|state| {
            let is_first = *state == State::Pending;
            if is_first {
                *state = State::Refused(old);
            }
            is_first
        });
    }

    pub(crate) fn refusal(&self) -> Option<ReleaseBelowFloor> {
        match *self.0.borrow() {
            State::Refused(old) => Some(old),
            State::NoMigration | State::Pending => None,
        }
    }

    /// Waits until there is a [refusal](Self::refusal).
    pub(crate) async fn refused(&self) {
        let mut states = self.0.subscribe();
        // `self` keeps the channel open.
        let _ = states.wait_for(|state| matches!(state, State::Refused(_))).await;
    }
}
