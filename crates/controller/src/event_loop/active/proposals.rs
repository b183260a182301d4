//! What was decided, as the entries that are proposed.
//!
//! An entry rests on all that were proposed before it. Where every node knows the entries' numbers, they are
//! pipelined: if one does not reach the log, those behind it have no effect anywhere. Below `metadata.version` 2
//! there are nodes that would apply them, so each waits for the one before.

use metadata::{ClusterImage, records};
use protocol::features::NUMBERED_ENTRIES;
use protocol::grpc::v1::MetadataEntry;

use super::{Active, founding};
use crate::event_loop::batch::{ENTRY_BYTES, PackedEntry, pack};
use crate::event_loop::operation::CommitOutcome;
use crate::event_loop::waiting::CommitWaiter;

/// What the event loop does next with what was decided.
pub(in crate::event_loop) enum Next {
    /// Nothing, for now.
    Nothing,
    /// Propose this entry, for which these wait.
    Propose(Box<MetadataEntry>, Vec<CommitWaiter>),
    /// Nothing changes, but what is in flight must hold before these are told.
    Unchanged(Vec<CommitWaiter>),
}

impl Active {
    /// The next step, in the order in which it was decided.
    pub(in crate::event_loop) fn next(&mut self, committed: &ClusterImage, nothing_in_flight: bool) -> Next {
        let numbered = self.sequence > 0
            || committed.metadata_version() >= NUMBERED_ENTRIES
            || founding::is_newborn(committed);
        if !numbered && !nothing_in_flight {
            return Next::Nothing;
        }
        if self.packed.is_empty() {
            self.packed = pack(std::mem::take(&mut self.decided), ENTRY_BYTES).into();
        }
        let Some(PackedEntry { records, waiting }) = self.packed.pop_front() else {
            return Next::Nothing;
        };
        if records.is_empty() {
            return Next::Unchanged(waiting);
        }
        let mut entry = records::entry(self.claim, records);
        if numbered {
            self.sequence += 1;
            entry.sequence = self.sequence;
        }
        Next::Propose(Box::new(entry), waiting)
    }

    /// Tells whoever waits for a decision that was not proposed that it never will be.
    pub(super) fn fail_decided(&mut self) {
        let decided = std::mem::take(&mut self.decided);
        let packed = std::mem::take(&mut self.packed);
        let packed = packed.into_iter().flat_map(|entry| entry.waiting);
        for waiting in packed.chain(decided.into_iter().map(|group| group.waiting)) {
            waiting.fail(CommitOutcome::NotController);
        }
    }
}
