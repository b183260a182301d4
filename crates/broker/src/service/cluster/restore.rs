//! Restores topics, ACLs, quotas and group offsets from the backups in the object store.
//!
//! The store may hold other clusters' records, so even listing the backups needs Alter on the cluster.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use protocol::ErrorCode;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{
    AlterClientQuota, AlterClientQuotasRequest, AlterQuotaValue, CreateAclsRequest, CreateTopicsRequest,
    ImportedGroup, ImportedOffset, KafkaError, RestoreAccessRulesResponse, RestoreGroupOffsetsRequest,
    RestoreGroupOffsetsResponse, RestoreTopicRequest, RestoreTopicResponse, TierBackup,
};
use security::acl::Operation;
use tiering::backup::{RestoreError, TopicRestore};
use tiering::{CommitError, TieredStorage};
use tokio::time::Instant;

use crate::control_plane::controller_client::ControllerError;
use crate::service::{AuthorizationGrant, CallerScopedBrokerService, not_allowed};

/// The timeout for one request to the controller.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long the controller waits for all brokers to apply a change, in milliseconds.
const VISIBLE_MS: u32 = 10_000;
/// The maximum number of ACLs or quotas in one request to the controller.
const CHANGES_PER_REQUEST: usize = 5_000;
/// The maximum number of groups whose failure is listed.
const MAX_FAILURES: usize = 100;

/// Why a restore failed. Repeating it is safe.
#[derive(Debug, thiserror::Error)]
pub enum RestoreOperationError {
    #[error(transparent)]
    Backup(#[from] RestoreError),
    #[error(transparent)]
    Commit(#[from] CommitError),
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error("{0}")]
    Rejected(String),
}

type RestoreResult<T> = Result<T, RestoreOperationError>;

fn check_all(results: impl IntoIterator<Item = KafkaError>) -> RestoreResult<()> {
    let failed = results.into_iter().find(|result| result.code != 0);
    failed.map_or(Ok(()), |failed| {
        Err(RestoreOperationError::Rejected(failed.message))
    })
}

impl CallerScopedBrokerService {
    fn backups(&self) -> RestoreResult<(&Arc<TieredStorage>, AuthorizationGrant)> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(not_allowed)?;
        Ok((&self.broker(grant).tiering, grant))
    }

    /// Lists the clusters that have a backup in this broker's store.
    pub async fn list_tier_backups(&self) -> RestoreResult<Vec<TierBackup>> {
        Ok(self.backups()?.0.list_backups().await?)
    }

    /// Creates a topic from a backup. A topic that was not tiered is created empty, unless it exists.
    pub async fn restore_topic(&self, request: &RestoreTopicRequest) -> RestoreResult<RestoreTopicResponse> {
        let (tiering, grant) = self.backups()?;
        // Every broker must be able to read the manifests that this one finds.
        tiering.check_store().map_err(RestoreOperationError::Rejected)?;
        let TopicRestore { change, mut response } = tiering.prepare_restore(request).await?;
        let (topic, image) = (change.topic.clone().unwrap_or_default(), self.image());
        if let Some(id) = image.topic_ids.get(topic.name.as_str()) {
            let is_restored = |known: &Arc<metadata::tiering::TieredTopic>| {
                known.directories().skip(1).eq(&change.directories)
            };
            response.existed =
                change.directories.is_empty() || image.tiering.topics.get(id).is_some_and(is_restored);
            if !response.existed {
                return Err(RestoreOperationError::Rejected(format!(
                    "topic {} already exists: delete it, or restore the backup under another name",
                    topic.name
                )));
            }
        }
        if request.validate_only || response.existed {
            return Ok(response);
        }
        self.audit_change("restore topic", [topic.name.as_str()]);
        if change.directories.is_empty() {
            let create = CreateTopicsRequest {
                topics: vec![topic],
                ..CreateTopicsRequest::default()
            };
            let reply = self
                .broker(grant)
                .controller
                .create_topics(create, Instant::now() + TIMEOUT)
                .await?;
            check_all(reply.topics.into_iter().filter_map(|created| created.error))?;
        } else {
            tiering.alter(Change::RestoreTopic(change)).await?;
        }
        Ok(response)
    }

    /// Adds a backup's ACLs and quotas, with the checks and permissions of adding them by hand.
    pub async fn restore_access_rules(&self, source: &str) -> RestoreResult<RestoreAccessRulesResponse> {
        let backup = self.backups()?.0.cluster_backup(source).await?;
        for acls in backup.acls.chunks(CHANGES_PER_REQUEST) {
            let request = CreateAclsRequest {
                acls: acls.to_vec(),
                timeout_ms: VISIBLE_MS,
                ..CreateAclsRequest::default()
            };
            check_all(self.create_acls(request, Instant::now() + TIMEOUT).await?)?;
        }
        // A request may name each entity only once.
        let mut by_key: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for quota in &backup.quotas {
            by_key.entry(&quota.key).or_default().push(AlterClientQuota {
                entity: quota.entity.clone(),
                values: vec![AlterQuotaValue {
                    key: quota.key.clone(),
                    value: quota.value,
                }],
            });
        }
        for entries in by_key
            .values()
            .flat_map(|entries| entries.chunks(CHANGES_PER_REQUEST))
            .collect::<Vec<_>>()
        {
            let request = AlterClientQuotasRequest {
                entries: entries.to_vec(),
                timeout_ms: VISIBLE_MS,
                ..AlterClientQuotasRequest::default()
            };
            check_all(
                self.alter_client_quotas(request, Instant::now() + TIMEOUT)
                    .await?,
            )?;
        }
        Ok(RestoreAccessRulesResponse {
            acls: backup.acls.len() as u32,
            quotas: backup.quotas.len() as u32,
        })
    }

    /// Commits a backup's offsets of the given topics, lowered to the restored end offsets.
    pub async fn restore_group_offsets(
        &self,
        request: &RestoreGroupOffsetsRequest,
    ) -> RestoreResult<RestoreGroupOffsetsResponse> {
        let (tiering, grant) = self.backups()?;
        let ends: HashMap<_, _> = request
            .topics
            .iter()
            .map(|topic| (&topic.topic, &topic.end_offsets))
            .collect();
        let (mut response, mut imports) = (RestoreGroupOffsetsResponse::default(), Vec::new());
        for group in tiering.group_backups(&request.source).await? {
            let share_group = !group.share_offsets.is_empty();
            let offsets = group.offsets.into_iter().chain(group.share_offsets);
            let offsets = offsets.filter_map(|offset| {
                let end = *ends
                    .get(&offset.topic)?
                    .get(usize::try_from(offset.partition).ok()?)?;
                response.lowered_offsets += u32::from(offset.offset > end);
                Some(ImportedOffset {
                    topic: offset.topic,
                    partition: offset.partition,
                    offset: offset.offset.min(end),
                    // The epoch of a record that was not uploaded would look like a truncation.
                    leader_epoch: -1,
                    metadata: offset.metadata,
                    rewind_before_ms: 0,
                })
            });
            let offsets: Vec<_> = offsets.collect();
            imports.extend((!offsets.is_empty()).then_some(ImportedGroup {
                group_id: group.group_id,
                consumer_protocol: group.consumer_protocol,
                share_group,
                offsets,
            }));
        }
        self.audit_change("restore group offsets", [request.source.as_str()]);
        let (total, deadline) = (imports.len(), Instant::now() + TIMEOUT);
        let mut failed: HashMap<String, ErrorCode> = HashMap::new();
        // A new cluster creates `__consumer_offsets` now, and its coordinators need a moment to load.
        while !imports.is_empty() {
            let errors: HashMap<_, _> = self
                .broker(grant)
                .mirrors
                .import_groups(imports.clone())
                .await
                .into_iter()
                .collect();
            let is_late = Instant::now() >= deadline;
            imports.retain(|group| {
                errors
                    .get(&group.group_id)
                    .is_some_and(|error| error.is_retriable() && !is_late)
            });
            failed.extend(
                errors
                    .into_iter()
                    .filter(|(_, error)| !error.is_retriable() || is_late),
            );
            if !imports.is_empty() {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
        response.groups = (total - failed.len()) as u32;
        response.failures = failed
            .iter()
            .map(|(group, error)| format!("{group}: {error}"))
            .collect();
        response.failures.sort_unstable();
        response.failures.truncate(MAX_FAILURES);
        Ok(response)
    }

    /// Lets a restored topic delete the objects that it was restored from.
    pub async fn adopt_tiered_objects(&self, topic: String) -> RestoreResult<()> {
        let (tiering, _) = self.backups()?;
        self.audit_change("adopt tiered objects", [topic.as_str()]);
        Ok(tiering.alter(Change::AdoptTopic(topic)).await?)
    }
}
