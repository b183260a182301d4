//! Tests for the transaction shard.

mod bench;
mod epochs;
mod failover;
mod limits;
mod model;
mod table;
mod time;
