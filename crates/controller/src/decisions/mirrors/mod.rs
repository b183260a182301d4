//! Decides changes to mirror links and their topics.
//!
//! Brokers read the source cluster and request the changes. The controller checks each one against the current state,
//! so a request from a broker with old metadata cannot undo a later promotion.

mod access;
mod error;
mod group_settings;
mod links;
mod promotion;
mod topics;
mod truncation;

use std::sync::Arc;

use metadata::mirrors::{self, MirrorLink, MirrorTopic};
use metadata::{ClusterImage, Topic};
use protocol::grpc::v1::{AlterMirrorRequest, KafkaError, MetadataRecord, mirror_change::Change};
use protocol::{LeaderEpoch, TopicId, TopicPartition};

use self::error::MirrorError;
use super::{ControllerResult, DecisionContext, kafka_error, success};

/// The maximum number of changes in one request.
const MAX_CHANGES: usize = 10_000;

/// How far a mirror's leader epoch is raised above the source's, so that not every election there needs another raise.
const EPOCH_HEADROOM: i32 = 100;
/// The highest leader epoch that a change may set. It leaves room for later elections.
const MAX_EPOCH: i32 = i32::MAX - (1 << 20);

/// The values that a decision about mirror links takes from outside the metadata.
#[derive(Clone, Copy, Debug)]
pub struct MirrorDecisionInputs {
    /// The time in milliseconds since 1970.
    pub now_ms: i64,
    /// A random number, which breaks placement ties and selects the cluster's range of producer ids.
    pub seed: u64,
    /// Returns a new topic id.
    pub fresh_id: fn() -> TopicId,
}

/// The records of one change, or the reason why it is rejected.
type ChangeResult = Result<Vec<MetadataRecord>, MirrorError>;

/// The context of one change to the link `name`.
#[derive(Clone, Copy)]
struct LinkDecision<'a> {
    view: DecisionContext<'a>,
    name: &'a str,
    inputs: MirrorDecisionInputs,
}

/// Decides the request's changes in order. Each sees the effects of the earlier ones, and fails independently.
pub fn alter_mirror(
    view: DecisionContext<'_>,
    request: &AlterMirrorRequest,
    inputs: MirrorDecisionInputs,
) -> Result<ControllerResult<Vec<KafkaError>>, KafkaError> {
    if request.changes.len() > MAX_CHANGES {
        let why = format!("a request may have at most {MAX_CHANGES} changes");
        return Err(kafka_error(&MirrorError::Invalid(why)));
    }
    let (mut image, mut records) = (view.image.clone(), Vec::new());
    let mut reply = Vec::with_capacity(request.changes.len());
    for (seed, change) in (0..).zip(&request.changes) {
        let decision = LinkDecision {
            view: DecisionContext {
                image: &image,
                ..view
            },
            name: &request.link,
            inputs: MirrorDecisionInputs {
                seed: inputs.seed.wrapping_add(seed),
                ..inputs
            },
        };
        let decided = decision.decide(change.change.as_ref());
        match decided.and_then(|made| Ok((image.speculate(&made)?, made))) {
            Ok((next, made)) => {
                image = next;
                records.extend(made);
                reply.push(success());
            }
            Err(error) => reply.push(kafka_error(&error)),
        }
    }
    if request.validate_only {
        records.clear();
    }
    Ok(ControllerResult { records, reply })
}

impl<'a> LinkDecision<'a> {
    fn decide(self, change: Option<&Change>) -> ChangeResult {
        match change.ok_or_else(|| MirrorError::Invalid("the kind of change is unknown".to_owned()))? {
            Change::CreateLink(change) => self.create_link(change),
            Change::AlterLink(change) => self.alter_link(*change),
            Change::DeleteLink(change) => self.delete_link(*change),
            Change::SyncTopic(change) => self.sync_topic(change),
            Change::SyncAcl(change) => self.sync_acl(change),
            Change::SyncQuota(change) => self.sync_quota(change),
            Change::SyncGroup(change) => self.sync_group(change),
            Change::StoreDifferences(change) => self.store_differences(change),
            Change::RaiseEpoch(change) => self.raise_epoch(change),
            Change::StoreCopyState(change) => self.store_copy_state(change),
            Change::BeginTruncation(change) => self.begin_truncation(change),
            Change::AdvanceTruncation(change) => self.advance_truncation(change),
            Change::BeginPromotion(change) => self.begin_promotion(change),
            Change::CompletePromotion(change) => self.complete_promotion(change),
            Change::DemoteTopic(change) => self.demote_topic(change),
            Change::SetReadOnly(change) => self.set_read_only(change),
        }
    }

    fn image(self) -> &'a ClusterImage {
        self.view.image
    }

    fn link(self) -> Result<&'a MirrorLink, MirrorError> {
        let link = self.image().mirrors.links.get(self.name);
        link.ok_or_else(|| MirrorError::UnknownLink(self.name.to_owned()))
    }

    /// The link, unless it is paused.
    fn running_link(self) -> Result<&'a MirrorLink, MirrorError> {
        let link = self.link()?;
        if link.paused {
            return Err(MirrorError::Paused(self.name.to_owned()));
        }
        Ok(link)
    }

    fn topic(self, id: &[u8]) -> Result<&'a Topic, MirrorError> {
        let id = TopicId::from_slice(id).unwrap_or_default();
        let topic = self
            .image()
            .topics
            .get(&id)
            .ok_or(MirrorError::UnknownTopic(id))?;
        Ok(topic)
    }

    /// One of the link's topics, which may be promoted.
    fn mirror_topic(self, id: &[u8]) -> Result<(&'a Topic, &'a Arc<MirrorTopic>), MirrorError> {
        let topic = self.topic(id)?;
        match self.image().mirrors.topics.get(&topic.id) {
            Some(mirror) if mirror.link == self.name => Ok((topic, mirror)),
            _ => Err(MirrorError::conflict(
                topic,
                "does not belong to this mirror link",
            )),
        }
    }
}

/// Returns `epoch + by`, unless that is too high.
fn epoch_above(epoch: i32, by: i32) -> Result<LeaderEpoch, MirrorError> {
    let raised = epoch.max(0).checked_add(by).filter(|&raised| raised <= MAX_EPOCH);
    raised.map(LeaderEpoch).ok_or(MirrorError::EpochsExhausted(epoch))
}

/// The records that give each of the topic's partitions a new leader epoch of at least `lowest`.
fn new_epochs(topic: &Topic, lowest: LeaderEpoch) -> ChangeResult {
    let raised = topic.partitions.iter().map(|(&index, partition)| {
        let epoch = epoch_above(partition.leader_epoch.get(), 1)?.max(lowest);
        Ok(mirrors::leader_epoch_record(
            TopicPartition::new(topic.id, index),
            epoch,
        ))
    });
    raised.collect()
}
