//! Tests the gRPC records API against three brokers of the real binary. Every broker serves every call, streams survive
//! leader failures, and rejections carry Kafka's error codes. Also tests the requests that brokers forward for Kafka
//! clients, group administration, the console's calls and the schema registry.

mod calls;
mod cluster;
mod console;
mod failover;
mod group_outages;
mod kafka_offsets;
mod many_groups;
mod quotas;
mod refusals;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod schema_limits;
mod schemas;
mod streams;
mod transactions;
mod watches;
