mod access;

use std::collections::BTreeMap;

use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{MetadataRecord, UnregisterBrokerRecord};
use protocol::{
    BrokerEpoch, DirectoryId, IncarnationId, LeaderEpoch, PartitionEpoch, PartitionIndex, TopicId,
};

use super::*;
use crate::configs::{TopicSettings, node_keys, node_setting};
use crate::{BrokerRegistration, PartitionRegistration, records};

const DAY_MS: u128 = 86_400_000;
const FOREVER: &str = "log.retention.ms=-1";

/// A cluster whose topic has one partition, with broker 2 as its preferred leader.
struct Cluster {
    image: ClusterImage,
    tp: TopicPartition,
    epoch: i64,
}

fn node(id: i32, file: &str) -> NodeDefaults {
    let values = Lines(file)
        .entries()
        .map(|(key, value)| (key.to_owned(), value.to_owned()));
    NodeDefaults::of_broker(BrokerId(id), values.collect())
}

impl Cluster {
    /// The brokers register in order before the topic is created. Those without a file run 0.6.0.
    fn new(files: &[Option<&str>]) -> Self {
        let tp = TopicPartition::new(TopicId::random(), PartitionIndex(0));
        let mut cluster = Self {
            image: ClusterImage::default(),
            tp,
            epoch: 0,
        };
        for (id, &file) in (1..).zip(files) {
            cluster.register(id, file);
        }
        let partition = PartitionRegistration {
            replicas: vec![BrokerId(2), BrokerId(1)],
            directories: vec![DirectoryId::ZERO; 2],
            isr: vec![BrokerId(1)],
            elr: Vec::new(),
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch::ZERO,
            partition_epoch: PartitionEpoch::ZERO,
            adding: Vec::new(),
            removing: Vec::new(),
        };
        cluster.apply(vec![
            records::topic_record(tp.topic_id, &"t".parse().unwrap()),
            records::partition_record(tp, &partition),
        ]);
        cluster
    }

    fn apply(&mut self, records: Vec<MetadataRecord>) {
        self.image = self.image.speculate(&records).unwrap();
    }

    fn register(&mut self, id: i32, file: Option<&str>) {
        self.epoch += 1;
        let registration = BrokerRegistration {
            id: BrokerId(id),
            epoch: BrokerEpoch(self.epoch),
            incarnation: IncarnationId::random(),
            endpoints: Vec::new(),
            internal_address: "localhost:1".to_owned(),
            rack: None,
            log_dirs: Vec::new(),
            fenced: true,
            in_controlled_shutdown: false,
            version: String::new(),
        };
        let reported = file.map(|file| file_settings(&node(id, file)));
        let mut made = vec![records::register_broker_record(&registration)];
        made.extend(reported.iter().flat_map(|reported| {
            records_for_broker_file(&self.image, registration.id, registration.epoch, reported)
        }));
        self.apply(made);
    }

    fn start(&mut self, id: i32, file: &str) {
        self.register(id, Some(file));
    }

    fn unregister(&mut self, id: i32) {
        let mut made = vec![records::record(Record::UnregisterBroker(
            UnregisterBrokerRecord {
                broker_id: id,
                broker_epoch: self.image.brokers[&BrokerId(id)].epoch.get(),
            },
        ))];
        made.extend(records_for_unregistered_broker(&self.image, BrokerId(id)));
        self.apply(made);
    }

    fn settings(&self, id: i32, file: &str) -> TopicSettings {
        TopicSettings::resolve(&self.image, &"t".parse().unwrap(), &node(id, file))
    }

    /// The retention in days that a broker applies whose own file says one day.
    fn days(&self, id: i32) -> Option<u128> {
        let retention = self.settings(id, "log.retention.hours=24").retention;
        retention.map(|retention| retention.as_millis() / DAY_MS)
    }

    /// A file of `-` stands for no answer, and `?` for a controller of 0.6.0.
    fn probe(&mut self, voters: &[(i32, &str)]) {
        let answers = voters.iter().map(|&(id, file)| {
            let answer = match file {
                "-" => ProbedFile::NoAnswer,
                "?" => ProbedFile::NotReported,
                file => ProbedFile::Reported(file_settings(&node(id, file))),
            };
            (BrokerId(id), answer)
        });
        let answers = answers.collect();
        self.apply(records_for_controller_files(&self.image, &answers));
        assert_eq!(
            records_for_controller_files(&self.image, &answers),
            [],
            "once is enough"
        );
    }

    fn deletes_topics(&self) -> bool {
        node_setting(
            &self.image,
            &NodeDefaults::default(),
            node_keys::DELETE_TOPIC_ENABLE,
        )
    }
}

#[test]
fn a_rolling_change_takes_effect_with_the_last_file() {
    let mut cluster = Cluster::new(&[Some(FOREVER); 3]);
    cluster.start(1, "log.retention.hours=48");
    cluster.start(2, "log.retention.minutes=2880");
    assert_eq!(cluster.days(1), None);
    cluster.start(3, "log.retention.ms=172800000");
    assert_eq!(cluster.days(1), Some(2));
    assert_eq!(file_disagreements(&cluster.image), []);
    for id in 1..=3 {
        assert_eq!(cluster.days(1), Some(2));
        cluster.start(id, "");
    }
    assert_eq!(cluster.days(1), Some(7));
}

#[test]
fn adding_removing_and_restarting_brokers_changes_nothing() {
    for (kept, other, days) in [(FOREVER, "", None), ("log.retention.hours=48", FOREVER, Some(2))] {
        let mut cluster = Cluster::new(&[Some(kept); 2]);
        cluster.start(3, other);
        assert_eq!(cluster.days(3), days);
        let found = file_disagreements(&cluster.image).remove(0);
        assert_eq!((found.stored, found.is_unanimous), (vec![kept.to_owned()], false));
        assert_eq!(found.differing.into_values().collect::<Vec<_>>(), [[BrokerId(3)]]);
        cluster.unregister(1);
        cluster.unregister(2);
        cluster.start(3, &format!("{other}\nlog.cleaner.enable=true"));
        assert_eq!(cluster.days(3), days);

        let found = file_disagreements(&cluster.image).remove(0);
        assert!(found.is_unanimous);
        cluster.apply(vec![records::config_record(
            &ConfigResource::ClusterDefault,
            &found.stored_key,
            None,
        )]);
        cluster.apply(missing_value_records(&cluster.image));
        assert_eq!(cluster.days(3), days.map_or(Some(7), |_| None));
    }
}

#[test]
fn files_that_already_disagree_store_what_keeps_most() {
    let cases = [
        ["", FOREVER, FOREVER],
        [
            "log.retention.hours=2",
            "log.retention.minutes=121",
            "log.retention.minutes=121",
        ],
        ["log.retention.bytes=5", "", ""],
        ["log.cleanup.policy=compact", "", "log.cleanup.policy="],
        [
            "log.cleanup.policy=compact, delete",
            "log.cleanup.policy=compact",
            "log.cleanup.policy=compact",
        ],
        ["log.flush.interval.messages=100", "", ""],
        ["log.flush.interval.ms=100", "", "log.flush.interval.ms=100"],
        ["log.cleaner.enable=FALSE", "", "log.cleaner.enable=FALSE"],
        ["offsets.retention.minutes=60", "", ""],
        ["ottla.tier.ownership.strict=false", "", ""],
        [
            "ottla.tier.ownership.strict=true",
            "",
            "ottla.tier.ownership.strict=true",
        ],
    ];
    for [a, b, expected] in cases {
        for files in [[a, b], [b, a]] {
            let mut upgraded = Cluster::new(&[None; 2]);
            upgraded.start(1, files[0]);
            upgraded.start(2, files[1]);
            for cluster in [upgraded, Cluster::new(&files.map(Some))] {
                let stored = settings::SETTINGS
                    .iter()
                    .filter_map(|setting| setting.stored(&cluster.image));
                assert_eq!(stored.collect::<String>(), expected, "{files:?}");
            }
        }
    }
}

#[test]
fn retention_waits_for_a_preferred_leader_whose_file_is_unknown() {
    let mut cluster = Cluster::new(&[None; 2]);
    let awaits =
        |cluster: &Cluster, leader| awaits_preferred_leader(&cluster.image, cluster.tp, BrokerId(leader));
    assert!(!awaits(&cluster, 1), "the controller stores no values yet");
    cluster.start(1, "");
    assert!(awaits(&cluster, 1) && !awaits(&cluster, 2));
    cluster.start(2, FOREVER);
    assert!(!awaits(&cluster, 1));
    assert_eq!(cluster.days(1), None);
}

#[test]
fn a_value_from_before_a_rollback_deletes_nothing() {
    let mut cluster = Cluster::new(&[Some("log.retention.hours=48"); 2]);
    cluster.register(1, None);
    cluster.register(2, None);
    assert_eq!(cluster.settings(1, FOREVER).retention, None);
    cluster.start(1, FOREVER);
    assert_eq!(cluster.days(1), None);
}

#[test]
fn a_value_that_is_set_at_runtime_overrides_the_stored_one() {
    let mut cluster = Cluster::new(&[Some(FOREVER), Some("")]);
    let set = records::config_record(
        &ConfigResource::ClusterDefault,
        "log.retention.ms",
        Some("259200000"),
    );
    cluster.apply(vec![set]);
    assert_eq!(cluster.days(1), Some(3));
    assert_eq!(file_disagreements(&cluster.image), []);
}

#[test]
fn a_new_broker_gets_what_was_set_for_each_of_the_others() {
    for (set, days) in [
        (&[(1, "172800000"), (2, "-1")][..], None),
        (&[(1, "864000000"), (2, "864000000")], Some(10)),
        // A shorter retention would stay on the new broker when it is taken back from the others.
        (&[(1, "172800000"), (2, "172800000")], Some(7)),
        (&[(1, "-1")], Some(7)),
        (&[(1, "-1"), (2, "-1"), (3, "172800000")], Some(2)),
    ] {
        let mut cluster = Cluster::new(&[Some(""); 2]);
        let record = |id, value| {
            records::config_record(&ConfigResource::Broker(BrokerId(id)), "log.retention.ms", value)
        };
        cluster.apply(set.iter().map(|&(id, value)| record(id, Some(value))).collect());
        cluster.start(3, "");
        assert_eq!(cluster.days(3), days, "{set:?}");
        cluster.apply(vec![record(3, None)]);
        cluster.start(3, "");
        assert_eq!(cluster.days(3), Some(7), "a restart inherits nothing");
    }
}

#[test]
fn the_brokers_default_factor_is_stored_apart_from_the_controllers() {
    const KEY: &str = node_keys::DEFAULT_REPLICATION_FACTOR.name;
    const ONE: &str = "default.replication.factor=1";
    for (kept, other, expected) in [("", ONE, None), (ONE, "", Some("1"))] {
        let mut cluster = Cluster::new(&[Some(kept); 2]);
        cluster.probe(&[(101, "default.replication.factor=2")]);
        cluster.start(3, other);
        let added = node(3, other);
        assert_eq!(brokers_file_value(&cluster.image, &added, KEY), expected);
        assert_eq!(file_value(&cluster.image, &added, KEY), Some("2"));
        let found = file_disagreements(&cluster.image).remove(0);
        assert_eq!(found.stored_key, "ottla.stored.broker.default.replication.factor");
        assert_eq!(found.differing.into_values().collect::<Vec<_>>(), [[BrokerId(3)]]);
    }
}

#[test]
fn the_controllers_files_follow_the_same_rule() {
    const OFF: &str = "delete.topic.enable=false";
    let mut cluster = Cluster::new(&[]);
    cluster.probe(&[(1, ""), (2, "?"), (3, "-")]);
    assert!(cluster.deletes_topics());
    cluster.probe(&[(1, ""), (2, ""), (3, OFF)]);
    assert!(!cluster.deletes_topics());
    cluster.probe(&[(1, ""), (2, ""), (3, "-")]);
    cluster.probe(&[(1, ""), (2, "")]);
    assert!(!cluster.deletes_topics(), "a removal changes nothing");
    cluster.probe(&[(1, "delete.topic.enable=true"), (2, "-")]);
    assert!(cluster.deletes_topics());
    cluster.probe(&[(1, "-"), (2, ""), (4, "-")]);
    cluster.probe(&[(1, "-"), (2, ""), (4, OFF)]);
    assert!(cluster.deletes_topics(), "a new voter changes nothing");
    let differing = file_disagreements(&cluster.image).remove(0).differing;
    assert_eq!(
        differing,
        BTreeMap::from([(vec![OFF.to_owned()], vec![BrokerId(4)])])
    );
}
