//! Turns queued metadata records into the log entries that are proposed to Raft.
//!
//! Each entry depends on all that were proposed before it. Entries have sequence numbers, so they can be pipelined: when one
//! does not reach the log, the later ones have no effect on any node.

use metadata::records;
use protocol::grpc::v1::MetadataEntry;

use super::ActiveControllerState;
use crate::event_loop::batch::{BatchedProposal, ENTRY_BYTES, pack};
use crate::event_loop::operation::CommitOutcome;
use crate::event_loop::waiting::CommitWaiter;

/// What the event loop should do next with the metadata records that are queued for proposal to Raft.
pub(in crate::event_loop) enum Next {
    /// There is nothing to propose now.
    Nothing,
    /// Propose this entry, and notify these waiters of the outcome.
    Propose(Box<MetadataEntry>, Vec<CommitWaiter>),
    /// The queued requests produced no records, but their responses must wait until the entries in flight are
    /// committed.
    Unchanged(Vec<CommitWaiter>),
}

impl ActiveControllerState {
    /// Returns what the event loop should do next with the queued metadata records, which are proposed to Raft in the
    /// order in which they were produced.
    pub(in crate::event_loop) fn next(&mut self) -> Next {
        if self.packed.is_empty() {
            self.packed = pack(std::mem::take(&mut self.decided), ENTRY_BYTES).into();
        }
        let Some(BatchedProposal { records, waiting }) = self.packed.pop_front() else {
            return Next::Nothing;
        };
        if records.is_empty() {
            return Next::Unchanged(waiting);
        }
        let mut entry = records::entry(self.claim, records);
        self.sequence += 1;
        entry.sequence = self.sequence;
        Next::Propose(Box::new(entry), waiting)
    }

    /// Fails every request whose metadata records are queued but have not been proposed to Raft.
    pub(super) fn fail_decided(&mut self) {
        let decided = std::mem::take(&mut self.decided);
        let packed = std::mem::take(&mut self.packed);
        let packed = packed.into_iter().flat_map(|entry| entry.waiting);
        for waiting in packed.chain(decided.into_iter().map(|group| group.waiting)) {
            waiting.fail(CommitOutcome::NotController);
        }
    }
}
