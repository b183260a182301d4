//! Moves the right to write a topic between clusters: promotes mirrors, and makes topics read-only or demotes them.

use metadata::Topic;
use metadata::mirrors::{self, MirrorPartition, MirrorTopic};
use protocol::grpc::v1::{
    BeginPromotionChange, CompletePromotionChange, DemoteTopicChange, MirrorPromotionPoint, MirrorTopicState,
    MirrorTruncation, ReadOnlyTopicRecord, TopicPromotion,
};
use protocol::{LeaderEpoch, ProducerId, TRANSACTION_STATE, TopicId, TopicPartition};

use super::{ChangeResult, EPOCH_HEADROOM, LinkDecision, MirrorError, epoch_above, new_epochs};

/// How far a promotion raises the leader epochs. A source that keeps running after a failover needs this many elections
/// before it issues the same epochs. Until then, its clients can move here without seeing an epoch go back.
const PROMOTION_EPOCH_GAP: i32 = 10_000;
/// The fewest producer ids that a failover skips. It skips up to 16 times as many, so that two clusters do not move in step.
const FAILOVER_PRODUCER_ID_GAP: u64 = 1 << 32;

fn state_while_promoting(failover: bool) -> MirrorTopicState {
    if failover {
        MirrorTopicState::FailingOver
    } else {
        MirrorTopicState::Promoting
    }
}

impl LinkDecision<'_> {
    pub(super) fn begin_promotion(self, change: &BeginPromotionChange) -> ChangeResult {
        if !change.failover {
            self.running_link()?;
        }
        let state = state_while_promoting(change.failover);
        let mut records = Vec::new();
        for id in &change.topic_ids {
            let (topic, mirror) = self.mirror_topic(id)?;
            if mirror.is_promoted() || mirror.state == state {
                continue;
            }
            if mirror.state == MirrorTopicState::FailingOver {
                let advice = "is being failed over; repeat `ottla mirror failover`, or cancel it with `ottla mirror resume`";
                return Err(MirrorError::conflict(topic, advice));
            }
            let begun = MirrorTopic {
                state,
                ..MirrorTopic::clone(mirror)
            };
            records.push(mirrors::topic_record(topic.id, &begun));
            if change.failover {
                records.extend(new_epochs(topic, LeaderEpoch::ZERO)?);
            }
        }
        Ok(records)
    }

    pub(super) fn complete_promotion(self, change: &CompletePromotionChange) -> ChangeResult {
        let mut records = Vec::new();
        for promotion in &change.topics {
            records.extend(self.promote_topic(promotion, change.failover)?);
        }
        if !records.is_empty() {
            records.extend(self.note_local_topics()?);
            // A former primary may still turn clients away. They are admitted in the same change that lets them write.
            records.extend(metadata::configs::admit_clients_record(self.image()));
            if change.failover {
                // A standby that was restored from the source's backup counts only slightly ahead of the source.
                let gap = FAILOVER_PRODUCER_ID_GAP + self.inputs.seed % (15 * FAILOVER_PRODUCER_ID_GAP);
                let start = ProducerId(self.image().next_producer_id.get().saturating_add_unsigned(gap));
                records.push(mirrors::producer_id_range_record(
                    start,
                    self.image().shared_producer_ids_end,
                ));
            }
        }
        // A coordinator's epoch is its partition's leader epoch. Partitions reject markers with a lower epoch than the
        // source's coordinators wrote.
        let lowest = epoch_above(change.coordinator_epoch, 0)?;
        if let Some(topic) = self.image().topic(TRANSACTION_STATE) {
            let behind = topic
                .partitions
                .iter()
                .filter(|(_, partition)| partition.leader_epoch < lowest);
            records.extend(behind.map(|(&index, _)| {
                mirrors::leader_epoch_record(TopicPartition::new(topic.id, index), lowest)
            }));
        }
        Ok(records)
    }

    /// Records which topics this cluster has for itself. Later ones belong to the applications that move here.
    fn note_local_topics(self) -> ChangeResult {
        let (image, link) = (self.image(), self.link()?);
        let local = image.topics.values().filter(|topic| {
            image
                .mirrors
                .topics
                .get(&topic.id)
                .is_none_or(|mirror| mirror.link != self.name)
                && !topic.name.is_internal()
                && !link.local_topics.contains(topic.name.as_str())
        });
        let names: Vec<_> = local.map(|topic| topic.name.to_string()).collect();
        Ok(mirrors::local_topics_records(self.name, link, &names))
    }

    fn promote_topic(self, promotion: &TopicPromotion, failover: bool) -> ChangeResult {
        let (topic, mirror) = self.mirror_topic(&promotion.topic_id)?;
        if mirror.is_promoted() {
            return Ok(Vec::new());
        }
        if mirror.state != state_while_promoting(failover) {
            return Err(MirrorError::conflict(
                topic,
                "is not being promoted; the promotion was cancelled",
            ));
        }
        if promotion.offsets.len() != topic.partitions.len() {
            return Err(MirrorError::conflict(
                topic,
                "has got more partitions during the promotion; try again",
            ));
        }
        if partitions_of(topic).any(|tp| self.image().mirrors.truncation(tp).is_some()) {
            return Err(MirrorError::conflict(
                topic,
                "is being truncated; wait until `ottla mirror status` shows it mirroring",
            ));
        }
        if !failover && partitions_of(topic).any(|tp| self.image().mirrors.failure(tp).is_some()) {
            return Err(MirrorError::conflict(
                topic,
                "differs from its source; run `ottla mirror resync`",
            ));
        }
        let epochs: Vec<_> = topic
            .partitions
            .values()
            .map(|partition| partition.leader_epoch.get())
            .collect();
        if failover && epochs != promotion.leader_epochs {
            return Err(MirrorError::conflict(
                topic,
                "has got a new leader during the failover; repeat the command",
            ));
        }
        let epoch = epoch_above(
            epochs.into_iter().fold(promotion.source_leader_epoch, i32::max),
            PROMOTION_EPOCH_GAP,
        )?;
        let promoted = MirrorTopic {
            state: MirrorTopicState::Promoted,
            promotion: Some(MirrorPromotionPoint {
                leader_epoch: epoch.get(),
                offsets: promotion.offsets.clone(),
            }),
            ..MirrorTopic::clone(mirror)
        };
        let mut records = new_epochs(topic, epoch)?;
        records.push(mirrors::topic_record(topic.id, &promoted));
        Ok(records)
    }

    /// Makes a topic a mirror of its promoted copy, and starts truncating it to that copy's promotion point. Epochs
    /// cannot be compared above that point, because both clusters may have issued the same ones.
    pub(super) fn demote_topic(self, change: &DemoteTopicChange) -> ChangeResult {
        self.link()?;
        let topic = self.topic(&change.topic_id)?;
        let source_topic_id = TopicId::from_slice(&change.source_topic_id);
        let (Some(source_topic_id), Some(point)) = (source_topic_id, &change.promotion) else {
            return Err(MirrorError::conflict(
                topic,
                "has not been promoted at the source",
            ));
        };
        if self.image().is_internal(topic) || point.offsets.iter().any(|&offset| offset < 0) {
            return Err(MirrorError::Invalid(
                "the topic is internal, or an offset is negative".to_owned(),
            ));
        }
        if let Some(old) = self.image().mirrors.topics.get(&topic.id) {
            match &old.promotion {
                None if old.link == self.name && old.source_topic_id == source_topic_id => {
                    return Ok(Vec::new());
                }
                None => {
                    return Err(MirrorError::conflict(
                        topic,
                        &format!("is a mirror of link {:?}", old.link),
                    ));
                }
                Some(own) if own.leader_epoch >= point.leader_epoch => {
                    let why = "was promoted here later than in the other cluster; fail back in the opposite direction";
                    return Err(MirrorError::conflict(topic, why));
                }
                Some(_) => {}
            }
        }
        if change.require_read_only && !self.image().mirrors.read_only_topics.contains(&topic.id) {
            let why =
                "is writable, and may have records that the other cluster lacks; use `ottla mirror failback`";
            return Err(MirrorError::conflict(topic, why));
        }
        let mirror = MirrorTopic {
            link: self.name.to_owned(),
            source_topic_id,
            state: MirrorTopicState::Mirroring,
            since_ms: self.inputs.now_ms,
            demoted: true,
            promotion: None,
        };
        let mut records = new_epochs(topic, epoch_above(point.leader_epoch, EPOCH_HEADROOM)?)?;
        records.extend([
            mirrors::topic_record(topic.id, &mirror),
            mirrors::read_only_record(topic.id, false),
        ]);
        // The two clusters have no common records in a partition that was added after the promotion.
        let offsets = point.offsets.iter().copied().chain(std::iter::repeat(0));
        records.extend(partitions_of(topic).zip(offsets).map(|(tp, offset)| {
            let truncating = MirrorPartition {
                truncation: Some(MirrorTruncation {
                    offset,
                    ..MirrorTruncation::default()
                }),
                truncated_ms: self.inputs.now_ms,
                ..MirrorPartition::default()
            };
            mirrors::partition_record(tp, &truncating)
        }));
        // The brokers can name the new primary from this change on, so its clients need not wait for the command's other steps.
        records.extend(metadata::configs::release_clients_record(self.image()));
        Ok(records)
    }

    pub(super) fn set_read_only(self, change: &ReadOnlyTopicRecord) -> ChangeResult {
        let (topic, mirrors) = (self.topic(&change.topic_id)?, &self.image().mirrors);
        if self.image().is_internal(topic) {
            return Err(MirrorError::conflict(
                topic,
                "is internal and cannot be made read-only",
            ));
        }
        // A mirror rejects producers anyway.
        if mirrors.unpromoted(topic.id).is_some()
            || mirrors.read_only_topics.contains(&topic.id) == change.read_only
        {
            return Ok(Vec::new());
        }
        let mut records = new_epochs(topic, LeaderEpoch::ZERO)?;
        records.push(mirrors::read_only_record(topic.id, change.read_only));
        Ok(records)
    }
}

fn partitions_of(topic: &Topic) -> impl Iterator<Item = TopicPartition> {
    topic
        .partitions
        .keys()
        .map(|&index| TopicPartition::new(topic.id, index))
}
