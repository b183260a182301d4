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
/// Gauge: bytes on this broker's disks that retention or compaction would remove if they did not wait for an Iceberg table.
pub const TABLE_HELD_BYTES: &str = "ottla_replica_manager_table_held_bytes";
/// Counter: proposed ISR expansions.
pub const ISR_EXPANDS: &str = "ottla_replica_manager_isr_expands_total";
/// Counter: proposed ISR shrinks.
pub const ISR_SHRINKS: &str = "ottla_replica_manager_isr_shrinks_total";
/// Counter: bytes appended by clients.
pub const BYTES_IN: &str = "ottla_partition_bytes_in_total";
/// Counter: bytes appended from leaders.
pub const REPLICATION_BYTES_IN: &str = "ottla_partition_replication_bytes_in_total";
/// Counter: bytes of record batches received from leaders, by `locality`: whether the leader is in the `same` rack, in an
/// `other` one, or in an `unknown` one. Only a broker with a rack counts them.
pub const RACK_REPLICATION_BYTES: &str = "ottla_rack_replication_bytes_total";
/// Counter: bytes sent to throttled replicas that are not in sync. Kafka's `LeaderReplication`, `byte-rate`.
pub const THROTTLED_BYTES_OUT: &str = "ottla_leader_replication_bytes_total";
/// Counter: bytes received by this broker's throttled replicas. Kafka's `FollowerReplication`, `byte-rate`.
pub const THROTTLED_BYTES_IN: &str = "ottla_follower_replication_bytes_total";
/// Counter: reads and appends that were rejected because the disk queue was full.
pub const DISK_BUSY: &str = "ottla_disk_busy_total";
/// Counter: produced batches that waited for a follower that was falling behind, or for a copy that did not gain.
pub const FOLLOWER_WAITS: &str = "ottla_partition_follower_waits_total";
/// Counter for each follower of the seconds in which a commit had waited for it for over half a second, or writers for its copies. A rate near 1 means that it sets the pace.
pub const FOLLOWER_WAIT_SECONDS: &str = "ottla_follower_wait_seconds_total";
/// Gauge: damaged ranges that are neither repaired nor skipped.
pub const DAMAGED_RANGES: &str = "ottla_replica_damaged_ranges";
/// Gauge: damaged ranges of which no intact copy was found.
pub const UNREPAIRABLE_RANGES: &str = "ottla_replica_unrepairable_ranges";
/// Counter: damaged ranges, or parts of them, that were repaired.
pub const REPAIRS: &str = "ottla_replica_repairs_total";
/// Counter: bytes that repairs have fetched and written.
pub const REPAIR_BYTES: &str = "ottla_replica_repair_bytes_total";
/// Counter: bytes that the scrubber has verified.
pub const SCRUB_BYTES: &str = "ottla_scrub_bytes_total";
/// Counter: complete passes of the scrubber over all replicas.
pub const SCRUB_PASSES: &str = "ottla_scrub_passes_total";
/// Gauge: time since the last complete scrub pass, or since the start if there was none.
pub const SCRUB_AGE: &str = "ottla_scrub_last_pass_age_seconds";

/// Registers the description of each metric with the recorder.
pub fn describe() {
    metrics::describe_gauge!(LEADER_COUNT, "Partitions that this broker leads");
    metrics::describe_gauge!(PARTITION_COUNT, "Replicas that this broker holds");
    metrics::describe_gauge!(UNDER_REPLICATED, "Led partitions with a replica outside the ISR");
    metrics::describe_gauge!(UNDER_MIN_ISR, "Led partitions below min.insync.replicas");
    metrics::describe_gauge!(AT_MIN_ISR, "Led partitions exactly at min.insync.replicas");
    metrics::describe_gauge!(OFFLINE_REPLICAS, "Replicas whose storage has failed");
    metrics::describe_gauge!(
        TABLE_HELD_BYTES,
        metrics::Unit::Bytes,
        "Bytes that retention or compaction keeps on this broker only because an Iceberg table has not read them"
    );
    metrics::describe_counter!(ISR_EXPANDS, "Proposed ISR expansions");
    metrics::describe_counter!(ISR_SHRINKS, "Proposed ISR shrinks");
    metrics::describe_counter!(BYTES_IN, metrics::Unit::Bytes, "Bytes appended by clients");
    metrics::describe_counter!(
        REPLICATION_BYTES_IN,
        metrics::Unit::Bytes,
        "Bytes appended from leaders"
    );
    metrics::describe_counter!(
        RACK_REPLICATION_BYTES,
        metrics::Unit::Bytes,
        "Bytes of record batches received from leaders, by the leader's locality"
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
    metrics::describe_counter!(FOLLOWER_WAITS, "Produced batches that waited for a follower");
    metrics::describe_counter!(
        FOLLOWER_WAIT_SECONDS,
        "Time in which commits waited long for the follower, or writers for its copies"
    );
    metrics::describe_counter!(DISK_BUSY, "Requests rejected because the disk queue was full");
    metrics::describe_gauge!(
        DAMAGED_RANGES,
        "Damaged ranges that are neither repaired nor skipped"
    );
    metrics::describe_gauge!(
        UNREPAIRABLE_RANGES,
        "Damaged ranges of which no intact copy was found"
    );
    metrics::describe_counter!(REPAIRS, "Damaged ranges, or parts of them, that were repaired");
    metrics::describe_counter!(REPAIR_BYTES, "Bytes that repairs have fetched and written");
    metrics::describe_counter!(SCRUB_BYTES, "Bytes that the scrubber has verified");
    metrics::describe_counter!(SCRUB_PASSES, "Complete passes of the scrubber over all replicas");
    metrics::describe_gauge!(
        SCRUB_AGE,
        "Time since the last complete scrub pass, or since the start if there was none"
    );
    // Alerts look for an increase, and Prometheus sees none in a series that begins at 1.
    for counter in [
        ISR_SHRINKS,
        FOLLOWER_WAITS,
        DISK_BUSY,
        REPAIRS,
        REPAIR_BYTES,
        SCRUB_BYTES,
        SCRUB_PASSES,
    ] {
        metrics::counter!(counter).increment(0);
    }
}
