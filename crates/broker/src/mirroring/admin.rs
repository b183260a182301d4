//! The operator's commands for mirror links, except for promotion. The caller has authorized them.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use kafka_client::{ClientError, KafkaClient};
use metadata::ClusterImage;
use mirror::link::differences::not_copied;
use mirror::link::reversal::note_uncopied_topics;
use mirror::link::status::describe_link;
use mirror::link::topics::skipped_topics;
use mirror::link::{LinkSelection, NamePattern};
use protocol::grpc::v1::{
    AlterLinkChange, AlterMirrorLinkRequest, BeginTruncationChange, CreateLinkChange,
    CreateMirrorLinkRequest, CreateMirrorLinkResponse, DeleteLinkChange, DeleteMirrorLinkRequest,
    DeleteMirrorLinkResponse, DemoteTopicChange, DemoteTopicsRequest, DemoteTopicsResponse,
    DescribeMirrorLinksRequest, DescribeMirrorLinksResponse, KafkaError, MirrorRepair, MirrorResync,
    MirrorTopicDescription, ReadOnlyTopicRecord, ResyncMirrorRequest, SetTopicsReadOnlyRequest,
    mirror_change::Change,
};
use protocol::{ErrorCode, TopicId};

use super::link::RunningLink;
use super::protection::copies_the_same;
use super::source::client_settings;
use super::{MirrorManager, MirrorOperationError, OperationResult};

const LOW_PRODUCER_IDS: &str = "this cluster has issued producer ids that the source may have issued too; before a producer \
     that runs here now writes to a promoted topic, restart it, and change its transactional.id if it has one";

/// Whether the cluster counted producer ids from 0, as Kafka does, and has no range of its own yet.
fn has_issued_low_producer_ids(image: &ClusterImage) -> bool {
    image.producer_id_range_start.get() == 0 && (1..1 << 40).contains(&image.next_producer_id.get())
}

impl MirrorManager {
    /// The link as the current metadata defines it. Its tasks may not have been started yet.
    pub(super) fn running_link(&self, name: &str) -> OperationResult<Arc<RunningLink>> {
        let image = self.image();
        let link = image
            .mirrors
            .links
            .get(name)
            .ok_or_else(|| MirrorOperationError::UnknownLink(name.to_owned()))?;
        let running = self
            .links
            .lock()
            .get(name)
            .filter(|running| running.runs_as(link))
            .cloned();
        Ok(running.unwrap_or_else(|| Arc::new(RunningLink::new(name, link))))
    }

    /// Reads the source's cluster id and topics, and creates the link.
    pub async fn create_link(
        &self,
        request: CreateMirrorLinkRequest,
    ) -> OperationResult<CreateMirrorLinkResponse> {
        let mut settings = request.settings.unwrap_or_default();
        let selection = LinkSelection::new(&settings)?;
        let brokers = self.image().brokers.len();
        if usize::try_from(settings.replication_factor).map_or(true, |factor| factor > brokers) {
            return Err(MirrorOperationError::Rejected(format!(
                "replication factor {} is not between 1 and the number of brokers, {brokers}",
                settings.replication_factor
            )));
        }
        let client = KafkaClient::new(client_settings(&settings).await?.0);
        let source = client.metadata(None).await?;
        if let Some(reversal) = &mut settings.reversal {
            note_uncopied_topics(&self.image(), &request.name, &selection, &source, reversal);
        }
        let mut warnings = skipped_topics(&selection, &source);
        if let Err(error @ ClientError::UnsupportedApi { .. }) = client.list_transactions().await {
            warnings.push(format!(
                "the link cannot be promoted until the source is upgraded: {error}"
            ));
        }
        let old = self
            .image()
            .mirrors
            .links
            .get(&request.name)
            .map(|link| Arc::clone(&link.settings));
        let existed = old.is_some();
        if !request.accept_new_readers && !old.is_some_and(|old| copies_the_same(&old, &settings)) {
            self.check_new_readers(&client, &source, settings.skip_acls)
                .await?;
        }
        let low_ids = has_issued_low_producer_ids(&self.image()).then(|| LOW_PRODUCER_IDS.to_owned());
        let not_copied = not_copied(&settings);
        let change = Change::CreateLink(CreateLinkChange {
            settings: Some(settings),
            source_cluster_id: source.cluster_id.to_string(),
            replace: request.replace,
            follow_retention: request.follow_retention,
        });
        self.alter_one(&request.name, change, request.validate_only)
            .await?;
        let redirect_problems = if request.check_redirects {
            self.redirect_problems(&client).await
        } else {
            Vec::new()
        };
        let topics = source
            .topics
            .keys()
            .filter(|name| selection.has_topic(name.as_str()));
        Ok(CreateMirrorLinkResponse {
            source_cluster_id: source.cluster_id.to_string(),
            topics: topics.map(ToString::to_string).collect(),
            existed,
            warnings: low_ids.into_iter().chain(warnings).collect(),
            redirect_problems,
            not_copied,
        })
    }

    pub async fn alter_link(&self, request: &AlterMirrorLinkRequest) -> OperationResult<()> {
        let change = Change::AlterLink(AlterLinkChange {
            paused: request.paused,
            bytes_per_second: request.bytes_per_second,
        });
        self.alter_one(&request.name, change, request.validate_only).await
    }

    /// The names of a link's topics that deleting it with its topics would delete.
    pub fn unpromoted_topics(&self, link: &str) -> Vec<String> {
        let image = self.image();
        let topics = image
            .mirrors
            .topics_of(link)
            .filter(|(_, mirror)| !mirror.is_promoted());
        let names: BTreeSet<_> = topics
            .filter_map(|(id, _)| Some(image.topics.get(&id)?.name.to_string()))
            .collect();
        names.into_iter().collect()
    }

    pub async fn delete_link(
        &self,
        request: &DeleteMirrorLinkRequest,
    ) -> OperationResult<DeleteMirrorLinkResponse> {
        let response = DeleteMirrorLinkResponse {
            existed: self.image().mirrors.links.contains_key(&request.name),
            deleted_topics: self.unpromoted_topics(&request.name),
        };
        let change = Change::DeleteLink(DeleteLinkChange {
            delete_topics: request.delete_topics,
        });
        self.alter_one(&request.name, change, request.validate_only)
            .await?;
        Ok(response)
    }

    /// Describes the requested links. A link that does not exist is left out.
    pub async fn describe_links(&self, request: &DescribeMirrorLinksRequest) -> DescribeMirrorLinksResponse {
        let image = &*self.image();
        let mut links = Vec::new();
        for (name, link) in &image.mirrors.links {
            if request.name.is_empty() || request.name == *name {
                links.push(async move {
                    let reports = self.collect_reports(image, name, &BTreeSet::new()).await;
                    let mut described = describe_link(image, (name, link), &reports, request);
                    // The first round stores its differences before it reports, and both may have happened meanwhile.
                    self.add_differences(
                        &self.image(),
                        name,
                        image.mirrors.is_complete(name),
                        &mut described.warnings,
                    );
                    described
                });
            }
        }
        let read_only = image
            .mirrors
            .read_only_topics
            .iter()
            .filter_map(|id| image.topics.get(id));
        let read_only_topics = read_only
            .map(|topic| (topic.id.to_string(), topic.name.to_string()))
            .collect();
        DescribeMirrorLinksResponse {
            links: join_all(links).await,
            read_only_topics,
            clients_turned_away: image.turned_away().value().to_owned(),
            cluster_id: image.cluster_id.as_ref().map_or_default(ToString::to_string),
        }
    }

    /// Starts the truncations that the leaders of failed partitions propose.
    pub async fn resync(&self, request: &ResyncMirrorRequest) -> OperationResult<Vec<MirrorResync>> {
        let pattern = NamePattern::new("topics", &request.topics)?;
        if self.running_link(&request.name)?.paused {
            let why = format!(
                "the link is paused; run `ottla mirror resume {}` first",
                request.name
            );
            return Err(MirrorOperationError::Rejected(why));
        }
        let image = self.image();
        let reports = self
            .collect_reports(&image, &request.name, &BTreeSet::new())
            .await;
        let failed = reports.partitions.into_iter().filter_map(|(tp, report)| {
            let topic = image
                .topics
                .get(&tp.topic_id)
                .filter(|topic| pattern.matches(topic.name.as_str()))?;
            let repair = report.repair?;
            let resync = MirrorResync {
                topic: topic.name.to_string(),
                partition: report.partition,
                action: describe_repair(repair, report.log_end),
                problem: report.problem,
                error: None,
            };
            let change = Change::BeginTruncation(BeginTruncationChange {
                topic_id: report.topic_id,
                partition: report.partition,
                leader_epoch: report.leader_epoch,
                offset: repair.offset,
                discard_all: repair.discard_all,
                resume_at: repair.resume_at,
            });
            Some((resync, change))
        });
        let (mut resyncs, changes): (Vec<_>, Vec<_>) = failed.unzip();
        for (resync, result) in resyncs
            .iter_mut()
            .zip(self.alter(&request.name, changes, request.validate_only).await?)
        {
            resync.error = Some(result);
        }
        resyncs.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Ok(resyncs)
    }

    /// Demotes the local topics of which the link's source has promoted copies.
    pub async fn demote_topics(
        &self,
        request: &DemoteTopicsRequest,
    ) -> OperationResult<DemoteTopicsResponse> {
        let image = self.image();
        let plans: Vec<_> = request
            .topics
            .iter()
            .map(|promoted| plan_demotion(&image, promoted, request.require_read_only))
            .collect();
        let changes = plans
            .iter()
            .flatten()
            .flatten()
            .cloned()
            .map(Change::DemoteTopic)
            .collect();
        let mut decided = self
            .alter(&request.link, changes, request.validate_only)
            .await?
            .into_iter();
        let access = if request.validate_only {
            None
        } else {
            Some(self.adopt_access(&request.link).await)
        };
        let results = plans.into_iter().map(|plan| match plan {
            Ok(Some(_)) => decided.next().unwrap_or_default(),
            Ok(None) => KafkaError::default(),
            Err(message) => KafkaError {
                code: ErrorCode::PolicyViolation.code().into(),
                message,
            },
        });
        Ok(DemoteTopicsResponse {
            results: results.collect(),
            access,
        })
    }

    pub async fn set_read_only(
        &self,
        request: &SetTopicsReadOnlyRequest,
    ) -> OperationResult<Vec<KafkaError>> {
        let changes = request.topic_ids.iter().map(|id| {
            Change::SetReadOnly(ReadOnlyTopicRecord {
                // No topic has the zero id.
                topic_id: id.parse::<TopicId>().unwrap_or_default().to_vec().into(),
                read_only: request.read_only,
            })
        });
        self.alter("", changes.collect(), request.validate_only).await
    }
}

fn describe_repair(repair: MirrorRepair, log_end: i64) -> String {
    if let Some(offset) = repair.resume_at {
        return format!("keep the copied records, and continue at offset {offset}");
    }
    let saved = format!(
        "move the records from offset {} on to a stray replica",
        repair.offset
    );
    match (repair.offset < log_end, repair.discard_all) {
        (true, false) => saved,
        (true, true) => format!("{saved}, and copy the partition again"),
        (false, _) => "discard this cluster's copy, and copy the partition again".to_owned(),
    }
}

/// The change that demotes the local topic of which `promoted` is a copy, or `None` if there is no topic of that name.
fn plan_demotion(
    image: &ClusterImage,
    promoted: &MirrorTopicDescription,
    require_read_only: bool,
) -> Result<Option<DemoteTopicChange>, String> {
    let name = &promoted.name;
    let Some(topic) = image.topic(name) else {
        return Ok(None);
    };
    if promoted.source_topic_id.parse::<TopicId>().ok() != Some(topic.id) {
        return Err(format!(
            "topic {name} is not the topic that the other cluster copied; it was created again here"
        ));
    }
    if topic.partitions.len() > usize::try_from(promoted.partition_count).unwrap_or(0) {
        let count = topic.partitions.len();
        return Err(format!(
            "topic {name} has {count} partitions here; add partitions in the other cluster until it has as many"
        ));
    }
    let source_id: TopicId = promoted
        .topic_id
        .parse()
        .map_err(|_| format!("topic {name} has no valid id"))?;
    Ok(Some(DemoteTopicChange {
        topic_id: topic.id.to_vec().into(),
        source_topic_id: source_id.to_vec().into(),
        promotion: promoted.promotion.clone(),
        require_read_only,
    }))
}
