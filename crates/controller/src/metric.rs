//! The controller's metrics.

use metadata::ClusterImage;
use metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge};
use protocol::grpc::v1::{MetadataEntry, metadata_record::Record};

use crate::event_loop::ActiveControllerView;

const ACTIVE: &str = "ottla_controller_active_count";
const ELECTIONS: &str = "ottla_controller_elections_total";
const UNCLEAN_ELECTIONS: &str = "ottla_controller_unclean_leader_elections_total";
const EPOCH: &str = "ottla_controller_quorum_epoch";
const COMMITTED: &str = "ottla_controller_committed_offset";
const ACTIVE_BROKERS: &str = "ottla_controller_active_broker_count";
const FENCED_BROKERS: &str = "ottla_controller_fenced_broker_count";
const TOPICS: &str = "ottla_controller_global_topic_count";
const PARTITIONS: &str = "ottla_controller_global_partition_count";
const OFFLINE: &str = "ottla_controller_offline_partitions_count";
const NOT_PREFERRED: &str = "ottla_controller_preferred_replica_imbalance_count";
/// The duration of one write and flush of the metadata log, in seconds.
pub(crate) const LOG_FLUSH: &str = "ottla_controller_log_flush_seconds";

/// Registers the metrics' descriptions.
pub(crate) fn describe() {
    describe_gauge!(ACTIVE, "1 on the active controller, else 0");
    describe_counter!(ELECTIONS, "Elections that this controller won");
    describe_gauge!(EPOCH, "The current Raft term on this controller");
    describe_gauge!(COMMITTED, "Last committed offset of the metadata log");
    describe_gauge!(ACTIVE_BROKERS, "Registered brokers that are not fenced");
    describe_gauge!(FENCED_BROKERS, "Registered brokers that are fenced");
    describe_gauge!(TOPICS, "Topics");
    describe_gauge!(PARTITIONS, "Partitions");
    describe_gauge!(OFFLINE, "Partitions without a leader");
    describe_gauge!(
        NOT_PREFERRED,
        "Partitions whose leader is not the preferred leader"
    );
    describe_histogram!(
        LOG_FLUSH,
        Unit::Seconds,
        "Time of one write and flush of the metadata log"
    );
    describe_counter!(UNCLEAN_ELECTIONS, "Unclean leader elections by this controller");
    // Alerts look for an increase, and Prometheus sees none in a series that begins at 1.
    counter!(ELECTIONS).increment(0);
    counter!(UNCLEAN_ELECTIONS).increment(0);
}

/// Counts the unclean elections in an entry. They are counted at proposal time because every controller applies the
/// entry, and applies it again at each restart. Also, a proposal with an unknown outcome may have been committed.
pub(crate) fn proposed(entry: &MetadataEntry) {
    let records = entry.records.iter().filter_map(|record| record.record.as_ref());
    let unclean =
        records.filter(|record| matches!(record, Record::PartitionChange(change) if change.unclean));
    counter!(UNCLEAN_ELECTIONS).increment(unclean.count() as u64);
}

/// Counts an election that this controller won.
pub(crate) fn election() {
    counter!(ELECTIONS).increment(1);
}

/// Updates every gauge.
pub(crate) fn gauges(image: &ClusterImage, view: &ActiveControllerView) {
    let live = image.live_brokers().count();
    let counts = image.leader_counts;
    gauge!(ACTIVE).set(if view.is_self { 1.0 } else { 0.0 });
    gauge!(EPOCH).set(f64::from(view.epoch.get()));
    gauge!(COMMITTED).set(image.offset.map_or(-1.0, |offset| offset.get() as f64));
    gauge!(ACTIVE_BROKERS).set(live as f64);
    gauge!(FENCED_BROKERS).set((image.brokers.len() - live) as f64);
    gauge!(TOPICS).set(image.topics.len() as f64);
    gauge!(PARTITIONS).set(counts.partitions as f64);
    gauge!(OFFLINE).set(counts.offline as f64);
    gauge!(NOT_PREFERRED).set(counts.not_preferred as f64);
}
