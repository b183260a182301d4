//! The integration tests. They are modules of one binary, because each further binary adds to the build time.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod changing_voters;
mod contradictions;
mod decisions;
mod failover;
mod requests;
mod silent_quorum;
mod slow_links;
mod sole_voter;
mod support;
mod three_voters;
mod voters;
mod wrong_clocks;
