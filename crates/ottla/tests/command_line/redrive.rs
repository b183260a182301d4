//! `ottla groups redrive` with applications' dead letters. `tests/system/spring` has those of a real application.

use harness::kafka_requests::{Producer, TOPIC, committed, fetch};
use harness::{Cluster, DevNode, attempt, wait_until};
use serde_json::{Value, json};

use super::everyday_commands::{command, fail, succeed};

fn produce(node: &DevNode, topic: &str, records: impl Iterator<Item = Value>) {
    let lines: Vec<String> = records.map(|record| record.to_string()).collect();
    succeed(
        command(node, &format!("produce {topic} --input json")),
        &lines.join("\n"),
    );
}

#[test]
fn a_letter_without_known_headers_waits_for_a_destination() {
    let node = DevNode::shared();
    let run = |words: &str| succeed(command(&node, words), "");
    run("topics create bills -p 3");
    run("topics create bills-dlt -p 1");
    let letters = [
        ("own.", ""),
        ("__connect.errors.", "2"),
        ("kafka_dlt-original-", "\0\0\0\x02"),
    ]
    .map(|(prefix, partition)| {
        json!({"value": "bill", "headers": [
            {"key": "trace", "value": "1"},
            {"key": format!("{prefix}topic"), "value": "bills"},
            {"key": format!("{prefix}partition"), "value": partition},
        ]})
    });
    produce(&node, "bills-dlt", letters.into_iter());
    let redrive = "groups redrive bills-dlt --all --execute";
    for (options, expected) in [
        ("", "needs --to"),
        ("", "needs --to"),
        (" --to bils", "does not exist"),
        (" --to bills-dlt", "itself"),
    ] {
        let error = fail(command(&node, &format!("{redrive}{options}")), "");
        assert!(error.contains(expected), "{error}");
    }
    let consume = || run("consume bills --from-beginning --exit --output json");
    for line in consume().lines() {
        let record: Value = serde_json::from_str(line).unwrap();
        assert_eq!(record["partition"], 2);
        assert_eq!(record["headers"], json!([{"key": "trace", "value": "1"}]));
    }
    run(&format!("{redrive} --to bills"));
    run(redrive);
    let sent = consume();
    assert_eq!((sent.lines().count(), sent.matches("own.topic").count()), (3, 1));
}

#[test]
fn letters_that_a_filter_passes_over_are_sent_later_and_none_is_sent_twice() {
    let node = DevNode::shared();
    let run = |words: &str| succeed(command(&node, words), "");
    run("topics create parcels -p 1");
    run("topics create parcels-dlt -p 1");
    let value = |id: i32| json!({"id": id, "kind": id % 3});
    // The first filter leaves more ranges than the JSON form of the progress holds.
    produce(
        &node,
        "parcels-dlt",
        (0..330).map(|id| json!({"value": value(id)})),
    );
    for selection in ["--filter json.kind=1", "--filter json.kind>0", "--all", "--all"] {
        run(&format!(
            "groups redrive parcels-dlt --to parcels --execute {selection}"
        ));
    }
    let ids = [1, 2, 0].into_iter().flat_map(|kind| (kind..330).step_by(3));
    let expected: String = ids.map(|id| value(id).to_string() + "\n").collect();
    assert_eq!(run("consume parcels --from-beginning --exit"), expected);
}

#[test]
fn only_committed_letters_are_sent() {
    let cluster = Cluster::new(&[1, 101])
        .with(&[
            ("offsets.topic.num.partitions", "1"),
            ("offsets.topic.replication.factor", "1"),
            ("transaction.state.log.num.partitions", "1"),
            ("transaction.state.log.replication.factor", "1"),
            ("transaction.state.log.min.isr", "1"),
            ("min.insync.replicas", "1"),
        ])
        .started();
    for topic in [TOPIC, "again"] {
        cluster.run(&format!("topics create {topic} -p 1 -r 1"));
    }
    let mut producer = Producer::new(&cluster, true);
    for (value, end) in [("aborted", 2), ("committed", 4)] {
        producer.send_in_transaction(&cluster, value.as_bytes()).unwrap();
        producer.end_transaction(&cluster, value == "committed");
        wait_until("the marker is written", || {
            fetch(&cluster, 0, 0).high_watermark == end
        });
    }
    producer.send_in_transaction(&cluster, b"open").unwrap();
    let (succeeded, output) =
        attempt(&mut cluster.command(&format!("groups redrive {TOPIC} --all --to again --execute")));
    assert!(!succeeded && output.contains("open transaction"), "{output}");
    assert_eq!(
        cluster.run("consume again --from-beginning --exit"),
        "committed\n"
    );
    assert_eq!(committed(&cluster, &format!("ottla-redrive-{TOPIC}")), Some(4));
}

#[test]
fn a_delayed_letter_holds_back_only_its_own_partition() {
    let node = DevNode::shared();
    let run = |words: &str| succeed(command(&node, words), "");
    run("topics create visits -p 1");
    run("topics create visits-dlt -p 2");
    succeed(command(&node, "produce visits-dlt --partition 0"), "a");
    succeed(command(&node, "produce visits-dlt --partition 1"), "b");
    run("configs alter --topic visits-dlt --set ottla.delivery.delay.ms=1h");
    succeed(command(&node, "produce visits-dlt --partition 0"), "c");
    let redrive = "groups redrive visits-dlt --all --to visits --execute";
    let error = fail(command(&node, redrive), "");
    assert!(error.contains("delivery delay"), "{error}");
    run("configs alter --topic visits-dlt --set ottla.delivery.delay.ms=0");
    run(redrive);
    assert_eq!(run("consume visits --from-beginning --exit"), "a\nb\nc\n");
}

#[test]
fn a_letter_whose_fields_cannot_be_decoded_is_named_and_remains() {
    let node = DevNode::shared();
    let run = |words: &str| succeed(command(&node, words), "");
    run("topics create refunds -p 1");
    run("topics create refunds-dlt -p 1");
    let letters = [
        json!({"key": "a", "value": "\0\0\x01\x01\x01\x04DE\0"}),
        json!({"key": "b", "value": {"country": "FR"}}),
    ];
    produce(&node, "refunds-dlt", letters.into_iter());
    let redrive = "groups redrive refunds-dlt --to refunds --execute --filter";
    for filter in ["json.country=DE", "!(json.country=DE)"] {
        let error = fail(command(&node, &format!("{redrive} {filter}")), "");
        assert!(error.contains("cannot read its fields"), "{error}");
    }
    run(&format!("{redrive} key=a"));
    let keys = run("consume refunds --from-beginning --exit --format %k");
    assert_eq!(keys, "b\na\n");
}

#[test]
fn a_compacted_topic_keeps_its_newer_values_and_its_deletions() {
    let node = DevNode::shared();
    let run = |words: &str| succeed(command(&node, words), "");
    run("topics create members -p 1 --config cleanup.policy=compact");
    run("topics create members-copy -p 1 --config cleanup.policy=compact");
    run("topics create members-dlt -p 1");
    let record = |key: &str, value: Option<&str>| json!({"key": key, "value": value});
    let failed = ["changed", "deleted", "current", "compacted"].map(|key| record(key, Some("old")));
    let later = [record("changed", Some("new")), record("deleted", None)];
    produce(&node, "members", failed[..3].iter().cloned().chain(later));
    let letters = failed.into_iter().enumerate().map(|(offset, mut letter)| {
        letter["headers"] = json!([
            {"key": "__connect.errors.topic", "value": "members"},
            {"key": "__connect.errors.partition", "value": "0"},
            {"key": "__connect.errors.offset", "value": offset.to_string()},
        ]);
        letter
    });
    produce(&node, "members-dlt", letters);
    let redrive = "groups redrive members-dlt --all";
    for options in ["", " --execute"] {
        let error = fail(command(&node, &format!("{redrive}{options}")), "");
        for reason in [
            "another value at offset 3",
            "deleted at offset 4",
            "no longer exists",
        ] {
            assert!(error.contains(reason), "{error}");
        }
    }
    let keys = |words: &str| run(&format!("consume {words} --exit --format %k")).replace('\n', " ");
    run(&format!("{redrive} --execute"));
    assert_eq!(keys("members -o 5"), "current ");
    run(&format!("{redrive} --again --to members-copy --execute"));
    run(&format!("{redrive} --again --overwrite --execute"));
    for words in ["members -o 6", "members-copy -o 0"] {
        assert_eq!(keys(words), "changed deleted current compacted ");
    }
}

#[test]
fn a_letter_that_names_no_partition_follows_the_hash_of_its_destination() {
    let node = DevNode::shared();
    let run = |words: &str| succeed(command(&node, words), "");
    run("topics create accounts -p 6 --config cleanup.policy=compact");
    run("topics create accounts-failed -p 1");
    let write = |words: &str, value: &str| {
        let lines: Vec<_> = (0..12).map(|key| format!("account-{key}:{value}")).collect();
        let words = format!("produce {words} --key-separator :");
        succeed(command(&node, &words), &lines.join("\n"));
    };
    write("accounts --partitioner crc32", "new");
    write("accounts-failed", "old");
    let redrive = "groups redrive accounts-failed --all --to accounts --execute";
    let error = fail(command(&node, redrive), "");
    assert!(error.contains("another value"), "{error}");
    assert_eq!(run("consume accounts --until end"), "new\n".repeat(12));

    run(&format!("{redrive} --overwrite"));
    let places = run("consume accounts --until end --format %k@%p");
    let distinct: std::collections::BTreeSet<_> = places.lines().collect();
    assert_eq!((places.lines().count(), distinct.len()), (24, 12));
}

#[test]
fn a_letter_without_an_origin_revives_no_key_whose_records_are_gone() {
    let node = DevNode::shared();
    let run = |words: &str| succeed(command(&node, words), "");
    run("topics create guests -p 1 --config cleanup.policy=compact,delete");
    run("topics create guests-failed -p 1");
    let letter = json!({"key": "ada", "value": "old"});
    produce(&node, "guests-failed", [letter].into_iter());
    produce(&node, "guests", [json!({"key": "bob", "value": "v"})].into_iter());
    let redrive = "groups redrive guests-failed --all --to guests --execute --again";
    run(redrive);
    produce(
        &node,
        "guests",
        [json!({"key": "ada", "value": null})].into_iter(),
    );
    run("topics delete-records guests --all --yes");
    let error = fail(command(&node, redrive), "");
    assert!(error.contains("may have been deleted"), "{error}");
}
