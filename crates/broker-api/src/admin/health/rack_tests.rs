//! Tests of the findings on racks. Brokers and controllers are written as one letter each, which names their rack.

use std::sync::Arc;

use metadata::{AssignmentOrigin, BrokerRegistration, ConfigResource, PartitionRegistration, records};
use protocol::grpc::v1::{FactorOrigin, MoveReason};
use protocol::{
    BrokerEpoch, CONSUMER_OFFSETS, DirectoryId, IncarnationId, LeaderEpoch, PartitionEpoch, PartitionIndex,
    TopicId, TopicPartition,
};

use super::*;

fn cluster(brokers: &str, topics: &[(&str, &[&[i32]])]) -> ClusterImage {
    let mut made = Vec::new();
    for (name, partitions) in topics {
        let topic = TopicId::random();
        made.push(records::topic_record(topic, &name.parse().expect("a name")));
        for (index, replicas) in (0..).zip(*partitions) {
            let replicas: Vec<BrokerId> = replicas.iter().copied().map(BrokerId).collect();
            let partition = PartitionRegistration {
                directories: vec![DirectoryId::ZERO; replicas.len()],
                leader: replicas.first().copied(),
                isr: replicas.clone(),
                replicas,
                elr: Vec::new(),
                leader_epoch: LeaderEpoch(1),
                partition_epoch: PartitionEpoch(1),
                adding: Vec::new(),
                removing: Vec::new(),
            };
            let tp = TopicPartition::new(topic, PartitionIndex(index));
            made.push(records::partition_record(tp, &partition));
        }
    }
    let mut image = ClusterImage::default().speculate(&made).expect("fits");
    for (id, rack) in (1..).map(BrokerId).zip(brokers.chars()) {
        let broker = BrokerRegistration {
            id,
            epoch: BrokerEpoch(1),
            incarnation: IncarnationId::random(),
            endpoints: Vec::new(),
            internal_address: String::new(),
            rack: Some(rack.to_string()),
            log_dirs: Vec::new(),
            fenced: false,
            in_controlled_shutdown: false,
            version: String::new(),
        };
        image.brokers.insert(id, Arc::new(broker));
    }
    image
}

fn set(image: &mut ClusterImage, key: &str, value: &str) {
    let settings = image.configs.entry(ConfigResource::ClusterDefault).or_default();
    settings.insert(key.to_owned(), value.to_owned());
}

/// The notes on lost racks. A controller that is written as `?` has not reported a rack.
fn losses(image: &ClusterImage, controllers: &str) -> Vec<HealthProblem> {
    let controllers = || (101..).map(BrokerId).zip(controllers.chars());
    let known = controllers().filter(|(_, rack)| *rack != '?');
    let notes = rack_loss::notes(
        image,
        &controllers().map(|(id, _)| id).collect(),
        &known.map(|(id, rack)| (id, rack.to_string())).collect(),
        InternalTopicFactors {
            offsets: 3,
            transactions: 3,
        },
    );
    assert!(notes.iter().all(|note| note.level() == HealthLevel::Ok));
    notes
}

fn sentences(notes: &[HealthProblem]) -> Vec<&str> {
    notes.iter().map(|note| note.sentence.as_str()).collect()
}

#[test]
fn layouts_that_survive_every_rack_get_no_note() {
    for (brokers, replicas) in [("abc", &[1, 2, 3][..]), ("aabb", &[1, 2, 3, 4]), ("ab", &[1, 2])] {
        let image = cluster(brokers, &[("orders", &[replicas])]);
        assert_eq!(losses(&image, "abc"), [], "{brokers}");
    }
}

#[test]
fn a_cluster_in_one_rack_gets_no_note() {
    assert_eq!(losses(&cluster("aaa", &[("orders", &[&[1, 2, 3]])]), "ab?"), []);
}

#[test]
fn each_rack_has_a_note_on_what_it_would_stop() {
    let image = cluster(
        "aabb",
        &[
            ("orders", &[&[1, 2, 3], &[1, 2, 4], &[1, 3, 4]]),
            ("scratch", &[&[3]]),
            (CONSUMER_OFFSETS, &[&[1, 2, 3], &[1, 2, 3, 4]]),
        ],
    );
    let notes = losses(&image, "abc");
    assert_eq!(
        sentences(&notes),
        [
            "Losing rack a would stop writes to 2 partitions of topic orders. It would also stop groups and offset commits in 1 \
             of 2 partitions of __consumer_offsets.",
            "Losing rack b would take 1 partition of topic scratch offline. It would also stop writes to 1 partition of topic \
             orders.",
        ]
    );
    let advice = &notes[0].advice;
    assert!(
        advice.contains("set-replication-factor __consumer_offsets 4"),
        "{advice}"
    );
}

#[test]
fn the_advice_fits_the_brokers_and_the_minimum() {
    let advice = |brokers, replicas: &[i32], minimum| {
        let mut image = cluster(brokers, &[("orders", &[replicas])]);
        set(&mut image, "min.insync.replicas", minimum);
        losses(&image, "abc").swap_remove(0).advice
    };
    assert!(advice("aaabbb", &[1, 2, 3, 4], "2").contains("spread evenly"));
    assert!(advice("aaabbb", &[1, 2, 4, 5], "3").contains("set-replication-factor orders 6"));
    assert!(advice("aabb", &[1, 2, 3, 4], "3").contains("more brokers"));
}

#[test]
fn the_advice_gives_an_internal_topic_at_least_its_configured_factor() {
    for (brokers, name, factor) in [
        ("abc", "orders", 2),
        ("abc", CONSUMER_OFFSETS, 3),
        ("aabb", CONSUMER_OFFSETS, 4),
        ("ab", CONSUMER_OFFSETS, 2),
    ] {
        let image = cluster(brokers, &[(name, &[&[1]])]);
        let advice = losses(&image, "abc").swap_remove(0).advice;
        assert!(advice.contains(&format!("{name} {factor}`")), "{advice}");
    }
}

#[test]
fn half_of_the_controllers_or_more_end_the_majority() {
    let image = cluster("ab", &[]);
    let racks = |controllers| -> Vec<String> {
        let notes = losses(&image, controllers).into_iter();
        notes.map(|note| note.rack).collect()
    };
    assert_eq!(racks("aab"), ["a"]);
    assert_eq!(racks("aabb"), ["a", "b"]);
    assert_eq!(racks("c"), ["c"]);
    assert!(racks("aabbc").is_empty());
    let notes = losses(&image, "aa?");
    assert!(notes[0].sentence.contains("2 of 3 voters"));
    assert!(
        notes[1]
            .sentence
            .starts_with("No rack is known for controller 103,")
    );
}

#[test]
fn three_replicas_and_one_are_a_note_that_waits_for_the_level() {
    let mut image = cluster("aaabbb", &[("orders", &[&[1, 2, 3, 4], &[1, 2, 4, 5]])]);
    let found = placement::shared_racks(&image);
    assert_eq!(
        sentences(&found),
        ["Replicas of partition 0 of orders share rack a, while another rack holds at least two fewer."]
    );
    assert!(found[0].level() == HealthLevel::Ok && found[0].advice.contains("partitions unpin orders"));
    let topic = image.topic("orders").expect("it exists").id;
    let origin = AssignmentOrigin {
        reason: MoveReason::Created,
        pinned: Vec::new(),
        named_while_drained: Vec::new(),
        factor: FactorOrigin::Unspecified,
    };
    let first = TopicPartition::new(topic, PartitionIndex(0));
    image.assignment_origins.insert(first, origin);
    let found = placement::shared_racks(&image);
    assert!(found[0].level() == HealthLevel::Ok && found[0].advice.contains("ottla.balance.enable=false"));
}

#[test]
fn partitions_without_a_replica_in_the_leading_rack_are_named() {
    let mut image = cluster("abc", &[("orders", &[&[1, 2], &[2, 3]])]);
    assert_eq!(leader_racks::notes(&image), []);
    set(&mut image, "ottla.leader.racks", "a,b");
    assert_eq!(
        sentences(&leader_racks::notes(&image)),
        ["Rack a comes first in ottla.leader.racks, but holds no replica of partition orders-1."]
    );
    set(&mut image, "ottla.leader.racks", "east");
    assert!(
        leader_racks::notes(&image)[0]
            .advice
            .starts_with("No broker has that rack")
    );
}
