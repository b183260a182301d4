//! Tests for the group shard, through its requests and its log.

mod bench;
mod consumer;
mod failover;
mod import;
mod offsets;
mod rebalance;
mod replica;
mod share;
mod states;
mod static_members;
mod steering;
mod streams;
mod transactions;
