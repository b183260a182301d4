//! Kafka's tool names: the flags, output and exit codes that init containers and health checks rely on.

use std::{
    io::Write,
    os::unix::process::CommandExt,
    process::{Output, Stdio},
};

use harness::{DevNode, free_port, server_node::ottla};

/// Runs the binary under the name that begins `line`.
fn run(line: &str, input: &str) -> Output {
    let words: Vec<&str> = line.split(' ').collect();
    let mut command = ottla(&words[1..]);
    command
        .arg0(words[0])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    child.wait_with_output().unwrap()
}

fn text(output: &Output) -> String {
    String::from_utf8([output.stdout.as_slice(), &output.stderr].concat()).unwrap()
}

fn on(node: &DevNode, line: &str) -> String {
    format!("{line} --bootstrap-server PLAINTEXT://{}", node.address())
}

fn succeeds(node: &DevNode, line: &str) -> String {
    let output = run(&on(node, line), "");
    assert!(output.status.success(), "{line}: {}", text(&output));
    String::from_utf8(output.stdout).unwrap()
}

fn fails(line: &str) -> String {
    let output = run(line, "");
    assert_eq!(output.status.code(), Some(1), "{line}: {}", text(&output));
    text(&output)
}

#[test]
fn kafka_topics_manages_topics() {
    let node = DevNode::shared();
    let create =
        "/opt/kafka/bin/kafka-topics.sh --create --topic tools-a --partitions 2 --config retention.ms=90000";
    assert_eq!(succeeds(&node, create), "Created topic tools-a.\n");
    assert!(fails(&on(&node, create)).contains("Topic 'tools-a' already exists."));
    assert_eq!(succeeds(&node, &format!("{create} --if-not-exists")), "");
    succeeds(
        &node,
        "kafka-topics --create --topic tools-ab --replication-factor -1",
    );
    assert_eq!(
        succeeds(&node, "kafka-topics --list --topic tools-a.*"),
        "tools-a\ntools-ab\n"
    );

    succeeds(&node, "kafka-topics --alter --topic tools-a --partitions 3");
    let description = succeeds(&node, "kafka-topics --describe --topic tools-a");
    assert!(
        description.starts_with("Topic: tools-a\tTopicId: "),
        "{description}"
    );
    assert!(
        description.contains("\tPartitionCount: 3\t")
            && description.contains("\tConfigs: retention.ms=90000\n")
    );
    assert!(
        description.contains("\n\tTopic: tools-a\tPartition: 2\tLeader: "),
        "{description}"
    );
    assert_eq!(
        succeeds(
            &node,
            "kafka-topics --describe --topic tools-a --unavailable-partitions"
        ),
        ""
    );

    let delete = "kafka-topics --delete --topic tools-a";
    succeeds(&node, delete);
    assert_eq!(
        succeeds(&node, "kafka-topics --list --topic tools-a.*"),
        "tools-ab\n"
    );
    assert!(fails(&on(&node, delete)).contains("does not exist"));
    succeeds(&node, &format!("{delete} --if-exists"));
}

#[test]
fn kafka_configs_alters_topics_quotas_and_single_scram_mechanisms() {
    let node = DevNode::shared();
    succeeds(&node, "kafka-topics --create --topic tools-configured");
    let topic = "kafka-configs --entity-type topics --entity-name tools-configured";
    let altered = succeeds(
        &node,
        &format!("{topic} --alter --add-config cleanup.policy=[compact,delete],retention.ms=70000"),
    );
    assert_eq!(altered, "Completed updating config for topic tools-configured.\n");
    succeeds(&node, &format!("{topic} --alter --delete-config retention.ms"));
    let described = succeeds(&node, &format!("{topic} --describe"));
    assert!(
        described.contains("  cleanup.policy=compact,delete ") && !described.contains("retention.ms"),
        "{described}"
    );

    let user = |action: &str| succeeds(&node, &format!("kafka-configs.sh --user tools {action}"));
    user("--alter --add-config producer_byte_rate=1024");
    user("--alter --add-config SCRAM-SHA-256=[iterations=8192,password=one]");
    user("--alter --add-config SCRAM-SHA-512=[password=two]");
    assert_eq!(
        user("--describe"),
        "Quota configs for user-principal 'tools' are producer_byte_rate=1024.0\n\
         SCRAM credential configs for user-principal 'tools' are SCRAM-SHA-256=iterations=8192, SCRAM-SHA-512=iterations=4096\n"
    );
    user("--alter --delete-config SCRAM-SHA-256");
    assert!(user("--describe").ends_with("are SCRAM-SHA-512=iterations=4096\n"));
}

#[test]
fn the_console_tools_partition_and_print_as_kafka_does() {
    let node = DevNode::shared();
    succeeds(
        &node,
        "kafka-topics --create --topic tools-records --partitions 7",
    );
    let produce = "kafka-console-producer --topic tools-records --property parse.key=true --property key.separator=: \
                   --property parse.headers=true --producer-property security.protocol=PLAINTEXT";
    let output = run(&on(&node, produce), "h:1\tfoobar:first\n\tfoobar:second\n");
    assert!(output.status.success(), "{}", text(&output));

    // Kafka's murmur2 of "foobar" is -790332482, which selects partition 0 of 7.
    let consume = "kafka-console-consumer --topic tools-records --from-beginning --max-messages 2 --property print.key=true \
                   --property print.partition=true --property print.headers=true";
    let output = run(&on(&node, consume), "");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        "Partition:0\th:1\tfoobar\tfirst\nPartition:0\tNO_HEADERS\tfoobar\tsecond\n"
    );
    assert!(text(&output).ends_with("Processed a total of 2 messages\n"));
    let partition = "kafka-console-consumer --topic tools-records --partition 0";
    assert_eq!(
        succeeds(&node, &format!("{partition} --offset 1 --max-messages 1")),
        "second\n"
    );
    assert_eq!(succeeds(&node, &format!("{partition} --timeout-ms 100")), "");
}

#[test]
fn health_checks_succeed_only_with_enough_brokers() {
    let node = DevNode::shared();
    let versions = succeeds(&node, "kafka-broker-api-versions");
    assert!(
        versions.contains(" (id: ") && versions.contains("\n\tApiVersions(18): 0 to 5 [usable: 5],\n"),
        "{versions}"
    );
    assert!(succeeds(&node, "kafka-cluster cluster-id").starts_with("Cluster ID: "));
    assert!(
        run(&format!("cub kafka-ready -b {} 1 120", node.address()), "")
            .status
            .success()
    );
    assert!(fails(&format!("cub kafka-ready -b {} 99 1", node.address())).contains("timed out"));
    assert!(fails(&format!("cub kafka-ready -b 127.0.0.1:{} 1 1", free_port())).contains("timed out"));
}

#[test]
fn unsupported_options_are_reported() {
    for (line, word) in [
        (
            "kafka-topics --list --at-min-isr-partitions",
            "--at-min-isr-partitions",
        ),
        (
            "kafka-topics --list --zookeeper zk:2181",
            "use --bootstrap-server",
        ),
        (
            "kafka-topics --alter --topic t --partitions 2 --config a=b",
            "--config",
        ),
        (
            "kafka-configs --describe --entity-type broker-loggers",
            "broker-loggers",
        ),
        (
            "kafka-console-producer --topic t --producer-property partitioner.class=X",
            "partitioner.class",
        ),
        (
            "kafka-console-consumer --topic t --property print.epoch=true",
            "print.epoch",
        ),
        ("kafka-storage info", "\"info\""),
        (
            "cub kafka-ready -b 127.0.0.1:1 1 1 -s SASL_SSL -c /dev/null",
            "security.protocol=SASL_SSL",
        ),
        ("cub zk-ready zk:2181 5", "zk-ready"),
    ] {
        let message = fails(line);
        assert!(message.contains(word), "{line}: {message}");
    }
    assert_eq!(text(&run("kafka-storage.sh random-uuid", "")).trim().len(), 22);
}
