//! Statistics, consumer lag and diagnostics for `/metrics`, the console and `ottla doctor`.

pub(crate) mod activity;
pub(crate) mod diagnosis;
pub(crate) mod group_lag;
pub(crate) mod stats;
pub(crate) mod stray_logs;
pub(crate) mod topic_traffic;
