//! The pure rules of a cut: a moment at which every transaction had all of its commit markers or none.
//!
//! Partitions upload at different times, so the store never shows one moment. A restore takes the newest cut whose markers are all
//! uploaded, aborts every transaction that ended after it, and gives transactional groups the offsets that they had at the cut.

use std::collections::{BTreeMap, BTreeSet};

use metadata::ClusterImage;
use metadata::configs::{NodeDefaults, TopicTierSettings, UploadPolicy};
use protocol::TopicId;
use protocol::grpc::v1::{
    GroupBackup, GroupOffsetsBackup, OffsetBackup, RelayCutReply, TierCut, TierCutPartition, TierCutTopic,
    TierRollback,
};

/// The topics that a cut waits for. One whose uploads are delayed or disabled would hold back the backup of all others. A mirror's
/// markers come from its source, so they cannot be held back.
pub fn covered_topics(image: &ClusterImage, node: &NodeDefaults) -> BTreeSet<TopicId> {
    let topics = image.tiering.topics.keys().filter_map(|id| image.topics.get(id));
    let prompt = topics
        .filter(|topic| image.mirrors.unpromoted(topic.id).is_none())
        .filter(|topic| TopicTierSettings::resolve(image, &topic.name, node).uploads == UploadPolicy::Prompt);
    prompt.map(|topic| topic.id).collect()
}

/// Joins the brokers' parts. Fails unless they have each partition of the `covered` topics once.
pub fn assemble_cut(
    image: &ClusterImage,
    covered: &BTreeSet<TopicId>,
    parts: Vec<RelayCutReply>,
) -> Result<TierCut, String> {
    let (mut cut, mut reported) = (TierCut::default(), BTreeMap::<_, Vec<_>>::new());
    for part in parts {
        cut.groups.extend(part.groups);
        for topic in part.topics {
            reported
                .entry(topic.directory)
                .or_default()
                .extend(topic.partitions);
        }
    }
    for topic in image.topics.values() {
        let Some(tiered) = image
            .tiering
            .topics
            .get(&topic.id)
            .filter(|_| covered.contains(&topic.id))
        else {
            cut.other_topics.push(topic.id.to_string());
            continue;
        };
        let mut partitions: Vec<TierCutPartition> = reported.remove(&tiered.directory).unwrap_or_default();
        partitions.sort_unstable_by_key(|known| known.partition);
        if !partitions
            .iter()
            .map(|known| known.partition)
            .eq(0..topic.partitions.len() as i32)
        {
            return Err(format!("a partition of topic {} has no leader", topic.name));
        }
        cut.topics.push(TierCutTopic {
            directory: tiered.directory.clone(),
            partitions,
        });
    }
    cut.other_topics
        .extend(image.undelete.topics.keys().map(ToString::to_string));
    reported.retain(|_, partitions| partitions.iter().any(|known| known.markers_end > 0));
    cut.uncovered_transactions = reported.into_keys().collect();
    cut.other_topics.sort_unstable();
    cut.topics.sort_unstable_by(|a, b| a.directory.cmp(&b.directory));
    cut.groups.sort_unstable_by_key(|groups| groups.partition);
    Ok(cut)
}

/// A partition whose markers were not all uploaded when the cut was taken.
#[derive(Clone, Debug)]
pub(super) struct AwaitedUpload {
    pub(super) directory: String,
    pub(super) partition: i32,
    pub(super) end: i64,
}

pub(super) fn awaited_uploads(cut: &TierCut) -> Vec<AwaitedUpload> {
    let mut awaited = Vec::new();
    for topic in &cut.topics {
        let behind = topic
            .partitions
            .iter()
            .filter(|known| known.markers_end > known.tiered_end);
        awaited.extend(behind.map(|known| AwaitedUpload {
            directory: topic.directory.clone(),
            partition: known.partition,
            end: known.markers_end,
        }));
    }
    awaited
}

/// What a cut says about a topic.
#[derive(Clone, Copy, Debug)]
pub(super) enum Coverage<'a> {
    Covered(&'a TierCutTopic),
    /// The topic was created after the cut.
    Later,
    /// The cut does not show which of the topic's transactions had ended.
    Unknown,
}

/// The topic id in `LINEAGE/TOPIC.GENERATION`.
fn topic_id(directory: &str) -> &str {
    directory.split(['/', '.']).nth(1).unwrap_or_default()
}

impl<'a> Coverage<'a> {
    pub(super) fn of(cut: &'a TierCut, directory: &str) -> Self {
        let id = topic_id(directory);
        if let Ok(index) = cut
            .topics
            .binary_search_by(|topic| topic.directory.as_str().cmp(directory))
        {
            Self::Covered(&cut.topics[index])
        } else if cut
            .other_topics
            .binary_search_by(|other| other.as_str().cmp(id))
            .is_ok()
            || cut.topics.iter().any(|topic| topic_id(&topic.directory) == id)
        {
            Self::Unknown
        } else {
            Self::Later
        }
    }

    pub(super) fn partition(self, partition: i32) -> Option<&'a TierCutPartition> {
        let Self::Covered(topic) = self else { return None };
        topic.partitions.get(usize::try_from(partition).ok()?)
    }

    /// The rollback of a partition that ends at `end`. The records that it has inherited, with the `earlier` rollbacks, are
    /// older than the partition itself.
    pub(super) fn rollback(self, partition: i32, earlier: &[TierRollback], end: i64) -> TierRollback {
        let inherited_end = earlier
            .iter()
            .map(|rollback| rollback.end_offset)
            .max()
            .unwrap_or(0);
        let (cut_offset, mut open) = match (self, self.partition(partition)) {
            (_, Some(known)) => (known.high_watermark, known.open.clone()),
            (Self::Unknown, _) => (end, Vec::new()),
            _ => (0, Vec::new()),
        };
        open.retain(|open| open.first_offset < end);
        TierRollback {
            partition,
            cut_offset: cut_offset.max(inherited_end).min(end),
            end_offset: end,
            open,
        }
    }
}

/// The groups' offsets after a restore. Those that transactions may have committed come from the cut, and the others from the
/// `latest` backups. `coverage` looks a topic up by its name.
pub(super) fn restored_groups<'a>(
    cut: &[GroupOffsetsBackup],
    latest: &[GroupOffsetsBackup],
    coverage: impl Fn(&str) -> Coverage<'a>,
) -> Vec<GroupBackup> {
    let transactional = cut.iter().chain(latest).filter(|backup| backup.has_transactions);
    let transactional: BTreeSet<_> = transactional.map(|backup| backup.partition).collect();
    let mut groups = BTreeMap::<&str, GroupBackup>::new();
    // The first offset of each partition is kept.
    for (backup, is_cut) in latest
        .iter()
        .map(|backup| (backup, false))
        .chain(cut.iter().map(|backup| (backup, true)))
    {
        let is_usable = |offset: &&OffsetBackup| match coverage(&offset.topic) {
            Coverage::Unknown => !is_cut,
            Coverage::Later if is_cut => false,
            _ => is_cut || !transactional.contains(&backup.partition),
        };
        for group in &backup.groups {
            let merged = groups.entry(&group.group_id).or_insert_with(|| GroupBackup {
                group_id: group.group_id.clone(),
                consumer_protocol: group.consumer_protocol,
                // No transaction moves a share group's offsets.
                share_offsets: group.share_offsets.clone(),
                offsets: Vec::new(),
            });
            if merged.share_offsets.is_empty() {
                merged
                    .offsets
                    .extend(group.offsets.iter().filter(is_usable).cloned());
            }
        }
    }
    for group in groups.values_mut() {
        group
            .offsets
            .sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        group
            .offsets
            .dedup_by(|a, b| a.topic == b.topic && a.partition == b.partition);
    }
    groups.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut() -> TierCut {
        let partition = TierCutPartition {
            high_watermark: 30,
            ..TierCutPartition::default()
        };
        TierCut {
            topics: vec![TierCutTopic {
                directory: "c/covered.1".to_owned(),
                partitions: vec![partition],
            }],
            other_topics: vec!["untiered".to_owned()],
            ..TierCut::default()
        }
    }

    #[test]
    fn only_what_came_after_the_cut_is_rolled_back() {
        let (cut, inherited) = (
            cut(),
            [TierRollback {
                end_offset: 10,
                ..TierRollback::default()
            }],
        );
        let from = |directory, partition| {
            Coverage::of(&cut, directory)
                .rollback(partition, &inherited, 50)
                .cut_offset
        };
        assert_eq!(from("c/covered.1", 0), 30);
        assert_eq!(from("c/covered.1", 1), 10, "an added partition");
        assert_eq!(from("c/restored.7", 0), 10);
        assert_eq!(from("c/untiered.7", 0), 50);
        assert_eq!(from("c/covered.7", 0), 50, "tiering was turned off and on");
    }

    #[test]
    fn only_transactional_offsets_go_back_to_the_cut() {
        let backup = |offset, has_transactions| {
            let offsets = vec![OffsetBackup {
                offset,
                ..OffsetBackup::default()
            }];
            let groups = vec![GroupBackup {
                offsets,
                ..GroupBackup::default()
            }];
            [GroupOffsetsBackup {
                groups,
                has_transactions,
                ..GroupOffsetsBackup::default()
            }]
        };
        let cut = cut();
        let restored = |has_transactions, directory| {
            let groups = restored_groups(&backup(5, false), &backup(9, has_transactions), |_| {
                Coverage::of(&cut, directory)
            });
            groups[0]
                .offsets
                .iter()
                .map(|known| known.offset)
                .collect::<Vec<_>>()
        };
        assert_eq!(restored(false, "c/covered.1"), [9]);
        assert_eq!(restored(true, "c/covered.1"), [5]);
        assert_eq!(restored(true, "c/untiered.7"), [9]);
        assert!(restored(true, "c/recreated.7").is_empty());
    }
}
