//! Changing and recovering the controller quorum, with real processes.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod mistakes;
mod recovery;
mod replacement;
