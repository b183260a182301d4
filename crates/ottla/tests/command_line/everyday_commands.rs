//! JSON input and output, start positions, `topics delete-records` and profiles, against a real node.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Command, Output, Stdio};

use harness::DevNode;
use harness::server_node::{ServerNode, ottla};
use serde_json::{Value, json};

use super::TIMEOUT;

pub(crate) fn run(mut command: Command, input: &str) -> Output {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    child.wait_with_output().unwrap()
}

pub(crate) fn command(node: &DevNode, words: &str) -> Command {
    let mut command = ottla(&words.split(' ').collect::<Vec<_>>());
    command.arg("-b").arg(node.address().to_string());
    command
}

/// Runs a command that must succeed, and returns its standard output.
pub(crate) fn succeed(command: Command, input: &str) -> String {
    let output = run(command, input);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Runs a command that must fail, and returns its standard error.
pub(crate) fn fail(command: Command, input: &str) -> String {
    let output = run(command, input);
    assert!(!output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

/// The sorted lines that `ottla consume` prints until the end of the topic.
fn consume(node: &DevNode, words: &str) -> Vec<String> {
    let output = succeed(command(node, &format!("consume --exit {words}")), "");
    let mut lines: Vec<String> = output.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

/// Creates a topic whose two partitions each have the offsets 0 to 2, with the timestamps 1000, 2000 and 3000.
fn create_with_records(node: &DevNode, topic: &str) {
    succeed(
        command(
            node,
            &format!("topics create {topic} -p 2 -r 1 --config retention.ms=-1"),
        ),
        "",
    );
    let record =
        |n: i32| json!({"partition": n % 2, "timestamp": 1000 * (1 + n / 2), "value": n}).to_string();
    let input: Vec<String> = (0..6).map(record).collect();
    succeed(
        command(node, &format!("produce {topic} --input json")),
        &input.join("\n"),
    );
}

#[test]
fn json_round_trips_nulls_empty_values_and_binary_data() {
    let node = DevNode::shared();
    succeed(
        command(&node, "topics create json -p 2 --config retention.ms=-1"),
        "",
    );
    let records = [
        r#"{"topic":"json","partition":0,"offset":0,"timestamp":1000,"key":"","headers":[],"value":null}"#,
        r#"{"topic":"json","partition":0,"offset":1,"timestamp":1001,"key":null,"headers":[],"value":""}"#,
        r#"{"topic":"json","partition":1,"offset":0,"timestamp":1002,"key_base64":"/w==","headers":[{"key":"a","value":null},{"key":"a","value":""}],"value_base64":"AP8="}"#,
    ];
    let saved_on_windows = format!("\u{feff}{}\r\n\r\n", records.join("\r\n"));
    let summary = succeed(
        command(&node, "produce json --input json --output json"),
        &saved_on_windows,
    );
    let summary: Value = serde_json::from_str(&summary).unwrap();
    assert_eq!(
        summary,
        json!([{"topic": "json", "acknowledged": 3, "failed": 0}])
    );
    assert_eq!(consume(&node, "json -o beginning --output json"), records);

    let elsewhere = r#"{"partition":5,"value":"x"}"#;
    let error = fail(command(&node, "produce json --input json"), elsewhere);
    assert!(error.contains("topic json has no partition 5"), "{error}");
    succeed(
        command(&node, "produce json --input json --repartition"),
        elsewhere,
    );
}

#[test]
fn the_records_before_a_malformed_line_are_delivered() {
    let node = DevNode::shared();
    succeed(command(&node, "topics create malformed -p 1"), "");
    let error = fail(
        command(&node, "produce malformed -K :"),
        "a:1\n\nb:2\noops\nc:3\n",
    );
    assert!(error.contains("2 of the 2 records before line 4"), "{error}");
    assert_eq!(consume(&node, "malformed -o beginning -f %k=%s"), ["a=1", "b=2"]);
}

#[test]
fn a_start_position_applies_to_every_partition() {
    let node = DevNode::shared();
    create_with_records(&node, "positions");
    for (position, expected) in [
        ("-1", &["0@2", "1@2"][..]),
        ("1970-01-01T00:00:01.500Z", &["0@1", "0@2", "1@1", "1@2"]),
        ("2 -p 1", &["1@2"]),
        ("10m", &[]),
        ("end", &[]),
    ] {
        assert_eq!(
            consume(&node, &format!("positions -f %p@%o -o {position}")),
            expected,
            "{position}"
        );
    }
}

#[test]
fn records_are_deleted_only_up_to_the_boundary_and_only_when_confirmed() {
    let node = DevNode::shared();
    create_with_records(&node, "trimmed");
    let delete = |words: &str| command(&node, &format!("topics delete-records trimmed {words}"));
    let remaining = || consume(&node, "trimmed -o beginning -f %p@%o");
    for (words, reason) in [
        ("--all", "pass --yes"),
        ("--before-offset 1 --yes", "add --partition"),
        ("--before-offset 4 -p 0 --yes", "above the latest offset"),
    ] {
        let error = fail(delete(words), "");
        assert!(error.contains(reason), "{error}");
    }
    let plan: Value = serde_json::from_str(&succeed(delete("--all --dry-run --output json"), "")).unwrap();
    assert_eq!(plan[1]["new_start_offset"], 3);
    assert_eq!(remaining().len(), 6);

    succeed(delete("--before-time 1970-01-01T00:00:02Z --yes"), "");
    succeed(delete("--before-offset 2 -p 1 --yes"), "");
    assert_eq!(remaining(), ["0@1", "0@2", "1@2"]);
    succeed(delete("--older-than 1d --yes"), "");
    assert!(remaining().is_empty());
}

#[test]
fn a_profile_overrides_the_environment_and_a_flag_overrides_the_profile() {
    let node = DevNode::shared();
    let home = tempfile::tempdir().unwrap();
    let with_home = |words: &str| {
        let mut command = ottla(&words.split(' ').collect::<Vec<_>>());
        command.env("XDG_CONFIG_HOME", home.path());
        command.env("OTTLA_BOOTSTRAP_SERVER", "not an address");
        command.env("OTTLA_COMMAND_CONFIG", home.path().join("missing"));
        command
    };
    succeed(with_home(&format!("profiles set dev -b {}", node.address())), "");
    succeed(with_home("topics create profiled --profile dev"), "");
    let mut consume = with_home("consume profiled --exit");
    consume.env("OTTLA_PROFILE", "dev");
    succeed(consume, "");
    let error = fail(with_home("topics --profile dev list -b ,"), "");
    assert!(error.contains("names no broker"), "{error}");
    let error = fail(with_home("topics list --profile prod"), "");
    assert!(error.contains("the profiles are dev"), "{error}");

    succeed(with_home("profiles use dev"), "");
    let mut overridden = with_home("topics list");
    overridden.env_remove("OTTLA_COMMAND_CONFIG");
    assert!(fail(overridden, "").contains("not an address"));
    let mut by_default = with_home("topic list");
    by_default
        .env_remove("OTTLA_BOOTSTRAP_SERVER")
        .env_remove("OTTLA_COMMAND_CONFIG");
    assert!(succeed(by_default, "").contains("profiled"));
}

#[test]
fn an_unreachable_bootstrap_server_is_named() {
    // The port is bound, so that nothing else can take it, but it refuses connections.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let dir = tempfile::tempdir().unwrap();
    let mut consumer = ServerNode::spawn(
        ottla(&["consume", "orders", "-b", &address]),
        dir.path().join("log"),
    );
    let expected = format!("cannot reach {address} (the connection is refused)");
    consumer.expect_log(TIMEOUT, "the warning", |output| output.contains(&expected));
}

#[test]
fn records_of_all_three_formats_round_trip_through_the_registry() {
    let node = DevNode::start(&[]);
    let ottla = |words: &str, input: &str| succeed(command(&node, words), input);
    ottla(
        "schemas register money.proto - --type protobuf",
        "syntax = 'proto3'; message Money { sint64 cents = 1; }",
    );
    for (format, schema, register, produce) in [
        (
            "avro",
            r#"{"type":"record","name":"O","fields":[{"name":"total","type":{"type":"map","values":"long"}}]}"#,
            "",
            "",
        ),
        (
            "protobuf",
            "syntax = 'proto3'; import 'money.proto'; message A {} message O { Money total = 1; }",
            " --reference money.proto=money.proto",
            " --value-message O",
        ),
        ("json", r#"{"type":"object","required":["total"]}"#, "", ""),
    ] {
        ottla(
            &format!("schemas register {format}-value - --type {format}{register}"),
            schema,
        );
        ottla(&format!("topics create {format} -p 1"), "");
        ottla(&format!("topics create {format}-copy -p 1"), "");
        let produce = format!("produce {format} --value-schema latest{produce}");
        let order = r#"{"total":{"cents":-9007199254740993}}"#;
        ottla(&produce, &format!("{order}\n\n"));
        let error = fail(command(&node, &produce), r#"{"totl":1}"#);
        assert!(
            error.contains("line 1") && error.contains("does not fit schema"),
            "{error}"
        );
        assert_eq!(
            consume(&node, &format!("{format} -o beginning --decode")),
            [order]
        );

        assert_eq!(
            consume(
                &node,
                &format!("{format} --until end --filter json.total.cents<0 -f %o")
            ),
            ["0"]
        );
        let lines = consume(&node, &format!("{format} -o beginning --decode --output json"));
        ottla(&format!("produce {format}-copy --input json"), &lines[0]);
        let stored = |topic: &str| {
            run(
                command(&node, &format!("consume {topic} -o beginning --exit")),
                "",
            )
            .stdout
        };
        assert_eq!(stored(&format!("{format}-copy")), stored(format), "{lines:?}");
    }
    ottla("produce json", "second\n");
    ottla("topics delete-records json --before-offset 1 --yes", "");
    for deleted in ["0", "-2"] {
        assert_eq!(consume(&node, &format!("json -o {deleted} --decode")), ["second"]);
    }
    let error = fail(
        command(
            &node,
            "topics delete-records json --before-time 2262-01-01T00:00:00Z --yes",
        ),
        "",
    );
    assert!(error.contains("in the future"), "{error}");
    let altered = ottla(
        "configs alter --topic json --set retention.ms=-1 --output json",
        "",
    );
    assert_eq!(
        serde_json::from_str::<Value>(&altered).unwrap(),
        json!([{"result": "altered"}])
    );
    let error = fail(command(&node, "schemas check avro-value -"), "\"string\"");
    assert!(error.contains("TYPE_MISMATCH"), "{error}");
    assert!(ottla("schemas compatibility avro-value --set none", "").contains("NONE"));
    ottla("schemas register avro-value -", "\"string\"");
    ottla("schemas delete avro-value --version 1", "");
    let listed: Value = serde_json::from_str(&ottla("schemas list avro-value --output json", "")).unwrap();
    assert_eq!(
        listed,
        json!([{"subject": "avro-value", "version": 2, "id": 5, "type": "AVRO", "deleted": false}])
    );
    assert_eq!(ottla("schemas get --id 5", ""), "\"string\"\n");
}

#[test]
fn a_filter_and_an_end_position_select_records() {
    let node = DevNode::shared();
    create_with_records(&node, "ranged");
    assert_eq!(consume(&node, "ranged --until 1"), ["0", "1"]);
    assert_eq!(
        consume(&node, "ranged -o 1 --until 1970-01-01T00:00:03Z"),
        ["2", "3"]
    );
    assert_eq!(
        consume(
            &node,
            "ranged --until 99 --filter value==0||partition==1&&offset>1"
        ),
        ["0", "5"]
    );
    assert!(
        fail(command(&node, "consume ranged --filter offset=>1"), "").contains("`=>` is not an operator")
    );
    // Rejected records are committed, but not those from the end position on.
    assert_eq!(
        consume(&node, "ranged --group ranged --until 2 --filter value==0"),
        ["0"]
    );
    assert_eq!(super::committed(&node, "ranged", "ranged"), Some(2));
}

#[test]
fn settings_have_units_and_a_topic_has_a_summary() {
    let node = DevNode::shared();
    let ottla = |words: &str| succeed(command(&node, words), "");
    ottla("topics create summed -p 1 --config retention.ms=2w");
    ottla("configs alter --topic summed --set retention.bytes=10GiB");
    succeed(command(&node, "produce summed"), "a\nb\n");
    assert!(ottla("configs describe --topic summed").contains("10737418240 (10GiB)"));
    assert!(ottla("configs describe --topic summed --output json").contains(r#""1209600000""#));
    // On a busy machine, a lookup may miss its time limit.
    let deadline = std::time::Instant::now() + TIMEOUT;
    loop {
        let summary = ottla("topics describe summed");
        if ["2, counted", "14d, up to 10GiB", "B before replication"]
            .iter()
            .all(|text| summary.contains(text))
        {
            break;
        }
        assert!(std::time::Instant::now() < deadline, "{summary}");
    }
}

#[test]
fn if_not_exists_forgives_only_an_existing_topic() {
    let node = DevNode::shared();
    let create = |words: &str| command(&node, &format!("topics create {words}"));
    assert!(succeed(create("made.once --if-not-exists"), "").contains("made.once"));
    assert_eq!(succeed(create("made.once -p 2 --if-not-exists"), ""), "");
    for words in [
        "made.once",
        "made_once --if-not-exists",
        "never-made -r 9 --if-not-exists",
    ] {
        fail(create(words), "");
    }
}

#[test]
fn protobuf_without_a_schema_id_is_written_filtered_and_copied() {
    let node = DevNode::start(&[]);
    let ottla = |words: &str, input: &str| succeed(command(&node, words), input);
    ottla(
        "schemas register shop - --type protobuf",
        "syntax = 'proto3'; message A {} message Order { repeated int32 sizes = 1; }",
    );
    ottla(
        "topics create plain -p 1 --config ottla.protobuf.value.schema=shop#Order",
        "",
    );
    ottla(
        "produce plain -K | --key-type int64 --value-schema latest",
        "1025|{\"sizes\":[3,4]}\n7|{}\n",
    );
    assert!(ottla("topics describe plain", "").contains("shop version 1"));
    // The first has an unknown field, and the second is text that is also valid Protobuf.
    ottla("produce plain", "\x08\x05\x10\x01\nhi\n");
    let stored = |topic: &str| ottla(&format!("consume {topic} --until end -f %k|%s"), "");
    assert_eq!(ottla("consume plain --until 1", ""), "\n\x02\x03\x04\n");
    assert_eq!(
        consume(&node, "plain -o 1 --decode"),
        ["hi", r#"{"sizes":[5]}"#, r#"{"sizes":[]}"#]
    );
    assert_eq!(
        consume(&node, "plain -o 0 --filter key=1025&&json.sizes[*]=4 -f %o"),
        ["0"]
    );

    ottla("topics create copy -p 1", "");
    ottla(
        "produce copy --input json",
        &ottla("consume plain --until end --decode --output json", ""),
    );
    assert_eq!(stored("copy"), stored("plain"));

    // Validation accepts only records with an id, so there must be a way to write one.
    ottla("produce plain --value-schema 1", "{\"sizes\":[3]}\n");
    assert_eq!(
        ottla("consume plain -o 4 --exit", ""),
        "\0\0\0\0\x01\x02\x02\n\x01\x03\n"
    );

    let output = run(command(&node, "consume plain --until end --filter sizes=4"), "");
    assert!(
        output.status.success() && String::from_utf8_lossy(&output.stderr).contains("json.sizes"),
        "{output:?}"
    );
}
