//! `ottla transactions`, checked with gRPC readers: a hanging transaction is found and aborted, and a live one is not
//! affected.

use std::process::{Command, Output};

use protocol::ErrorCode;
use protocol::grpc::v1::{
    EarliestOffset, FetchRequest, IsolationLevel, fetch_request::Start, records_client::RecordsClient,
};
use serde_json::Value;

use super::{
    ground::{topic, wait_for},
    transactions::{FIRST_PROTOCOL, Writer},
};
use harness::DevNode;

const ABORTED: &str = "[\n  {\n    \"result\": \"aborted\"\n  }\n]\n";

fn ottla_transactions(node: &DevNode, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    command.arg("transactions").args(arguments);
    let address = node.address().to_string();
    command.args(["--output", "json", "--bootstrap-server", &address]);
    command.output().expect("the binary runs")
}

/// Runs a command that must succeed, and returns its output.
fn output(node: &DevNode, arguments: &[&str]) -> String {
    let output = ottla_transactions(node, arguments);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {errors}");
    String::from_utf8(output.stdout).expect("text")
}

fn rows(node: &DevNode, arguments: &[&str]) -> Vec<Value> {
    serde_json::from_str(&output(node, arguments)).expect("JSON")
}

fn refused(node: &DevNode, arguments: &[&str]) -> String {
    let output = ottla_transactions(node, arguments);
    assert!(!output.status.success(), "{arguments:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// The offsets that a gRPC reader gets, from the first to the end.
fn offsets(node: &DevNode, topic: &str, isolation: IsolationLevel) -> Vec<i64> {
    let request = FetchRequest {
        topic: topic.to_owned(),
        start: Some(Start::Earliest(EarliestOffset {})),
        stop_at_end: true,
        isolation: isolation.into(),
        ..FetchRequest::default()
    };
    let address = format!("http://{}", node.address());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let mut client = RecordsClient::connect(address).await.unwrap();
        let mut stream = client.fetch(request).await.unwrap().into_inner();
        let mut offsets = Vec::new();
        while let Some(message) = stream.message().await.unwrap() {
            offsets.extend(message.records.iter().map(|record| record.offset));
        }
        offsets
    })
}

#[test]
fn a_hanging_transaction_is_found_and_aborted() {
    // Without transaction verification, a late batch begins a transaction that no coordinator knows.
    let node = DevNode::start(&["transaction.partition.verification.enable=false"]);
    let topic = topic(&node, "hangs");
    let mut late = Writer::new(&node, 4, "late");
    assert_eq!(late.write(FIRST_PROTOCOL, &topic), (0, 0));
    let mut alive = Writer::new(&node, 4, "alive");
    assert_eq!(alive.write(13, &topic), (0, 1));

    let hanging = ["find-hanging", "--topic", "hangs", "--open-for", "0s"];
    let found = rows(&node, &hanging);
    assert_eq!(found.len(), 1, "{found:?}");
    assert_eq!(found[0]["start_offset"], 0);
    assert_eq!(found[0]["producer_id"], late.producer_id.0);
    assert!(rows(&node, &["find-hanging"]).is_empty(), "it is not old enough");

    let abort = |offset| {
        [
            "abort",
            "--topic",
            "hangs",
            "--partition",
            "0",
            "--start-offset",
            offset,
        ]
    };
    let why = refused(&node, &abort("1"));
    assert!(why.contains("transactional id alive"), "{why}");
    assert_eq!(output(&node, &abort("0")), ABORTED);
    assert!(refused(&node, &abort("0")).contains("no open transaction"));
    assert!(rows(&node, &hanging).is_empty());

    // The first transaction's marker is at offset 2.
    assert_eq!(alive.write(13, &topic), (0, 3));
    let ongoing = rows(&node, &["list", "--state", "ongoing"]);
    assert_eq!(ongoing.len(), 1, "{ongoing:?}");
    assert_eq!(ongoing[0]["transactional_id"], "alive");
    let described = rows(&node, &["describe", "alive"]);
    assert_eq!(described[0]["partitions"], "hangs:0");
    assert!(offsets(&node, "hangs", IsolationLevel::ReadCommitted).is_empty());

    assert_eq!(output(&node, &["abort", "--transactional-id", "alive"]), ABORTED);
    assert!(refused(&node, &["abort", "--transactional-id", "alive"]).contains("CompleteAbort"));
    let fenced = ErrorCode::InvalidProducerEpoch.code();
    assert_eq!(alive.write(13, &topic).0, fenced, "its place is taken");

    let mut next = Writer::new(&node, 4, "alive");
    assert_eq!(next.write(13, &topic), (0, 5));
    assert_eq!(next.end(5, true), 0);
    wait_for("the marker", || {
        offsets(&node, "hangs", IsolationLevel::ReadCommitted) == [5]
    });
    let all = offsets(&node, "hangs", IsolationLevel::ReadUncommitted);
    assert_eq!(all, [0, 1, 3, 5]);
}
