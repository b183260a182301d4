//! Reports the state of a link on this broker, and collects the reports of all brokers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use metadata::ClusterImage;
use metadata::configs::TopicSettings;
use mirror::link::reports::LinkReports;
use protocol::grpc::v1::{
    MirrorOpenTransaction, MirrorPartitionReport, MirrorProducerReport, RelayInspectMirrorReply,
    RelayInspectMirrorRequest,
};
use protocol::{BrokerId, TopicId, TopicPartition, wall_ms};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::MirrorManager;
use super::leader_duties::source_transactions;
use super::link::{RunningLink, led_partitions};
use crate::metric_names;

/// How long a broker may take to report. Its partitions then count as unknown.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
const METRICS_INTERVAL: Duration = Duration::from_secs(5);

impl MirrorManager {
    /// Reports the link's partitions that this broker leads, and the producers in those of `producer_topics`, which are
    /// the topics of a promotion.
    pub fn inspect(&self, name: &str, producer_topics: &BTreeSet<TopicId>) -> RelayInspectMirrorReply {
        let Some(link) = self.links.lock().get(name).cloned() else {
            return RelayInspectMirrorReply::default();
        };
        let (image, now_ms) = (self.image(), wall_ms());
        let partitions = led_partitions(&image, name, self.broker.node_id);
        let partitions = partitions
            .filter_map(|(tp, _)| {
                self.partition_report(&link, tp, now_ms, producer_topics.contains(&tp.topic_id))
            })
            .collect();
        let sync = link.sync_report(&image);
        RelayInspectMirrorReply {
            partitions,
            copied_bytes: link.copied_bytes.load(Ordering::Relaxed),
            sync,
            // Read after the positions, so that it covers every batch below them.
            producers: (!producer_topics.is_empty())
                .then(|| self.producer_report(&image, name, producer_topics)),
        }
    }

    fn partition_report(
        &self,
        link: &RunningLink,
        tp: TopicPartition,
        now_ms: i64,
        for_promotion: bool,
    ) -> Option<MirrorPartitionReport> {
        let replica = self.broker.replicas.partition(tp).ok()?;
        let position = replica.mirror_position().ok()?;
        let mut report = MirrorPartitionReport {
            topic_id: tp.topic_id.to_vec().into(),
            partition: tp.partition.get(),
            leader_epoch: position.leader_epoch.get(),
            log_end: position.log_end.get(),
            high_watermark: position.high_watermark.get(),
            problem: link
                .truncation_errors
                .lock()
                .get(&tp)
                .cloned()
                .unwrap_or_default(),
            ..MirrorPartitionReport::default()
        };
        let copied = link.partitions.lock().get(&tp).cloned();
        if let Some(copied) = copied.filter(|copied| copied.leader_epoch == position.leader_epoch) {
            let state = copied.state.lock();
            let progress = &state.progress;
            // Group offsets wait for the keys only if a restore may have given them another meaning.
            let needs_keys = for_promotion || progress.stored().resumed_unchecked;
            report.unconfirmed = state.compared_in.is_none()
                || (needs_keys && progress.unchecked_gaps() > 0)
                || progress.awaits_store(state.stored);
            report.source_high_watermark = progress.source_high_watermark().map(protocol::Offset::get);
            report.is_source_end_stale = progress.is_source_end_stale(now_ms);
            report.problem = progress.problem(now_ms).unwrap_or_default();
            let failure = progress.failure().filter(|_| progress.restart().is_none());
            report.repair = failure.map(|failure| {
                let own_retention = link.settings.own_retention;
                let settings =
                    TopicSettings::resolve(&self.image(), replica.topic(), &self.broker.node_defaults);
                let can_skip = own_retention
                    && position.log_start < position.log_end
                    && position.last_epoch.is_some()
                    && !settings.cleanup_policy.compact
                    && replica.log().open_transactions().is_empty();
                failure
                    .skip()
                    .filter(|_| can_skip)
                    .unwrap_or_else(|| failure.repair(own_retention))
            });
        }
        Some(report)
    }

    fn producer_report(
        &self,
        image: &ClusterImage,
        link: &str,
        topics: &BTreeSet<TopicId>,
    ) -> MirrorProducerReport {
        let mut report = MirrorProducerReport::default();
        let [mut all, mut transactional, mut others]: [BTreeSet<i64>; 3] = Default::default();
        let own_range = image.producer_id_range_start..image.next_producer_id;
        for replica in self.broker.replicas.partitions() {
            let tp = replica.tp();
            let mirror = image
                .mirrors
                .topics
                .get(&tp.topic_id)
                .filter(|mirror| mirror.link == link);
            if !replica.is_leader()
                || replica.topic().is_internal()
                || (mirror.is_some() && !topics.contains(&tp.topic_id))
            {
                continue;
            }
            let producers = replica.log().producers();
            let Some(mirror) = mirror else {
                others.extend(
                    producers
                        .iter()
                        .map(|(id, _)| *id)
                        .filter(|id| !own_range.contains(id))
                        .map(protocol::ProducerId::get),
                );
                continue;
            };
            for (id, producer) in producers {
                // The ids in a demoted topic are this cluster's own, or were checked when the source promoted it.
                all.extend((!mirror.demoted).then_some(id.get()));
                if producer.coordinator_epoch().is_some() || producer.transaction_start().is_some() {
                    transactional.insert(id.get());
                }
                let epoch = producer.coordinator_epoch().map_or(0, |epoch| epoch.0);
                report.coordinator_epoch = report.coordinator_epoch.max(epoch);
            }
            let open = source_transactions(&replica, mirror).into_iter();
            report
                .open_transactions
                .extend(open.map(|open| MirrorOpenTransaction {
                    topic: replica.topic().to_string(),
                    partition: tp.partition.get(),
                    producer_id: open.producer_id.get(),
                    producer_epoch: open.epoch.0.into(),
                    first_offset: open.first_offset.get(),
                }));
        }
        // A producer gets its id when it starts, so it can hold one of these without having written anything.
        others.extend(all.range(..image.shared_producer_ids_end.get()));
        MirrorProducerReport {
            producer_ids: all.into_iter().collect(),
            transactional_producer_ids: transactional.into_iter().collect(),
            other_producer_ids: others.into_iter().collect(),
            ..report
        }
    }

    /// Collects the reports of all live brokers. A broker that does not respond contributes nothing.
    pub(super) async fn collect_reports(
        &self,
        image: &ClusterImage,
        link: &str,
        producer_topics: &BTreeSet<TopicId>,
    ) -> LinkReports {
        let brokers: Vec<_> = image.live_brokers().map(|broker| broker.id).collect();
        let replies = join_all(
            brokers
                .into_iter()
                .map(|id| self.report_of(id, link, producer_topics)),
        )
        .await;
        let mut reports = LinkReports::default();
        for reply in replies.into_iter().flatten() {
            reports.add(image, reply);
        }
        reports
    }

    async fn report_of(
        &self,
        id: BrokerId,
        link: &str,
        producer_topics: &BTreeSet<TopicId>,
    ) -> Option<RelayInspectMirrorReply> {
        if id == self.broker.node_id {
            return Some(self.inspect(link, producer_topics));
        }
        let request = RelayInspectMirrorRequest {
            hello: Some(self.broker.peers.hello(id)),
            link: link.to_owned(),
            producer_topic_ids: producer_topics.iter().map(|id| id.to_vec().into()).collect(),
        };
        let mut peer = self.broker.peers.client(id).ok()?;
        let reply = timeout(REPORT_TIMEOUT, peer.inspect_mirror(request)).await.ok()?;
        let reply = reply.inspect_err(
            |status| tracing::debug!(broker = %id, %status, "a broker did not report its mirror partitions"),
        );
        reply.ok().map(tonic::Response::into_inner)
    }
}

/// Publishes this broker's gauges for a link, and zeroes them when `stop` is cancelled.
pub(super) async fn publish_metrics(
    manager: Arc<MirrorManager>,
    link: Arc<RunningLink>,
    stop: CancellationToken,
) {
    let [lag, stalled, problems] = [
        metric_names::MIRROR_LAG,
        metric_names::MIRROR_STALLED_PARTITIONS,
        metric_names::MIRROR_SYNC_PROBLEMS,
    ]
    .map(|name| metrics::gauge!(name, "link" => link.name.clone()));
    let mut ticks = tokio::time::interval(METRICS_INTERVAL);
    while stop.run_until_cancelled(ticks.tick()).await.is_some() {
        let report = manager.inspect(&link.name, &BTreeSet::new());
        let lags = report.partitions.iter().filter_map(|partition| {
            Some(
                partition
                    .source_high_watermark?
                    .saturating_sub(partition.high_watermark)
                    .max(0) as f64,
            )
        });
        lag.set(lags.fold(0.0, |sum, lag| sum + lag));
        stalled.set(
            report
                .partitions
                .iter()
                .filter(|partition| !partition.problem.is_empty())
                .count() as f64,
        );
        problems.set(report.sync.map_or(0, |sync| sync.problems.len()) as f64);
    }
    for gauge in [lag, stalled, problems] {
        gauge.set(0.0);
    }
}
