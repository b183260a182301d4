//! Statistics, consumer lag and diagnostics for `/metrics`, the console and `ottla doctor`.

pub mod activity;
pub mod diagnosis;
pub mod group_lag;
pub mod stats;
pub mod stray_logs;
pub mod topic_traffic;
