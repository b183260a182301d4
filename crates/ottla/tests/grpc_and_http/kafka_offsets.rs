//! OffsetFetch at a broker that is not the group's coordinator returns the coordinator's response, even while the
//! coordinator moves. After NOT_COORDINATOR, librdkafka would never consume, and aiokafka would start from the
//! beginning.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use kafka_protocol::messages::{
    FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics},
};
use protocol::ErrorCode;

use super::cluster::{Cluster, TIMEOUT, run};
use harness::{Client, text, topic_name};

const BROKERS: [usize; 3] = [1, 2, 3];
/// The delay between retries.
const PAUSE: Duration = Duration::from_millis(50);

/// Retries until `ask` returns a value.
fn until<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = ask() {
            return found;
        }
        assert!(Instant::now() < deadline, "{what}");
        std::thread::sleep(PAUSE);
    }
}

/// Waits until the group has a coordinator, and returns its broker id.
fn coordinator(client: &mut Client, group: &str) -> usize {
    until("no coordinator is found", || {
        let request = FindCoordinatorRequest::default().with_key(text(group));
        let found = client.call(3, &request);
        (found.error_code == 0).then_some(found.node_id.0 as usize)
    })
}

/// Finds a group that broker `wanted` coordinates. Broker 1 is not asked, because as an `ottla dev` node it would
/// create `__consumer_offsets` with one replica.
fn group_of(cluster: &Cluster, wanted: usize) -> String {
    let mut client = cluster.kafka(3);
    let group = (0..).map(|number| format!("group-{number}"));
    group
        .take(1000)
        .find(|group| coordinator(&mut client, group) == wanted)
        .expect("one of so many groups")
}

/// Commits an offset for partition 0 at the coordinator. It retries, because the coordinator may still be loading, or
/// may move on a busy machine.
fn commit(cluster: &Cluster, group: &str, topic: &str, offset: i64) {
    until("the commit is refused", || {
        let coordinator = coordinator(&mut cluster.kafka(3), group);
        let mut at_coordinator = cluster.kafka(coordinator);
        let partition = OffsetCommitRequestPartition::default()
            .with_committed_offset(offset)
            .with_committed_leader_epoch(3)
            .with_committed_metadata(Some(text("note")));
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(text(group).into())
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic]);
        let response = at_coordinator.call(8, &request);
        (response.topics[0].partitions[0].error_code == 0).then_some(())
    });
}

/// An OffsetFetch request in the format of `version`, for some partitions of a topic or for all of the group's offsets.
fn question(version: i16, group: &str, wanted: Option<(&str, &[i32])>) -> OffsetFetchRequest {
    if version < 8 {
        let topics = wanted.map(|(topic, partitions)| {
            vec![
                OffsetFetchRequestTopic::default()
                    .with_name(topic_name(topic))
                    .with_partition_indexes(partitions.to_vec()),
            ]
        });
        return OffsetFetchRequest::default()
            .with_group_id(text(group).into())
            .with_topics(topics);
    }
    let topics = wanted.map(|(topic, partitions)| {
        vec![
            OffsetFetchRequestTopics::default()
                .with_name(topic_name(topic))
                .with_partition_indexes(partitions.to_vec()),
        ]
    });
    let requested = OffsetFetchRequestGroup::default()
        .with_group_id(text(group).into())
        .with_topics(topics);
    OffsetFetchRequest::default().with_groups(vec![requested])
}

/// The group's error code, and the offset and error code of the first partition.
fn found(version: i16, response: &OffsetFetchResponse) -> (i16, Option<(i64, i16)>) {
    if version < 8 {
        let first = response.topics.first().and_then(|topic| topic.partitions.first());
        let first = first.map(|partition| (partition.committed_offset, partition.error_code));
        return (response.error_code, first);
    }
    let group = &response.groups[0];
    let first = group.topics.first().and_then(|topic| topic.partitions.first());
    let first = first.map(|partition| (partition.committed_offset, partition.error_code));
    (group.error_code, first)
}

/// A broker's OffsetFetch result, after retrying the retriable errors that a busy machine can cause.
fn told(
    cluster: &Cluster,
    broker: usize,
    version: i16,
    question: &OffsetFetchRequest,
) -> OffsetFetchResponse {
    let again = ErrorCode::CoordinatorLoadInProgress.code();
    let mut client = cluster.kafka(broker);
    until("it is always to be asked again", || {
        let response = client.call(version, question);
        let of_partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let mut errors = of_partitions
            .map(|partition| partition.error_code)
            .chain(response.groups.iter().map(|group| group.error_code))
            .chain([response.error_code]);
        (!errors.any(|error| error == again)).then_some(response)
    })
}

#[test]
fn every_broker_serves_committed_offsets() {
    let cluster = Cluster::shared();
    run(async { cluster.topic("asked", &[&[1, 2, 3], &[2, 3, 1]], &[]).await });
    let group = group_of(&cluster, 2);
    commit(&cluster, &group, "asked", 41);
    for version in 1..=9 {
        let mut questions = vec![
            question(version, &group, Some(("asked", &[0, 1, 7]))),
            question(version, &group, Some(("no such topic", &[0]))),
            question(version, &group, Some(("asked", &[]))),
            question(version, "nobody's", Some(("asked", &[0]))),
        ];
        if version >= 2 {
            questions.push(question(version, &group, None));
        }
        if version >= 9 {
            let mut by_a_member = question(version, &group, None);
            by_a_member.groups[0].member_id = Some(text("nobody"));
            by_a_member.groups[0].member_epoch = 5;
            questions.push(by_a_member);
        }
        for question in &questions {
            let expected = told(&cluster, 2, version, question);
            for broker in BROKERS {
                assert_eq!(
                    told(&cluster, broker, version, question),
                    expected,
                    "version {version} at broker {broker}: {question:?}"
                );
            }
        }
        let response = told(&cluster, 3, version, &questions[0]);
        assert_eq!(found(version, &response), (0, Some((41, 0))), "version {version}");
    }
    run(async { cluster.delete("asked").await });
}

#[test]
fn offset_fetch_during_a_coordinator_move_succeeds_or_is_retriable() {
    let mut cluster = Cluster::start();
    run(async { cluster.topic("asked", &[&[1, 2, 3]], &[]).await });
    let group = group_of(&cluster, 2);
    commit(&cluster, &group, "asked", 41);
    let mut clients = [(1, cluster.kafka(1)), (3, cluster.kafka(3))];
    cluster.kill(2);
    let mut right: BTreeSet<(usize, i16)> = BTreeSet::new();
    until("the offset is not found again", || {
        for (broker, client) in &mut clients {
            for version in [3, 9] {
                let response = client.call(version, &question(version, &group, Some(("asked", &[0]))));
                let (error, first) = found(version, &response);
                if error == 0 {
                    assert_eq!(first, Some((41, 0)), "version {version} at broker {broker}");
                    right.insert((*broker, version));
                } else {
                    let again = ErrorCode::CoordinatorLoadInProgress.code();
                    assert_eq!(error, again, "version {version} at broker {broker}");
                }
            }
        }
        (right.len() == 4).then_some(())
    });
}
