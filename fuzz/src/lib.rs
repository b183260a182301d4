//! What the fuzzer runs, and what a test replays over the corpus: each target takes foreign bytes
//! and panics when a promise about them is broken.

pub mod group_record;
pub mod journal_file;
pub mod kerberos;
pub mod key_store;
pub mod login;
pub mod node_login;
pub mod record_batch;
pub mod record_filter;
pub mod request_frame;
pub mod schema;
pub mod segment_file;
