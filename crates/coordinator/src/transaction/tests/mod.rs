//! Tests for the transaction shard.

mod bench;
mod epochs;
mod failover;
mod import;
mod limits;
mod model;
mod table;
mod time;
