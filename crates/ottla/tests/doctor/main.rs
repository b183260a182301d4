//! `ottla doctor` against real processes: each problem is caused, and its sentence compared. Only nodes of an earlier
//! release are mocks.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

mod addresses;
mod cluster;
mod command_line;
mod earlier_release;
mod nodes;
mod run;
mod secured;
