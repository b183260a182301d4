//! Tests of the health report, on cluster images that are built in the test.

use std::sync::Arc;

use metadata::{BrokerRegistration, ConfigResource, PartitionRegistration, records};
use protocol::{
    BrokerEpoch, DirectoryId, IncarnationId, LeaderEpoch, Offset, PartitionEpoch, PartitionIndex, TopicId,
    TopicPartition,
};

use super::*;

/// A cluster with one topic of three replicas, and one partition for each given ISR. The first ISR member leads.
fn image(partitions: &[&[i32]]) -> ClusterImage {
    let topic = TopicId::random();
    let name = "orders".parse().expect("a topic's name");
    let mut made = vec![records::topic_record(topic, &name)];
    for (index, isr) in (0..).zip(partitions) {
        let isr: Vec<BrokerId> = isr.iter().copied().map(BrokerId).collect();
        let partition = PartitionRegistration {
            replicas: vec![BrokerId(1), BrokerId(2), BrokerId(3)],
            directories: vec![DirectoryId::ZERO; 3],
            leader: isr.first().copied(),
            isr,
            elr: Vec::new(),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        let tp = TopicPartition::new(topic, PartitionIndex(index));
        made.push(records::partition_record(tp, &partition));
    }
    let mut image = ClusterImage::default().speculate(&made).expect("fits");
    image.offset = Some(Offset(1));
    for id in [1, 2, 3, 4].map(BrokerId) {
        let broker = BrokerRegistration {
            id,
            epoch: BrokerEpoch(1),
            incarnation: IncarnationId::random(),
            endpoints: Vec::new(),
            internal_address: String::new(),
            rack: None,
            log_dirs: Vec::new(),
            fenced: false,
            in_controlled_shutdown: false,
            version: String::new(),
        };
        image.brokers.insert(id, Arc::new(broker));
    }
    image
}

fn disk(usable_bytes: u64, offline: &str) -> BrokerLogDirectory {
    BrokerLogDirectory {
        path: "/data".to_owned(),
        offline: offline.to_owned(),
        total_bytes: 100,
        usable_bytes,
        replica_bytes: 7,
        ..BrokerLogDirectory::default()
    }
}

fn validate(image: &ClusterImage, disks: LogDirsByBroker) -> DescribeHealthResponse {
    let seen = HealthReportInputs {
        integrity: Vec::new(),
        image,
        controller: Some(BrokerId(1)),
        voters: [101, 102, 103].map(BrokerId).into(),
        configured_voters: 3,
        controller_problems: Vec::new(),
        internal_topic_factors: InternalTopicFactors::default(),
        controller_racks: BTreeMap::new(),
        disks,
        traffic: TopicFigures::default(),
        links: Vec::new(),
        tiering: DescribeTieringResponse::default(),
        tables: Vec::new(),
    };
    seen.validate()
}

fn kinds(health: &DescribeHealthResponse) -> Vec<&str> {
    health
        .problems
        .iter()
        .map(|problem| problem.kind.as_str())
        .collect()
}

#[test]
fn a_healthy_cluster_has_no_problems() {
    let health = validate(
        &image(&[&[1, 2, 3], &[2, 1, 3]]),
        vec![(BrokerId(1), Ok(vec![disk(60, "")]))],
    );
    assert_eq!((health.level(), kinds(&health).len()), (HealthLevel::Ok, 0));
    assert!(health.summary.starts_with("All is well"), "{}", health.summary);
    assert_eq!((health.partitions, health.size_bytes), (2, 7));
}

#[test]
fn problem_partitions_are_counted_by_kind_with_the_worst_first() {
    let health = validate(&image(&[&[1, 2], &[1], &[], &[3, 2, 1]]), Vec::new());
    assert_eq!(
        kinds(&health),
        ["offline-partitions", "under-min-isr", "under-replicated"]
    );
    assert_eq!(health.level(), HealthLevel::Critical);
    let counts = (
        health.offline_partitions,
        health.under_min_isr_partitions,
        health.under_replicated_partitions,
    );
    assert_eq!(counts, (1, 1, 3));
    assert_eq!(health.summary, "1 partition has no leader.");
    let offline = &health.problems[0];
    assert_eq!(
        (offline.topic.as_str(), offline.partitions.as_slice()),
        ("orders", &[2][..])
    );
    assert!(
        offline.advice.contains("partitions recover orders"),
        "{}",
        offline.advice
    );
}

#[test]
fn low_disk_space_is_reported_before_the_disk_is_full() {
    let disks = vec![
        (BrokerId(1), Ok(vec![disk(9, "")])),
        (BrokerId(2), Ok(vec![disk(4, ""), disk(50, "I/O error")])),
        (BrokerId(3), Err("the broker does not respond".to_owned())),
    ];
    let health = validate(&image(&[&[1, 2, 3]]), disks);
    assert_eq!(
        kinds(&health),
        ["full-disk", "offline-disk", "full-disk", "silent-broker"]
    );
    let fullest = health.fullest_disk.as_ref().expect("one");
    assert_eq!((fullest.broker_id, fullest.usable_bytes), (2, 4));
    assert_eq!(health.unavailable.len(), 1);
    assert!(health.summary.contains("4 % free"), "{}", health.summary);
}

fn broker(image: &mut ClusterImage, id: i32) -> &mut BrokerRegistration {
    Arc::make_mut(&mut image.brokers[&BrokerId(id)])
}

/// Changes partition 0.
fn change(image: &mut ClusterImage, change: impl FnOnce(&mut PartitionRegistration)) -> TopicPartition {
    let id = image.topic("orders").expect("the topic").id;
    let topic = Arc::make_mut(&mut image.topics[&id]);
    change(Arc::make_mut(&mut topic.partitions[&PartitionIndex(0)]));
    TopicPartition::new(id, PartitionIndex(0))
}

fn set(image: &mut ClusterImage, resource: ConfigResource, key: &str, value: &str) {
    let configs = image.configs.entry(resource).or_default();
    configs.insert(key.to_owned(), value.to_owned());
}

fn orders() -> ConfigResource {
    ConfigResource::Topic("orders".parse().expect("a topic's name"))
}

fn expect_advice(image: &ClusterImage, disks: LogDirsByBroker, kind: &str, expected: &str) {
    let health = validate(image, disks);
    let mut all = health.problems.iter().chain(&health.notes);
    let advice = &all.find(|found| found.kind == kind).expect(kind).advice;
    assert!(advice.contains(expected), "{advice}");
}

#[test]
fn a_lost_sole_replica_is_reported_without_blaming_other_brokers() {
    let mut image = image(&[&[]]);
    change(&mut image, |partition| {
        partition.elr = vec![BrokerId(2)];
        partition.directories[1] = DirectoryId::random();
    });
    broker(&mut image, 3).fenced = true;
    let health = validate(&image, Vec::new());
    assert_eq!(
        health.problems[0].advice,
        "The replica on broker 2 is in a log directory that is offline, missing or outdated. Restore that disk and restart \
         the broker. If the data is gone for good, accept the loss with `ottla partitions recover orders`."
    );
    assert!(health.blamed_brokers.is_empty());
    broker(&mut image, 2).fenced = true;
    assert_eq!(validate(&image, Vec::new()).blamed_brokers, [2]);
    expect_advice(
        &image,
        Vec::new(),
        "offline-partitions",
        "first run `ottla brokers unregister ID`",
    );
}

#[test]
fn a_topic_that_differs_only_in_case_is_named_if_a_running_broker_lacks_the_replica() {
    let names_both = |image: &ClusterImage| {
        let health = validate(image, Vec::new());
        health.problems[0]
            .advice
            .contains("topics Orders, orders differ only in case")
    };
    let alone = image(&[&[]]);
    assert!(!validate(&alone, Vec::new()).problems[0].advice.contains("case"));
    let other = records::topic_record(TopicId::random(), &"Orders".parse().expect("a topic's name"));
    let mut both = alone.speculate(&[other]).expect("fits");
    assert!(names_both(&both));
    for id in 1..=3 {
        broker(&mut both, id).fenced = true;
    }
    assert!(!names_both(&both));
}

#[test]
fn a_down_broker_is_blamed_only_if_it_explains_every_partition() {
    let blamed = |partitions: &[&[i32]], down| {
        let mut image = image(partitions);
        broker(&mut image, down).fenced = true;
        validate(&image, Vec::new()).blamed_brokers
    };
    assert_eq!(blamed(&[&[1, 2]], 3), [3]);
    assert!(blamed(&[&[1, 2]], 4).is_empty());
    assert!(blamed(&[&[1, 2], &[1, 3]], 3).is_empty());
}

#[test]
fn a_throttle_is_reported_with_the_command_that_removes_it() {
    for (end, holder) in [("follower", 3), ("leader", 1)] {
        let mut image = image(&[&[1, 2]]);
        let rate = format!("{end}.replication.throttled.rate");
        let expect =
            |image: &ClusterImage, text: &str| expect_advice(image, Vec::new(), "under-replicated", text);
        let replicas = format!("{end}.replication.throttled.replicas");
        set(&mut image, orders(), &replicas, "*");
        expect(
            &image,
            &format!(" configs alter --topic=orders --delete {replicas}`"),
        );
        set(&mut image, ConfigResource::ClusterDefault, &rate, "2048");
        expect(&image, &format!(" configs alter --cluster --delete {rate}`"));
        set(
            &mut image,
            ConfigResource::Broker(BrokerId(holder)),
            &rate,
            "1024",
        );
        expect(&image, &format!("{rate}=1024"));
        expect(
            &image,
            &format!(" configs alter --broker {holder} --delete {rate}` and "),
        );
        set(&mut image, orders(), &replicas, "0:2");
        expect(&image, "is running, but its replica is not in sync");
    }
}

#[test]
fn a_replica_on_a_full_disk_or_unregistered_broker_is_not_reported_as_catching_up() {
    let mut image = image(&[&[1, 2]]);
    let full = BrokerLogDirectory {
        full: "it is full".to_owned(),
        ..disk(1, "")
    };
    expect_advice(
        &image,
        vec![(BrokerId(3), Ok(vec![full]))],
        "under-replicated",
        "has a full disk",
    );
    image.brokers.remove(&BrokerId(3));
    expect_advice(&image, Vec::new(), "under-replicated", "Broker 3 is unregistered");
}

#[test]
fn a_reassignment_with_a_low_throttle_is_informational() {
    let mut image = image(&[&[1, 2]]);
    let tp = change(&mut image, |partition| partition.adding = vec![BrokerId(3)]);
    image.reassigned.insert(tp);
    assert!(validate(&image, Vec::new()).notes.is_empty());
    let key = "ottla.replica.recovery.max.bytes.per.second";
    set(&mut image, ConfigResource::ClusterDefault, key, "0");
    expect_advice(
        &image,
        Vec::new(),
        "throttled-move",
        &format!("--cluster --delete {key}`"),
    );
    assert_eq!(validate(&image, Vec::new()).level(), HealthLevel::Ok);
}

#[test]
fn replicas_that_share_a_rack_are_reported_if_another_rack_is_free() {
    let with_racks = |racks: [&str; 4]| {
        let mut image = image(&[&[1, 2, 3]]);
        for (id, rack) in (1..).zip(racks) {
            broker(&mut image, id).rack = (!rack.is_empty()).then(|| rack.to_owned());
        }
        image
    };
    let reported = |racks| placement::shared_racks(&with_racks(racks)).len();
    assert_eq!(reported(["a", "b", "c", "a"]), 0);
    assert_eq!(reported(["a", "b", "a", "b"]), 0, "two racks cannot do better");
    assert_eq!(reported(["a", "", "a", "c"]), 0, "a replica's rack is unknown");
    assert_eq!(reported(["a", "b", "a", "c"]), 1);
}

#[test]
fn even_and_shrunken_voter_sets_are_reported() {
    let image = image(&[]);
    let level = |voters: i32, configured| {
        let voters = (0..voters).map(BrokerId).collect();
        placement::voters(&image, &voters, configured).map(|found| found.level())
    };
    assert_eq!((level(3, 3), level(5, 3), level(0, 3)), (None, None, None));
    for (voters, configured) in [(2, 2), (2, 3), (4, 3), (1, 3)] {
        assert_eq!(level(voters, configured), Some(HealthLevel::Warning), "{voters}");
    }
    assert_eq!(
        (level(3, 5), level(1, 1)),
        (Some(HealthLevel::Ok), Some(HealthLevel::Ok))
    );
}

#[test]
fn a_topic_name_with_a_leading_hyphen_is_not_passed_as_an_option() {
    assert_eq!([argument("-x"), argument("x")], ["-- -x", "x"]);
}
