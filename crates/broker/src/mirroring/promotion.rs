//! One attempt to promote or fail over a link's topics.
//!
//! The attempt keeps no state of its own. Each of its steps can be repeated, and the topics become writable in a single
//! metadata change at the end, so a crash at any point leaves them either mirrors or promoted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_client::OffsetSpec;
use metadata::configs::SCHEMAS_TOPIC;
use metadata::{ClusterImage, Topic};
use mirror::link::access::denial_warnings;
use mirror::link::differences::not_copied;
use mirror::link::groups::{GroupOffsetPlanner, failover_scan, position_warnings};
use mirror::link::promotion::{
    PromotionCheck, STILL_WRITTEN, SourceState, check_topics, failover_warnings, named_partitions,
    plan_transactional_ids, producer_id_conflict, transactional_ids_to_describe,
};
use mirror::link::reports::LinkReports;
use mirror::link::reversal::failover_epoch;
use mirror::link::status::skipped_records;
use mirror::link::topics::{skipped_topics, uncopied_topics, unwatched_topics};
use mirror::link::{NamePattern, abridged};
use protocol::grpc::v1::{
    BeginPromotionChange, CompletePromotionChange, ImportedTransactionalId, MirrorTopicState,
    PromoteMirrorRequest, PromoteMirrorResponse, mirror_change::Change,
};
use protocol::{ErrorCode, TopicId};
use tokio::time::{Instant, sleep_until};

use super::link::RunningLink;
use super::sync::{LinkSync, TOPICS_UNKNOWN};
use super::{MirrorManager, MirrorOperationError, OperationResult};

/// How long the source's end offsets must stand still.
const QUIET_PERIOD: Duration = Duration::from_secs(1);
/// How long a failover waits for this broker to read `_schemas`.
const SCHEMAS_TIMEOUT: Duration = Duration::from_secs(5);

struct PromotionAttempt<'a> {
    manager: &'a MirrorManager,
    request: &'a PromoteMirrorRequest,
    pattern: NamePattern,
    response: PromoteMirrorResponse,
}

impl MirrorManager {
    /// Promotes the selected topics if nothing blocks that, and otherwise lists the blockers.
    pub async fn promote(&self, request: &PromoteMirrorRequest) -> OperationResult<PromoteMirrorResponse> {
        let link = self.running_link(&request.name)?;
        let mut attempt = PromotionAttempt {
            manager: self,
            request,
            pattern: NamePattern::new("topics", &request.topics)?,
            response: PromoteMirrorResponse::default(),
        };
        let was_complete = self.image().mirrors.is_complete(&request.name);
        let outcome = if request.failover {
            attempt.fail_over().await
        } else if was_complete {
            attempt.confirm(&link).await
        } else {
            attempt.promote(&LinkSync::new(self, &link).await?).await
        };
        let mut response = attempt.response;
        match outcome {
            Err(MirrorOperationError::Source(error)) if error.is_retriable() => response.blockers.push(
                format!("cannot read the source: {error}; if it is lost, use `ottla mirror failover`"),
            ),
            outcome => outcome?,
        }
        response.blockers = abridged(response.blockers);
        response.warnings = abridged(response.warnings);
        self.add_differences(&self.image(), &request.name, was_complete, &mut response.warnings);
        response.not_copied = not_copied(&link.settings);
        Ok(response)
    }
}

fn ids_of(topics: &[Arc<Topic>]) -> BTreeSet<TopicId> {
    topics.iter().map(|topic| topic.id).collect()
}

impl PromotionAttempt<'_> {
    /// The link's topics that the request selects, whether promoted or not.
    fn selected(&self, image: &ClusterImage) -> Vec<Arc<Topic>> {
        let topics = image
            .mirrors
            .topics_of(&self.request.name)
            .filter_map(|(id, _)| image.topics.get(&id));
        topics
            .filter(|topic| self.pattern.matches(topic.name.as_str()))
            .cloned()
            .collect()
    }

    /// Marks the selected topics as being promoted. Returns the image after that, and those that are not promoted yet.
    async fn begin(&mut self) -> OperationResult<(Arc<ClusterImage>, Vec<Arc<Topic>>)> {
        let selected = self.selected(&self.manager.image());
        if selected.is_empty() {
            let why = "no topic of the link matches; `ottla mirror status` lists its topics and problems";
            return Err(MirrorOperationError::Rejected(why.to_owned()));
        }
        self.response.topics = selected.iter().map(|topic| topic.name.to_string()).collect();
        self.response.topics.sort();
        let change = Change::BeginPromotion(BeginPromotionChange {
            topic_ids: selected.iter().map(|topic| topic.id.to_vec().into()).collect(),
            failover: self.request.failover,
        });
        self.manager
            .alter_one(&self.request.name, change, self.request.validate_only)
            .await?;
        let image = self.manager.image();
        let pending = selected
            .iter()
            .filter(|topic| image.mirrors.unpromoted(topic.id).is_some());
        let pending = pending
            .filter_map(|topic| image.topics.get(&topic.id).cloned())
            .collect();
        Ok((image, pending))
    }

    /// Adds blockers, and returns whether the attempt has any.
    fn is_blocked_by(&mut self, blockers: impl IntoIterator<Item = String>) -> bool {
        self.response.blockers.extend(blockers);
        !self.response.blockers.is_empty()
    }

    /// Reads the source's topics, including hidden ones, and warns about what the link has left out. A source without the
    /// APIs that a promotion needs fails here, before any topic changes its state.
    async fn survey(&mut self, sync: &LinkSync<'_>) -> OperationResult<kafka_client::ClusterMetadata> {
        let (image, name) = (self.manager.image(), &self.request.name);
        let mut source = sync.client.metadata_with_targets().await?;
        if image
            .mirrors
            .topics_of(name)
            .all(|(_, topic)| topic.state == MirrorTopicState::Mirroring)
        {
            sync.client.list_transactions().await?;
        }
        let warnings = &mut self.response.warnings;
        warnings.extend(sync.add_hidden_topics(&mut source).await);
        warnings.extend(skipped_topics(&sync.selection, &source));
        warnings.extend(unwatched_topics(&image, name, &source));
        warnings.extend(skipped_records(&image, name));
        Ok(source)
    }

    async fn promote(&mut self, sync: &LinkSync<'_>) -> OperationResult<()> {
        let (client, is_real) = (&sync.client, !self.request.validate_only);
        let metadata = self.survey(sync).await?;
        let (image, pending) = self.begin().await?;
        let uncopied = uncopied_topics(
            &image,
            &self.request.name,
            &sync.selection,
            &self.pattern,
            &metadata,
        );
        if self.is_blocked_by(uncopied) || pending.is_empty() {
            return Ok(());
        }
        let partitions = named_partitions(&pending);
        let ends = client.list_offsets(&partitions, OffsetSpec::Latest).await?;
        let quiet_until = Instant::now() + QUIET_PERIOD;
        let stable = client.list_offsets(&partitions, OffsetSpec::LastStable).await?;
        let source = SourceState {
            metadata,
            ends,
            stable,
            log_ends: client.list_offsets(&partitions, OffsetSpec::LogEnd).await?,
        };
        let reports = self
            .manager
            .collect_reports(&image, &self.request.name, &ids_of(&pending))
            .await;
        let mut check = check_topics(&image, &pending, &reports, Some(&source));
        self.response.lag = check.lag;
        let conflict = producer_id_conflict(&reports).filter(|_| !self.request.ignore_producer_id_conflicts);
        if self.is_blocked_by(conflict.into_iter().chain(check.blockers.drain(..))) {
            return Ok(());
        }
        if is_real {
            let notes = sync.copy_settings(&source.metadata).await?.notes;
            // These problems may concern other topics, and no record depends on them.
            self.response
                .warnings
                .extend(notes.problems.into_iter().chain(notes.warnings));
        }
        sleep_until(quiet_until).await;
        // A transaction that ends after this read writes a marker, which the second read of the end offsets shows.
        let is_last = image
            .mirrors
            .topics_of(&self.request.name)
            .filter(|(_, topic)| !topic.is_promoted())
            .count()
            == pending.len();
        let transactional_ids = self.transactional_ids(sync, &pending, &reports, is_last).await?;
        let groups = sync
            .copy_groups(
                &mut GroupOffsetPlanner::default(),
                &source.metadata,
                Some(&reports),
                !is_real,
            )
            .await?;
        self.response.group_count = groups.copied as i32;
        self.response.warnings.extend(groups.notes.warnings);
        if !is_real {
            self.repeat_sync_warnings(&reports);
        }
        let deferred = groups
            .is_deferred
            .then(|| "some group coordinators of this cluster are not ready yet".to_owned());
        // A former leader reports its log end too, but only the current one reports the high watermark.
        let has_moved = client.list_offsets(&partitions, OffsetSpec::LogEnd).await? != source.ends
            || client.list_offsets(&partitions, OffsetSpec::Latest).await? != source.ends;
        let written = has_moved.then(|| STILL_WRITTEN.to_owned());
        if self.is_blocked_by(groups.notes.problems.into_iter().chain(deferred).chain(written)) {
            return Ok(());
        }
        self.response.transactional_id_count = transactional_ids.len() as i32;
        if !is_real {
            return Ok(());
        }
        let errors = self.manager.import_transactional_ids(transactional_ids).await;
        let errors = errors.into_iter().map(|(id, error)| match error {
            ErrorCode::ConcurrentTransactions => {
                format!("transactional id {id:?} has an open transaction in this cluster")
            }
            error => format!("transactional id {id:?} is not stored in this cluster yet: {error}"),
        });
        if self.is_blocked_by(errors) {
            return Ok(());
        }
        self.complete(check, &reports).await
    }

    /// Repeats a promotion that has finished. It fails if the source still runs and has topics that were left behind.
    async fn confirm(&mut self, link: &RunningLink) -> OperationResult<()> {
        let (image, _) = self.begin().await?;
        let Ok(sync) = LinkSync::new(self.manager, link).await else {
            return Ok(());
        };
        let Ok(source) = self.survey(&sync).await else {
            return Ok(());
        };
        let uncopied = uncopied_topics(&image, &link.name, &sync.selection, &self.pattern, &source);
        uncopied
            .into_iter()
            .next()
            .map_or(Ok(()), |why| Err(MirrorOperationError::Rejected(why)))
    }

    /// Reads the transactional ids that move with the topics. Open transactions become blockers.
    async fn transactional_ids(
        &mut self,
        sync: &LinkSync<'_>,
        topics: &[Arc<Topic>],
        reports: &LinkReports,
        is_last: bool,
    ) -> OperationResult<Vec<ImportedTransactionalId>> {
        let listed = sync.client.list_transactions().await?;
        if listed.is_empty() && !reports.transactional_producer_ids.is_empty() {
            self.response.warnings.push(
                "the topics have transactional producers, but the source lists no transactional id; if the link's user may not \
                 describe them, those producers must be restarted"
                    .to_owned(),
            );
        }
        let mut described = BTreeMap::new();
        for (id, result) in sync
            .client
            .describe_transactions(&transactional_ids_to_describe(&listed, reports, is_last))
            .await?
        {
            match result {
                Ok(description) => drop(described.insert(id, description)),
                Err(error) if error.is(ErrorCode::TransactionalIdNotFound) => {}
                Err(error) => self.response.blockers.push(format!(
                    "the source does not describe transactional id {id:?}: {error}"
                )),
            }
        }
        Ok(
            plan_transactional_ids(described, topics, reports, is_last).unwrap_or_else(|blockers| {
                self.response.blockers.extend(blockers);
                Vec::new()
            }),
        )
    }

    /// Promotes without the source. Transactional ids are not copied, because their epochs would be outdated. This
    /// cluster's older entries for the same producers are removed for that reason too.
    async fn fail_over(&mut self) -> OperationResult<()> {
        let (image, pending) = self.begin().await?;
        let name = &self.request.name;
        if pending.is_empty() {
            let reports = self
                .manager
                .collect_reports(&image, name, &ids_of(&self.selected(&image)))
                .await;
            let open = reports.open_transactions.len();
            self.is_blocked_by(
                (open > 0).then(|| format!("{open} open transactions are still being aborted")),
            );
            return Ok(());
        }
        let ids = ids_of(&pending);
        let reports = self.manager.collect_reports(&image, name, &ids).await;
        let mut check = check_topics(&image, &pending, &reports, None);
        self.response.warnings.extend(producer_id_conflict(&reports));
        if self.request.validate_only {
            // Only a dry run still sees the fetchers' state, which ends when the failover begins.
            self.response
                .warnings
                .extend(failover_warnings(&image, &pending, &reports));
        }
        self.response.warnings.extend(skipped_records(&image, name));
        self.response.warnings.extend(denial_warnings(&image, name));
        if reports.sync.is_none() {
            self.response.warnings.push(TOPICS_UNKNOWN.to_owned());
        }
        let unsynced = reports.sync.iter().flat_map(|sync| &sync.problems);
        self.response.warnings.extend(unsynced.cloned());
        self.skip_schema_ids(&image, &mut check).await;
        self.response.aborted.clone_from(&reports.open_transactions);
        let lags = reports
            .partitions
            .iter()
            .filter(|(tp, _)| ids.contains(&tp.topic_id));
        let lags = lags.filter_map(|(_, report)| {
            Some(
                report
                    .source_high_watermark?
                    .saturating_sub(report.log_end)
                    .max(0),
            )
        });
        self.response.lag = lags.fold(0, i64::saturating_add);
        if check.blockers.is_empty() {
            self.limit_positions(&image, &ids, &check).await;
        }
        self.repeat_sync_warnings(&reports);
        if self.is_blocked_by(check.blockers.drain(..)) || self.request.validate_only {
            return Ok(());
        }
        if !self
            .manager
            .forget_producers(&reports.transactional_producer_ids)
            .await
        {
            self.is_blocked_by(
                ["some transaction coordinators of this cluster are not ready yet".to_owned()],
            );
            return Ok(());
        }
        self.complete(check, &reports).await
    }

    /// Adds what the last sync has left out, for an attempt that copies nothing itself.
    fn repeat_sync_warnings(&mut self, reports: &LinkReports) {
        for warning in reports.sync.iter().flat_map(|sync| &sync.warnings) {
            if !self.response.warnings.contains(warning) {
                self.response.warnings.push(warning.clone());
            }
        }
    }

    /// Lowers the positions beyond a failover's promotion points, and names the groups that were ahead of the copy.
    async fn limit_positions(
        &mut self,
        image: &ClusterImage,
        topics: &BTreeSet<TopicId>,
        check: &PromotionCheck,
    ) {
        let mut scan = failover_scan(image, &check.topics);
        scan.validate_only = self.request.validate_only;
        let (positions, is_complete) = self.manager.scan_positions(scan).await;
        self.response
            .warnings
            .extend(position_warnings(image, &positions, &BTreeSet::new()));
        if !is_complete {
            // Only a truncation can have left a position beyond the log's end.
            let was_truncated = image
                .mirrors
                .partitions
                .iter()
                .any(|(tp, state)| state.truncated_ms > 0 && topics.contains(&tp.topic_id));
            let notes = if was_truncated {
                &mut self.response.blockers
            } else {
                &mut self.response.warnings
            };
            notes.push("some group coordinators of this cluster are unavailable, so their groups' offsets are not checked".to_owned());
        }
    }

    /// Raises the leader epoch of `_schemas` so far that the registry skips the ids that the source may have assigned.
    async fn skip_schema_ids(&mut self, image: &ClusterImage, check: &mut PromotionCheck) {
        let id = image.topic(SCHEMAS_TOPIC).map(|topic| topic.id);
        let Some(topic) = check
            .topics
            .iter_mut()
            .find(|topic| TopicId::from_slice(&topic.topic_id) == id)
        else {
            return;
        };
        let snapshot = self
            .manager
            .broker
            .schemas
            .current(Instant::now() + SCHEMAS_TIMEOUT)
            .await;
        let highest_id = snapshot
            .ok()
            .map(|snapshot| snapshot.registry.highest_id_of_all());
        let current = topic.leader_epochs.first().copied().unwrap_or(0);
        let epoch = highest_id.and_then(|highest_id| failover_epoch(current, highest_id));
        topic.source_leader_epoch = epoch.or_else(|| failover_epoch(current, 0)).unwrap_or(0);
        let ids = match epoch {
            Some(epoch) => format!("new schema ids begin above {epoch}"),
            None => "the highest schema id is unknown or too high to skip ahead, so their ids may be assigned again".to_owned(),
        };
        self.response.warnings.push(format!(
            "topic {SCHEMAS_TOPIC}: the source's last schemas may be missing, and {ids}; run `ottla schemas adopt`, and restart the producers that use them"
        ));
    }

    async fn complete(&self, check: PromotionCheck, reports: &LinkReports) -> OperationResult<()> {
        let change = Change::CompletePromotion(CompletePromotionChange {
            topics: check.topics,
            failover: self.request.failover,
            coordinator_epoch: reports.coordinator_epoch,
        });
        self.manager.alter_one(&self.request.name, change, false).await?;
        tracing::info!(
            link = self.request.name,
            topics = self.response.topics.len(),
            failover = self.request.failover,
            "promoted mirror topics"
        );
        Ok(())
    }
}
