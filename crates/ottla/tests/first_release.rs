//! The data that the first release (commit b4c8e7f) wrote is fully readable at another address, after the migration
//! and after a feature upgrade. `first_release/make.sh` wrote the data.

use std::{fs, path::Path, process::Command};

use harness::{Cluster, attempt, free_port, succeed};
use serde_json::Value;

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// Configures a controller and a broker on the unpacked data.
fn unpack() -> Cluster {
    let mut cluster = Cluster::new(&[1, 101]);
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/first_release/data.tar.gz");
    succeed(
        Command::new("tar")
            .arg("-xzf")
            .arg(archive)
            .arg("-C")
            .arg(cluster.dir()),
    );
    let identity = fs::read_to_string(cluster.log_dir(101).join("meta.properties")).unwrap();
    cluster.set_cluster_id(
        identity
            .lines()
            .find_map(|line| line.strip_prefix("cluster.id="))
            .unwrap(),
    );
    let disks = ["disk-1", "disk-2"].map(|disk| cluster.log_dir(1).join(disk).display().to_string());
    cluster.set_on(1, "log.dirs", Some(&disks.join(",")));
    cluster.set_on(1, "offsets.topic.num.partitions", Some("3"));
    // The fixture keeps aging and its groups have no members, so their offsets must not expire.
    cluster.set_on(1, "offsets.retention.minutes", Some(&i32::MAX.to_string()));
    cluster
}

fn start(cluster: &mut Cluster) {
    cluster.start(&[101, 1]);
    cluster.wait_until_ready(&[1]);
}

/// Every record of a partition, one per line.
fn read(cluster: &Cluster, topic: &str, partition: usize) -> Vec<String> {
    let records = cluster.run(&format!(
        "consume {topic} --partition {partition} --from-beginning --exit -K ="
    ));
    records.lines().map(str::to_owned).collect()
}

fn numbered(range: std::ops::RangeInclusive<i32>, text: &str) -> Vec<String> {
    range.map(|number| format!("{text} {number}")).collect()
}

fn check_records(cluster: &Cluster) {
    for (partition, codec) in CODECS.into_iter().enumerate() {
        let records = read(cluster, "codecs", partition);
        let values: Vec<_> = records.iter().map(|line| line.trim_start_matches('=')).collect();
        assert_eq!(values, numbered(1..=200, &format!("{codec} record")));
    }
    let trimmed = |topic| {
        let lines = read(cluster, topic, 0);
        lines
            .iter()
            .map(|line| line.trim_start_matches('=').to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(trimmed("settings"), numbered(1..=50, "settings record"));
    assert_eq!(
        trimmed("shortened"),
        numbered(76..=120, "shortened record"),
        "DeleteRecords took the rest"
    );
    let mut latest = read(cluster, "compacted", 0);
    latest.sort();
    let mut expected: Vec<_> = (1..=40)
        .map(|key| match key {
            7 | 8 => format!("key {key}="),
            _ => format!("key {key}=round 3 of {key}"),
        })
        .chain(["last=one".to_owned()])
        .collect();
    expected.sort();
    assert_eq!(latest, expected);
}

fn check_settings_and_groups(cluster: &Cluster) {
    let settings = cluster.rows("configs describe --topic settings");
    for (key, value) in [
        ("compression.type", "zstd"),
        ("message.timestamp.type", "LogAppendTime"),
        ("max.message.bytes", "2000000"),
        ("min.insync.replicas", "1"),
        ("segment.bytes", "1048576"),
        ("flush.messages", "10"),
        ("retention.ms", "-1"),
    ] {
        let row = settings.iter().find(|row| row["key"] == key).unwrap();
        assert_eq!(
            (&row["value"], &row["source"]),
            (&value.into(), &"DYNAMIC_TOPIC_CONFIG".into()),
            "{key}"
        );
    }
    for (group, topic, offset) in [
        ("classic-group", "settings", 30),
        ("new-group", "settings", 25),
        ("billing", "codecs", 100),
    ] {
        let rows = cluster.rows(&format!("groups lag {group}"));
        assert!(!rows.is_empty(), "{group}");
        for row in rows {
            assert_eq!(
                (&row["topic"], &row["committed_offset"]),
                (&topic.into(), &offset.into()),
                "{group}"
            );
        }
    }
}

/// Starts controller 102 and tries to make it the voter in place of controller 101.
fn replace_controller(cluster: &mut Cluster) -> (bool, String) {
    cluster.assign_port(102, free_port());
    cluster.format(102, &["--ignore-formatted"]);
    cluster.start(&[102]);
    cluster.wait_for_log(102, "controller listening");
    attempt(&mut cluster.command(&format!("quorum replace 101 {}", cluster.address(102))))
}

fn finalized(cluster: &Cluster) -> Value {
    cluster.rows("features describe")[0]["finalized"].clone()
}

#[test]
fn data_of_the_first_release_is_fully_readable() {
    let mut cluster = unpack();
    cluster.start(&[1]);
    cluster.wait_for_log(1, "waiting for the controllers to migrate the cluster");
    cluster.start(&[101]);
    cluster.wait_until_ready(&[1]);
    check_records(&cluster);
    check_settings_and_groups(&cluster);
    assert_eq!(finalized(&cluster), protocol::features::METADATA_FLOOR);
    cluster.run("features upgrade");
    assert_eq!(finalized(&cluster), protocol::features::NEWEST_METADATA_VERSION);
    cluster.stop(1);

    start(&mut cluster);
    assert_eq!(finalized(&cluster), protocol::features::NEWEST_METADATA_VERSION);
    check_records(&cluster);
    check_settings_and_groups(&cluster);
    let (replaced, output) = replace_controller(&mut cluster);
    assert!(replaced, "{output}");
    cluster.kill(&[101]);
    cluster.run("topics create without-the-first-controller");
    check_settings_and_groups(&cluster);
    cluster.stop(1);
}
