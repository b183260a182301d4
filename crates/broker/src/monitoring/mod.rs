//! Statistics, consumer lag and diagnostics for `/metrics`, the console and `ottla doctor`.

pub mod activity;
pub mod diagnosis;
mod gauge_families;
pub mod group_lag;
pub mod kafka_partitions;
pub mod stats;
pub mod stray_logs;
pub mod topic_traffic;
