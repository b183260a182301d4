//! Restores topics, ACLs, quotas and group offsets from the backups in the object store. Repeating a failed restore is safe.
//!
//! The store may hold other clusters' records, so even listing the backups needs Alter on the cluster.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use metadata::access::acl_from_wire;
use metadata::configs::SCHEMAS_TOPIC;
use metadata::protection::OriginalProtection;
use metadata::tiering::READ_ONLY_STORE;
use metadata::undelete::{acls_on, name_readers, new_readers_of};
use protocol::ErrorCode;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{
    AdoptTieredObjectsRequest, AlterClientQuota, AlterClientQuotasRequest, AlterQuotaValue, ClusterBackup,
    CreateAclsRequest, CreateTopicsRequest, ImportedGroup, ImportedOffset, KafkaError,
    RestoreAccessRulesRequest, RestoreAccessRulesResponse, RestoreGroupOffsetsRequest,
    RestoreGroupOffsetsResponse, RestoreTopicRequest, RestoreTopicResponse, TierBackup, TierClaimMode,
    VerifyTierBackupRequest, VerifyTierBackupResponse,
};
use security::acl::Operation;
use tiering::backup::{Backups, TopicRestore, topic_differences};
use tokio::time::Instant;

use crate::audit::AuditedOperation;
use crate::service::backup::back_up_now;
use crate::service::{AuthorizationGrant, CallerScopedBrokerService, ServiceError, ServiceResult, denied};

/// The timeout for one request to the controller.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// How long the controller waits for all brokers to apply a change, in milliseconds.
pub(super) const VISIBLE_MS: u32 = 10_000;
/// The maximum number of ACLs or quotas in one request to the controller.
pub(super) const CHANGES_PER_REQUEST: usize = 5_000;
/// How long a restore tries to back up its result before it reports the failure.
const FIRST_CUT_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of groups whose failure is listed.
const MAX_FAILURES: usize = 100;

pub(super) fn check_all(results: impl IntoIterator<Item = KafkaError>) -> ServiceResult<()> {
    let failed = results.into_iter().find(|result| result.code != 0);
    failed.map_or(Ok(()), |failed| {
        Err(ServiceError::FailedPrecondition(failed.message))
    })
}

impl CallerScopedBrokerService {
    pub(super) fn backups(&self) -> ServiceResult<(Backups<'_>, AuthorizationGrant)> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(denied)?;
        Ok((self.broker(grant).tiering.backups(), grant))
    }

    /// Lists the clusters that have a backup in this broker's store.
    pub async fn list_tier_backups(&self) -> ServiceResult<Vec<TierBackup>> {
        Ok(self.backups()?.0.list_backups().await?)
    }

    /// Creates a topic from a backup. A topic that was not tiered is created empty, or compared if it exists.
    pub async fn restore_topic(&self, request: &RestoreTopicRequest) -> ServiceResult<RestoreTopicResponse> {
        let (backups, grant) = self.backups()?;
        let TopicRestore {
            change,
            mut response,
            backup,
            is_deleted,
        } = backups.prepare_restore(request).await?;
        let (mut topic, image) = (change.topic.clone().unwrap_or_default(), self.image());
        let refusal = |why: String| {
            ServiceError::FailedPrecondition(format!(
                "{why}. To restore the records anyway, and let more clients read them, pass --accept-new-readers"
            ))
        };
        // The schemas go into a topic that may exist, and the registry's clients need no ACL on it.
        if !request.accept_new_readers && request.topic == SCHEMAS_TOPIC {
            self.check_protection(&backup).map_err(refusal)?;
        }
        if let Some(id) = image.topic_ids.get(topic.name.as_str()) {
            let is_restored = |known: &Arc<metadata::tiering::TieredTopic>| {
                known.directories().skip(1).eq(&change.directories)
            };
            response.existed =
                change.directories.is_empty() || image.tiering.topics.get(id).is_some_and(is_restored);
            if !response.existed {
                return Err(ServiceError::FailedPrecondition(format!(
                    "topic {} already exists: restore the backup under another name with --topic and --as, or delete it",
                    topic.name
                )));
            }
        }
        let step = format!("{}/topic/{}", request.source, topic.name);
        if request.only_once && !response.existed && backups.is_finished(&step) {
            return Err(ServiceError::FailedPrecondition(
                "it was deleted after an earlier restore; pass --again, or restore it alone with --topic"
                    .to_owned(),
            ));
        }
        if let Some(existing) = image.topic(&topic.name) {
            // After an earlier restore has created or accepted the topic, its settings are the operator's to change.
            let is_accepted = !change.directories.is_empty() || backups.is_finished(&step);
            let node = &self.broker(grant).config.node_defaults;
            let differences = topic_differences(&image, node, existing, &topic);
            if !is_accepted && !differences.is_empty() {
                response.warnings.push(format!(
                    "it existed already, and {}. Stop its clients, change or delete it, and repeat the command",
                    differences.join("; ")
                ));
            } else if !request.validate_only {
                backups.finish(step).await?;
            }
            return Ok(response);
        }
        if !request.accept_new_readers && !change.directories.is_empty() {
            self.check_restored_readers(&backup, &request.topic, is_deleted, &topic.name)
                .map_err(refusal)?;
        }
        if !request.validate_only {
            backups.check_restorable().await?;
            self.audit_change(AuditedOperation::RestoreTopic, [topic.name.as_str()]);
        } else if image.tiering.store.is_none() {
            // The controller accepts a tiered topic only once the restore has registered the store.
            topic.configs.clear();
        }
        if change.directories.is_empty() || request.validate_only {
            let create = CreateTopicsRequest {
                topics: vec![topic],
                validate_only: request.validate_only,
                is_restore: true,
                ..CreateTopicsRequest::default()
            };
            let reply = self
                .broker(grant)
                .controller
                .create_topics(create, Instant::now() + TIMEOUT)
                .await?;
            check_all(reply.topics.into_iter().filter_map(|created| created.error))?;
        } else {
            self.broker(grant)
                .tiering
                .alter(Change::RestoreTopic(change))
                .await?;
        }
        if !request.validate_only {
            backups.finish(step).await?;
        }
        Ok(response)
    }

    /// Fails if a backup's ACLs had an effect, and would have none here. The groups claim is not restored, because this
    /// cluster may have another identity provider.
    fn check_protection(&self, backup: &ClusterBackup) -> Result<(), String> {
        let protection = OriginalProtection {
            enforces_acls: !backup.acls.is_empty(),
            // A backup does not record `allow.everyone.if.no.acl.found`.
            closes_unlisted: false,
            groups_claim: backup.groups_claim.as_deref(),
        };
        let authorizer = self.node(AuthorizationGrant::FREE).authorizer();
        protection.check_copy("the backup", &self.image(), authorizer.map(|own| own.without_acl))
    }

    /// Fails if clients could read the backup's topic `original` under `name` here, and could not read it in its cluster.
    fn check_restored_readers(
        &self,
        backup: &ClusterBackup,
        original: &str,
        is_deleted: bool,
        name: &str,
    ) -> Result<(), String> {
        let Some(authorizer) = self.node(AuthorizationGrant::FREE).authorizer() else {
            return self.check_protection(backup);
        };
        // A backup does not record whether its cluster had an authorizer.
        if backup.acls.is_empty() {
            return Ok(());
        }
        let acls: Vec<_> = backup.acls.iter().map(acl_from_wire).collect::<Result<_, _>>()?;
        // A topic without ACLs may have been closed there, whatever this cluster does with such topics.
        let earlier = Some(acls_on(original, acls)).filter(|acls| !is_deleted && !acls.is_empty());
        let readers = new_readers_of(name, earlier.as_ref(), &self.image(), authorizer.without_acl);
        if readers.is_empty() {
            return self.check_protection(backup);
        }
        let readers = name_readers(&readers);
        Err(if is_deleted {
            format!(
                "the ACLs that {original} had at its deletion are unknown, and {name} would have these readers: {readers}"
            )
        } else {
            format!("{name} would have readers whom the backup's ACLs on {original} do not allow: {readers}")
        })
    }

    /// Adds a backup's ACLs and quotas, with the checks and permissions of adding them by hand.
    pub async fn restore_access_rules(
        &self,
        request: &RestoreAccessRulesRequest,
    ) -> ServiceResult<RestoreAccessRulesResponse> {
        let backups = self.backups()?.0;
        let backup = backups.cluster_backup(&request.source).await?;
        let [acls_step, quotas_step] = ["acls", "quotas"].map(|step| format!("{}/{step}", request.source));
        let [has_acls, has_quotas] =
            [&acls_step, &quotas_step].map(|step| !request.again && backups.is_finished(step));
        let acls = if has_acls { &[][..] } else { &backup.acls[..] };
        let quotas = if has_quotas { &[][..] } else { &backup.quotas[..] };
        if !has_acls {
            self.check_protection(&backup)
                .map_err(ServiceError::FailedPrecondition)?;
        }
        for acls in acls.chunks(CHANGES_PER_REQUEST) {
            let request = CreateAclsRequest {
                acls: acls.to_vec(),
                timeout_ms: VISIBLE_MS,
                is_restore: true,
                ..CreateAclsRequest::default()
            };
            check_all(self.create_acls(request, Instant::now() + TIMEOUT).await?)?;
        }
        backups.finish(acls_step).await?;
        // A request may name each entity only once.
        let mut by_key: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for quota in quotas {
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
        backups.finish(quotas_step).await?;
        Ok(RestoreAccessRulesResponse {
            acls: acls.len() as u32,
            quotas: quotas.len() as u32,
            was_finished: has_acls && has_quotas,
        })
    }

    /// Commits a backup's offsets of the given topics, lowered to the restored end offsets.
    pub async fn restore_group_offsets(
        &self,
        request: &RestoreGroupOffsetsRequest,
    ) -> ServiceResult<RestoreGroupOffsetsResponse> {
        let (backups, grant) = self.backups()?;
        let (image, mut ends, mut steps) = (self.image(), HashMap::new(), HashMap::new());
        for topic in &request.topics {
            let Some(id) = image.topic_ids.get(topic.topic.as_str()) else {
                continue;
            };
            let step = format!("{}/offsets/{id}", request.source);
            if request.again || !backups.is_finished(&step) {
                ends.insert(&topic.topic, &topic.end_offsets);
                steps.insert(topic.topic.clone(), step);
            }
        }
        let mut damaged = Vec::new();
        let (mut response, mut imports) = (RestoreGroupOffsetsResponse::default(), Vec::new());
        for group in backups.groups(request, &mut damaged).await? {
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
                    ..ImportedOffset::default()
                })
            });
            let offsets: Vec<_> = offsets.collect();
            imports.extend((!offsets.is_empty()).then_some(ImportedGroup {
                group_id: group.group_id,
                consumer_protocol: group.consumer_protocol,
                share_group,
                offsets,
                deleted_offsets: Vec::new(),
            }));
        }
        self.audit_change(AuditedOperation::RestoreGroupOffsets, [request.source.as_str()]);
        self.audit_resources(imports.iter().map(|group| &group.group_id));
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
            for group in &imports {
                if errors
                    .get(&group.group_id)
                    .is_some_and(|error| !error.is_retriable() || is_late)
                {
                    for offset in &group.offsets {
                        steps.remove(&offset.topic);
                    }
                }
            }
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
        if damaged.is_empty() {
            let finished: Vec<_> = steps.into_values().map(|step| backups.finish(step)).collect();
            try_join_all(finished).await?;
        }
        response.failures.extend(damaged);
        response.failures.truncate(MAX_FAILURES);
        // The clients start next. A second disaster must not go back to a cut without these offsets.
        let deadline = Instant::now() + FIRST_CUT_TIMEOUT;
        let keeps_backup =
            !image.tiering.topics.is_empty() && image.tiering.store.as_deref() != Some(READ_ONLY_STORE);
        while keeps_backup && let Err(error) = back_up_now(self.broker(grant)).await {
            if Instant::now() >= deadline {
                response.backup_error = format!("{error:#}");
                break;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Ok(response)
    }

    /// Lets restored topics delete the objects that they were restored from, and returns the stopped restores that need them too.
    pub async fn adopt_tiered_objects(
        &self,
        request: &AdoptTieredObjectsRequest,
    ) -> ServiceResult<Vec<String>> {
        let (backups, _) = self.backups()?;
        let topics = std::iter::once(&request.topic).chain(&request.more_topics);
        self.audit_change(AuditedOperation::AdoptTieredObjects, topics.map(String::as_str));
        Ok(backups.adopt(request).await?)
    }

    /// Checks a part of a backup.
    pub async fn verify_tier_backup(
        &self,
        request: &VerifyTierBackupRequest,
    ) -> ServiceResult<VerifyTierBackupResponse> {
        let backups = self.backups()?.0;
        let mut response = backups.verify(request).await?;
        if request.topic_id.is_empty() {
            let backup = backups.cluster_backup(&request.source).await?;
            let is_left = |step| !backups.is_finished(&format!("{}/{step}", request.source));
            if is_left("acls")
                && let Err(error) = self.check_protection(&backup)
            {
                response.access_rules_error = error;
            } else if !backup.quotas.is_empty()
                && is_left("quotas")
                && !self.view().may_with_cluster(Operation::AlterConfigs)
            {
                "the backup has quotas, which need AlterConfigs on the cluster"
                    .clone_into(&mut response.access_rules_error);
            }
        }
        Ok(response)
    }

    /// Makes this cluster the owner of its directory in the store, or replaces a lost store.
    pub async fn claim_tier_store(&self, mode: TierClaimMode) -> ServiceResult<()> {
        let (backups, grant) = self.backups()?;
        self.audit_change(AuditedOperation::ClaimObjectStore, [mode.as_str_name()]);
        Ok(backups.claim(mode, &self.tier_conflicts(grant).await).await?)
    }
}
