//! The names of this crate's metrics.

/// Histogram of the seconds that a flush took, fdatasync included.
pub const FLUSH_SECONDS: &str = "ottla_log_flush_seconds";
/// Flushes that were run.
pub const FLUSHES_TOTAL: &str = "ottla_log_flushes_total";
/// The number of flush requests. Divided by the number of flushes, it shows how many share one.
pub const FLUSH_REQUESTS_TOTAL: &str = "ottla_log_flush_requests_total";
/// Flushes that failed because of an error of the disk. A full disk and a deleted log do not count.
pub const FLUSH_FAILURES_TOTAL: &str = "ottla_log_flush_failures_total";
/// Group commits that were written to a journal. They also count as flushes.
pub const JOURNAL_COMMITS_TOTAL: &str = "ottla_log_journal_commits_total";
/// Bytes that group commits wrote to journals, after compression and including padding.
pub const JOURNAL_WRITTEN_BYTES_TOTAL: &str = "ottla_log_journal_written_bytes_total";
/// Flush requests that synced a segment because the journal was full or still growing.
pub const JOURNAL_FULL_TOTAL: &str = "ottla_log_journal_full_total";
/// Histogram of the seconds that a journal checkpoint took, including its pauses.
pub const JOURNAL_CHECKPOINT_SECONDS: &str = "ottla_log_journal_checkpoint_seconds";
/// Gauge for each log directory of the size of its journal files.
pub const JOURNAL_SIZE_BYTES: &str = "ottla_log_journal_size_bytes";
/// Gauge for each log directory of the journal bytes that a restart would replay.
pub const JOURNAL_USED_BYTES: &str = "ottla_log_journal_used_bytes";
/// Gauge for each log directory: 1 while its journal compresses entries to spare the disk, also on trial.
pub const JOURNAL_COMPRESSING: &str = "ottla_log_journal_compressing";
/// Gauge for each log directory of the logs per MiB of a group commit that sync their own segments to spare the disk.
pub const JOURNAL_DIRECT_SYNCS_PER_MIB: &str = "ottla_log_journal_direct_syncs_per_mib";
/// Gauge for each log directory of the memory that its write buffers take.
pub const WRITE_BUFFER_BYTES: &str = "ottla_log_write_buffer_bytes";
/// Gauge for each log directory: 1 if `ottla.journal.dir` is set, but cannot be used.
pub const JOURNAL_VOLUME_UNUSED: &str = "ottla_log_journal_volume_unused";
/// Gauge of the producers whose state this broker keeps. Each counts once for every replica that it has written to.
pub const PRODUCERS: &str = "ottla_log_producers";
/// Gauge of the segment files that are open.
pub const OPEN_SEGMENT_FILES: &str = "ottla_log_open_files";
/// Segment files that were closed to stay within the limit on open files.
pub const SEGMENT_FILE_EVICTIONS_TOTAL: &str = "ottla_log_file_evictions_total";
/// Bytes that cleaners have read; over time, their reading rate.
pub const CLEANER_READ_BYTES_TOTAL: &str = "ottla_log_cleaner_read_bytes_total";
/// Bytes that cleaners have written.
pub const CLEANER_WRITTEN_BYTES_TOTAL: &str = "ottla_log_cleaner_written_bytes_total";
/// Counter of log compaction runs.
pub const CLEANER_RUNS_TOTAL: &str = "ottla_log_cleaner_runs_total";
/// Counter of compactions that panicked. A panic is a bug, and the affected log is not compacted again.
pub const CLEANER_PANICS_TOTAL: &str = "ottla_log_cleaner_panics_total";
/// Histogram of the time that compacting one log took, in seconds.
pub const CLEANER_RUN_SECONDS: &str = "ottla_log_cleaner_run_seconds";
/// Gauge of the largest dirty share, 0 to 1, of the logs that are to be compacted.
pub const CLEANER_MAX_DIRTY_RATIO: &str = "ottla_log_cleaner_max_dirty_ratio";
/// Gauge of the seconds since a cleaner thread last checked for work. It keeps growing if the cleaners hang.
pub const CLEANER_SECONDS_SINCE_LAST_RUN: &str = "ottla_log_cleaner_seconds_since_last_run";
/// Gauge of the partitions that cannot be compacted because of corruption or unreadable records.
pub const CLEANER_UNCLEANABLE_PARTITIONS: &str = "ottla_log_cleaner_uncleanable_partitions";
/// Gauge of the configured log directories that cannot be used; Kafka's `OfflineLogDirectoryCount`.
pub const OFFLINE_LOG_DIRECTORIES: &str = "ottla_log_manager_offline_log_directories";
/// Gauge for each log directory (label `directory`): 1 if it is offline. Kafka's `LogDirectoryOffline`.
pub const LOG_DIRECTORY_OFFLINE: &str = "ottla_log_directory_offline";
/// Gauge for each log directory of the bytes of batches in it.
pub const LOG_DIRECTORY_SIZE_BYTES: &str = "ottla_log_directory_size_bytes";
/// Gauge for each log directory of the bytes that its file system has.
pub const LOG_DIRECTORY_TOTAL_BYTES: &str = "ottla_log_directory_total_bytes";
/// Gauge for each log directory: 1 while it rejects clients' records because its disk is full.
pub const LOG_DIRECTORY_FULL: &str = "ottla_log_directory_full";
/// Gauge for each log directory of the bytes that can still be written there.
pub const LOG_DIRECTORY_USABLE_BYTES: &str = "ottla_log_directory_usable_bytes";
/// Gauge for each log directory of the bytes that wait for their append or their sync.
pub const LOG_DIRECTORY_UNSYNCED_BYTES: &str = "ottla_log_dir_unsynced_bytes";
/// Gauge for each log directory of the unsynced bytes from which heavy producers wait. It follows the disk's throughput.
pub const LOG_DIRECTORY_UNSYNCED_LIMIT_BYTES: &str = "ottla_log_dir_unsynced_limit_bytes";
/// Counter for each log directory of the seconds in which a writer waited for its disk. A rate near 1 means that the disk is saturated.
pub const LOG_DIRECTORY_WRITE_WAIT_SECONDS_TOTAL: &str = "ottla_log_dir_write_wait_seconds_total";
/// Counter for each log directory of the seconds in which a read of old records waited, so that writers could use the disk.
pub const LOG_DIRECTORY_READ_WAIT_SECONDS_TOTAL: &str = "ottla_log_dir_read_wait_seconds_total";
/// Counter for each log directory of the bytes that were read from its disk, and not from the page cache.
pub const LOG_DIRECTORY_READ_BYTES_TOTAL: &str = "ottla_log_dir_read_bytes_total";
/// Gauge for each log directory of the time that a small sync takes without a queue.
pub const LOG_DIRECTORY_LATENCY_SECONDS: &str = "ottla_log_dir_latency_seconds";

/// Registers the help texts with the metrics recorder.
pub(crate) fn describe() {
    metrics::describe_histogram!(
        FLUSH_SECONDS,
        "Time of a segment flush or a group commit of the journal"
    );
    metrics::describe_counter!(FLUSHES_TOTAL, "Segment flushes and group commits of the journal");
    metrics::describe_counter!(FLUSH_REQUESTS_TOTAL, "Requests to make a log durable");
    metrics::describe_counter!(
        FLUSH_FAILURES_TOTAL,
        "Flushes that failed because of an error of the disk"
    );
    metrics::describe_counter!(JOURNAL_COMMITS_TOTAL, "Group commits written to journals");
    metrics::describe_counter!(
        JOURNAL_WRITTEN_BYTES_TOTAL,
        "Bytes that group commits wrote to journals"
    );
    metrics::describe_counter!(
        JOURNAL_FULL_TOTAL,
        "Flush requests that found no room in the journal"
    );
    metrics::describe_histogram!(
        JOURNAL_CHECKPOINT_SECONDS,
        "Time of a journal checkpoint, including its pauses"
    );
    metrics::describe_gauge!(JOURNAL_SIZE_BYTES, "Size of the log directory's journal files");
    metrics::describe_gauge!(
        JOURNAL_VOLUME_UNUSED,
        "1 if the configured journal volume is not used"
    );
    metrics::describe_gauge!(JOURNAL_COMPRESSING, "1 while the journal compresses its entries");
    metrics::describe_gauge!(
        JOURNAL_DIRECT_SYNCS_PER_MIB,
        "Direct syncs for each MiB of a group commit"
    );
    metrics::describe_gauge!(WRITE_BUFFER_BYTES, "Memory of the log directory's write buffers");
    metrics::describe_gauge!(JOURNAL_USED_BYTES, "Journal bytes that a restart would replay");
    metrics::describe_gauge!(
        PRODUCERS,
        "Producers whose state this broker keeps, counted once for each replica"
    );
    metrics::describe_gauge!(OPEN_SEGMENT_FILES, "Open segment files");
    metrics::describe_counter!(
        SEGMENT_FILE_EVICTIONS_TOTAL,
        "Segment files closed to stay within the limit on open files"
    );
    metrics::describe_counter!(CLEANER_READ_BYTES_TOTAL, "Bytes read by log cleaners");
    metrics::describe_counter!(CLEANER_WRITTEN_BYTES_TOTAL, "Bytes written by log cleaners");
    metrics::describe_counter!(CLEANER_RUNS_TOTAL, "Log compaction runs");
    metrics::describe_counter!(CLEANER_PANICS_TOTAL, "Log compaction runs that panicked");
    metrics::describe_histogram!(CLEANER_RUN_SECONDS, "Time to compact one log");
    metrics::describe_gauge!(CLEANER_MAX_DIRTY_RATIO, "Largest dirty ratio of a compacted log");
    metrics::describe_gauge!(
        CLEANER_SECONDS_SINCE_LAST_RUN,
        "Time since a log cleaner last checked for work"
    );
    metrics::describe_gauge!(
        CLEANER_UNCLEANABLE_PARTITIONS,
        "Partitions that cannot be compacted"
    );
    metrics::describe_gauge!(OFFLINE_LOG_DIRECTORIES, "Log directories that cannot be used");
    metrics::describe_gauge!(LOG_DIRECTORY_OFFLINE, "1 if the log directory is offline");
    metrics::describe_gauge!(
        LOG_DIRECTORY_SIZE_BYTES,
        "Bytes of record batches in the log directory"
    );
    metrics::describe_gauge!(
        LOG_DIRECTORY_TOTAL_BYTES,
        "Size of the log directory's file system"
    );
    metrics::describe_gauge!(
        LOG_DIRECTORY_FULL,
        "1 while the log directory rejects records because its disk is full"
    );
    metrics::describe_gauge!(LOG_DIRECTORY_USABLE_BYTES, "Free bytes in the log directory");
    metrics::describe_gauge!(
        LOG_DIRECTORY_UNSYNCED_BYTES,
        "Bytes that wait for their append or their sync"
    );
    metrics::describe_gauge!(
        LOG_DIRECTORY_UNSYNCED_LIMIT_BYTES,
        "Unsynced bytes from which heavy producers wait"
    );
    metrics::describe_counter!(
        LOG_DIRECTORY_WRITE_WAIT_SECONDS_TOTAL,
        "Time in which a writer waited for the log directory's disk"
    );
    metrics::describe_counter!(
        LOG_DIRECTORY_READ_WAIT_SECONDS_TOTAL,
        "Time in which a cold read waited for the log directory's disk"
    );
    metrics::describe_counter!(
        LOG_DIRECTORY_READ_BYTES_TOTAL,
        "Bytes read from the log directory's disk"
    );
    metrics::describe_gauge!(
        LOG_DIRECTORY_LATENCY_SECONDS,
        "Time of a small sync without a queue"
    );
}
