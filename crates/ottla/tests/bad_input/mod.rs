//! Sends invalid input to the real binary over real sockets. After each case the process must be alive, its memory must
//! be bounded, and a healthy client that produces and consumes throughout must be unaffected.
//!
//! `cargo test -p ottla --test integration bad_input -- --nocapture` prints the response to each case.

mod batches;
mod bombs;
mod brokers;
mod connections;
mod fixture;
mod floods;
mod framing;
mod healthy;
mod internal;
mod reads;
mod small_things;
mod strangers;
mod topics;
mod web_pages;

use crate::protocol_matrix::ground;
