//! The calls that a copy makes to either of its clusters.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use anyhow::{Context, bail};
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::records_client::RecordsClient;
use protocol::grpc::v1::{
    AdminConfigScope, AdminCreateTopicsRequest, AdminListOffsetsRequest, AdminNewTopic, AssignedTopic,
    CommitRequest, CommitResponse, CommittedOffset, CommittedRequest, DescribeConfigsRequest,
    DescribeDestinationRequest, DescribeDestinationResponse, DescribeListenerRequest, DescribeTopicsRequest,
    EarliestOffset, FindRequest, KafkaError, LatestOffset, OffsetQuery, SearchRange, TopicRanges,
};
use protocol::{ErrorCode, TopicName};
use tokio::time::{Instant, sleep};
use tonic::{Code, Response, Status};

use crate::admin::find::{Matches, is_temporary};
use crate::admin::login::AuthenticatedChannel;
use crate::admin::{AuthenticatedAdminClient, ConnectionArgs, admin_client, check, response_of};

/// How long a call is retried while leaders change, and the delay between the attempts.
const RETRY: (Duration, Duration) = (Duration::from_secs(60), Duration::from_millis(50));
/// The most partitions in one offset lookup.
const PARTITIONS_PER_REQUEST: usize = 1000;

pub(super) struct Cluster {
    pub(super) target: ConnectionArgs,
    pub(super) id: String,
    channel: RefCell<AuthenticatedChannel>,
}

#[derive(Debug)]
pub(super) struct Topic {
    pub(super) name: TopicName,
    pub(super) id: String,
    pub(super) partitions: usize,
    pub(super) replication_factor: usize,
    /// The settings of the topic itself.
    pub(super) overrides: HashMap<String, String>,
    /// All settings, including the defaults.
    settings: BTreeMap<String, String>,
}

impl Topic {
    pub(super) fn setting(&self, key: &str) -> &str {
        self.settings.get(key).map_or("", String::as_str)
    }

    /// A numeric setting. A negative one means that there is no limit.
    pub(super) fn limit(&self, key: &str) -> Option<i64> {
        self.setting(key).parse().ok().filter(|&limit: &i64| limit >= 0)
    }

    /// A request for some of the topic's records as they are stored. It fails if the topic has been created again.
    pub(super) fn request(&self, ranges: Vec<SearchRange>) -> FindRequest {
        let ranges = TopicRanges {
            topic: self.name.to_string(),
            topic_id: self.id.clone(),
            ranges,
        };
        FindRequest {
            ranges: vec![ranges],
            raw: true,
            ..FindRequest::default()
        }
    }
}

fn code_of(error: Option<&KafkaError>) -> Option<ErrorCode> {
    ErrorCode::from_code(error?.code.try_into().ok()?)
}

impl Cluster {
    pub(super) async fn connect(target: &ConnectionArgs) -> anyhow::Result<Self> {
        let channel = target.channel().await?;
        let described = admin_client(channel.clone())
            .describe_listener(DescribeListenerRequest::default())
            .await;
        Ok(Self {
            target: target.clone(),
            id: response_of(described)?.cluster_id,
            channel: channel.into(),
        })
    }

    pub(super) fn channel(&self) -> AuthenticatedChannel {
        self.channel.borrow().clone()
    }

    pub(super) fn admin(&self) -> AuthenticatedAdminClient {
        admin_client(self.channel())
    }

    /// Makes a call of the Records service that may be repeated, and turns to another broker if this one fails.
    async fn records<T>(
        &self,
        call: impl AsyncFn(RecordsClient<AuthenticatedChannel>) -> Result<Response<T>, Status>,
    ) -> Result<Response<T>, Status> {
        let deadline = Instant::now() + RETRY.0;
        loop {
            match call(RecordsClient::new(self.channel()).max_decoding_message_size(64 << 20)).await {
                Err(status)
                    if (is_temporary(&status) || status.code() == Code::DeadlineExceeded)
                        && Instant::now() < deadline =>
                {
                    sleep(10 * RETRY.1).await;
                    if let Ok(channel) = self.target.channel().await {
                        self.channel.replace(channel);
                    }
                }
                result => return result,
            }
        }
    }

    pub(super) async fn find(&self, request: FindRequest) -> anyhow::Result<Matches<'_>> {
        if let Ok(matches) = Matches::begin(&self.target, self.channel(), request.clone()).await {
            return Ok(matches);
        }
        // The broker of an earlier call may have stopped since.
        self.channel.replace(self.target.channel().await?);
        Matches::begin(&self.target, self.channel(), request).await
    }

    pub(super) async fn topic(&self, name: &str) -> anyhow::Result<Option<Topic>> {
        let request = DescribeTopicsRequest {
            names: vec![name.to_owned()],
        };
        let topic = response_of(self.admin().describe_topics(request).await)?
            .topics
            .pop()
            .unwrap_or_default();
        if code_of(topic.error.as_ref()) == Some(ErrorCode::UnknownTopicOrPartition) {
            return Ok(None);
        }
        check(topic.error.as_ref()).with_context(|| format!("topic {name}"))?;
        let request = DescribeConfigsRequest {
            scope: AdminConfigScope::Topic.into(),
            name: name.to_owned(),
        };
        let configs = response_of(self.admin().describe_configs(request).await)?;
        check(configs.error.as_ref()).with_context(|| format!("the settings of {name}"))?;
        Ok(Some(Topic {
            name: TopicName::new(name)?,
            id: topic.topic_id,
            partitions: topic.partitions.len(),
            // A partition that is being moved has more replicas.
            replication_factor: topic
                .partitions
                .iter()
                .map(|partition| partition.replicas.len())
                .min()
                .unwrap_or(1),
            overrides: topic.configs,
            settings: configs
                .configs
                .into_iter()
                .map(|config| (config.name, config.value))
                .collect(),
        }))
    }

    /// Waits until this broker knows a new topic.
    pub(super) async fn created_topic(&self, name: &str) -> anyhow::Result<Topic> {
        let deadline = Instant::now() + RETRY.0;
        while Instant::now() < deadline {
            if let Some(topic) = self.topic(name).await? {
                return Ok(topic);
            }
            sleep(RETRY.1).await;
        }
        bail!("topic {name} was created, but the broker does not know it yet; repeat the command")
    }

    /// Creates a topic, unless another run of the command has just done so.
    pub(super) async fn create(&self, topic: AdminNewTopic, validate_only: bool) -> anyhow::Result<()> {
        let name = topic.name.clone();
        let request = AdminCreateTopicsRequest {
            topics: vec![topic],
            validate_only,
            timeout_ms: None,
        };
        let created = response_of(self.admin().admin_create_topics(request).await)?
            .topics
            .pop()
            .unwrap_or_default();
        if code_of(created.error.as_ref()) == Some(ErrorCode::TopicAlreadyExists) {
            return Ok(());
        }
        check(created.error.as_ref()).with_context(|| format!("topic {name} cannot be created"))
    }

    pub(super) async fn destination(
        &self,
        topic: &Topic,
        include_key_hash: bool,
    ) -> anyhow::Result<DescribeDestinationResponse> {
        let request = DescribeDestinationRequest {
            topic: topic.name.to_string(),
            include_key_hash,
        };
        response_of(
            self.records(async |mut client| client.describe_destination(request.clone()).await)
                .await,
        )
    }

    /// A group's offsets in a topic, in the order of the partitions.
    pub(super) async fn committed(&self, group: &str, topic: &Topic) -> anyhow::Result<Vec<CommittedOffset>> {
        let topics = vec![AssignedTopic {
            topic: topic.name.to_string(),
            partitions: Vec::new(),
        }];
        let request = CommittedRequest {
            group_id: group.to_owned(),
            topics,
        };
        let committed = self
            .records(async |mut client| client.committed(request.clone()).await)
            .await;
        let mut offsets = response_of(committed)
            .with_context(|| format!("the offsets of group {group}"))?
            .offsets;
        offsets.sort_by_key(|offset| offset.partition);
        Ok(offsets)
    }

    /// Commits offsets. Returns false if the group has members, or not the expected metadata.
    pub(super) async fn commit(&self, request: &CommitRequest) -> anyhow::Result<bool> {
        let committed = self
            .records(async |mut client| client.commit(request.clone()).await)
            .await;
        if committed
            .as_ref()
            .is_err_and(|status| status.code() == Code::FailedPrecondition)
        {
            return Ok(false);
        }
        let CommitResponse { offsets } = response_of(committed)?;
        offsets
            .iter()
            .try_for_each(|result| check(result.error.as_ref()))?;
        Ok(true)
    }

    pub(super) async fn start_offsets(&self, topic: &Topic) -> anyhow::Result<Vec<i64>> {
        Ok(self
            .offsets(topic, At::Earliest(EarliestOffset {}), false)
            .await?
            .into_iter()
            .flatten()
            .collect())
    }

    pub(super) async fn end_offsets(&self, topic: &Topic) -> anyhow::Result<Vec<i64>> {
        Ok(self
            .offsets(topic, At::Latest(LatestOffset {}), false)
            .await?
            .into_iter()
            .flatten()
            .collect())
    }

    /// The offsets from which an open transaction or a delivery delay holds records back, or else the end offsets.
    pub(super) async fn readable_ends(&self, topic: &Topic) -> anyhow::Result<Vec<i64>> {
        let ends = self.offsets(topic, At::DeliverableEnd(LatestOffset {}), true);
        Ok(ends.await?.into_iter().map(Option::unwrap_or_default).collect())
    }

    /// The offsets before which no committed record has this time or a later one. Without a time, the start offsets.
    pub(super) async fn offsets_at(&self, topic: &Topic, time_ms: Option<i64>) -> anyhow::Result<Vec<i64>> {
        let Some(time_ms) = time_ms else {
            return self.start_offsets(topic).await;
        };
        // Afterwards, the end could lie behind a record that the lookup by time has not seen.
        let ends = self.readable_ends(topic).await?;
        let found = self.offsets(topic, At::TimestampMs(time_ms), true).await?;
        Ok(found
            .into_iter()
            .zip(ends)
            .map(|(found, end)| found.unwrap_or(end))
            .collect())
    }

    /// One answer for each partition. Only a lookup by time can find nothing.
    async fn offsets(&self, topic: &Topic, at: At, read_committed: bool) -> anyhow::Result<Vec<Option<i64>>> {
        let (mut offsets, deadline) = (Vec::new(), Instant::now() + RETRY.0);
        while offsets.len() < topic.partitions {
            let query = |partition: usize| OffsetQuery {
                topic: topic.name.to_string(),
                partition: partition as i32,
                at: Some(at),
                read_committed,
                first_record_from: None,
            };
            let queries = (offsets.len()..topic.partitions)
                .take(PARTITIONS_PER_REQUEST)
                .map(query)
                .collect();
            let answers = response_of(
                self.admin()
                    .admin_list_offsets(AdminListOffsetsRequest { queries })
                    .await,
            )?
            .answers;
            for answer in answers {
                if code_of(answer.error.as_ref()).is_some_and(ErrorCode::is_retriable)
                    && Instant::now() < deadline
                {
                    sleep(RETRY.1).await;
                    break;
                }
                check(answer.error.as_ref())
                    .with_context(|| format!("{}-{}", topic.name, answer.partition))?;
                offsets.push(answer.offset);
            }
        }
        Ok(offsets)
    }
}
