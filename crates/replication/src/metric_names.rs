//! The names of this crate's metrics. They follow the names of Kafka's metrics.

/// Gauge: partitions that this broker leads.
pub const LEADER_COUNT: &str = "ottla_replica_manager_leader_count";
/// Gauge: replicas that this broker holds.
pub const PARTITION_COUNT: &str = "ottla_replica_manager_partition_count";
/// Gauge: led partitions with a replica outside the ISR.
pub const UNDER_REPLICATED: &str = "ottla_replica_manager_under_replicated_partitions";
/// Gauge: led partitions with fewer in-sync replicas than `min.insync.replicas`.
pub const UNDER_MIN_ISR: &str = "ottla_replica_manager_under_min_isr_partition_count";
/// Gauge: led partitions with exactly `min.insync.replicas` in-sync replicas.
pub const AT_MIN_ISR: &str = "ottla_replica_manager_at_min_isr_partition_count";
/// Gauge: replicas whose storage has failed.
pub const OFFLINE_REPLICAS: &str = "ottla_replica_manager_offline_replica_count";
/// Counter: proposed ISR expansions.
pub const ISR_EXPANDS: &str = "ottla_replica_manager_isr_expands_total";
/// Counter: proposed ISR shrinks.
pub const ISR_SHRINKS: &str = "ottla_replica_manager_isr_shrinks_total";
/// Counter: bytes appended by clients.
pub const BYTES_IN: &str = "ottla_partition_bytes_in_total";
/// Counter: bytes appended from leaders.
pub const REPLICATION_BYTES_IN: &str = "ottla_partition_replication_bytes_in_total";
/// Counter: bytes sent to throttled replicas that are not in sync. Kafka's `LeaderReplication`, `byte-rate`.
pub const THROTTLED_BYTES_OUT: &str = "ottla_leader_replication_bytes_total";
/// Counter: bytes received by this broker's throttled replicas. Kafka's `FollowerReplication`, `byte-rate`.
pub const THROTTLED_BYTES_IN: &str = "ottla_follower_replication_bytes_total";
/// Counter: reads and appends that were rejected because the disk queue was full.
pub const DISK_BUSY: &str = "ottla_disk_busy_total";

/// Registers the description of each metric with the recorder.
pub fn describe() {
    metrics::describe_gauge!(LEADER_COUNT, "Partitions that this broker leads");
    metrics::describe_gauge!(PARTITION_COUNT, "Replicas that this broker holds");
    metrics::describe_gauge!(UNDER_REPLICATED, "Led partitions with a replica outside the ISR");
    metrics::describe_gauge!(UNDER_MIN_ISR, "Led partitions below min.insync.replicas");
    metrics::describe_gauge!(AT_MIN_ISR, "Led partitions exactly at min.insync.replicas");
    metrics::describe_gauge!(OFFLINE_REPLICAS, "Replicas whose storage has failed");
    metrics::describe_counter!(ISR_EXPANDS, "Proposed ISR expansions");
    metrics::describe_counter!(ISR_SHRINKS, "Proposed ISR shrinks");
    metrics::describe_counter!(BYTES_IN, metrics::Unit::Bytes, "Bytes appended by clients");
    metrics::describe_counter!(
        REPLICATION_BYTES_IN,
        metrics::Unit::Bytes,
        "Bytes appended from leaders"
    );
    metrics::describe_counter!(
        THROTTLED_BYTES_OUT,
        metrics::Unit::Bytes,
        "Bytes sent to throttled replicas that are not in sync"
    );
    metrics::describe_counter!(
        THROTTLED_BYTES_IN,
        metrics::Unit::Bytes,
        "Bytes received by throttled replicas that are not in sync"
    );
    metrics::describe_counter!(DISK_BUSY, "Requests rejected because the disk queue was full");
    // Alerts look for an increase, and Prometheus sees none in a series that begins at 1.
    metrics::counter!(ISR_SHRINKS).increment(0);
    metrics::counter!(DISK_BUSY).increment(0);
}
