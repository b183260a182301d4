//! Copies a link's topics, settings, ACLs, quotas and group offsets, and watches the source after a promotion.
//!
//! One broker does this for each link. Two may overlap after a failure, which is harmless: the controller and the
//! coordinators check each change against their own state, and the next round corrects an outdated one.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use metadata::ClusterImage;
use mirror::client::{ClusterMetadata, GroupType, KafkaClient, OffsetSpec};
use mirror::link::groups::{GroupOffsetPlanner, GroupSyncRound, is_active};
use mirror::link::promotion::promotion_points;
use mirror::link::reports::LinkReports;
use mirror::link::topics::{TopicPlanner, skipped_topics, topics_to_sync, uncopied_topics};
use mirror::link::{LinkNotes, LinkSelection, NamePattern, abridged, access};
use protocol::grpc::v1::{MirrorSyncReport, mirror_change::Change};
use protocol::{BrokerId, ErrorCode};
use tokio::time::{Instant, sleep};

use super::link::RunningLink;
use super::{MirrorManager, MirrorOperationError, OperationResult};
use crate::control_plane::clock::wall_ms;

/// The pause between two rounds, each of which copies new topics and partitions and the group offsets. It is longer if
/// rounds are slow, so that they take at most a fifth of the time.
const INTERVAL: Duration = Duration::from_secs(2);
/// How often a round also copies all settings, ACLs and quotas. A round that finds new partitions always does.
const FULL_INTERVAL: Duration = Duration::from_secs(30);
/// How long retriable errors from the source last before they are reported.
const TRANSIENT_ERROR_TIME: Duration = Duration::from_secs(10);
/// The number of topics or groups whose details are held in memory at a time.
const CHUNK: usize = 1_000;
/// The maximum number of groups that the status names.
const MAX_GROUPS_LISTED: usize = 1_000;

/// One link and a client for its source.
pub(super) struct LinkSync<'a> {
    pub(super) manager: &'a MirrorManager,
    pub(super) link: &'a RunningLink,
    pub(super) selection: LinkSelection,
    pub(super) client: KafkaClient,
}

/// The result of copying group offsets.
#[derive(Debug, Default)]
pub(super) struct GroupSyncOutcome {
    pub(super) notes: LinkNotes,
    /// The groups whose coordinator in this cluster was unavailable.
    pub(super) deferred: usize,
    pub(super) copied: usize,
    pub(super) at_source: Vec<String>,
}

/// What a sync remembers from round to round.
#[derive(Default)]
struct SyncMemory {
    offsets: GroupOffsetPlanner,
    /// The time and the notes of the last round that copied all settings, ACLs and quotas.
    full: Option<(Instant, LinkNotes)>,
    /// When the current series of retriable errors from the source began.
    failing_since: Option<Instant>,
    /// The time and the warning of the last search for hidden topics, if it found none that the link selects.
    searched: Option<(Instant, Option<String>)>,
}

/// The broker that syncs a link. Different links tend to get different brokers.
fn syncing_broker(image: &ClusterImage, link: &str) -> Option<BrokerId> {
    let eligible = image.brokers.values().filter(|broker| broker.is_eligible());
    let rank =
        |id: &BrokerId| crc32c::crc32c_append(crc32c::crc32c(&id.get().to_be_bytes()), link.as_bytes());
    eligible.map(|broker| broker.id).max_by_key(rank)
}

pub(super) async fn run(manager: Arc<MirrorManager>, link: Arc<RunningLink>) {
    let mut memory = SyncMemory::default();
    loop {
        let started = Instant::now();
        if syncing_broker(&manager.image(), &link.name) == Some(manager.broker.node_id)
            && !manager.broker.images.is_stale()
        {
            let demoted = link.demoted_topic_count(&manager.image());
            if let Some(report) = round(&manager, &link, &mut memory).await {
                let (earlier, _) = link
                    .sync
                    .lock()
                    .replace((report.clone(), demoted))
                    .unwrap_or_default();
                if let Some(problem) = report.problems.first().filter(|_| earlier.problems.is_empty()) {
                    tracing::warn!(
                        link = link.name,
                        problem,
                        "the mirror link has a problem; `ottla mirror status` lists all"
                    );
                }
            }
        } else {
            (*link.sync.lock(), memory) = (None, SyncMemory::default());
        }
        sleep(INTERVAL.max(4 * started.elapsed()).min(FULL_INTERVAL)).await;
    }
}

/// Runs one round. Returns no report if it met an error that may still pass, such as a leader change at the source.
async fn round(
    manager: &MirrorManager,
    link: &RunningLink,
    memory: &mut SyncMemory,
) -> Option<MirrorSyncReport> {
    let (mut notes, mut groups_at_source) = (LinkNotes::default(), Vec::new());
    let is_complete = manager.image().mirrors.is_complete(&link.name);
    let mut unselected = Vec::new();
    let synced = async {
        let sync = LinkSync::new(manager, link).await?;
        let mut source = sync.client.metadata(None).await?;
        memory.searched.take_if(|(at, _)| at.elapsed() >= FULL_INTERVAL);
        if memory.searched.is_none() {
            let warning = sync.add_hidden_topics(&mut source).await;
            let has_found = source
                .topics
                .iter()
                .any(|(name, topic)| topic.is_err() && sync.selection.has_topic(name.as_str()));
            memory.searched = (!has_found).then(|| (Instant::now(), warning));
        }
        unselected = skipped_topics(&sync.selection, &source);
        unselected.extend(memory.searched.as_ref().and_then(|(_, warning)| warning.clone()));
        let (grown, problems) = topics_to_sync(&manager.image(), &link.name, &sync.selection, &source, false);
        let recent = memory
            .full
            .as_ref()
            .filter(|(at, _)| at.elapsed() < FULL_INTERVAL);
        if is_complete {
            memory.full = None;
            let all = NamePattern::default();
            notes.problems.extend(uncopied_topics(
                &manager.image(),
                &link.name,
                &sync.selection,
                &all,
                &source,
            ));
        } else if let Some((_, full)) = recent.filter(|_| grown.is_empty()) {
            notes.extend(full.clone());
            notes.problems.extend(problems);
        } else {
            // The ACLs come first, so that they protect a new topic from the start.
            notes.extend(sync.copy_access().await);
            notes.extend(sync.copy_topics(&source).await?);
            // A round with a problem is repeated in full, so that the status shows its remedy soon.
            memory.full = notes.problems.is_empty().then(|| (Instant::now(), notes.clone()));
        }
        notes.problems.extend(sync.writes_after_promotion(&source).await?);
        let groups = sync.copy_groups(&mut memory.offsets, None, false).await?;
        notes.extend(groups.notes);
        groups_at_source = groups.at_source;
        Ok::<_, MirrorOperationError>(())
    };
    if let Err(error) = synced.await {
        if let MirrorOperationError::Source(error) = &error {
            link.source.on_error(error);
            if error.is_retriable()
                && memory.failing_since.get_or_insert_with(Instant::now).elapsed() < TRANSIENT_ERROR_TIME
            {
                return None;
            }
        }
        // The source of a finished move is expected to go away.
        let messages = if is_complete {
            &mut notes.warnings
        } else {
            &mut notes.problems
        };
        messages.insert(0, format!("broker {}: {error}", manager.broker.node_id));
    } else {
        memory.failing_since = None;
    }
    notes.warnings.extend(unselected);
    groups_at_source.truncate(MAX_GROUPS_LISTED);
    Some(MirrorSyncReport {
        problems: abridged(notes.problems),
        warnings: abridged(notes.warnings),
        groups_at_source,
    })
}

impl<'a> LinkSync<'a> {
    pub(super) async fn new(manager: &'a MirrorManager, link: &'a RunningLink) -> OperationResult<Self> {
        Ok(Self {
            manager,
            link,
            selection: LinkSelection::new(&link.settings)?,
            client: link.source.client().await?,
        })
    }

    /// Adds the topics that the link's user may not describe. Returns a warning if it cannot look for them.
    pub(super) async fn add_hidden_topics(&self, source: &mut ClusterMetadata) -> Option<String> {
        let error = self.client.add_hidden_topics(source).await.err()?;
        Some(format!(
            "cannot look for topics that the link's user may not see, which needs Describe on the source cluster: {error}"
        ))
    }

    /// Creates new topics and partitions, and updates the settings of all topics.
    pub(super) async fn copy_topics(&self, source: &ClusterMetadata) -> OperationResult<LinkNotes> {
        let image = self.manager.image();
        let (names, mut problems) = topics_to_sync(&image, &self.link.name, &self.selection, source, true);
        let mut planner = TopicPlanner::new(&image, self.link.settings.own_retention)
            .with_defaults(&self.manager.broker.node_defaults);
        for names in names.chunks(CHUNK) {
            let (mut changed, mut changes) = (Vec::new(), Vec::new());
            for (name, configs) in self.client.topic_configs(names).await? {
                match (source.topics.get(&name), configs) {
                    (Some(Ok(topic)), Ok(configs)) => {
                        if let Some(change) = planner.plan(&name, topic, &configs) {
                            changes.push(Change::SyncTopic(change));
                            changed.push(name);
                        }
                    }
                    (_, Err(error)) => problems.push(format!(
                        "topic {name}: the source does not return its settings: {error}; the link's user needs DescribeConfigs"
                    )),
                    _ => {}
                }
            }
            let results = self.manager.alter(&self.link.name, changes, false).await?;
            let rejected = changed.iter().zip(results).filter(|(_, result)| result.code != 0);
            problems.extend(rejected.map(|(name, result)| format!("topic {name}: {}", result.message)));
        }
        let warnings = planner.into_warnings();
        Ok(LinkNotes { problems, warnings })
    }

    /// Copies ACLs and quotas, unless the link skips them.
    pub(super) async fn copy_access(&self) -> LinkNotes {
        let (image, settings) = (self.manager.image(), &self.link.settings);
        let mut notes = LinkNotes::default();
        let link = &self.link.name;
        let mut plans = Vec::new();
        if !settings.skip_acls {
            let listed = self.client.acls().await;
            plans.push((
                "ACLs",
                "--skip-acls",
                listed.map(|acls| access::plan_acls(&image, link, &self.selection, &acls)),
            ));
        }
        if !settings.skip_quotas {
            let listed = self.client.quotas().await;
            plans.push((
                "quotas",
                "--skip-quotas",
                listed.map(|quotas| access::plan_quotas(&image, link, &quotas)),
            ));
        }
        for (what, flag, plan) in plans {
            let plan = match plan {
                Ok(plan) => plan,
                Err(error) => {
                    notes.problems.push(format!(
                        "cannot read the source's {what}: {error}; a link with {flag} leaves them out"
                    ));
                    continue;
                }
            };
            notes.warnings.extend(plan.warnings);
            match self.manager.alter(&self.link.name, plan.changes, false).await {
                Ok(results) => {
                    let rejected = results.into_iter().filter(|result| result.code != 0);
                    notes.warnings.extend(
                        rejected.map(|result| format!("one of the {what} is not copied: {}", result.message)),
                    );
                }
                Err(error) => notes
                    .problems
                    .push(format!("cannot store the source's {what}: {error}")),
            }
        }
        notes
    }

    /// Copies the offsets of the groups that have no members in this cluster. With `validate_only`, it only counts them.
    ///
    /// A partition without a report is skipped, so a promotion passes the complete `reports` that it has checked.
    pub(super) async fn copy_groups(
        &self,
        planner: &mut GroupOffsetPlanner,
        reports: Option<&LinkReports>,
        validate_only: bool,
    ) -> OperationResult<GroupSyncOutcome> {
        let mut groups = self.client.list_groups().await?;
        groups.retain(|group| {
            !matches!(group.group_type, GroupType::Other(_)) && self.selection.has_group(&group.group_id)
        });
        planner.retain(&groups);
        let mut outcome = GroupSyncOutcome::default();
        if groups.is_empty() {
            return Ok(outcome);
        }
        let image = self.manager.image();
        let reports = match reports {
            Some(reports) => reports,
            None => {
                &self
                    .manager
                    .collect_reports(&image, &self.link.name, &BTreeSet::new())
                    .await
            }
        };
        for groups in groups.chunks(CHUNK) {
            let round = GroupSyncRound {
                image: &image,
                link: &self.link.name,
                reports,
                now_ms: wall_ms(),
            };
            let committed = self.client.group_offsets(groups).await?;
            let (mut imports, mut active) = (Vec::new(), HashSet::new());
            for group in groups {
                let id = &group.group_id;
                match committed.get(id) {
                    Some(Ok(offsets)) => {
                        let Some(import) = planner.plan(round, group, offsets) else {
                            continue;
                        };
                        if is_active(group) && !import.offsets.is_empty() {
                            active.insert(id);
                            outcome.at_source.push(id.clone());
                        }
                        imports.push(import);
                    }
                    Some(Err(error)) if !error.is(ErrorCode::GroupIdNotFound) => {
                        outcome.notes.problems.push(format!(
                            "group {id:?}: the source does not return its offsets: {error}"
                        ));
                    }
                    _ => {}
                }
            }
            outcome.copied += imports.len();
            if validate_only {
                continue;
            }
            for (id, error) in self.manager.import_groups(imports).await {
                outcome.copied -= 1;
                match error {
                    ErrorCode::NonEmptyGroup if active.contains(&id) => outcome.notes.warnings.push(format!(
                        "group {id:?} has members in both clusters, so its records are consumed twice; its offsets are not copied"
                    )),
                    ErrorCode::NonEmptyGroup => {}
                    error if error.is_retriable() => outcome.deferred += 1,
                    error => outcome.notes.problems.push(format!("group {id:?}: its offsets cannot be stored: {error}")),
                }
            }
        }
        if outcome.deferred > 0 {
            let groups = outcome.deferred;
            outcome.notes.warnings.push(format!("the offsets of {groups} groups are not copied yet, because their coordinators here are unavailable"));
        }
        Ok(outcome)
    }

    /// Describes the records that the source has beyond the promotion points. No consumer of this cluster gets them.
    async fn writes_after_promotion(&self, source: &ClusterMetadata) -> OperationResult<Vec<String>> {
        let points = promotion_points(&self.manager.image(), &self.link.name, source);
        let partitions: Vec<_> = points.keys().cloned().collect();
        let ends = self.client.list_offsets(&partitions, OffsetSpec::Latest).await?;
        let beyond = ends.into_iter().filter_map(|(name, end)| {
            let (end, promoted) = (end.ok()?, *points.get(&name)?);
            (end > promoted).then(|| format!(
                "{name}: the source has records at offsets {promoted} to {}, which this cluster lacks because it was promoted \
                 before them; move the producers that still write there, and copy those records if you need them",
                end.0 - 1
            ))
        });
        Ok(beyond.collect())
    }
}
