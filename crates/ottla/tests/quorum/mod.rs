//! Changing and recovering the controller quorum, with real processes.

mod mistakes;
mod outage;
mod recovery;
mod replacement;
