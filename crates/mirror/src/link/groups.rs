//! Plans what a link does with groups' positions, and describes those that differ from the source's.
//!
//! The coordinators decide whether an import replaces a position, because they store who wrote it.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use kafka_client::{ClusterMetadata, CommittedOffset, GroupListing, GroupType, NamedPartition};
use metadata::ClusterImage;
use metadata::mirrors::MirrorTopic;
use protocol::grpc::v1::{
    GroupPositionReport, GroupPositionScan, GroupPositionState, ImportedGroup, ImportedOffset, PositionLimit,
    SourceOffset, TopicPositionLimits, TopicPromotion,
};
use protocol::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};

use super::GroupedMessages;
use super::reports::LinkReports;

/// Whether a group has members at the source.
pub fn is_active(group: &GroupListing) -> bool {
    !["Empty", "Dead"]
        .iter()
        .any(|state| group.state.eq_ignore_ascii_case(state))
}

/// Plans the imports of one link, round after round.
#[derive(Debug, Default)]
pub struct GroupOffsetPlanner {
    /// The source's last offsets in promoted topics. A change reveals consumers that run there without being members.
    seen: HashMap<String, HashMap<TopicPartition, Offset>>,
    checked: HashMap<String, HashMap<NamedPartition, Offset>>,
}

/// The state of both clusters in one round.
#[derive(Clone, Copy, Debug)]
pub struct GroupSyncRound<'a> {
    /// This cluster's metadata.
    pub image: &'a ClusterImage,
    /// The source's topics.
    pub source: &'a ClusterMetadata,
    /// The link's name.
    pub link: &'a str,
    /// The partitions' high watermarks.
    pub reports: &'a LinkReports,
    /// When the read of the offsets began, in milliseconds since 1970.
    pub now_ms: i64,
}

impl<'a> GroupSyncRound<'a> {
    /// A partition of the link, with the end of its copy. `None` if the source's offsets may refer to other records.
    fn copy_of(
        self,
        name: &str,
        partition: PartitionIndex,
    ) -> Option<(TopicPartition, &'a MirrorTopic, Offset)> {
        let (mirrors, topic) = (&self.image.mirrors, self.image.topic(name)?);
        let mirror = mirrors
            .topics
            .get(&topic.id)
            .filter(|mirror| mirror.link == self.link)?;
        let tp = TopicPartition::new(topic.id, partition);
        let differs = mirrors
            .partitions
            .get(&tp)
            .is_some_and(|state| state.truncation.is_some() || state.copy.failure.is_some());
        if differs || self.source.topics.get(&topic.name)?.as_ref().ok()?.id != mirror.source_topic_id {
            return None;
        }
        let end = if mirror.is_promoted() {
            mirror.promotion_offset(partition)?
        } else {
            let report = self
                .reports
                .partitions
                .get(&tp)
                .filter(|_| mirror.follows_source());
            Offset(
                report
                    .filter(|report| report.problem.is_empty() && !report.unconfirmed)?
                    .high_watermark,
            )
        };
        Some((tp, mirror, end))
    }
}

impl GroupOffsetPlanner {
    /// A group's last offsets in promoted topics that were found to follow the same record in both clusters.
    pub fn checked_offsets(&mut self, group_id: &str) -> &mut HashMap<NamedPartition, Offset> {
        self.checked.entry(group_id.to_owned()).or_default()
    }

    /// Forgets the groups that the source no longer lists.
    pub fn retain(&mut self, groups: &[GroupListing]) {
        let mut old = std::mem::take(&mut self.seen);
        self.seen = groups
            .iter()
            .filter_map(|group| old.remove_entry(&group.group_id))
            .collect();
        self.checked.retain(|id, _| self.seen.contains_key(id));
    }

    /// The import for one group, or `None` if it has nothing to do with the link's topics.
    pub fn plan(
        &mut self,
        round: GroupSyncRound<'_>,
        group: &GroupListing,
        committed: &[CommittedOffset],
    ) -> Option<ImportedGroup> {
        let seen = self.seen.entry(group.group_id.clone()).or_default();
        let offsets = committed
            .iter()
            .filter_map(|committed| plan_offset(round, is_active(group), committed, seen));
        let offsets: Vec<_> = offsets.collect();
        // Running members need to find their group here even if it has committed nothing.
        let consumer_protocol = group.group_type == GroupType::Consumer
            && (is_active(group)
                || offsets
                    .iter()
                    .filter_map(|offset| offset.source)
                    .any(|source| !source.update_only));
        (!offsets.is_empty() || consumer_protocol).then(|| ImportedGroup {
            group_id: group.group_id.clone(),
            consumer_protocol,
            share_group: group.group_type == GroupType::Share,
            offsets,
            deleted_offsets: Vec::new(),
        })
    }
}

fn plan_offset(
    round: GroupSyncRound<'_>,
    is_active: bool,
    committed: &CommittedOffset,
    seen: &mut HashMap<TopicPartition, Offset>,
) -> Option<ImportedOffset> {
    let (name, offset) = (committed.partition.topic.as_str(), committed.offset);
    let (tp, mirror, limit) = round.copy_of(name, committed.partition.partition)?;
    let promoted = mirror.is_promoted();
    let update_only = promoted && seen.insert(tp, offset).is_none_or(|before| before == offset) && !is_active;
    if offset.get() < 0 {
        return None;
    }
    // An offset beyond the copy would be out of range here. The group has consumed everything below the limit.
    Some(ImportedOffset {
        topic: name.to_owned(),
        partition: tp.partition.get(),
        offset: committed.finished_until.unwrap_or(offset).min(limit).get(),
        leader_epoch: LeaderEpoch::to_wire(committed.leader_epoch.filter(|_| offset <= limit)),
        metadata: if offset <= limit {
            committed.metadata.clone()
        } else {
            String::new()
        },
        source: Some(SourceOffset {
            offset: offset.get(),
            read_ms: round.now_ms,
            promoted,
            update_only,
        }),
    })
}

/// The positions that a link has copied earlier, and has not found at the source in this round.
#[derive(Debug, Default)]
pub struct UnmatchedCopies(BTreeMap<(String, bool), BTreeMap<String, BTreeSet<i32>>>);

fn key_of(group: &GroupListing) -> (String, bool) {
    (group.group_id.clone(), group.group_type == GroupType::Share)
}

impl UnmatchedCopies {
    /// Starts with all copies that a scan has found.
    pub fn new(scanned: &[GroupPositionReport]) -> Self {
        let mut copies = Self::default();
        for report in scanned
            .iter()
            .filter(|report| report.state() == GroupPositionState::Copied)
        {
            let topics = copies
                .0
                .entry((report.group_id.clone(), report.share_group))
                .or_default();
            topics.insert(report.topic.clone(), report.partitions.iter().copied().collect());
        }
        copies
    }

    /// Removes the positions that the source has.
    pub fn remove(&mut self, group: &GroupListing, committed: &[CommittedOffset]) {
        let Some(topics) = self.0.get_mut(&key_of(group)) else {
            return;
        };
        for offset in committed {
            if let Some(partitions) = topics.get_mut(offset.partition.topic.as_str()) {
                partitions.remove(&offset.partition.partition.get());
            }
        }
        topics.retain(|_, partitions| !partitions.is_empty());
    }

    /// The groups to ask the source about. Its list omits hidden groups and those of an offline coordinator.
    pub fn groups(&self) -> Vec<GroupListing> {
        let left = self.0.iter().filter(|(_, topics)| !topics.is_empty());
        let groups = left.map(|((id, is_share), _)| GroupListing {
            group_id: id.clone(),
            group_type: if *is_share {
                GroupType::Share
            } else {
                GroupType::Classic
            },
            protocol_type: String::new(),
            state: String::new(),
        });
        groups.collect()
    }

    /// Plans to delete the copies that are not among a group's `committed` offsets. The round's source metadata must be
    /// newer than those, because the source also omits the offsets of deleted and hidden topics.
    pub fn plan_deletion(
        &mut self,
        round: GroupSyncRound<'_>,
        group: &GroupListing,
        committed: &[CommittedOffset],
    ) -> Option<ImportedGroup> {
        self.remove(group, committed);
        let ((group_id, share_group), topics) = self.0.remove_entry(&key_of(group))?;
        let mut deleted_offsets = Vec::new();
        for (topic, partitions) in topics {
            let mirrored = partitions.into_iter().filter(|&index| {
                round
                    .copy_of(&topic, PartitionIndex(index))
                    .is_some_and(|(_, mirror, _)| !mirror.is_promoted())
            });
            deleted_offsets.extend(mirrored.map(|partition| ImportedOffset {
                topic: topic.clone(),
                partition,
                source: Some(SourceOffset {
                    read_ms: round.now_ms,
                    ..SourceOffset::default()
                }),
                ..ImportedOffset::default()
            }));
        }
        (!deleted_offsets.is_empty()).then(|| ImportedGroup {
            group_id,
            share_group,
            deleted_offsets,
            ..ImportedGroup::default()
        })
    }
}

/// The scan that lists the positions in a link's unpromoted topics.
pub fn listing_scan(image: &ClusterImage, link: &str) -> GroupPositionScan {
    let mirrors = image
        .mirrors
        .topics_of(link)
        .filter(|(_, mirror)| !mirror.is_promoted());
    let topics = mirrors.filter_map(|(id, _)| {
        Some((
            image.topics.get(&id)?.name.to_string(),
            TopicPositionLimits::default(),
        ))
    });
    GroupPositionScan {
        topics: topics.collect(),
        validate_only: true,
    }
}

/// The scan that must succeed before these partitions' truncations end.
pub fn truncation_scan(
    image: &ClusterImage,
    partitions: impl Iterator<Item = TopicPartition>,
) -> GroupPositionScan {
    let limits = partitions.filter_map(|tp| {
        let (mirror, state) = (
            image.mirrors.topics.get(&tp.topic_id)?,
            image.mirrors.partitions.get(&tp)?,
        );
        let truncation = state.truncation?;
        let limit = PositionLimit {
            end_offset: truncation.common_end.unwrap_or(truncation.offset),
            demoted: mirror.demoted && mirror.since_ms == state.truncated_ms,
        };
        Some((tp, limit))
    });
    limiting_scan(image, limits)
}

/// The scan before a failover. A log that was emptied may not have regained all the records that groups have read.
pub fn failover_scan(image: &ClusterImage, topics: &[TopicPromotion]) -> GroupPositionScan {
    let limits = topics.iter().flat_map(|topic| {
        let id = TopicId::from_slice(&topic.topic_id).unwrap_or_default();
        (0..).zip(&topic.offsets).map(move |(index, &end_offset)| {
            (
                TopicPartition::new(id, PartitionIndex(index)),
                PositionLimit {
                    end_offset,
                    demoted: false,
                },
            )
        })
    });
    limiting_scan(image, limits)
}

fn limiting_scan(
    image: &ClusterImage,
    limits: impl Iterator<Item = (TopicPartition, PositionLimit)>,
) -> GroupPositionScan {
    let mut scan = GroupPositionScan::default();
    for (tp, limit) in limits {
        if let Some(topic) = image.topics.get(&tp.topic_id) {
            scan.topics
                .entry(topic.name.to_string())
                .or_default()
                .partitions
                .insert(tp.partition.get(), limit);
        }
    }
    scan
}

/// Names the groups whose positions differ from the source's. `active` has those with members at the source.
pub fn position_warnings(
    image: &ClusterImage,
    positions: &[GroupPositionReport],
    active: &BTreeSet<String>,
) -> Vec<String> {
    let mut messages = GroupedMessages::default();
    for report in positions {
        let is_mirror = image
            .topic(&report.topic)
            .is_some_and(|topic| image.mirrors.unpromoted(topic.id).is_some());
        let message = match (report.state(), active.contains(&report.group_id)) {
            // A running group is ahead of the copy most of the time.
            (GroupPositionState::Copied, _) | (GroupPositionState::Lowered, true) => continue,
            (_, false) if !is_mirror => continue,
            (GroupPositionState::Lowered, false) => {
                "its offset was beyond the end of the copy and was lowered to it, so the group may repeat records if it starts here now"
            }
            (GroupPositionState::InUse, true) => {
                "it has members in both clusters, so its records are consumed twice; its offsets are not copied"
            }
            (GroupPositionState::InUse, false) => {
                "it consumes the topic in this cluster, so the source's offsets are not copied"
            }
            (GroupPositionState::KeptBehind, _) => {
                "it keeps an offset from this cluster that is lower than the source's; to copy the source's, delete the offset here"
            }
            (GroupPositionState::KeptAhead, _) => {
                "it keeps an offset from this cluster that is higher than the source's; if the group has not moved here, delete \
                 that offset, or it will skip records"
            }
        };
        messages.add(
            format_args!("group {:?} in {}", report.group_id, report.topic),
            message,
        );
    }
    messages.into_lines()
}
