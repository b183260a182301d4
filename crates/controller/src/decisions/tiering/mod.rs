//! Decides changes to tiered storage: the store's identity, leaders' commits, tables, purges and restores.

mod catch_up;
mod restore;
mod topics;

use metadata::tiering::{self, TierCommitError};
use metadata::{ApplyError, ClusterImage};
use protocol::grpc::v1::{
    AlterConfigsRequest, AlterConfigsResource, AlterTieringRequest, KafkaError, MetadataRecord,
    RegisterTierStore, TierPurgeRecord, TierPurgeState, tiering_change::Change,
};
use protocol::{BrokerEpoch, BrokerId, ErrorCode, TopicId};

pub(super) use self::topics::records_for_config;
use super::errors::ToKafkaErrorCode;
use super::{
    ControllerResult, DecisionContext, TopicError, alter_configs_without_policies, kafka_error, success,
};

/// The maximum number of changes in one request.
const MAX_CHANGES: usize = 10_000;

/// Why a change to tiered storage is rejected.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
enum TieringError {
    #[error("{0}")]
    Invalid(String),
    /// The change does not fit the current state.
    #[error("{0}")]
    Conflict(String),
    #[error(transparent)]
    Commit(#[from] TierCommitError),
    #[error(transparent)]
    Topic(#[from] TopicError),
    #[error("internal error: the records for this change conflict with the metadata: {0}")]
    Apply(#[from] ApplyError),
}

impl ToKafkaErrorCode for TieringError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) => ErrorCode::InvalidRequest,
            Self::Conflict(_) => ErrorCode::PolicyViolation,
            Self::Commit(error) => error.code(),
            Self::Topic(error) => error.code(),
            Self::Apply(_) => ErrorCode::UnknownServerError,
        }
    }
}

/// The records of one change, or the reason why it is rejected.
type ChangeResult = Result<Vec<MetadataRecord>, TieringError>;

/// Decides the request's changes in order. Each sees the effects of the earlier ones, and fails independently. `seed`
/// breaks placement ties, and `fresh_id` returns a new topic id.
pub fn alter_tiering(
    view: DecisionContext<'_>,
    request: &AlterTieringRequest,
    seed: u64,
    fresh_id: fn() -> TopicId,
) -> Result<ControllerResult<Vec<KafkaError>>, KafkaError> {
    if request.changes.len() > MAX_CHANGES {
        let why = format!("a request may have at most {MAX_CHANGES} changes");
        return Err(kafka_error(&TieringError::Invalid(why)));
    }
    let broker = BrokerId(request.broker_id);
    view.incarnation(broker, BrokerEpoch(request.broker_epoch))
        .map_err(|error| kafka_error(&error))?;
    let (mut image, mut records) = (view.image.clone(), Vec::new());
    let mut reply = Vec::with_capacity(request.changes.len());
    for change in &request.changes {
        let view = DecisionContext {
            image: &image,
            ..view
        };
        let decided = match &change.change {
            Some(Change::RegisterStore(change)) => register_store(&image, change),
            Some(Change::Commit(commit)) => {
                tiering::commit_records(&image, broker, commit).map_err(Into::into)
            }
            Some(Change::AdvancePurge(change)) => advance_purge(&image, change),
            Some(Change::RestoreTopic(change)) => restore::restore_topic(view, change, fresh_id(), seed),
            Some(Change::AdoptTopic(name)) => restore::adopt_objects(&image, name),
            Some(Change::State(change)) => catch_up::state_records(&image, broker, change),
            Some(Change::LostSettings(change)) => lost_settings(view, change),
            Some(Change::CreateTable(topic_id)) => {
                tiering::create_table_records(&image, topic_id).map_err(TieringError::Conflict)
            }
            Some(Change::CommitTable(commit)) => {
                tiering::commit_table_records(&image, commit).map_err(TieringError::Conflict)
            }
            Some(Change::DeleteTable(directory)) => Ok(tiering::delete_table_records(&image, directory)),
            Some(Change::HoldTables(change)) => {
                tiering::table_hold_records(&image, &change.holds).map_err(TieringError::Conflict)
            }
            Some(Change::RememberErasures(change)) => {
                tiering::table_erasure_records(&image, &change.erasures).map_err(TieringError::Conflict)
            }
            None => Err(TieringError::Invalid("the kind of change is unknown".to_owned())),
        };
        match decided.and_then(|made| Ok((image.speculate(&made)?, made))) {
            Ok((next, made)) => {
                image = next;
                records.extend(made);
                reply.push(success());
            }
            Err(error) => reply.push(kafka_error(&error)),
        }
    }
    Ok(ControllerResult { records, reply })
}

fn lost_settings(view: DecisionContext<'_>, change: &AlterConfigsResource) -> ChangeResult {
    let request = AlterConfigsRequest {
        resources: vec![change.clone()],
        ..AlterConfigsRequest::default()
    };
    let altered = alter_configs_without_policies(view, &request);
    match altered
        .reply
        .into_iter()
        .filter_map(|result| result.error)
        .find(|error| error.code != 0)
    {
        Some(error) => Err(TieringError::Conflict(error.message)),
        None => Ok(altered.records),
    }
}

fn register_store(image: &ClusterImage, change: &RegisterTierStore) -> ChangeResult {
    let current = image.tiering.store.as_deref().unwrap_or_default();
    if !(1..=64).contains(&change.id.len()) {
        return Err(TieringError::Invalid("a store's id has 1 to 64 bytes".to_owned()));
    }
    if current == change.id {
        return Ok(Vec::new());
    }
    if current != change.previous_id || current != tiering::READ_ONLY_STORE && image.tiering.is_store_in_use()
    {
        return Err(TieringError::Conflict(
            "the cluster already uses another object store".to_owned(),
        ));
    }
    Ok(vec![tiering::store_record(&change.id)])
}

/// Starts a scheduled purge, or ends a started one. Objects may be deleted only between the two.
fn advance_purge(image: &ClusterImage, change: &TierPurgeRecord) -> ChangeResult {
    use TierPurgeState::{Ended, Scheduled, Started};
    if let Some(owner) = image.undelete.owner_of(&change.directory) {
        return Err(TieringError::Conflict(format!(
            "the deleted topic {owner} can still be restored"
        )));
    }
    match (image.tiering.purges.get(&change.directory), change.state()) {
        (Some(Scheduled), Started) | (Some(Started), Ended) => {
            Ok(vec![tiering::purge_record(&change.directory, change.state())])
        }
        (Some(Started), Started) | (None, Ended) => Ok(Vec::new()),
        _ => Err(TieringError::Conflict(format!(
            "the purge of {:?} has been cancelled or has not started",
            change.directory
        ))),
    }
}
