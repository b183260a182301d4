//! `ottla produce` follows a topic's hash and its retention, and an export by time is complete.

use std::collections::BTreeSet;

use harness::DevNode;
use serde_json::json;

use super::everyday_commands::{command, fail, succeed};

#[test]
fn keys_go_to_the_partitions_that_they_already_have() {
    let node = DevNode::shared();
    let run = |words: &str| succeed(command(&node, words), "");
    let lines = (0..20).map(|key| format!("customer-{key}:value"));
    let input = lines.collect::<Vec<_>>().join("\n");
    let produce = |words: &str| command(&node, &format!("produce {words} --key-separator :"));
    let places = |topic: &str| -> BTreeSet<String> {
        let output = run(&format!("consume {topic} --until end --format %k@%p"));
        output.lines().map(str::to_owned).collect()
    };
    for topic in ["hash-crc32", "hash-fnv1a", "hash-murmur2", "hash-new"] {
        run(&format!("topics create {topic} -p 6"));
    }
    for hash in ["crc32", "fnv1a", "murmur2"] {
        succeed(produce(&format!("hash-{hash} --partitioner {hash}")), &input);
        succeed(produce(&format!("hash-{hash}")), &input);
        assert_eq!(places(&format!("hash-{hash}")).len(), 20, "{hash}");
    }
    succeed(produce("hash-new"), &input);
    assert_eq!(places("hash-new"), places("hash-murmur2"));
    succeed(produce("hash-new --partitioner crc32"), &input);
    let error = fail(produce("hash-new"), &input);
    assert!(
        error.contains("in two ways") && error.contains("--partitioner"),
        "{error}"
    );
}

#[test]
fn a_timestamp_that_retention_has_passed_is_refused() {
    let node = DevNode::shared();
    let old = json!({"key": "k", "value": "old", "timestamp": "2023-01-01"}).to_string();
    let produce = |words: &str| command(&node, &format!("produce {words} --input json"));
    let error = fail(produce("aged"), &old);
    assert!(
        error.contains("retention.ms=604800000") && error.contains("2023-01-01"),
        "{error}"
    );
    succeed(produce("aged --allow-expired"), &old);
    for (topic, setting) in [
        ("aged-compacted", "cleanup.policy=compact"),
        ("aged-stamped", "message.timestamp.type=LogAppendTime"),
    ] {
        succeed(
            command(&node, &format!("topics create {topic} --config {setting}")),
            "",
        );
        succeed(produce(topic), &old);
    }
}

#[test]
fn an_export_has_exactly_its_window_when_timestamps_are_out_of_order() {
    let node = DevNode::shared();
    let run = |words: &str| succeed(command(&node, words), "");
    run("topics create unordered -p 1 --config retention.ms=-1");
    let record = |day| json!({"value": day, "timestamp": format!("2024-01-0{day}")}).to_string();
    let input = [1, 2, 9, 3, 1, 4, 5].map(record).join("\n");
    succeed(command(&node, "produce unordered --input json"), &input);
    assert_eq!(
        run("consume unordered -o 2024-01-02 --until 2024-01-05"),
        "2\n3\n4\n"
    );
    // A group must not commit an offset beyond the record that it has not printed.
    assert_eq!(
        run("consume unordered --group unordered --until 2024-01-05"),
        "1\n2\n"
    );
    assert_eq!(super::committed(&node, "unordered", "unordered"), Some(2));
}
