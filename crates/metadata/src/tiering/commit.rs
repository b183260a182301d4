//! The rule that accepts or rejects a leader's commit. The controller applies it, and so do tests without a controller.

use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{MetadataRecord, MirrorTruncation, TierCommit, TierPointerRecord};
use protocol::{BrokerId, ErrorCode, Offset, TopicPartition};

use super::{is_inside, pointer_record};
use crate::{ClusterImage, records};

/// The maximum length of a manifest's key, which every image holds.
pub(super) const MAX_KEY_BYTES: usize = 256;

/// Why a [`TierCommit`] is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TierCommitError {
    /// The topic was deleted, or its tiering was turned off.
    #[error("{0} is not tiered to that directory any more")]
    NotTiered(TopicPartition),
    /// The sender does not lead the partition in that leader epoch, or the partition is being truncated.
    #[error("the broker does not lead {0} in that leader epoch")]
    Fenced(TopicPartition),
    /// Another manifest has been committed since the sender read the pointer.
    #[error("the manifest of {0} has changed")]
    Superseded(TopicPartition),
    /// No leader would send this commit.
    #[error("invalid commit to tiered storage: {0}")]
    Invalid(String),
}

impl TierCommitError {
    /// The Kafka error code.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotTiered(_) => ErrorCode::NotLeaderOrFollower,
            Self::Fenced(_) => ErrorCode::FencedLeaderEpoch,
            Self::Superseded(_) => ErrorCode::InvalidUpdateVersion,
            Self::Invalid(_) => ErrorCode::InvalidRequest,
        }
    }
}

/// Validates a commit from `broker`, and returns its record. There is none if the commit has been applied already.
pub fn commit_records(
    image: &ClusterImage,
    broker: BrokerId,
    commit: &TierCommit,
) -> Result<Vec<MetadataRecord>, TierCommitError> {
    let tp =
        records::topic_partition(&commit.topic_id, commit.partition).map_err(TierCommitError::Invalid)?;
    let topic = image.tiering.topics.get(&tp.topic_id);
    let topic = topic.filter(|topic| topic.directory == commit.directory);
    let (Some(topic), Some(partition)) = (topic, image.partition(tp)) else {
        return Err(TierCommitError::NotTiered(tp));
    };
    if partition.leader != Some(broker)
        || partition.leader_epoch.get() != commit.leader_epoch
        || image.mirrors.truncation(tp).is_some()
    {
        return Err(TierCommitError::Fenced(tp));
    }
    let pointer = topic.pointer(tp.partition);
    let manifest = commit.manifest.as_ref();
    let manifest = manifest.filter(|&manifest| pointer.manifest.as_deref() != Some(manifest));
    if let Some(manifest) = manifest {
        if commit.previous_sequence != pointer.sequence() {
            return Err(TierCommitError::Superseded(tp));
        }
        if manifest.sequence <= pointer.sequence() || manifest.end_offset < pointer.end().get() {
            let why = "the sequence number must increase, and the tiered end must not decrease";
            return Err(TierCommitError::Invalid(why.to_owned()));
        }
        if image.tiering.store.as_ref() != Some(&commit.store_id) {
            return Err(TierCommitError::Invalid(
                "the manifest is not in the cluster's store".to_owned(),
            ));
        }
        if manifest.key.len() > MAX_KEY_BYTES || !is_inside(&manifest.key, &topic.directory) {
            let why = "the manifest is not in the topic's directory";
            return Err(TierCommitError::Invalid(why.to_owned()));
        }
    }
    let log_start = pointer.log_start.max(Offset(commit.log_start_offset));
    if manifest.is_none() && log_start == pointer.log_start {
        return Ok(Vec::new());
    }
    Ok(vec![pointer_record(tp, log_start, manifest)])
}

/// Returns the record that removes a mirror's uploaded records from its pointer, and lowers `truncation` to the new tiered end.
/// Without a commit, it checks that the truncation cuts off none.
pub fn truncation_records(
    image: &ClusterImage,
    tp: TopicPartition,
    commit: Option<&TierCommit>,
    truncation: &mut MirrorTruncation,
) -> Result<Vec<MetadataRecord>, TierCommitError> {
    let Some(topic) = image.tiering.topics.get(&tp.topic_id) else {
        return Ok(Vec::new());
    };
    let (pointer, limit) = (
        topic.pointer(tp.partition),
        if truncation.discard_all {
            0
        } else {
            truncation.offset
        },
    );
    let beyond =
        || TierCommitError::Invalid(format!("{tp} would keep uploaded records beyond offset {limit}"));
    let Some(commit) = commit.filter(|commit| commit.directory == topic.directory) else {
        return if pointer.evictable_below().get() > limit {
            Err(beyond())
        } else {
            Ok(Vec::new())
        };
    };
    if let Some(manifest) = &commit.manifest {
        if commit.previous_sequence != pointer.sequence() || manifest.sequence <= pointer.sequence() {
            return Err(TierCommitError::Superseded(tp));
        }
        if manifest.key.len() > MAX_KEY_BYTES || !is_inside(&manifest.key, &topic.directory) {
            return Err(TierCommitError::Invalid(
                "the manifest is not in the topic's directory".to_owned(),
            ));
        }
    }
    let end = commit
        .manifest
        .as_ref()
        .map_or_else(|| pointer.end().get(), |manifest| manifest.end_offset);
    if end > limit || !(0..=end).contains(&commit.log_start_offset) {
        return Err(beyond());
    }
    if !truncation.discard_all {
        truncation.offset = end;
    }
    Ok(vec![records::record(Record::TierPointer(TierPointerRecord {
        topic_id: tp.topic_id.to_vec().into(),
        partition: tp.partition.get(),
        log_start_offset: commit.log_start_offset,
        manifest: commit.manifest.clone(),
        is_truncation: true,
    }))])
}
