//! `ottla mirror check` and `ottla mirror verify`, with one node as the source and another as the target.

use harness::{DevNode, batch, server_node::ottla, succeed, topic_name, wait_until};
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use serde_json::Value;

fn create(node: &DevNode, topic: &str) {
    let address = node.address().to_string();
    succeed(&mut ottla(&[
        "topics",
        "create",
        topic,
        "--partitions",
        "1",
        "--bootstrap-server",
        &address,
    ]));
}

fn produce(node: &DevNode, topic: &str, values: &[&[u8]]) {
    let partition = PartitionProduceData::default().with_records(Some(batch(values)));
    let topic = TopicProduceData::default()
        .with_name(topic_name(topic))
        .with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(60_000)
        .with_topic_data(vec![topic]);
    wait_until("the batch is acknowledged", || {
        node.client().call(9, &request).responses[0].partition_responses[0].error_code == 0
    });
}

#[test]
fn a_copy_is_checked_before_and_verified_after() {
    let (source, target) = (DevNode::start(&[]), DevNode::start(&[]));
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&config, format!("bootstrap.servers={}\n", source.address())).unwrap();
    let run = |arguments: &[&str]| {
        let mut command = ottla(&[
            "mirror",
            "--output",
            "json",
            "--bootstrap-server",
            &target.address().to_string(),
        ]);
        let output = command
            .args(arguments)
            .arg("--source-config")
            .arg(config.path())
            .output()
            .unwrap();
        (
            output.status.code().unwrap(),
            serde_json::from_slice(&output.stdout).unwrap_or(Value::Null),
        )
    };
    create(&source, "orders");
    produce(&source, "orders", &[b"a", b"b"]);

    let (code, report) = run(&["check"]);
    assert_eq!((code, &report["verdict"]), (0, &"ready".into()), "{report}");
    assert_eq!(report["data_bytes"], batch(&[b"a", b"b"]).len());
    let (code, rows) = run(&["verify"]);
    assert_eq!((code, &rows[0]["result"]), (1, &"missing".into()), "{rows}");

    create(&target, "orders");
    let (code, report) = run(&["check"]);
    assert_eq!(
        (code, &report["findings"][0]["check"]),
        (1, &"topic-exists".into()),
        "{report}"
    );
    let (code, rows) = run(&["verify"]);
    assert_eq!((code, &rows[0]["lag"]), (2, &2.into()), "{rows}");

    produce(&target, "orders", &[b"a", b"b"]);
    let (code, rows) = run(&["verify"]);
    assert_eq!((code, &rows[0]["verified_records"]), (0, &2.into()), "{rows}");

    produce(&source, "orders", &[b"c", b"d"]);
    produce(&target, "orders", &[b"c", b"X"]);
    let (code, rows) = run(&["verify", "--topics", "ord.*"]);
    assert_eq!((code, &rows[0]["first_difference"]), (1, &3.into()), "{rows}");
    assert_eq!(run(&["verify", "--topics", "ord"]), (2, Value::Null));
}
