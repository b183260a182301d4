//! Decides when a replica's high watermark must be saved for the next start.

use protocol::Offset;
use storage::{Log, hints::SavedHighWatermark};

/// What the on-disk cache of high watermarks holds for one replica.
pub(super) struct SavedState {
    /// The last value that was saved, or zero.
    last: Offset,
    /// The value from before the log was opened, as long as it covers records that the log has lost.
    at_open: Option<SavedHighWatermark>,
}

impl SavedState {
    pub(super) fn new(at_open: Option<SavedHighWatermark>, log: &Log) -> Self {
        let last = at_open
            .and_then(|saved| saved.valid_for(log))
            .unwrap_or(Offset::ZERO);
        Self { last, at_open }
    }

    pub(super) fn on_truncated(&mut self) {
        self.at_open = None;
    }

    /// Returns the value to save, if it has changed since the last call.
    pub(super) fn take_change(&mut self, high_watermark: Offset, log: &Log) -> Option<SavedHighWatermark> {
        // Once newer records replace the lost ones, that is final.
        self.at_open = self.at_open.filter(|saved| saved.outlasts(log));
        (self.at_open.is_none() && std::mem::replace(&mut self.last, high_watermark) != high_watermark)
            .then(|| SavedHighWatermark::of(log, high_watermark))
    }
}
