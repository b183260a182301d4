//! Invalid topic names, counts and settings. No directory is ever created for them.

use std::path::Path;

use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, MetadataRequest,
    create_partitions_request::CreatePartitionsTopic,
    create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig},
    metadata_request::MetadataRequestTopic,
};
use protocol::ErrorCode;
use uuid::Uuid;

use super::{
    fixture::BadInputFixture,
    ground::{TIMEOUT_MS, Topic, only_partition, produce, produce_request},
};
use harness::{Client, batch, text, topic_name};

fn create(client: &mut Client, topic: CreatableTopic) -> ErrorCode {
    let request = CreateTopicsRequest::default()
        .with_timeout_ms(TIMEOUT_MS)
        .with_topics(vec![topic]);
    let response = client.call(7, &request).topics.remove(0);
    assert!(
        response.error_code == 0 || response.error_message.is_some_and(|text| !text.is_empty()),
        "an error says why"
    );
    ErrorCode::from_code(response.error_code).unwrap()
}

fn wished(name: &str, partitions: i32, replication_factor: i16) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions)
        .with_replication_factor(replication_factor)
}

#[test]
fn invalid_topic_names_are_rejected() {
    let fixture = BadInputFixture::shared();
    let mut client = fixture.client();
    let long = "x".repeat(250);
    for (what, name) in [
        ("..", ".."),
        (".", "."),
        ("a/b", "a/b"),
        ("../../escape", "../../escape"),
        ("/tmp/escape", "/tmp/escape"),
        ("a NUL b", "a\0b"),
        ("empty", ""),
        ("250 characters", &long),
        ("a blank", "a b"),
        ("ä", "ä"),
    ] {
        let invalid = ErrorCode::InvalidTopicException;
        assert_eq!(create(&mut client, wished(name, 1, 1)), invalid, "{what}");
        let requested = MetadataRequest::default()
            .with_allow_auto_topic_creation(true)
            .with_topics(Some(vec![
                MetadataRequestTopic::default().with_name(Some(topic_name(name))),
            ]));
        let response = client.call(12, &requested).topics.remove(0);
        assert_eq!(response.error_code, invalid.code(), "{what}: Metadata");
        let topic = Topic {
            name: name.to_owned(),
            id: Uuid::nil(),
        };
        let response = only_partition(client.call(9, &produce_request(9, &topic, -1, batch(&[b"x"]))));
        // For Produce, Kafka only looks the topic up and does not validate its name.
        let unknown = ErrorCode::UnknownTopicOrPartition;
        assert_eq!(response.error_code, unknown.code(), "{what}: Produce");
        fixture.after(
            &format!("topic named {what}: CreateTopics, Metadata; Produce"),
            &format!("{}; {}", invalid.name(), unknown.name()),
        );
    }
    // Every directory belongs to a topic with a valid name, or to the node itself.
    for directory in fixture.directories() {
        let name = directory.file_name().unwrap().to_str().unwrap();
        assert!(
            !name.contains("escape") && !name.starts_with("xxx") && !name.contains(['\0', ' ', 'ä']),
            "{directory:?}"
        );
        assert!(name.len() < 250, "{directory:?}");
    }
    let data = fixture.node.data();
    let beside: Vec<_> = std::fs::read_dir(data.parent().unwrap())
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    assert_eq!(
        beside.len(),
        2,
        "the data and the log, nothing beside: {beside:?}"
    );
    assert!(!Path::new("/tmp/escape").exists() && !Path::new("/tmp/escape-0").exists());

    // A topic with the longest valid name can be created and written to.
    let longest = "y".repeat(249);
    let topic = fixture.topic(&longest);
    assert_eq!(produce(&mut client, &topic, batch(&[b"a"])), 0);
    fixture.after("topic named with 249 characters", "NONE");
}

#[test]
fn invalid_topic_counts_and_settings_are_rejected() {
    let fixture = BadInputFixture::shared();
    let mut client = fixture.client();
    fixture.topic("grows");
    let before = fixture.resident_mib();
    for partitions in [i32::MAX, i32::MAX - 1, 0, -2, i32::MIN] {
        let code = create(&mut client, wished("numbers", partitions, 1));
        assert_eq!(code, ErrorCode::InvalidPartitions, "{partitions}");
        fixture.after(&format!("CreateTopics, {partitions} partitions"), code.name());
    }
    for count in [i32::MAX, 0, -1, i32::MIN, 1] {
        let request = CreatePartitionsRequest::default()
            .with_timeout_ms(TIMEOUT_MS)
            .with_topics(vec![
                CreatePartitionsTopic::default()
                    .with_name(topic_name("grows"))
                    .with_count(count)
                    .with_assignments(None),
            ]);
        let response = client.call(3, &request).results.remove(0);
        assert_eq!(
            response.error_code,
            ErrorCode::InvalidPartitions.code(),
            "{count}"
        );
        fixture.after(&format!("CreatePartitions, {count}"), "INVALID_PARTITIONS");
    }
    // The margin allows for other tests that share this node.
    fixture.expect_given_back(before, 100, "numbers that are none");

    let many = create(&mut client, wished("numbers", 200_000, 1));
    assert_eq!(many, ErrorCode::InvalidPartitions, "{many}");
    fixture.after("CreateTopics, 200,000 partitions", many.name());
    let request = CreateTopicsRequest::default()
        .with_timeout_ms(TIMEOUT_MS)
        .with_validate_only(true)
        .with_topics(vec![wished("half", 6000, 1), wished("too-much", 6000, 1)]);
    let codes: Vec<i16> = client
        .call(7, &request)
        .topics
        .iter()
        .map(|topic| topic.error_code)
        .collect();
    let policy = ErrorCode::PolicyViolation;
    assert_eq!(codes, [0, policy.code()]);
    fixture.after("CreateTopics, 2 × 6,000 partitions in one request", policy.name());
    for factor in [2, i16::MAX, 0, -2, i16::MIN] {
        let code = create(&mut client, wished("numbers", 1, factor));
        assert_eq!(code, ErrorCode::InvalidReplicationFactor, "{factor}");
        fixture.after(
            &format!("CreateTopics, replication factor {factor} with 1 broker"),
            code.name(),
        );
    }
    let nobody = CreatableReplicaAssignment::default().with_broker_ids(vec![77.into()]);
    let code = create(
        &mut client,
        wished("numbers", -1, -1).with_assignments(vec![nobody]),
    );
    assert_eq!(code, ErrorCode::InvalidReplicaAssignment);
    fixture.after("CreateTopics, assigned to broker 77", code.name());
    for (key, value) in [
        ("retension.ms", "1"),
        ("retention.ms", "soon"),
        ("segment.bytes", "-1"),
    ] {
        let config = CreatableTopicConfig::default()
            .with_name(text(key))
            .with_value(Some(text(value)));
        let code = create(&mut client, wished("numbers", 1, 1).with_configs(vec![config]));
        assert_eq!(code, ErrorCode::InvalidConfig, "{key}={value}");
        fixture.after(&format!("CreateTopics, {key}={value}"), code.name());
    }
}
