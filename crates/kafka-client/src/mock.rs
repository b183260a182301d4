//! A one-broker Kafka cluster on loopback, for tests. A test can replace any of its responses.

use std::{
    collections::{BTreeMap, HashMap},
    net::SocketAddr,
    sync::Arc,
};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_client::{ClientSettings, KafkaClient, wire};
use kafka_protocol::messages::{self as kafka, ApiKey};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};
use parking_lot::{Mutex, MutexGuard};
use protocol::batch::{BatchBuilder, BatchHeader};
use protocol::{ErrorCode, Offset, TopicId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// A request that the mock has received.
pub(crate) struct MockRequest {
    pub(crate) api: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    body: Bytes,
}

impl MockRequest {
    pub(crate) fn decode<R: Decodable>(&self) -> R {
        R::decode(&mut self.body.clone(), self.version).unwrap()
    }

    /// Encodes a response frame, with its length prefix.
    pub(crate) fn respond<R: Encodable + HeaderVersion>(&self, response: &R) -> Vec<u8> {
        let mut frame = Vec::new();
        let header = kafka::ResponseHeader::default().with_correlation_id(self.correlation_id);
        header
            .encode(&mut frame, R::header_version(self.version))
            .unwrap();
        response.encode(&mut frame, self.version).unwrap();
        framed(&frame)
    }
}

pub(crate) fn framed(frame: &[u8]) -> Vec<u8> {
    [&(frame.len() as i32).to_be_bytes(), frame].concat()
}

/// A batch with one record for each value.
pub(crate) fn batch(base_offset: i64, values: &[&str]) -> Bytes {
    let records: Vec<_> = values
        .iter()
        .map(|value| (None, Some(value.as_bytes())))
        .collect();
    BatchBuilder {
        base_offset: Offset(base_offset),
        ..BatchBuilder::default()
    }
    .build_records(&records)
    .into()
}

/// A topic with one partition.
#[derive(Default)]
pub(crate) struct MockTopic {
    pub(crate) id: TopicId,
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) batches: Vec<Bytes>,
    pub(crate) overrides: Vec<(&'static str, &'static str)>,
}

/// Returns the bytes to send instead of the usual response. Empty bytes close the connection.
type ResponseOverride = Box<dyn FnMut(&MockRequest) -> Option<Vec<u8>> + Send>;

pub(crate) struct MockState {
    address: SocketAddr,
    pub(crate) cluster_id: &'static str,
    pub(crate) topics: BTreeMap<String, MockTopic>,
    /// The highest version of Fetch that is advertised.
    pub(crate) fetch_version: i16,
    pub(crate) requests: Vec<ApiKey>,
    response_override: Option<ResponseOverride>,
}

pub(crate) struct MockBroker(Arc<Mutex<MockState>>);

impl MockBroker {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let state = Arc::new(Mutex::new(MockState {
            address: listener.local_addr().unwrap(),
            cluster_id: "mock",
            topics: BTreeMap::new(),
            fetch_version: 17,
            requests: Vec::new(),
            response_override: None,
        }));
        let shared = Arc::clone(&state);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, Arc::clone(&shared)));
            }
        });
        Self(state)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, MockState> {
        self.0.lock()
    }

    pub(crate) fn add_topic(&self, name: &str, batches: Vec<Bytes>) -> TopicId {
        let end = batches
            .last()
            .map_or(0, |last| BatchHeader::parse(last).unwrap().next_offset().0);
        let id = TopicId::random();
        self.state().topics.insert(
            name.to_owned(),
            MockTopic {
                id,
                end,
                batches,
                ..MockTopic::default()
            },
        );
        id
    }

    pub(crate) fn override_responses(
        &self,
        respond: impl FnMut(&MockRequest) -> Option<Vec<u8>> + Send + 'static,
    ) {
        self.state().response_override = Some(Box::new(respond));
    }

    pub(crate) fn settings(&self, properties: &[(&str, &str)]) -> ClientSettings {
        let properties: HashMap<_, _> = properties
            .iter()
            .map(|&(key, value)| (key.to_owned(), value.to_owned()))
            .collect();
        ClientSettings::from_properties(&properties, Some(&self.state().address.to_string())).unwrap()
    }

    pub(crate) fn client(&self) -> KafkaClient {
        KafkaClient::new(self.settings(&[]))
    }
}

async fn serve(mut stream: TcpStream, state: Arc<Mutex<MockState>>) -> std::io::Result<()> {
    loop {
        let mut frame = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut frame).await?;
        let mut body = Bytes::from(frame);
        let mut peek = body.clone();
        let (api, version) = (ApiKey::try_from(peek.get_i16()).unwrap(), peek.get_i16());
        let header = kafka::RequestHeader::decode(&mut body, api.request_header_version(version)).unwrap();
        let response = state.lock().respond(&MockRequest {
            api,
            version,
            correlation_id: header.correlation_id,
            body,
        });
        if response.is_empty() {
            return Ok(());
        }
        stream.write_all(&response).await?;
    }
}

impl MockState {
    fn respond(&mut self, request: &MockRequest) -> Vec<u8> {
        self.requests.push(request.api);
        if let Some(response) = self
            .response_override
            .as_mut()
            .and_then(|respond| respond(request))
        {
            return response;
        }
        match request.api {
            ApiKey::ApiVersions => request.respond(&self.api_versions()),
            ApiKey::Metadata => request.respond(&self.metadata(request.decode())),
            ApiKey::DescribeConfigs => request.respond(&self.configs(&request.decode())),
            ApiKey::ListOffsets => request.respond(&self.offsets(request.decode())),
            ApiKey::Fetch => request.respond(&self.fetch(request.decode())),
            ApiKey::DescribeLogDirs => request.respond(&self.log_dirs()),
            ApiKey::ListGroups => request.respond(&kafka::ListGroupsResponse::default()),
            ApiKey::ListTransactions => request.respond(&kafka::ListTransactionsResponse::default()),
            ApiKey::DescribeAcls => request.respond(&kafka::DescribeAclsResponse::default()),
            ApiKey::DescribeClientQuotas => request.respond(&kafka::DescribeClientQuotasResponse::default()),
            ApiKey::DescribeUserScramCredentials => {
                request.respond(&kafka::DescribeUserScramCredentialsResponse::default())
            }
            _ => Vec::new(),
        }
    }

    fn api_versions(&self) -> kafka::ApiVersionsResponse {
        let apis = ApiKey::iter().map(|api| {
            let highest = if api == ApiKey::Fetch {
                self.fetch_version
            } else {
                api.valid_versions().max
            };
            kafka::api_versions_response::ApiVersion::default()
                .with_api_key(api as i16)
                .with_max_version(highest)
        });
        kafka::ApiVersionsResponse::default().with_api_keys(apis.collect())
    }

    fn metadata(&self, request: kafka::MetadataRequest) -> kafka::MetadataResponse {
        use kafka::metadata_response::{
            MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
        };
        assert!(!request.allow_auto_topic_creation);
        let names: Vec<String> = match request.topics {
            Some(topics) => topics
                .into_iter()
                .map(|topic| topic.name.unwrap().to_string())
                .collect(),
            None => self.topics.keys().cloned().collect(),
        };
        let topics = names.iter().map(|name| {
            let topic = MetadataResponseTopic::default().with_name(Some(wire(name)));
            let partition = MetadataResponsePartition::default()
                .with_leader_id(1.into())
                .with_replica_nodes(vec![1.into()]);
            match self.topics.get(name) {
                Some(found) => topic.with_topic_id(found.id.0).with_partitions(vec![partition]),
                None => topic.with_error_code(ErrorCode::UnknownTopicOrPartition.code()),
            }
        });
        let broker = MetadataResponseBroker::default()
            .with_node_id(1.into())
            .with_host(wire("127.0.0.1"))
            .with_port(self.address.port().into());
        kafka::MetadataResponse::default()
            .with_cluster_id(Some(wire(self.cluster_id)))
            .with_brokers(vec![broker])
            .with_topics(topics.collect())
    }

    fn configs(&self, request: &kafka::DescribeConfigsRequest) -> kafka::DescribeConfigsResponse {
        use kafka::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
        let results = request.resources.iter().map(|resource| {
            let overrides = self
                .topics
                .get(resource.resource_name.as_str())
                .into_iter()
                .flat_map(|topic| &topic.overrides);
            let configs = overrides.map(|(key, value)| {
                DescribeConfigsResourceResult::default()
                    .with_name(wire(key))
                    .with_value(Some(wire(value)))
                    .with_config_source(1)
            });
            DescribeConfigsResult::default()
                .with_resource_name(resource.resource_name.clone())
                .with_configs(configs.collect())
        });
        kafka::DescribeConfigsResponse::default().with_results(results.collect())
    }

    fn offsets(&self, request: kafka::ListOffsetsRequest) -> kafka::ListOffsetsResponse {
        use kafka::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
        let topics = request.topics.into_iter().map(|wanted| {
            let topic = &self.topics[wanted.name.as_str()];
            let offset = if wanted.partitions[0].timestamp == -2 {
                topic.start
            } else {
                topic.end
            };
            ListOffsetsTopicResponse::default()
                .with_name(wanted.name)
                .with_partitions(vec![ListOffsetsPartitionResponse::default().with_offset(offset)])
        });
        kafka::ListOffsetsResponse::default().with_topics(topics.collect())
    }

    /// Returns the first batch at or after the fetch offset, followed by the first half of the next one.
    fn fetch(&self, request: kafka::FetchRequest) -> kafka::FetchResponse {
        use kafka::fetch_response::{FetchableTopicResponse, PartitionData};
        let topics = request.topics.into_iter().map(|wanted| {
            let mut topics = self.topics.iter();
            let (_, topic) = topics
                .find(|(name, topic)| **name == **wanted.topic || topic.id.0 == wanted.topic_id)
                .unwrap();
            let offset = wanted.partitions[0].fetch_offset;
            let mut batches = topic.batches.iter();
            let mut records = BytesMut::new();
            let first = batches.find(|batch| {
                BatchHeader::parse(batch).map_or(true, |header| header.last_offset().0 >= offset)
            });
            records.put(first.cloned().unwrap_or_default());
            records.put(batches.next().map_or_default(|next| next.slice(..next.len() / 2)));
            let data = if offset < topic.start {
                PartitionData::default().with_error_code(ErrorCode::OffsetOutOfRange.code())
            } else {
                PartitionData::default()
                    .with_high_watermark(topic.end)
                    .with_log_start_offset(topic.start)
                    .with_records(Some(records.freeze()))
            };
            FetchableTopicResponse::default()
                .with_topic(wanted.topic)
                .with_topic_id(wanted.topic_id)
                .with_partitions(vec![data])
        });
        kafka::FetchResponse::default().with_responses(topics.collect())
    }

    fn log_dirs(&self) -> kafka::DescribeLogDirsResponse {
        use kafka::describe_log_dirs_response::{
            DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
        };
        let topics = self.topics.iter().map(|(name, topic)| {
            let size = topic.batches.iter().map(|batch| batch.len() as i64).sum();
            DescribeLogDirsTopic::default()
                .with_name(wire(name))
                .with_partitions(vec![
                    DescribeLogDirsPartition::default().with_partition_size(size),
                ])
        });
        let directory = DescribeLogDirsResult::default()
            .with_usable_bytes(1 << 30)
            .with_topics(topics.collect());
        kafka::DescribeLogDirsResponse::default().with_results(vec![directory])
    }
}
