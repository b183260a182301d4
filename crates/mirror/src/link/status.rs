//! Describes a link from the metadata and the brokers' reports.

use metadata::mirrors::{MirrorLink, MirrorTopic};
use metadata::{ClusterImage, Topic};
use protocol::TopicPartition;
use protocol::grpc::v1::{
    DescribeMirrorLinksRequest, MirrorLinkDescription, MirrorLinkSettings, MirrorPartitionDescription,
    MirrorTopicDescription, MirrorTopicState,
};

use super::reports::LinkReports;
use super::{GroupedMessages, abridged};

/// Describes a link, in as much detail as the request asks for.
pub fn describe_link(
    image: &ClusterImage,
    (name, link): (&str, &MirrorLink),
    reports: &LinkReports,
    request: &DescribeMirrorLinksRequest,
) -> MirrorLinkDescription {
    let mut problems = GroupedMessages::default();
    let mut topics = Vec::new();
    for (id, mirror) in image.mirrors.topics_of(name) {
        let Some(topic) = image.topics.get(&id) else {
            continue;
        };
        let mut described = describe_topic(image, topic, mirror, reports);
        for partition in described
            .partitions
            .iter()
            .filter(|partition| !partition.problem.is_empty())
        {
            problems.add(
                format_args!("{}-{}", topic.name, partition.partition),
                &partition.problem,
            );
        }
        described.partitions.retain(|partition| {
            request.include_partitions
                || partition.truncating
                || partition.diverged.is_some()
                || !partition.problem.is_empty()
        });
        topics.push(described);
    }
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let sync = reports.sync.clone().unwrap_or_default();
    let problems = [problems.into_lines(), sync.problems].concat();
    let count = |state| topics.iter().filter(|topic| topic.state() == state).count();
    let lag = topics.iter().map(|topic| topic.lag).sum::<Option<i64>>();
    let state = if image.mirrors.is_complete(name) {
        "promoted"
    } else if link.paused {
        "paused"
    } else if !problems.is_empty() {
        "stalled"
    } else if count(MirrorTopicState::Promoting) + count(MirrorTopicState::FailingOver) > 0 {
        "promoting"
    } else if reports.sync.is_none() || lag.is_none() {
        "starting"
    } else {
        "mirroring"
    };
    MirrorLinkDescription {
        name: name.to_owned(),
        settings: Some(MirrorLinkSettings::clone(&link.settings)),
        source_cluster_id: link.source_cluster_id.to_string(),
        state: state.to_owned(),
        topic_count: topics.len() as i32,
        promoted_topic_count: count(MirrorTopicState::Promoted) as i32,
        partition_count: topics.iter().map(|topic| topic.partition_count).sum(),
        lag: lag.filter(|_| reports.sync.is_some() || !topics.is_empty()),
        copied_bytes: reports.copied_bytes,
        problems: abridged(problems),
        warnings: sync.warnings,
        groups_at_source: sync.groups_at_source,
        topics: if request.include_topics {
            topics
        } else {
            Vec::new()
        },
    }
}

fn describe_topic(
    image: &ClusterImage,
    topic: &Topic,
    mirror: &MirrorTopic,
    reports: &LinkReports,
) -> MirrorTopicDescription {
    let partitions = topic.partitions.iter().map(|(&index, registration)| {
        let tp = TopicPartition::new(topic.id, index);
        let (report, state) = (reports.partitions.get(&tp), image.mirrors.partitions.get(&tp));
        let problem = match report {
            Some(report) => &report.problem,
            None if registration.leader.is_none() && !mirror.is_promoted() => {
                "the partition has no leader in this cluster"
            }
            None => "",
        };
        MirrorPartitionDescription {
            partition: index.get(),
            high_watermark: report.map(|report| report.high_watermark),
            source_high_watermark: report.and_then(|report| report.source_high_watermark),
            problem: problem.to_owned(),
            truncating: state.is_some_and(|state| state.truncation.is_some()),
            diverged: state.and_then(|state| state.diverged.clone()),
        }
    });
    let partitions: Vec<_> = partitions.collect();
    let lags = partitions.iter().map(|partition| {
        let lag = partition
            .source_high_watermark?
            .saturating_sub(partition.high_watermark?);
        // The bound keeps the sums from overflowing, whatever offsets a source reports.
        Some(lag.clamp(0, 1 << 40))
    });
    MirrorTopicDescription {
        name: topic.name.to_string(),
        topic_id: topic.id.to_string(),
        source_topic_id: mirror.source_topic_id.to_string(),
        state: mirror.state.into(),
        partition_count: partitions.len() as i32,
        lag: if mirror.is_promoted() { Some(0) } else { lags.sum() },
        promotion: mirror.promotion.clone(),
        partitions,
    }
}
