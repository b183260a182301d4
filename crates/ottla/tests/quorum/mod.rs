//! Changing and recovering the controller quorum, with real processes.

mod mistakes;
mod recovery;
mod replacement;
