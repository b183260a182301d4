//! Copies a link's topics, settings, ACLs, quotas and groups, and watches the source after a promotion.
//!
//! One broker does this for each link. Two may overlap after a failure, which is harmless: the controller and the
//! coordinators check each change against their own state, and the next round corrects an outdated one.

use std::sync::Arc;
use std::time::Duration;

use kafka_client::{ClusterMetadata, KafkaClient, NamedPartition, OffsetSpec};
use metadata::ClusterImage;
use mirror::link::differences::Differences;
use mirror::link::groups::GroupOffsetPlanner;
use mirror::link::promotion::promotion_points;
use mirror::link::topics::{TopicPlanner, skipped_topics, topics_to_sync, uncopied_topics, unwatched_topics};
use mirror::link::{LinkNotes, LinkSelection, NamePattern, abridged};
use protocol::checksum::{crc32c, crc32c_append};
use protocol::grpc::v1::{MirrorSyncReport, SyncTopicChange, mirror_change::Change};
use protocol::{BrokerId, TopicName};
use tokio::time::{Instant, sleep};

use super::link::RunningLink;
use super::{MirrorManager, MirrorOperationError, OperationResult};

/// The pause between two rounds, each of which copies new topics and partitions and the group offsets. It is longer if
/// rounds are slow, so that they take at most a fifth of the time.
const INTERVAL: Duration = Duration::from_secs(2);
/// How often a round also copies all settings, ACLs and quotas. A round that finds new partitions always does.
const FULL_INTERVAL: Duration = Duration::from_secs(30);
/// How long retriable errors from the source last before they are reported.
const TRANSIENT_ERROR_TIME: Duration = Duration::from_secs(10);
/// The number of topics or groups whose details are held in memory at a time.
pub(super) const CHUNK: usize = 1_000;
/// The maximum number of groups that the status names.
const MAX_GROUPS_LISTED: usize = 1_000;

/// The warning that replaces the list of the topics that a link leaves out.
pub(super) const TOPICS_UNKNOWN: &str = "cannot tell which of the source's topics were not copied, because the link has not \
     listed them since a pause or restart; check that `ottla topics list` shows all that your applications need";

/// One link and a client for its source.
pub(super) struct LinkSync<'a> {
    pub(super) manager: &'a MirrorManager,
    pub(super) link: &'a RunningLink,
    pub(super) selection: LinkSelection,
    pub(super) client: KafkaClient,
}

/// What a sync remembers from round to round.
#[derive(Default)]
struct SyncMemory {
    offsets: GroupOffsetPlanner,
    /// The time and the notes of the last round that copied all settings, ACLs and quotas.
    full: Option<(Instant, LinkNotes)>,
    /// The number of demoted topics in the last round. A demotion changes which settings and ACLs follow the source.
    demoted: usize,
    /// When the current series of retriable errors from the source began.
    failing_since: Option<Instant>,
    /// The time and the warning of the last search for hidden topics, if it found none that the link selects.
    searched: Option<(Instant, Option<String>)>,
    /// The topics that were left out when the source last listed its topics. A failover needs them once it is down.
    left_out: Option<Vec<String>>,
}

/// The broker that syncs a link. Different links tend to get different brokers.
fn syncing_broker(image: &ClusterImage, link: &str) -> Option<BrokerId> {
    let eligible = image.brokers.values().filter(|broker| broker.is_eligible());
    let rank = |id: &BrokerId| crc32c_append(crc32c(&id.get().to_be_bytes()), link.as_bytes());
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
            if std::mem::replace(&mut memory.demoted, demoted) != demoted {
                memory.full = None;
            }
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
    let mut topic_warnings = memory
        .left_out
        .clone()
        .unwrap_or_else(|| vec![TOPICS_UNKNOWN.to_owned()]);
    let synced = async {
        let sync = LinkSync::new(manager, link).await?;
        let mut source = sync.client.metadata_with_targets().await?;
        memory.searched.take_if(|(at, _)| at.elapsed() >= FULL_INTERVAL);
        if memory.searched.is_none() {
            let warning = sync.add_hidden_topics(&mut source).await;
            let has_found = source
                .topics
                .iter()
                .any(|(name, topic)| topic.is_err() && sync.selection.has_topic(name.as_str()));
            memory.searched = (!has_found).then(|| (Instant::now(), warning));
        }
        topic_warnings = skipped_topics(&sync.selection, &source);
        topic_warnings.extend(unwatched_topics(&manager.image(), &link.name, &source));
        topic_warnings.extend(memory.searched.as_ref().and_then(|(_, warning)| warning.clone()));
        let (grown, problems) = topics_to_sync(&manager.image(), &link.name, &sync.selection, &source, false);
        memory.left_out = Some(topic_warnings.iter().chain(&problems).cloned().collect());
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
            let copied = sync.copy_settings(&source).await?;
            notes.extend(copied.notes);
            // A round with a problem is repeated in full, so that the status shows its remedy soon.
            memory.full = copied.is_settled.then(|| (Instant::now(), notes.clone()));
        }
        notes.problems.extend(sync.writes_after_promotion(&source).await?);
        let groups = sync
            .copy_groups(&mut memory.offsets, &source, None, false)
            .await?;
        notes.extend(groups.notes);
        groups_at_source = groups.at_source.into_iter().collect();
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
    notes.warnings.extend(topic_warnings);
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

    /// Creates new topics and partitions, and updates the settings of all topics. Returns the problems, and what is not copied.
    pub(super) async fn copy_topics(
        &self,
        source: &ClusterMetadata,
    ) -> OperationResult<(Vec<String>, Differences)> {
        let image = self.manager.image();
        let (names, mut problems) = topics_to_sync(&image, &self.link.name, &self.selection, source, true);
        let mut planner = TopicPlanner::new(&image, self.link.settings.own_retention)
            .with_defaults(&self.manager.broker.node_defaults);
        for names in names.chunks(CHUNK) {
            let (mut changed, mut changes) = (Vec::new(), Vec::new());
            for (name, configs) in self.client.topic_configs(names).await? {
                match (source.topics.get(&name), configs) {
                    (Some(Ok(topic)), Ok(configs)) => {
                        if self.link.settings.replication_factor == 0 {
                            planner.compare_replicas(&name, topic);
                        }
                        if let Some(change) = planner.plan(&name, topic, &configs) {
                            changes.push(change);
                            changed.push(name);
                        }
                    }
                    (_, Err(error)) => problems.push(format!(
                        "topic {name}: the source does not return its settings: {error}; the link's user needs DescribeConfigs"
                    )),
                    _ => {}
                }
            }
            self.add_start_offsets(&image, &changed, &mut changes).await;
            let changes = changes.into_iter().map(Change::SyncTopic).collect();
            let results = self.manager.alter(&self.link.name, changes, false).await?;
            let rejected = changed.iter().zip(results).filter(|(_, result)| result.code != 0);
            problems.extend(rejected.map(|(name, result)| format!("topic {name}: {}", result.message)));
        }
        Ok((problems, planner.into_differences()))
    }

    /// Fixes where the copies of new partitions begin, so that a deletion before their first fetch counts as a loss. An
    /// offline partition must not hold up the others, so its copy begins wherever its first fetch finds the log.
    async fn add_start_offsets(
        &self,
        image: &ClusterImage,
        names: &[TopicName],
        changes: &mut [SyncTopicChange],
    ) {
        let mut added = Vec::new();
        for (name, change) in names.iter().zip(&*changes) {
            let present = image
                .topic(name.as_str())
                .map_or(0, |topic| topic.partitions.len() as i32);
            added.extend((present..change.partitions).map(|index| NamedPartition::new(name, index)));
        }
        if added.is_empty() {
            return;
        }
        let starts = self
            .client
            .list_offsets(&added, OffsetSpec::Earliest)
            .await
            .unwrap_or_default();
        for (name, change) in names.iter().zip(changes) {
            let start = |index| match starts.get(&NamedPartition::new(name, index)) {
                Some(Ok(start)) => start.get(),
                _ => -1,
            };
            change.start_offsets = (0..change.partitions).map(start).collect();
        }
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
