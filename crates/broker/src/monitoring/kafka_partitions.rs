//! The series for replicas, partitions, topics and brokers that the JMX exporter and kafka_exporter produce for Kafka.
//!
//! kafka_exporter is one process, so queries add up its series. Here each of them comes from one broker: a partition's from its
//! leader, and all others from the unfenced broker with the lowest id.

use std::sync::Arc;

use metadata::{ClusterImage, PartitionRegistration};
use protocol::{BrokerId, PartitionIndex, TopicName};
use replication::{Partition, ReplicaManager, ReplicaRole};
use server::http::{BoundedSeries, MetricsCollector, RenderedSeries, SeriesBudget, label_value};

use super::gauge_families::GaugeFamilies;

/// Collects the series at each scrape.
#[derive(Debug)]
pub struct KafkaPartitionSeries(pub Arc<ReplicaManager>, pub SeriesBudget);

impl MetricsCollector for KafkaPartitionSeries {
    fn collect(&self) -> RenderedSeries {
        let mut series = BoundedSeries::new(self.1);
        let mut gauges = GaugeFamilies(&mut series);
        add_metadata(&mut gauges, &self.0.image(), self.0.broker_id());
        for replica in self.0.partitions() {
            add_replica(&mut gauges, &replica);
        }
        series.finish()
    }
}

/// Topic names have nothing to escape.
fn partition_labels(topic: &TopicName, index: PartitionIndex) -> String {
    format!(r#"{{topic="{}",partition="{}"}}"#, topic.as_str(), index.get())
}

fn add_metadata(gauges: &mut GaugeFamilies<'_>, image: &ClusterImage, this_broker: BrokerId) {
    let reports_cluster = image.live_brokers().map(|broker| broker.id).min() == Some(this_broker);
    if reports_cluster {
        add_brokers(gauges, image);
    }
    let mut reassigning = 0;
    for topic in image.topics.values() {
        if reports_cluster {
            let labels = format!(r#"{{topic="{}"}}"#, topic.name.as_str());
            gauges.add("kafka_topic_partitions", &labels, topic.partitions.len());
        }
        for (&index, partition) in &topic.partitions {
            let leads = partition.leader == Some(this_broker);
            reassigning += usize::from(leads && partition.is_reassigned());
            if leads || (reports_cluster && partition.leader.is_none()) {
                add_partition(gauges, &partition_labels(&topic.name, index), partition);
            }
        }
    }
    gauges.add(
        "kafka_server_replicamanager_reassigningpartitions",
        "",
        reassigning,
    );
}

fn add_brokers(gauges: &mut GaugeFamilies<'_>, image: &ClusterImage) {
    gauges.add("kafka_brokers", "", image.live_brokers().count());
    for broker in image.live_brokers() {
        if let Some(endpoint) = broker.endpoints.first() {
            let (id, host, port) = (broker.id.get(), label_value(&endpoint.host), endpoint.port);
            let (open, close) = if host.contains(':') { ("[", "]") } else { ("", "") };
            let labels = format!(r#"{{id="{id}",address="{open}{host}{close}:{port}"}}"#);
            gauges.add("kafka_broker_info", &labels, 1);
        }
    }
}

fn add_partition(gauges: &mut GaugeFamilies<'_>, labels: &str, partition: &PartitionRegistration) {
    if let Some(leader) = partition.leader {
        gauges.add("kafka_topic_partition_leader", labels, leader.get());
    }
    let (replicas, in_sync) = (partition.target().len(), partition.isr.len());
    // A replica that a reassignment adds is not missing.
    let is_under_replicated = partition.original().iter().any(|id| !partition.isr.contains(id));
    let is_preferred = partition.leader == partition.preferred_leader();
    for (name, value) in [
        ("kafka_topic_partition_replicas", replicas),
        ("kafka_topic_partition_in_sync_replica", in_sync),
        (
            "kafka_topic_partition_leader_is_preferred",
            usize::from(is_preferred),
        ),
        (
            "kafka_topic_partition_under_replicated_partition",
            usize::from(is_under_replicated),
        ),
    ] {
        gauges.add(name, labels, value);
    }
}

fn add_replica(gauges: &mut GaugeFamilies<'_>, replica: &Partition) {
    let status = replica.status();
    if status.role == ReplicaRole::Offline {
        return;
    }
    let (labels, offsets) = (
        partition_labels(&status.topic, status.tp.partition),
        status.offsets,
    );
    let mut add = |name: &'static str, value: i64| gauges.add(name, &labels, value);
    add("kafka_log_log_size", status.size_bytes as i64);
    add(
        "kafka_log_log_numlogsegments",
        replica.log().segment_count() as i64,
    );
    add("kafka_log_log_logstartoffset", offsets.log_start.get());
    add("kafka_log_log_logendoffset", offsets.log_end.get());
    let unstable = offsets.high_watermark.get() - offsets.last_stable.get();
    add("kafka_cluster_partition_laststableoffsetlag", unstable);
    // A follower reports 0 for these, as in Kafka.
    add(
        "kafka_cluster_partition_replicascount",
        status.replicas.len() as i64,
    );
    add(
        "kafka_cluster_partition_insyncreplicascount",
        status.isr.len() as i64,
    );
    add(
        "kafka_cluster_partition_underreplicated",
        status.under_replicated.into(),
    );
    add("kafka_cluster_partition_underminisr", status.under_min_isr.into());
    add("kafka_cluster_partition_atminisr", status.at_min_isr.into());
    if status.role == ReplicaRole::Leader {
        add("kafka_topic_partition_oldest_offset", offsets.log_start.get());
        add(
            "kafka_topic_partition_current_offset",
            offsets.high_watermark.get(),
        );
    }
}
