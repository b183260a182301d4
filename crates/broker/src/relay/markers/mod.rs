//! Transaction markers, which commit or abort a transaction in each of its partitions.
//!
//! A transaction coordinator decides the outcome and issues a
//! [`WriteTxnMarkersCommand`](coordinator::transaction::WriteTxnMarkersCommand). [`write_markers`] executes the
//! commands of all shards on this broker, and the partition leaders append the markers.

mod local;
mod missed;
mod pending;
#[cfg(test)]
mod tests;
mod writer;

pub use local::write_markers_locally;
pub use writer::write_markers;
