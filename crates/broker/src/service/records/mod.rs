//! Produce, fetch and offset lookups.

pub(crate) mod byte_rates;
pub(crate) mod closest_replica;
pub(crate) mod fetch;
pub(crate) mod forward;
pub(crate) mod offset_search;
pub(crate) mod partition_offsets;
pub(crate) mod partitions;
pub(crate) mod produce;
pub(crate) mod session;
