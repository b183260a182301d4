//! Cases that need a second broker: too few in-sync replicas, stale epochs, and a broker that was down while a topic
//! was deleted.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, FetchRequest, ProduceRequest,
    create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig},
    delete_topics_request::DeleteTopicState,
    fetch_request::{FetchPartition, FetchTopic},
};
use protocol::ErrorCode;
use tempfile::TempDir;

use super::{
    fixture::BadInputFixture,
    ground::{TIMEOUT_MS, Topic, only_partition, produce, produce_request},
    internal::replicate_in,
    reads::{fetch_from, fetch_request, list_offsets, offset_for_epoch},
};
use harness::{
    Client, batch, free_port, records_of,
    server_node::{ServerNode, broker_properties, client, loopback},
    text, topic_name,
};

/// The timeout for a metadata change to reach every broker, allowing for a busy machine.
const SETTLED: Duration = Duration::from_secs(60);

/// A cluster of node 1, which is both broker and controller, and broker 2.
struct Two {
    fixture: BadInputFixture,
    second: ServerNode,
    port: u16,
    voters: String,
    dir: TempDir,
}

impl Two {
    fn start() -> Self {
        let fixture = BadInputFixture::start(&[]);
        let dir = tempfile::tempdir().unwrap();
        let port = free_port();
        let voters = format!("1@127.0.0.1:{}", fixture.node.address().port() + 10_100);
        let second = start_second(&dir, port, &voters);
        Self {
            fixture,
            second,
            port,
            voters,
            dir,
        }
    }

    fn restart_second(&mut self) {
        self.second.kill();
        self.second = start_second(&self.dir, self.port, &self.voters);
    }

    fn to_second(&self) -> Client {
        client(self.port)
    }

    /// Creates a topic of one partition with these replicas. The first replica leads.
    fn topic(&self, name: &str, replicas: &[i32], min_isr: &str) -> Result<Topic, ErrorCode> {
        let assigned = replicas.iter().map(|id| (*id).into()).collect();
        let request = CreateTopicsRequest::default()
            .with_timeout_ms(TIMEOUT_MS)
            .with_topics(vec![
                CreatableTopic::default()
                    .with_name(topic_name(name))
                    .with_num_partitions(-1)
                    .with_replication_factor(-1)
                    .with_assignments(vec![
                        CreatableReplicaAssignment::default().with_broker_ids(assigned),
                    ])
                    .with_configs(vec![
                        CreatableTopicConfig::default()
                            .with_name(text("min.insync.replicas"))
                            .with_value(Some(text(min_isr))),
                    ]),
            ]);
        let created = self.fixture.client().call(7, &request).topics.remove(0);
        match ErrorCode::from_code(created.error_code).unwrap() {
            ErrorCode::None => Ok(Topic {
                name: name.to_owned(),
                id: created.topic_id,
            }),
            error => Err(error),
        }
    }

    fn delete(&self, topic: &Topic) {
        let request = DeleteTopicsRequest::default()
            .with_timeout_ms(TIMEOUT_MS)
            .with_topics(vec![
                DeleteTopicState::default().with_name(Some(topic_name(&topic.name))),
            ]);
        let deleted = self.fixture.client().call(6, &request).responses.remove(0);
        assert_eq!(deleted.error_code, 0, "{:?}", deleted.error_message);
    }
}

fn start_second(dir: &TempDir, port: u16, voters: &str) -> ServerNode {
    let logs: PathBuf = dir.path().join("logs");
    let mut second = ServerNode::start(dir.path(), "second", &broker_properties(2, port, voters, &logs));
    second.expect_ready(loopback(port), SETTLED);
    second
}

/// Repeats a request until it returns `expected`.
fn eventually(what: &str, expected: ErrorCode, mut ask: impl FnMut() -> i16) {
    let deadline = Instant::now() + SETTLED;
    loop {
        let code = ask();
        if code == expected.code() {
            return;
        }
        assert!(Instant::now() < deadline, "{what}: {code}, expected {expected}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn produce_once(client: &mut Client, topic: &Topic, acks: i16) -> i16 {
    only_partition(client.call(13, &produce_request(13, topic, acks, batch(&[b"x"])))).error_code
}

#[test]
fn not_enough_replicas_and_stale_epochs_are_rejected() {
    let mut two = Two::start();
    let topic = two.topic("two-of-two", &[1, 2], "2").unwrap();
    let follows = two.topic("led-by-two", &[2, 1], "1").unwrap();
    let (mut first, mut second) = (two.fixture.client(), two.to_second());
    eventually("both are there", ErrorCode::None, || {
        produce_once(&mut first, &topic, -1)
    });
    eventually("broker 2 leads", ErrorCode::None, || {
        produce_once(&mut second, &follows, -1)
    });
    let last = produce(&mut first, &topic, batch(&[b"acknowledged"]));

    // Broker 2 is paused and then killed before it can replicate, so the waiting batch is appended but not acknowledged
    // by it.
    two.second.signal("STOP");
    let waiting = first.send(13, &produce_request(13, &topic, -1, batch(&[b"waits"])));
    // The batch is in the log once another client's record gets a later offset. With acks=1, that client does not wait
    // for broker 2.
    let mut other = two.fixture.client();
    let mut others = 0;
    eventually("the record that waits is appended", ErrorCode::None, || {
        let request = produce_request(13, &topic, 1, batch(&[b"other"]));
        let response = only_partition(other.call(13, &request));
        assert_eq!(response.error_code, 0, "acks=1 waits for nobody");
        others += 1;
        let behind = response.base_offset == last + others + 1;
        if behind {
            ErrorCode::None
        } else {
            ErrorCode::RequestTimedOut
        }
        .code()
    });
    two.second.kill();
    let response = only_partition(first.receive::<ProduceRequest>(13, waiting));
    let after = ErrorCode::NotEnoughReplicasAfterAppend;
    assert_eq!(
        ErrorCode::from_code(response.error_code),
        Some(after),
        "{response:?}"
    );
    two.fixture
        .after("ISR < min.insync.replicas, after the append", after.name());

    let before = ErrorCode::NotEnoughReplicas;
    assert_eq!(produce_once(&mut first, &topic, -1), before.code());
    two.fixture
        .after("ISR < min.insync.replicas, before the append", before.name());
    assert_eq!(produce_once(&mut first, &topic, 1), 0);
    two.fixture.after("the same with acks=1", "NONE");

    // Broker 1 takes over broker 2's partition in a later epoch.
    eventually("broker 1 leads", ErrorCode::None, || {
        produce_once(&mut first, &follows, -1)
    });
    let mut stale = fetch_request(&follows, 0);
    stale.topics[0].partitions[0].current_leader_epoch = 0;
    let fenced = ErrorCode::FencedLeaderEpoch;
    let fetched = first.call(16, &stale).responses.remove(0).partitions.remove(0);
    assert_eq!(fetched.error_code, fenced.code());
    assert_eq!(list_offsets(&mut first, &follows, 0), fenced.code());
    assert_eq!(offset_for_epoch(&mut first, &follows, 0), fenced.code());
    two.fixture.after(
        "Fetch, ListOffsets, OffsetForLeaderEpoch with a stale epoch",
        fenced.name(),
    );
    let code = replicate_in(&two.fixture, &follows, 0);
    assert_eq!(code, i32::from(fenced.code()));
    two.fixture.after("replication in a stale epoch", fenced.name());

    // The rejected request succeeds once broker 2 is back.
    two.restart_second();
    eventually("both are back", ErrorCode::None, || {
        produce_once(&mut first, &topic, -1)
    });
    assert!(fetch_from(&mut first, &topic, 0).high_watermark > last + others);
    let kept = fetch_from(&mut first, &topic, last);
    assert_eq!(
        records_of(&kept.records.unwrap())[0].0.base_offset.get(),
        last,
        "what was acknowledged is there"
    );
    two.fixture.after("ISR = min.insync.replicas again", "NONE");
}

/// A broker's response to a fetch that names the topic.
fn fetch_by_name(client: &mut Client, name: &str) -> (i16, i64, usize) {
    let request = FetchRequest::default().with_max_bytes(1 << 20).with_topics(vec![
        FetchTopic::default()
            .with_topic(topic_name(name))
            .with_partitions(vec![FetchPartition::default().with_partition_max_bytes(1 << 20)]),
    ]);
    let mut response = client.call(12, &request);
    let partition = response.responses.remove(0).partitions.remove(0);
    let bytes = partition.records.map_or(0, |records| records.len());
    (partition.error_code, partition.high_watermark, bytes)
}

/// A broker that was down while a topic was deleted and created again never serves the old data, whoever
/// leads the new topic.
#[test]
fn a_broker_that_missed_a_topic_recreation_serves_no_old_data() {
    let mut two = Two::start();
    let mut second = two.to_second();
    let moved = two.topic("moved", &[2], "1").unwrap();
    let stays = two.topic("stays", &[2], "1").unwrap();
    for topic in [&moved, &stays] {
        eventually("broker 2 leads", ErrorCode::None, || {
            produce_once(&mut second, topic, -1)
        });
        produce(&mut second, topic, batch(&[b"old"]));
        assert!(fetch_by_name(&mut second, &topic.name).2 > 0);
    }

    two.second.kill();
    for topic in [&moved, &stays] {
        two.delete(topic);
    }
    let moved_again = two.topic("moved", &[1], "1").unwrap();
    // The controller may or may not assign replicas to a broker that is down. Both are valid.
    let early = two.topic("stays", &[2], "1");
    two.restart_second();
    let stays_again = match early {
        Ok(topic) => topic,
        Err(_) => two.topic("stays", &[2], "1").unwrap(),
    };

    let (mut first, mut second) = (two.fixture.client(), two.to_second());
    // The old topic ids are unknown.
    for topic in [&moved, &stays] {
        let response = fetch_from(&mut second, topic, 0);
        assert_eq!(response.error_code, ErrorCode::UnknownTopicId.code());
        assert!(response.records.is_none_or(|records| records.is_empty()));
    }
    two.fixture.after("the old topic by its id", "UNKNOWN_TOPIC_ID");
    // For a fetch by name, broker 2 redirects the client to the new leader.
    let (code, _, bytes) = fetch_by_name(&mut second, "moved");
    assert_eq!((code, bytes), (ErrorCode::NotLeaderOrFollower.code(), 0));
    eventually("broker 1 leads", ErrorCode::None, || {
        produce_once(&mut first, &moved_again, -1)
    });
    assert_eq!(fetch_by_name(&mut first, "moved").1, 1, "the new record alone");
    two.fixture.after(
        "a topic that moved to another broker, by its name",
        "NOT_LEADER_OR_FOLLOWER",
    );
    // The new partition that broker 2 leads is empty.
    eventually("broker 2 serves", ErrorCode::None, || {
        fetch_by_name(&mut second, "stays").0
    });
    assert_eq!(fetch_by_name(&mut second, "stays"), (0, 0, 0));
    eventually("broker 2 leads", ErrorCode::None, || {
        produce_once(&mut second, &stays_again, -1)
    });
    assert_eq!(fetch_by_name(&mut second, "stays").1, 1, "the new record alone");
    two.fixture.after(
        "a topic that it leads again, by its name",
        "empty, then the new record alone",
    );
}
