//! Shows the progress of long work on standard error: in place on a terminal, and otherwise as a line now and then.

use std::time::{Duration, Instant};

use indicatif::ProgressBar;

use crate::printable::eprint_line;

/// The time between two updates on a terminal, and between two lines elsewhere. Quicker work shows no progress.
const INTERVALS: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(10));

#[derive(Debug)]
pub(super) struct ProgressLine {
    spinner: ProgressBar,
    shown: Instant,
}

impl ProgressLine {
    pub(super) fn new() -> Self {
        Self {
            spinner: ProgressBar::new_spinner(),
            shown: Instant::now(),
        }
    }

    /// Shows that `done` of `total` offsets are handled, and what `details` says, unless the last update is recent.
    pub(super) fn update(&mut self, done: u64, total: u64, details: impl FnOnce() -> String) {
        let is_hidden = self.spinner.is_hidden();
        let interval = if is_hidden { INTERVALS.1 } else { INTERVALS.0 };
        if self.shown.elapsed() < interval {
            return;
        }
        self.shown = Instant::now();
        let line = format!("{}; {}", share(done, total), details());
        if is_hidden {
            eprint_line!("ottla: {line}");
        } else {
            self.spinner.set_message(crate::printable::printable(&line));
        }
    }

    /// Removes the line from the terminal until the next update, so that something else can be printed.
    pub(super) fn clear(&mut self) {
        if !self.spinner.message().is_empty() {
            std::mem::replace(&mut self.spinner, ProgressBar::new_spinner()).finish_and_clear();
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Formats progress as in `40 % of 1,000 offsets`.
pub(super) fn share(done: u64, total: u64) -> String {
    let percent = u128::from(done) * 100 / u128::from(total.max(1));
    format!("{percent} % of {} offsets", super::units::count(total))
}
