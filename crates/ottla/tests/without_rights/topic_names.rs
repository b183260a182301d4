//! A user with all rights on groups and transactional ids, and none on their topic, never learns the topic's name.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, Bytes};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest,
    CreateAclsRequest, CreateTopicsRequest, DescribeGroupsRequest, InitProducerIdRequest, JoinGroupRequest,
    OffsetCommitRequest, SyncGroupRequest,
    add_partitions_to_txn_request::AddPartitionsToTxnTopic,
    create_acls_request::AclCreation,
    create_topics_request::CreatableTopic,
    join_group_request::JoinGroupRequestProtocol,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    sync_group_request::SyncGroupRequestAssignment,
};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, MethodDescriptor, Value};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use super::{
    ALL, ALLOW, AUTHORIZER, GROUP, LITERAL, OPEN_AT_FIRST, STRANGER, TRANSACTIONAL_ID, close,
    make_what_exists,
};
use harness::{Client, DevNode, text, topic_name};

const SECRET: &str = "merger-plans";
/// Groups with a classic member, with a KIP-848 member, and with committed offsets only; then a transactional id.
const NAMES: [&str; 4] = ["classic", "modern", "idle", "transfer"];
const TIMEOUT: Duration = Duration::from_secs(120);

fn retry_until(what: &str, mut succeeds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !succeeds() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// A subscription or an assignment of version 0 for the secret topic.
fn embedded(partitions: &[u8]) -> Bytes {
    let mut bytes = vec![0, 0, 0, 0, 0, 1, 0, SECRET.len() as u8];
    bytes.extend([SECRET.as_bytes(), partitions, &[0xff; 4]].concat());
    bytes.into()
}

fn join_groups(admin: &mut Client) {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(text("range"))
        .with_metadata(embedded(&[]));
    let join = JoinGroupRequest::default()
        .with_group_id(text("classic").into())
        .with_session_timeout_ms(1_800_000)
        .with_rebalance_timeout_ms(60_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    retry_until("the classic member joins", || {
        let joined = admin.call(3, &join);
        let assignment = SyncGroupRequestAssignment::default()
            .with_member_id(joined.member_id.clone())
            .with_assignment(embedded(&[0, 0, 0, 1, 0, 0, 0, 0]));
        let sync = SyncGroupRequest::default()
            .with_group_id(text("classic").into())
            .with_generation_id(joined.generation_id)
            .with_member_id(joined.member_id)
            .with_assignments(vec![assignment]);
        joined.error_code == 0 && admin.call(2, &sync).error_code == 0
    });
    let heartbeat = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("modern").into())
        .with_member_id(text("member"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic_name(SECRET)]))
        .with_subscribed_topic_regex(Some(text(&format!("{SECRET}.*"))))
        .with_topic_partitions(Some(Vec::new()));
    retry_until("the KIP-848 member joins", || {
        admin.call(1, &heartbeat).error_code == 0
    });
}

fn use_secret_topic(admin: &mut Client) {
    let topic = CreatableTopic::default()
        .with_name(topic_name(SECRET))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let create = CreateTopicsRequest::default().with_topics(vec![topic]);
    assert_eq!(
        admin.call(7, &create.with_timeout_ms(30_000)).topics[0].error_code,
        0
    );
    for group in &NAMES[..3] {
        let offsets = OffsetCommitRequestTopic::default()
            .with_name(topic_name(SECRET))
            .with_partitions(vec![OffsetCommitRequestPartition::default()]);
        let commit = OffsetCommitRequest::default()
            .with_group_id(text(group).into())
            .with_topics(vec![offsets]);
        retry_until("a commit", || {
            admin.call(8, &commit).topics[0].partitions[0].error_code == 0
        });
    }
    join_groups(admin);
    let initialize = InitProducerIdRequest::default()
        .with_transactional_id(Some(text("transfer").into()))
        .with_transaction_timeout_ms(900_000);
    retry_until("a transaction starts", || {
        let producer = admin.call(4, &initialize);
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(SECRET))
            .with_partitions(vec![0]);
        let add = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text("transfer").into())
            .with_v3_and_below_producer_id(producer.producer_id)
            .with_v3_and_below_producer_epoch(producer.producer_epoch)
            .with_v3_and_below_topics(vec![topic]);
        let added = admin.call(3, &add).results_by_topic_v3_and_below;
        added[0].results_by_partition[0].partition_error_code == 0
    });
}

fn start(settings: &[&str]) -> DevNode {
    let long_sessions = [
        "group.consumer.session.timeout.ms=900000",
        "group.consumer.max.session.timeout.ms=900000",
    ];
    let node = DevNode::start(&[&[AUTHORIZER, OPEN_AT_FIRST][..], &long_sessions, settings].concat());
    let mut admin = node.client();
    make_what_exists(&mut admin);
    use_secret_topic(&mut admin);
    close(&mut admin);
    let acls = [GROUP, TRANSACTIONAL_ID].map(|resource_type| {
        AclCreation::default()
            .with_resource_type(resource_type)
            .with_resource_name(text("*"))
            .with_resource_pattern_type(LITERAL)
            .with_principal(text("User:*"))
            .with_host(text(&STRANGER.to_string()))
            .with_operation(ALL)
            .with_permission_type(ALLOW)
    });
    let created = admin.call(3, &CreateAclsRequest::default().with_creations(acls.into()));
    assert!(created.results.iter().all(|result| result.error_code == 0));
    node
}

/// Passes encoded messages through.
struct RawCodec;

impl Codec for RawCodec {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// Requests that name a group or a transactional id: with nothing else, with each flag or alternative, and with the name in
/// every string.
fn requests(input: &MessageDescriptor, name: &str) -> Vec<DynamicMessage> {
    let with_name = |is_wanted: fn(&str) -> bool| {
        let mut message = DynamicMessage::new(input.clone());
        let strings = input.fields().filter(|field| field.kind() == Kind::String);
        for field in strings.filter(|field| is_wanted(field.name())) {
            let value = Value::String(name.to_owned());
            let value = if field.is_list() {
                Value::List(vec![value])
            } else {
                value
            };
            message.set_field(&field, value);
        }
        message
    };
    let minimal = with_name(|field| field.starts_with("group_id") || field == "transactional_id");
    let mut requests = vec![minimal.clone(), with_name(|_| true)];
    for field in input.fields() {
        let value = match field.kind() {
            Kind::Bool if !field.is_list() => Value::Bool(true),
            _ if field.containing_oneof().is_some() => Value::default_value_for_field(&field),
            _ => continue,
        };
        let mut request = minimal.clone();
        request.set_field(&field, value);
        requests.push(request);
    }
    requests
}

/// All responses of one call, and its status, as text.
async fn call(channel: &Channel, method: &MethodDescriptor, request: &DynamicMessage) -> String {
    let mut client = tonic::client::Grpc::new(channel.clone());
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let mut seen = String::new();
    let calling = async {
        client.ready().await.unwrap();
        let request = Request::new(request.encode_to_vec());
        let responses = client.server_streaming(request, path.parse().unwrap(), RawCodec);
        let mut responses = responses.await?.into_inner();
        while let Some(response) = responses.message().await? {
            seen.push_str(&String::from_utf8_lossy(&response));
        }
        Ok::<(), Status>(())
    };
    let status = tokio::time::timeout(TIMEOUT, calling).await.expect(&path);
    format!("{seen} {status:?}")
}

/// The methods, among those that `is_called` accepts, whose responses name the secret topic; and the number of methods called.
async fn revealing_methods(
    node: &DevNode,
    source: Ipv4Addr,
    is_called: fn(&str) -> bool,
) -> (Vec<String>, usize) {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.address())).unwrap();
    let channel = endpoint.local_address(Some(source.into())).connect_lazy();
    let descriptors = DescriptorPool::decode(protocol::grpc::FILE_DESCRIPTOR_SET).unwrap();
    let services =
        ["ottla.v1.Admin", "ottla.v1.Records"].map(|name| descriptors.get_service_by_name(name).unwrap());
    let mut methods: Vec<_> = services
        .iter()
        .flat_map(prost_reflect::ServiceDescriptor::methods)
        .collect();
    methods.retain(|method| is_called(method.name()));
    // The other methods need the groups.
    methods.sort_by_key(|method| method.name().contains("Delete"));
    let mut revealing = Vec::new();
    for method in &methods {
        for request in NAMES.iter().flat_map(|name| requests(&method.input(), name)) {
            if call(&channel, method, &request).await.contains(SECRET) {
                revealing.push(method.name().to_owned());
                break;
            }
        }
    }
    (revealing, methods.len())
}

fn kafka_responses(source: Ipv4Addr, address: SocketAddr) -> [String; 2] {
    let mut client = Client::connect_from(source, address);
    let groups = || NAMES.iter().map(|name| text(name).into()).collect();
    let classic = client.call(5, &DescribeGroupsRequest::default().with_groups(groups()));
    let modern = client.call(
        1,
        &ConsumerGroupDescribeRequest::default().with_group_ids(groups()),
    );
    [format!("{classic:?}"), format!("{modern:?}")]
}

fn metrics(source: Ipv4Addr, address: SocketAddr) -> String {
    let mut request = Vec::new();
    write!(
        request,
        "GET /metrics HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n"
    )
    .unwrap();
    let mut client = Client::connect_from(source, address);
    client.send_bytes(&request);
    String::from_utf8(client.read_to_end().unwrap()).unwrap()
}

#[test]
fn no_response_or_metric_names_a_topic_that_the_caller_may_not_describe() {
    let node = start(&["ottla.metrics.kafka.names.enable=true"]);
    retry_until("lag is measured", || {
        let page = metrics(Ipv4Addr::LOCALHOST, node.address());
        page.contains(SECRET) && page.contains("kafka_consumergroup_lag{")
    });
    // The client port and the inter-broker port.
    for distance in [0, 10_000] {
        let mut address = node.address();
        address.set_port(address.port() + distance);
        let page = metrics(STRANGER, address);
        assert!(page.contains("\nottla_metrics_names_withheld 1\n"), "{page}");
        assert!(page.contains("\nkafka_server_kafkaserver_brokerstate "), "{page}");
        assert!(!page.contains(SECRET) && !page.contains("group=\""), "{page}");
    }
    for response in kafka_responses(Ipv4Addr::LOCALHOST, node.address()) {
        assert!(response.contains(SECRET), "{response}");
    }
    for response in kafka_responses(STRANGER, node.address()) {
        assert!(!response.contains(SECRET), "{response}");
    }

    let runtime = tokio::runtime::Runtime::new().unwrap();
    // The generated requests do find the name for a caller who may see it.
    let is_control = |method: &str| {
        [
            "DescribeGroup",
            "DescribeManyGroups",
            "DescribeTransaction",
            "ResetGroupOffsets",
            "Committed",
        ]
        .contains(&method)
    };
    let (revealing, called) = runtime.block_on(revealing_methods(&node, Ipv4Addr::LOCALHOST, is_control));
    assert_eq!((revealing.len(), called), (5, 5), "{revealing:?}");
    let (revealing, called) = runtime.block_on(revealing_methods(&node, STRANGER, |_| true));
    println!("{called} public gRPC methods called; those that name the topic: {revealing:?}");
    assert!(called > 50 && revealing.is_empty(), "{revealing:?}");
}

#[test]
fn mirror_link_tiering_and_connect_methods_need_rights_on_the_cluster() {
    let node = start(&[]);
    let descriptors = DescriptorPool::decode(protocol::grpc::FILE_DESCRIPTOR_SET).unwrap();
    let admin = descriptors.get_service_by_name("ottla.v1.Admin").unwrap();
    let is_selected = |method: &MethodDescriptor| {
        let is_for_tiering = method.name().contains("Tier") || method.name().starts_with("Restore");
        let file = method.input().parent_file();
        is_for_tiering || file.name().ends_with("mirror.proto") || file.name().ends_with("connect.proto")
    };
    let methods: Vec<_> = admin.methods().filter(is_selected).collect();
    assert_eq!(methods.len(), 22);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        for source in [STRANGER, Ipv4Addr::LOCALHOST] {
            let endpoint = Endpoint::from_shared(format!("http://{}", node.address())).unwrap();
            let channel = endpoint.local_address(Some(source.into())).connect_lazy();
            for method in &methods {
                let seen = call(&channel, method, &DynamicMessage::new(method.input())).await;
                assert_eq!(
                    seen.contains("PermissionDenied"),
                    source == STRANGER,
                    "{}: {seen}",
                    method.name()
                );
            }
        }
    });
}

#[test]
fn a_setting_makes_metrics_with_topic_names_public() {
    let node = start(&["ottla.metrics.names.public=true"]);
    retry_until("lag is shown", || {
        metrics(STRANGER, node.address()).contains(SECRET)
    });
}
