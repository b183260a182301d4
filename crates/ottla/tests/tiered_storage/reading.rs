//! Clients see the same log before and after its records move to the store.

use std::net::SocketAddr;

use harness::{DevNode, batch, batch_with, http_get, succeed, wait_until};
use protocol::batch::BatchBuilder;
use protocol::grpc::v1::fetch_request::Start;
use protocol::grpc::v1::records_client::RecordsClient;
use protocol::grpc::v1::{EarliestOffset, FetchRequest, IsolationLevel};
use protocol::wall_ms;

use super::*;
use harness::kafka_requests::leader;
use harness::share_member::{Member, configure_group};

/// The offsets that the gRPC API returns with `read_committed`.
fn grpc_offsets(broker: SocketAddr, start: Start) -> Vec<i64> {
    let request = FetchRequest {
        topic: TOPIC.to_owned(),
        start: Some(start),
        stop_at_end: true,
        isolation: IsolationLevel::ReadCommitted.into(),
        ..FetchRequest::default()
    };
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut client = RecordsClient::connect(format!("http://{broker}")).await.unwrap();
        let (mut stream, mut offsets) = (client.fetch(request).await.unwrap().into_inner(), Vec::new());
        while let Some(response) = stream.message().await.unwrap() {
            offsets.extend(response.records.iter().map(|record| record.offset));
        }
        offsets
    })
}

#[test]
fn remote_records_read_like_local_ones_and_new_replicas_do_not_copy_them() {
    let store = FolderStore::new();
    let cluster = store.cluster(&[1, 2, 101]);
    create_topic(
        &cluster,
        1,
        "--config retention.ms=-1 --config segment.bytes=1048576",
    );
    // The timestamps are out of order, and the records fill several segments.
    let base = wall_ms() - 100_000;
    for age in [10, 30, 20, 90, 50, 60] {
        let header = BatchBuilder {
            base_timestamp: base + age,
            max_timestamp: base + age,
            ..BatchBuilder::default()
        };
        produce(&cluster, 0, &batch_with(&header, &[&vec![b'x'; 400_000]])).unwrap();
    }
    let mut idempotent = Producer::new(&cluster, false);
    let retried = idempotent.next_batch(b"once");
    let retried_offset = produce(&cluster, 0, &retried).unwrap();
    produce_transactions(&cluster);
    let observe = || {
        let offsets = [
            EARLIEST,
            LATEST,
            MAX_TIMESTAMP,
            0,
            base + 20,
            base + 40,
            base + 95,
            i64::MAX,
        ];
        let starts = [
            Start::Earliest(EarliestOffset {}),
            Start::TimestampMs(base + 40),
            Start::Offset(12),
        ];
        (
            offsets.map(|timestamp| list_offset(&cluster, timestamp)),
            starts.map(|start| [1, 2].map(|broker| grpc_offsets(cluster.address(broker), start))),
            (
                batches_from(&cluster, 0),
                batches_from(&cluster, 4),
                consume(&cluster, TOPIC),
            ),
        )
    };
    let local = observe();
    assert!(local.2.2.ends_with(VISIBLE));
    assert_eq!(
        [EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD].map(|at| list_offset(&cluster, at)),
        [0, -1, -1]
    );

    set(&cluster, &["remote.storage.enable=true", "local.retention.ms=1"]);
    let end = wait_until_only_remote(&cluster);
    let first = leader(&cluster, 0);
    wait_until("the local segments are deleted", || {
        local_bytes(&cluster, first) == 0
    });
    assert_eq!(list_offset(&cluster, LATEST_TIERED), end - 1);
    assert_eq!(list_offset(&cluster, EARLIEST_PENDING_UPLOAD), end);
    let remote = observe();
    assert_eq!((remote.0, &remote.1), (local.0, &local.1));
    assert!(remote.2 == local.2, "the records differ");
    configure_group(&cluster, &["share.auto.offset.reset=earliest"]);
    assert_eq!(Member::join(&cluster, "a").fetch(1), [(0, 0, 1)]);
    let row = status(&cluster);
    assert_eq!(
        (&row["start"], &row["tiered_end"], &row["not_uploaded"]),
        (&0.into(), &end.into(), &0.into())
    );
    let stored: usize = local.2.0.iter().map(Bytes::len).sum();
    assert_eq!(row["remote"], stored);
    wait_until("the metrics show the remote size", || {
        let page = http_get(cluster.address(first), "/metrics").unwrap();
        page.contains(&format!("ottla_tier_remote_bytes {stored}\n"))
    });

    // The leader keeps a local copy of uploaded records, which a new replica skips.
    set(&cluster, &["local.retention.ms=-2"]);
    let large = produce(&cluster, 0, &batch(&[&vec![b'y'; 500_000]])).unwrap();
    wait_until("the record is uploaded", || {
        list_offset(&cluster, LATEST_TIERED) == large
    });
    produce(&cluster, 0, &batch(&[b"tail"])).unwrap();
    let (second, everything) = (3 - first, batches_from(&cluster, large));
    move_to(&cluster, &[second]);
    // The last record may have been uploaded too.
    let copied = local_bytes(&cluster, second);
    assert!(copied < 1000, "{copied} bytes were copied");
    assert_eq!(
        produce(&cluster, 0, &retried),
        Ok(retried_offset),
        "the new replica knows the producer"
    );
    assert!(
        batches_from(&cluster, 0) == [local.2.0, everything].concat(),
        "the records differ"
    );
}

#[test]
fn a_development_node_needs_no_setup() {
    let node = DevNode::start(&[
        "remote.log.manager.task.interval.ms=100",
        "ottla.tier.upload.interval.ms=1",
    ]);
    let ottla = |line: &str| {
        let mut command = harness::server_node::ottla(&line.split(' ').collect::<Vec<_>>());
        command.env("OTTLA_BOOTSTRAP_SERVER", node.address().to_string());
        command
    };
    succeed(&mut ottla(&format!(
        "topics create {TOPIC} --partitions 1 {TIERED}"
    )));
    let input = node.data().with_file_name("input");
    fs::write(&input, "one\ntwo\n").unwrap();
    succeed(ottla(&format!("produce {TOPIC}")).stdin(fs::File::open(input).unwrap()));
    wait_until("the records are evicted", || {
        let rows = succeed(&mut ottla(&format!("tier status {TOPIC} --output json")));
        serde_json::from_str::<Value>(&rows).unwrap()[0]["local_start"] == 2
    });
    assert_eq!(
        succeed(&mut ottla(&format!("consume {TOPIC} --from-beginning --exit"))),
        "one\ntwo\n"
    );
}
