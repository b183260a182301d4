//! Describes a link from the metadata and the brokers' reports.

use std::collections::HashSet;

use metadata::mirrors::{MirrorLink, MirrorTopic};
use metadata::{ClusterImage, Topic};
use protocol::TopicPartition;
use protocol::grpc::v1::{
    DescribeMirrorLinksRequest, MirrorLinkDescription, MirrorLinkSettings, MirrorPartitionDescription,
    MirrorTopicDescription, MirrorTopicState,
};

use super::access::{copied_quotas, revoked_acls};
use super::copy::{CopyFailure, KEYS_UNCHECKED};
use super::group_settings::changed_group_settings;
use super::reports::LinkReports;
use super::reversal::other_topics;
use super::users::removed_users;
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
    let promoted_topic_count = count(MirrorTopicState::Promoted) as i32;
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
    // A topic whose source has stopped responding is not known to be up to date.
    let stale = reports
        .partitions
        .iter()
        .filter(|(_, report)| report.is_source_end_stale);
    let stale: HashSet<_> = stale.map(|(tp, _)| tp.topic_id.to_string()).collect();
    for topic in &mut topics {
        if state == "mirroring"
            && topic.state() == MirrorTopicState::Mirroring
            && stale.contains(&topic.topic_id)
        {
            topic.lag.take_if(|lag| *lag == 0);
        }
    }
    let lag = lag.filter(|&lag| lag > 0 || topics.iter().all(|topic| topic.lag.is_some()));
    let (local_topics, added_topics) = if request.include_topics {
        other_topics(image, name, link)
    } else {
        (Vec::new(), Vec::new())
    };
    let (revoked_acls, changed_group_settings, copied_quotas) = if request.include_topics {
        (
            revoked_acls(image, name, link),
            changed_group_settings(image, link),
            copied_quotas(link),
        )
    } else {
        (Vec::new(), Vec::new(), Vec::new())
    };
    MirrorLinkDescription {
        local_topics,
        added_topics,
        revoked_acls,
        changed_group_settings,
        copied_quotas,
        removed_users: if request.include_topics {
            removed_users(image, link)
        } else {
            Vec::new()
        },
        deleted_topics: link
            .deleted_topics
            .iter()
            .filter(|_| request.include_topics)
            .cloned()
            .collect(),
        name: name.to_owned(),
        settings: Some(MirrorLinkSettings::clone(&link.settings)),
        source_cluster_id: link.source_cluster_id.to_string(),
        state: state.to_owned(),
        topic_count: topics.len() as i32,
        promoted_topic_count,
        partition_count: topics.iter().map(|topic| topic.partition_count).sum(),
        lag: lag.filter(|_| reports.sync.is_some() || !topics.is_empty()),
        copied_bytes: reports.copied_bytes,
        problems: abridged(problems),
        warnings: [skipped_records(image, name), sync.warnings].concat(),
        groups_at_source: sync.groups_at_source,
        not_copied: super::differences::not_copied(&link.settings),
        topics: if request.include_topics {
            topics
        } else {
            Vec::new()
        },
    }
}

/// Names the partitions whose copy lacks records that the source had deleted before the first fetch or a resync. The
/// newest topics come first, because their records were probably written while the link existed. Also names the
/// partitions that have not been compared with the source.
pub fn skipped_records(image: &ClusterImage, link: &str) -> Vec<String> {
    let skipped = image.mirrors.partitions.iter().filter_map(|(tp, partition)| {
        let mirror = image
            .mirrors
            .unpromoted(tp.topic_id)
            .filter(|mirror| mirror.link == link)?;
        let start = partition.copy.start_offset.filter(|&start| start > 0)?;
        let newest_first = std::cmp::Reverse(mirror.since_ms.max(partition.truncated_ms));
        Some((
            newest_first,
            &image.topics.get(&tp.topic_id)?.name,
            tp.partition,
            start,
        ))
    });
    let mut lines = GroupedMessages::default();
    for (_, topic, partition, start) in skipped.collect::<std::collections::BTreeSet<_>>() {
        lines.add(
            format_args!("{topic}-{partition} below offset {start}"),
            "the source had deleted records before the link could copy them",
        );
    }
    for (tp, partition) in &image.mirrors.partitions {
        let mirror = image
            .mirrors
            .unpromoted(tp.topic_id)
            .filter(|mirror| mirror.link == link);
        let Some(topic) = mirror.and_then(|_| image.topics.get(&tp.topic_id)) else {
            continue;
        };
        let mut add = |message| lines.add(format_args!("{}-{}", topic.name, tp.partition), message);
        if partition.copy.keys_unchecked && partition.copy.failure.is_none() {
            add(KEYS_UNCHECKED);
        }
        if partition.copy.resumed_unchecked {
            add(
                "copying resumed with no record left to compare at the end of the log; if the source was restored meanwhile, delete the \
                 topic here to copy it again",
            );
        }
    }
    lines.into_lines()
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
            problem: CopyFailure::stored(image, tp)
                .map_or_else(|| problem.to_owned(), |failure| failure.to_string()),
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
        // A stalled partition is not up to date, whatever its last fetch showed.
        Some(lag.clamp(0, 1 << 40)).filter(|&lag| lag > 0 || partition.problem.is_empty())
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
