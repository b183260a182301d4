//! Plans which committed offsets of the source's groups are stored in this cluster.

use std::collections::HashMap;

use metadata::ClusterImage;
use protocol::grpc::v1::{ImportedGroup, ImportedOffset};
use protocol::{LeaderEpoch, Offset, TopicPartition};

use super::reports::LinkReports;
use crate::client::{CommittedOffset, GroupListing, GroupType};

/// Whether a group has members at the source.
pub fn is_active(group: &GroupListing) -> bool {
    !["Empty", "Dead"]
        .iter()
        .any(|state| group.state.eq_ignore_ascii_case(state))
}

/// An offset as an earlier round saw it at the source.
#[derive(Clone, Copy, Debug)]
struct SeenOffset {
    offset: Offset,
    /// Whether the group had members at the source.
    was_active: bool,
    /// When it was last seen to move back or the group to become active, in milliseconds since 1970, or 0.
    rewound_ms: i64,
}

/// Plans the imports of one link, round after round.
///
/// An import normally moves an offset only forward. A slow round can then not undo a later one, and no round undoes the
/// progress of a consumer that has moved here. An offset moves back only if it was reset at the source, if it is
/// older than the partition's last truncation, or if the group is newly seen to run at the source. The last rule covers
/// resets that no round saw.
#[derive(Debug, Default)]
pub struct GroupOffsetPlanner {
    seen: HashMap<String, HashMap<TopicPartition, SeenOffset>>,
}

/// The state of this cluster in one round.
#[derive(Clone, Copy, Debug)]
pub struct GroupSyncRound<'a> {
    /// The metadata.
    pub image: &'a ClusterImage,
    /// The link's name.
    pub link: &'a str,
    /// The partitions' high watermarks.
    pub reports: &'a LinkReports,
    /// When the offsets were read, in milliseconds since 1970.
    pub now_ms: i64,
}

impl GroupOffsetPlanner {
    /// Forgets the groups that the source no longer lists.
    pub fn retain(&mut self, groups: &[GroupListing]) {
        let mut old = std::mem::take(&mut self.seen);
        self.seen = groups
            .iter()
            .filter_map(|group| old.remove_entry(&group.group_id))
            .collect();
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
        let consumer_protocol = group.group_type == GroupType::Consumer;
        // Running members need to find their group here even if it has committed nothing.
        (!offsets.is_empty() || (consumer_protocol && is_active(group))).then(|| ImportedGroup {
            group_id: group.group_id.clone(),
            consumer_protocol,
            share_group: group.group_type == GroupType::Share,
            offsets,
        })
    }
}

fn plan_offset(
    round: GroupSyncRound<'_>,
    is_active: bool,
    committed: &CommittedOffset,
    seen: &mut HashMap<TopicPartition, SeenOffset>,
) -> Option<ImportedOffset> {
    let mirrors = &round.image.mirrors;
    let topic = round.image.topic(committed.partition.topic.as_str())?;
    let mirror = mirrors
        .topics
        .get(&topic.id)
        .filter(|mirror| mirror.link == round.link)?;
    let tp = TopicPartition::new(topic.id, committed.partition.partition);
    if committed.offset.get() < 0 || mirrors.truncation(tp).is_some() {
        return None;
    }
    let before = seen.get(&tp).copied();
    let offset = committed.offset;
    let has_started = is_active && before.is_none_or(|before| !before.was_active);
    let rewound_ms = if has_started || before.is_some_and(|before| offset < before.offset) {
        round.now_ms
    } else {
        before.map_or(0, |before| before.rewound_ms)
    };
    seen.insert(
        tp,
        SeenOffset {
            offset,
            was_active: is_active,
            rewound_ms,
        },
    );
    let (limit, rewind_before_ms) = if mirror.is_promoted() {
        // The offsets of a promoted topic are this cluster's. Only consumers that still run at the source move them.
        let has_moved = before.is_some_and(|before| before.offset != offset);
        (
            mirror
                .promotion_offset(tp.partition)
                .filter(|_| is_active || has_moved)?,
            0,
        )
    } else {
        // The offsets of a recreated or diverged source partition refer to other records.
        let report = round
            .reports
            .partitions
            .get(&tp)
            .filter(|report| report.problem.is_empty())?;
        let truncated_ms = mirrors
            .partitions
            .get(&tp)
            .map_or(0, |partition| partition.truncated_ms);
        (
            Offset(report.high_watermark),
            mirror.since_ms.max(truncated_ms).max(rewound_ms),
        )
    };
    // An offset beyond the copy would be out of range here. The group has consumed everything below the limit.
    Some(ImportedOffset {
        topic: topic.name.to_string(),
        partition: tp.partition.get(),
        offset: offset.min(limit).get(),
        leader_epoch: LeaderEpoch::to_wire(committed.leader_epoch.filter(|_| offset <= limit)),
        metadata: if offset <= limit {
            committed.metadata.clone()
        } else {
            String::new()
        },
        rewind_before_ms,
    })
}
