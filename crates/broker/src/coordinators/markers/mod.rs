//! Markers: how transactions end in the partitions that they have touched.
//!
//! A coordinator's shard decides and orders ([`MarkerCommand`](coordinator::transaction::MarkerCommand)); [`write_markers`]
//! sees to the orders of all shards on this broker; the partitions' leaders write.

mod here;
mod pending;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use here::end_all_here;
pub(crate) use writer::write_markers;
