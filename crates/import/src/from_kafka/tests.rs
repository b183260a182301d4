//! Tests of the import, on directories that `fixtures` builds.

use std::fs;
use std::os::unix::fs::MetadataExt;

use controller::decisions::awaited_directory;
use metadata::ConfigResource;
use protocol::{Offset, TopicId, TopicPartition};
use storage::format::checkpoint::{LOG_START_OFFSETS, RECOVERY_POINTS};
use storage::{Log, LogConfig, OpenOptions};

use super::*;
use crate::fixtures::{
    EPOCH, KafkaMachine, ORDERS, assert_rejected, batch_of, batches, broker, cluster_records, config,
    contents, feature, ids, partition, partition_change, record, string, topic, write_replica, write_segment,
};
use crate::kafka_node::CLEAN_SHUTDOWN_FILE;

const SEGMENT: &str = "disk0/orders-0/00000000000000000000.log";

fn import(machine: &KafkaMachine) -> Result<Vec<String>> {
    machine.plan()?.run(&CopyProgress::default(), |_| Ok(()))
}

fn delegation_token(id: &str) -> Vec<u8> {
    let principals = [
        string("User:alice"),
        string("User:service"),
        vec![2],
        string("User:bob"),
    ]
    .concat();
    let issue_max_and_expiry = [1_i64, 3, 2].map(i64::to_be_bytes).concat();
    record(10, 0, &[&principals, &issue_max_and_expiry, &string(id)])
}

fn acl(id: u8, operation: u8) -> Vec<u8> {
    acl_for("User:alice", id, operation)
}

fn acl_for(principal: &str, id: u8, operation: u8) -> Vec<u8> {
    record(
        18,
        0,
        &[
            &[id; 16],
            &[2],
            &string("orders"),
            &[3],
            &string(principal),
            &string("*"),
            &[operation, 3],
        ],
    )
}

#[test]
fn partitions_start_leaderless_above_kafkas_epochs_with_the_last_isr_as_their_elr() {
    let machine = KafkaMachine::new(&[]);
    import(&machine).unwrap();
    let plan = machine.plan().unwrap();
    let image = plan.image();
    for (index, elr) in [(0, &[BrokerId(1), BrokerId(2)][..]), (1, &[BrokerId(2)])] {
        let partition = image
            .partition(TopicPartition::new(ORDERS, PartitionIndex(index)))
            .unwrap();
        assert_eq!(
            (partition.leader, &partition.isr[..], &partition.elr[..]),
            (None, &[][..], elr)
        );
        assert_eq!(
            partition.leader_epoch,
            LeaderEpoch(EPOCH + translate::EPOCHS_AHEAD)
        );
        let identity = meta_properties::load(&machine.path(&format!("ottla/disk{index}")))
            .unwrap()
            .unwrap();
        assert_eq!(
            partition.directory_of(BrokerId(1)),
            Some(awaited_directory(identity.directory_id))
        );
    }
    assert!(image.brokers.len() == 2 && image.live_brokers().next().is_none());
    assert!((1 << 40..1 << 53).contains(&image.next_producer_id.get()));
}

#[test]
fn defaults_that_would_delete_what_kafka_has_kept_are_rejected() {
    let check = |machine: &KafkaMachine, file: &[(&str, &str)]| {
        let values = file
            .iter()
            .map(|&(key, value)| (key.to_owned(), value.to_owned()));
        let node = metadata::configs::NodeDefaults::new(values.collect());
        machine.plan().unwrap().check_retention(&node)
    };
    // The records' timestamps are at the start of 1970.
    let machine = KafkaMachine::new(&[]);
    assert_rejected(
        check(&machine, &[]),
        "topic orders would have retention.ms=604800000",
    );
    check(&machine, &[("log.retention.ms", "-1")]).unwrap();
    check(&machine, &[("log.cleanup.policy", "compact")]).unwrap();
    check(
        &KafkaMachine::new(&[config(2, "orders", "retention.ms", "-1")]),
        &[],
    )
    .unwrap();

    // Kafka has been stopped since the third day, so its own retention would delete them too.
    for dir in &machine.paths.log_dirs {
        let marker = fs::File::open(dir.join(CLEAN_SHUTDOWN_FILE)).unwrap();
        marker
            .set_modified(std::time::UNIX_EPOCH + std::time::Duration::from_hours(3 * 24))
            .unwrap();
    }
    check(&machine, &[]).unwrap();
    assert_rejected(
        check(&machine, &[("log.retention.hours", "24")]),
        "--accept-shorter-retention",
    );
    fs::write(
        machine.paths.log_dirs[0].join(CLEANER_OFFSETS),
        "0\n1\norders 0 1\n",
    )
    .unwrap();
    assert_rejected(check(&machine, &[]), "topic orders was compacted by Kafka");
}

#[test]
fn an_acl_for_a_group_is_kept_with_a_warning() {
    for (principal, expected) in [("Group:staff", true), ("User:staff", false)] {
        let plan = KafkaMachine::new(&[acl_for(principal, 1, 3)]).plan().unwrap();
        let warns = plan.warnings().concat().contains("ottla.acl.groups.claim");
        assert_eq!((plan.image().acls.len(), warns), (1, expected), "{principal}");
    }
}

#[test]
fn configuration_acls_and_quotas_are_kept_or_reported() {
    let entity = [&[2][..], &string("user"), &string("alice"), &[0]].concat();
    let quota = record(
        14,
        0,
        &[
            &entity,
            &string("producer_byte_rate"),
            &1024_f64.to_be_bytes(),
            &[0],
        ],
    );
    let plan = KafkaMachine::new(&[
        config(2, "orders", "retention.ms", "-1"),
        config(4, "1", "listener.name.a.ssl.key.password", "secret"),
        config(16, "metrics", "interval.ms", "1000"),
        delegation_token("kept"),
        delegation_token("removed"),
        record(26, 0, &[&string("removed")]),
        acl(1, 3),
        acl(2, 3),
        acl(3, 4),
        record(19, 0, &[&[3; 16]]),
        quota,
        feature("transaction.version", 1),
    ])
    .plan()
    .unwrap();
    let image = plan.image();
    assert_eq!(
        image.config(&ConfigResource::Topic("orders".parse().unwrap()), "retention.ms"),
        Some("-1")
    );
    assert_eq!((image.acls.iter().count(), image.client_quotas.len()), (1, 1));
    assert_eq!(image.features["transaction.version"], 1);
    let subscription = ConfigResource::ClientMetrics("metrics".to_owned());
    assert_eq!(image.config(&subscription, "interval.ms"), Some("1000"));
    let token = &image.delegation_tokens["kept"];
    assert_eq!(
        (
            token.owner.name(),
            token.requester.name(),
            token.renewers[0].name()
        ),
        ("alice", "service", "bob")
    );
    assert_eq!(
        (
            token.issue_ms,
            token.expiry_ms,
            token.max_ms,
            image.delegation_tokens.len()
        ),
        (1, 2, 3, 1)
    );
    let warnings = plan
        .warnings()
        .join("\n")
        .replace("delegation.token.secret.key", "the token key");
    assert!(warnings.contains("the token key"), "{warnings}");
    assert!(
        plan.warnings().len() == 2 && warnings.contains("ssl.key.password") && !warnings.contains("secret"),
        "{warnings}"
    );
}

#[test]
fn copies_share_nothing_with_kafka_and_open_without_loss() {
    let machine = KafkaMachine::new(&[]);
    fs::write(
        machine.path("kafka/disk0").join(LOG_START_OFFSETS),
        "0\n1\norders 0 1\n",
    )
    .unwrap();
    let untrimmed = "disk0/orders-0/00000000000000000000.index";
    fs::write(machine.path("kafka").join(untrimmed), [0; 4096]).unwrap();
    let before = contents(&machine.path("kafka"));
    machine.plan().unwrap().verify(&CopyProgress::default()).unwrap();
    assert!(!machine.path("ottla").exists());
    import(&machine).unwrap();
    assert!(
        contents(&machine.path("ottla"))
            .keys()
            .all(|path| fs::metadata(path).unwrap().nlink() == 1)
    );
    assert!(!machine.path("ottla").join(untrimmed).exists());

    let disk = machine.path("ottla/disk0");
    let checkpoint = |file| files::read_checkpoint(&disk, file).unwrap().into_values().next();
    let options = OpenOptions {
        recovery_point: checkpoint(RECOVERY_POINTS),
        log_start_offset: checkpoint(LOG_START_OFFSETS).unwrap(),
        clean_shutdown: true,
        ..OpenOptions::default()
    };
    let (log, report) = Log::open(&disk.join("orders-0"), LogConfig::default(), options).unwrap();
    assert_eq!(
        (log.log_start_offset(), log.log_end_offset(), report.lost),
        (Offset(1), Offset(2), false)
    );
    log.truncate_to(Offset(1)).unwrap();
    assert_eq!(contents(&machine.path("kafka")), before);
}

#[test]
fn an_interrupted_import_continues_and_a_finished_one_is_left_alone() {
    let machine = KafkaMachine::new(&[]);
    let interrupted = machine
        .plan()
        .unwrap()
        .run(&CopyProgress::default(), |_| Err(io::ErrorKind::Other.into()));
    assert_rejected(interrupted, "cannot write to");
    let unfinished = meta_properties::load(&machine.path("ottla/disk0")).map_err(MigrationError::from);
    assert_rejected(unfinished, "unfinished-import-from-kafka");
    fs::create_dir(machine.path("ottla/disk1/import.tmp")).unwrap();
    fs::rename(
        machine.path("ottla/disk1/orders-1"),
        machine.path("ottla/disk1/import.tmp/orders-1"),
    )
    .unwrap();
    assert_eq!(machine.plan().unwrap().remaining().0, 1);
    import(&machine).unwrap();
    for disk in 0..2 {
        let ends = fs::read_to_string(machine.path(&format!("ottla/disk{disk}/{RECOVERY_POINTS}"))).unwrap();
        assert_eq!(ends, format!("0\n1\norders {disk} 2\n"));
    }
    let finished = contents(&machine.path("ottla"));
    assert!(machine.plan().unwrap().is_complete());
    import(&machine).unwrap();
    assert_eq!(contents(&machine.path("ottla")), finished);

    write_segment(&machine.path("metadata-copy"), 7, &batches(7, &[broker(2, 8)]));
    assert_rejected(machine.plan(), "an earlier state of the Kafka cluster");
}

#[test]
fn formatting_an_unfinished_directory_does_not_finish_its_import() {
    let machine = KafkaMachine::new(&[]);
    let plan = machine.plan().unwrap();
    plan.run(&CopyProgress::default(), |_| Err(io::ErrorKind::Other.into()))
        .unwrap_err();
    meta_properties::format(
        &machine.path("ottla/disk0"),
        None,
        BrokerId(1),
        protocol::DirectoryId::random(),
    )
    .unwrap();
    assert_rejected(machine.plan(), "formatted before its import had finished");
}

#[test]
fn metadata_that_cannot_be_imported_is_rejected() {
    for (record, expected) in [
        (
            partition_change(ORDERS, 0, &[(4, &ids(&[2]))]),
            "orders-0 is being reassigned",
        ),
        (
            partition_change(ORDERS, 0, &[(0, &ids(&[]))]),
            "orders-0 has no replica in its ISR",
        ),
        (
            config(2, "orders", "remote.storage.enable", "true"),
            "remote segments",
        ),
        (feature("metadata.version", 34), "metadata.version 34"),
        (record(21, 0, &[&[1]]), "ZooKeeper"),
        (acl(1, 99), "Delete it in Kafka first"),
        (broker(1, 9), "It is an old copy"),
        (broker(1, 5), "is stale"),
    ] {
        assert_rejected(KafkaMachine::new(&[record]).plan(), expected);
    }
}

#[test]
fn a_more_advanced_own_log_makes_the_copy_stale_unless_it_adds_only_no_ops() {
    let mut machine = KafkaMachine::new(&[]);
    let (own, end) = (
        machine.path("kafka/disk0").join(kraft::LOG_NAME),
        cluster_records().len() as i64,
    );
    write_segment(&own, end, &batches(end, &[record(20, 0, &[])]));
    machine.plan().unwrap();
    write_segment(
        &own,
        end,
        &batches(end, &[partition_change(ORDERS, 0, &[(0, &ids(&[1]))])]),
    );
    assert_rejected(machine.plan(), "this node's log reaches offset 8");
    machine.paths.cluster_metadata = None;
    assert_rejected(machine.plan(), "--kafka-metadata");
}

#[test]
fn directories_that_do_not_fit_are_rejected() {
    type Mistake = fn(&mut KafkaMachine, &mut OttlaNodePaths);
    let mistakes: [(Mistake, &str); 9] = [
        (
            |machine, _| fs::remove_file(machine.path("kafka/disk1").join(CLEAN_SHUTDOWN_FILE)).unwrap(),
            "did not stop cleanly",
        ),
        (
            |machine, _| machine.paths.log_dirs.truncate(1),
            "Add it to --log-dirs",
        ),
        (
            |machine, _| fs::remove_dir_all(machine.path("kafka/disk0/orders-0")).unwrap(),
            "in the last ISR of orders-0",
        ),
        (
            |machine, _| write_replica(&machine.path("kafka/disk1/orders-0"), ORDERS, &[]),
            "several log directories",
        ),
        (
            |machine, _| fs::create_dir(machine.path("kafka/disk1/orders-0.1-future")).unwrap(),
            "moving between disks",
        ),
        (
            |machine, ottla| ottla.log_dirs[1] = machine.path("kafka/disk1/ottla"),
            "overlaps",
        ),
        (
            |machine, _| fs::create_dir_all(machine.path("ottla/disk1/other")).unwrap(),
            "is not empty",
        ),
        (
            |_, ottla| ottla.log_dirs.truncate(1),
            "one new directory for each",
        ),
        (|_, ottla| ottla.node_id = BrokerId(2), "Set node.id=1"),
    ];
    for (mistake, expected) in mistakes {
        let mut machine = KafkaMachine::new(&[]);
        let mut ottla = machine.ottla();
        mistake(&mut machine, &mut ottla);
        assert_rejected(ImportPlan::new(&machine.paths, &ottla), expected);
    }
}

#[test]
fn batches_that_ottla_cannot_use_are_rejected() {
    let changed = |at: usize, value| {
        let mut batch = batch_of(0, 0, b"key", b"value");
        batch[at] = value;
        batch
    };
    for (bytes, expected) in [
        (changed(70, 0), "invalid batch at byte 0"),
        (changed(16, 1), "message format 1"),
        (changed(8, 0x70), "remain"),
        (batch_of(0, EPOCH + 1, b"", b""), "the metadata is stale"),
        (
            [batch_of(0, 2, b"", b""), batch_of(1, 1, b"", b"")].concat(),
            "follows offset 1 in epoch 2",
        ),
    ] {
        let machine = KafkaMachine::new(&[]);
        fs::write(machine.path("kafka").join(SEGMENT), bytes).unwrap();
        assert_rejected(machine.plan().unwrap().verify(&CopyProgress::default()), expected);
        assert_rejected(import(&machine), expected);
        assert!(!machine.path("ottla").join(SEGMENT).exists());
    }
}

#[test]
fn group_records_of_unknown_kinds_warn_and_of_unknown_versions_are_rejected() {
    let id = TopicId::random();
    let import_record = |key: &[u8], value: &[u8]| {
        let machine = KafkaMachine::new(&[topic(protocol::CONSUMER_OFFSETS, id), partition(id, 0, &[1])]);
        let dir = machine.path("kafka/disk0/__consumer_offsets-0");
        write_replica(&dir, id, &[]);
        write_segment(&dir, 0, &batch_of(0, 0, key, value));
        import(&machine)
    };
    assert!(import_record(b"\0\x0b\0\x01g", b"\0\0").unwrap()[0].contains("share groups"));
    assert_rejected(import_record(b"\0\x02\0\x01g", b"\0\x63"), "value version 99");
}

#[test]
fn a_broker_that_was_migrated_from_zookeeper_is_imported_and_one_that_was_not_is_rejected() {
    let machine = KafkaMachine::new(&[]);
    let file = machine.path("kafka/disk0/meta.properties");
    let identity = fs::read_to_string(&file).unwrap();
    fs::write(
        &file,
        identity
            .replace("version=1", "version=0")
            .replace("node.id", "broker.id"),
    )
    .unwrap();
    import(&machine).unwrap();
    fs::remove_dir_all(machine.path("kafka/disk0").join(kraft::LOG_NAME)).unwrap();
    assert_rejected(machine.plan(), "If the cluster uses ZooKeeper");
    fs::write(&file, "version=0\nbroker.id=1\ncluster.id=test\n").unwrap();
    assert_rejected(machine.plan(), "If the cluster uses ZooKeeper");
}

#[test]
fn an_acl_with_a_host_name_is_named_as_the_problem() {
    let fields = [
        &[1; 16][..],
        &[2],
        &string("orders"),
        &[3],
        &string("User:alice"),
        &string("app.example"),
        &[3, 3],
    ];
    let machine = KafkaMachine::new(&[record(18, 0, &fields)]);
    assert_rejected(machine.plan(), "\"app.example\" is not a valid host");
}

#[test]
fn a_dropped_security_setting_is_reported_after_any_number_of_other_keys() {
    let mut configs: Vec<_> = (0..50)
        .map(|nth| config(2, "orders", &format!("unknown.{nth}"), "1"))
        .collect();
    configs.push(config(4, "1", "listener.name.a.ssl.client.auth", "required"));
    let plan = KafkaMachine::new(&configs).plan().unwrap();
    assert!(plan.warnings().last().unwrap().contains("ssl.client.auth"));
}
