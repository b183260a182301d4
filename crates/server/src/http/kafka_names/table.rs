//! Kafka's name for each of Ottla's series that has one. A test compares the result with `docs/kafka-metric-names.md`.

use super::label;
use Derivation::{ByRequest, Convert, Only, Quantiles, Relabel, Same, Sum, SumIf};

/// Kafka's name, Ottla's name, and how the samples correspond. Rows with the same Kafka name must be adjacent.
pub(super) type Mapping = (&'static str, &'static str, Derivation);

/// How Kafka's samples follow from Ottla's.
#[derive(Clone, Copy)]
pub(super) enum Derivation {
    /// The same labels and values.
    Same,
    /// One sample without labels.
    Sum,
    /// The sum of the samples in which this label has this value.
    Only(&'static str, &'static str),
    /// The sum of the samples whose labels pass this test.
    SumIf(fn(&str) -> bool),
    /// The same labels, with converted values.
    Convert(fn(f64) -> f64),
    /// The same values, with other labels.
    Relabel(fn(&str) -> Option<String>),
    /// The same values, with Kafka's `request` labels.
    ByRequest,
    /// Quantiles in milliseconds, from a histogram's buckets.
    Quantiles,
}

/// Each table applies to the pages that have the series beside it, so that a controller reports no broker's counters.
pub(super) const ROLES: [(&str, &[Mapping]); 3] = [
    ("ottla_broker_ready", BROKER),
    ("ottla_controller_active_count", CONTROLLER),
    ("ottla_process_cpu_seconds_total", PROCESS),
];

#[rustfmt::skip]
const BROKER: &[Mapping] = &[
    ("kafka_server_kafkaserver_brokerstate", "ottla_broker_ready", Convert(broker_state)),
    ("kafka_server_broker_metadata_metrics_last_applied_record_offset", "ottla_metadata_applied_offset", Sum),
    ("kafka_server_replicamanager_leadercount", "ottla_replica_manager_leader_count", Sum),
    ("kafka_server_replicamanager_partitioncount", "ottla_replica_manager_partition_count", Sum),
    ("kafka_server_replicamanager_underreplicatedpartitions", "ottla_replica_manager_under_replicated_partitions", Sum),
    ("kafka_server_replicamanager_underminisrpartitioncount", "ottla_replica_manager_under_min_isr_partition_count", Sum),
    ("kafka_server_replicamanager_atminisrpartitioncount", "ottla_replica_manager_at_min_isr_partition_count", Sum),
    ("kafka_server_replicamanager_offlinereplicacount", "ottla_replica_manager_offline_replica_count", Sum),
    ("kafka_server_replicamanager_isrexpands_total", "ottla_replica_manager_isr_expands_total", Sum),
    ("kafka_server_replicamanager_isrshrinks_total", "ottla_replica_manager_isr_shrinks_total", Sum),
    ("kafka_server_replicamanager_partitionswithlatetransactionscount", "ottla_partition_hanging_transactions", Sum),
    ("kafka_server_brokertopicmetrics_bytesin_total", "ottla_bytes_in_total", Sum),
    ("kafka_server_brokertopicmetrics_bytesin_total", "ottla_topic_bytes_in_total", Same),
    ("kafka_server_brokertopicmetrics_bytesout_total", "ottla_bytes_out_total", Sum),
    ("kafka_server_brokertopicmetrics_bytesout_total", "ottla_topic_bytes_out_total", Same),
    ("kafka_server_brokertopicmetrics_messagesin_total", "ottla_messages_in_total", Sum),
    ("kafka_server_brokertopicmetrics_messagesin_total", "ottla_topic_messages_in_total", Same),
    ("kafka_server_brokertopicmetrics_replicationbytesin_total", "ottla_partition_replication_bytes_in_total", Sum),
    ("kafka_server_brokertopicmetrics_failedproducerequests_total", "ottla_request_errors_total", SumIf(is_failed_produce)),
    ("kafka_server_brokertopicmetrics_failedfetchrequests_total", "ottla_request_errors_total", SumIf(is_failed_fetch)),
    ("kafka_server_brokertopicmetrics_remotecopybytes_total", "ottla_tier_uploaded_bytes_total", Sum),
    ("kafka_server_brokertopicmetrics_remotefetchbytes_total", "ottla_tier_downloaded_bytes_total", Sum),
    ("kafka_server_brokertopicmetrics_remotecopyerrors_total", "ottla_tier_store_errors_total", Only("operation", "write")),
    ("kafka_server_brokertopicmetrics_remotefetcherrors_total", "ottla_tier_store_errors_total", Only("operation", "read")),
    ("kafka_server_brokertopicmetrics_remotedeleteerrors_total", "ottla_tier_store_errors_total", Only("operation", "delete")),
    ("kafka_server_fetchsessioncache_numincrementalfetchsessions", "ottla_fetch_sessions", Sum),
    ("kafka_server_fetchsessioncache_numincrementalfetchpartitionscached", "ottla_fetch_session_partitions", Sum),
    ("kafka_server_fetchsessioncache_incrementalfetchsessionevictions_total", "ottla_fetch_session_evictions_total", Sum),
    ("kafka_server_sharesessioncache_sharesessionscount", "ottla_share_sessions", Sum),
    ("kafka_server_sharegroupmetrics_recordacknowledgements_total", "ottla_share_acknowledgements_total", Relabel(ack_type)),
    ("kafka_server_group_coordinator_metrics_offset_commit_count", "ottla_group_offset_commits_total", Sum),
    ("kafka_server_group_coordinator_metrics_group_completed_rebalance_count", "ottla_group_rebalances_total", Only("protocol", "classic")),
    ("kafka_server_group_coordinator_metrics_consumer_group_rebalance_count", "ottla_group_rebalances_total", Only("protocol", "consumer")),
    ("kafka_server_group_coordinator_metrics_streams_group_rebalance_count", "ottla_group_rebalances_total", Only("protocol", "streams")),
    ("kafka_coordinator_group_groupmetadatamanager_numgroups", "ottla_groups", Sum),
    ("kafka_coordinator_group_groupmetadatamanager_numgroupsempty", "ottla_groups", Only("state", "Empty")),
    ("kafka_coordinator_group_groupmetadatamanager_numgroupsstable", "ottla_groups", Only("state", "Stable")),
    ("kafka_coordinator_group_groupmetadatamanager_numgroupsdead", "ottla_groups", Only("state", "Dead")),
    ("kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance", "ottla_groups", Only("state", "PreparingRebalance")),
    ("kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance", "ottla_groups", Only("state", "CompletingRebalance")),
    ("kafka_network_requestmetrics_requests_total", "ottla_requests_total", ByRequest),
    ("kafka_network_requestmetrics_errors_total", "ottla_request_errors_total", Same),
    ("kafka_network_requestmetrics_totaltimems", "ottla_request_seconds_bucket", Quantiles),
    ("kafka_network_requestmetrics_totaltimems_count_total", "ottla_request_seconds_count", ByRequest),
    ("kafka_log_logflushstats_logflushrateandtimems", "ottla_log_flush_seconds_bucket", Quantiles),
    ("kafka_log_logflushstats_logflushrateandtimems_count_total", "ottla_log_flush_seconds_count", Sum),
    ("kafka_log_logmanager_offlinelogdirectorycount", "ottla_log_manager_offline_log_directories", Sum),
    ("kafka_log_logmanager_logdirectoryoffline", "ottla_log_directory_offline", Relabel(log_directory)),
    ("kafka_log_logcleanermanager_max_dirty_percent", "ottla_log_cleaner_max_dirty_ratio", Convert(|ratio| ratio * 100.0)),
    ("kafka_log_logcleanermanager_time_since_last_run_ms", "ottla_log_cleaner_seconds_since_last_run", Convert(|s| s * 1000.0)),
    ("kafka_log_logcleanermanager_uncleanable_partitions_count", "ottla_log_cleaner_uncleanable_partitions", Sum),
    // Strimzi's rules produce these names.
    ("kafka_server_brokermetadatametrics_last_applied_record_offset", "ottla_metadata_applied_offset", Sum),
    ("kafka_server_socket_server_metrics_connection_count", "ottla_connections", Sum),
    ("kafka_server_socket_server_metrics_incoming_byte_total", "ottla_network_bytes_in_total", Sum),
    ("kafka_server_socket_server_metrics_outgoing_byte_total", "ottla_network_bytes_out_total", Sum),
    ("kafka_server_socket_server_metrics_failed_authentication_total", "ottla_logins_total", Only("outcome", "failed")),
];

#[rustfmt::skip]
const CONTROLLER: &[Mapping] = &[
    ("kafka_controller_kafkacontroller_activecontrollercount", "ottla_controller_active_count", Sum),
    ("kafka_controller_kafkacontroller_activebrokercount", "ottla_controller_active_broker_count", Sum),
    ("kafka_controller_kafkacontroller_fencedbrokercount", "ottla_controller_fenced_broker_count", Sum),
    ("kafka_controller_kafkacontroller_globaltopiccount", "ottla_controller_global_topic_count", Sum),
    ("kafka_controller_kafkacontroller_globalpartitioncount", "ottla_controller_global_partition_count", Sum),
    ("kafka_controller_kafkacontroller_offlinepartitionscount", "ottla_controller_offline_partitions_count", Sum),
    ("kafka_controller_kafkacontroller_preferredreplicaimbalancecount", "ottla_controller_preferred_replica_imbalance_count", Sum),
    ("kafka_controller_kafkacontroller_lastcommittedrecordoffset", "ottla_controller_committed_offset", Sum),
    ("kafka_controller_kafkacontroller_metadataerrorcount", "ottla_controller_metadata_errors_total", Sum),
    ("kafka_controller_controllerstats_uncleanleaderelections_total", "ottla_controller_unclean_leader_elections_total", Sum),
    ("kafka_server_raft_metrics_current_epoch", "ottla_controller_quorum_epoch", Sum),
    ("kafka_server_raft_metrics_high_watermark", "ottla_controller_committed_offset", Convert(|last| last + 1.0)),
    // Strimzi's rules produce these names.
    ("kafka_server_raftmetrics_current_epoch", "ottla_controller_quorum_epoch", Sum),
    ("kafka_server_raftmetrics_high_watermark", "ottla_controller_committed_offset", Convert(|last| last + 1.0)),
];

#[rustfmt::skip]
const PROCESS: &[Mapping] = &[
    ("process_start_time_seconds", "ottla_process_start_time_seconds", Sum),
    ("process_cpu_seconds_total", "ottla_process_cpu_seconds_total", Sum),
    ("process_resident_memory_bytes", "ottla_process_resident_memory_bytes", Sum),
    ("process_open_fds", "ottla_process_open_fds", Sum),
    ("process_max_fds", "ottla_process_max_fds", Sum),
];

/// Kafka's states RUNNING and STARTING.
fn broker_state(ready: f64) -> f64 {
    if ready > 0.0 { 3.0 } else { 1.0 }
}

/// Kafka counts neither the errors that it expects of an append, nor those that arise before or after it.
fn is_failed_produce(labels: &str) -> bool {
    const NOT_COUNTED: [&str; 14] = [
        "UNKNOWN_TOPIC_OR_PARTITION",
        "UNKNOWN_TOPIC_ID",
        "NOT_LEADER_OR_FOLLOWER",
        "LEADER_NOT_AVAILABLE",
        "MESSAGE_TOO_LARGE",
        "RECORD_LIST_TOO_LARGE",
        "CORRUPT_MESSAGE",
        "KAFKA_STORAGE_ERROR",
        "TOPIC_AUTHORIZATION_FAILED",
        "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
        "CONCURRENT_TRANSACTIONS",
        "INVALID_REQUIRED_ACKS",
        "REQUEST_TIMED_OUT",
        "NOT_ENOUGH_REPLICAS_AFTER_APPEND",
    ];
    label(labels, "request") == Some("Produce")
        && label(labels, "error").is_some_and(|error| !NOT_COUNTED.contains(&error))
}

/// Kafka counts only the errors that it does not expect of a read.
fn is_failed_fetch(labels: &str) -> bool {
    label(labels, "request") == Some("Fetch")
        && matches!(
            label(labels, "error"),
            Some("UNKNOWN_SERVER_ERROR" | "CORRUPT_MESSAGE")
        )
}

/// JMX quotes a path, and the exporter keeps the quotes in the label's value.
fn log_directory(labels: &str) -> Option<String> {
    let path = labels.strip_prefix("directory=\"")?.strip_suffix('"')?;
    Some(format!(r#"logDirectory="\"{path}\"""#))
}

fn ack_type(labels: &str) -> Option<String> {
    let name = label(labels, "type")?;
    let kafka_name = ["Accept", "Release", "Reject", "Renew"]
        .into_iter()
        .find(|known| known.eq_ignore_ascii_case(name))?;
    Some(format!("ackType=\"{kafka_name}\""))
}
