//! A broker whose clock is a month ahead deletes nothing early, and reports the skew.

use std::{
    fs,
    net::SocketAddr,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use harness::{
    Client, DevNode, free_port,
    server_node::{ServerNode, broker_properties, loopback, ottla, properties},
    text, topic_name,
};
use kafka_protocol::messages::{
    FindCoordinatorRequest, GroupId, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest,
    ListGroupsRequest, OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest,
    join_group_request::JoinGroupRequestProtocol,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    sync_group_request::SyncGroupRequestAssignment,
};
use protocol::ErrorCode;

/// The timeout for one step, allowing for a busy machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const MONTH: &str = "+30d";

/// Debian's libfaketime, on any architecture.
fn faketime() -> PathBuf {
    let folders = fs::read_dir("/usr/lib").unwrap();
    folders
        .filter_map(Result::ok)
        .map(|entry| entry.path().join("faketime/libfaketime.so.1"))
        .find(|library| library.exists())
        .expect("libfaketime is missing (Debian: apt-get install faketime)")
}

fn wait_for(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "{what}: not in time");
        thread::sleep(POLL_INTERVAL);
    }
}

fn group_id(name: &str) -> GroupId {
    GroupId(text(name))
}

/// Group ids that the broker at this address coordinates and has loaded.
fn groups_of(address: SocketAddr) -> impl Iterator<Item = String> {
    let mut client = Client::connect(address);
    (0..)
        .map(|number| format!("group-{number}"))
        .filter(move |group| {
            let find = FindCoordinatorRequest::default().with_key(text(group));
            let mut found = None;
            wait_for("a coordinator", || {
                let response = client.call(0, &find);
                found = (response.error_code == 0).then_some(response.port);
                found.is_some()
            });
            if found != Some(i32::from(address.port())) {
                return false;
            }
            let beat = HeartbeatRequest::default()
                .with_group_id(group_id(group))
                .with_member_id(text("nobody"));
            wait_for("a loaded coordinator", || {
                client.call(0, &beat).error_code == ErrorCode::UnknownMemberId.code()
            });
            true
        })
}

fn commit(client: &mut Client, group: &str, topic: &str, offset: i64) {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    wait_for("a commit", || {
        client.call(7, &request).topics[0].partitions[0].error_code == 0
    });
}

fn committed(client: &mut Client, group: &str) -> Option<i64> {
    let request = OffsetFetchRequest::default()
        .with_group_id(group_id(group))
        .with_topics(None);
    let response = client.call(5, &request);
    assert_eq!(response.error_code, 0);
    Some(response.topics.first()?.partitions.first()?.committed_offset)
}

/// Waits for the coordinator's next expiration check. It creates an empty group without offsets, which only that check
/// removes.
fn let_the_coordinator_look(client: &mut Client, group: &str) {
    let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
    let join = JoinGroupRequest::default()
        .with_group_id(group_id(group))
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(30_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    let joined = client.call(3, &join);
    assert_eq!(joined.error_code, 0);
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(joined.member_id.clone())
        .with_assignment(Bytes::from_static(b"all"));
    let sync = SyncGroupRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id.clone())
        .with_assignments(vec![assignment]);
    assert_eq!(client.call(2, &sync).error_code, 0);
    let leave = LeaveGroupRequest::default()
        .with_group_id(group_id(group))
        .with_member_id(joined.member_id);
    assert_eq!(client.call(2, &leave).error_code, 0);
    wait_for("the end of an abandoned group", || {
        let listed = client.call(0, &ListGroupsRequest::default()).groups;
        listed.iter().all(|listed| listed.group_id != group_id(group))
    });
}

#[test]
#[ignore = "needs libfaketime; the suite `rust-tools` runs it"]
fn a_coordinator_with_its_clock_a_month_ahead_expires_no_offsets() {
    let first = DevNode::start(&[]);
    let dir = tempfile::tempdir().unwrap();
    let voters = format!("1@127.0.0.1:{}", first.address().port() + 10_100);
    let start = |id: i32, clock: &str| {
        let port = free_port();
        let mut entries = broker_properties(id, port, &voters, &dir.path().join(format!("logs-{id}")));
        entries.push(("offsets.retention.check.interval.ms", "200".to_owned()));
        entries.push(("group.initial.rebalance.delay.ms", "0".to_owned()));
        let config = dir.path().join(format!("{id}.properties"));
        fs::write(&config, properties(&entries)).unwrap();
        let mut command = ottla(&["server", "--config"]);
        command
            .arg(config)
            .env("LD_PRELOAD", faketime())
            .env("FAKETIME", clock)
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        let mut node = ServerNode::spawn(command, dir.path().join(format!("{id}.log")));
        node.expect_ready(loopback(port), WAIT_TIMEOUT);
        (node, loopback(port))
    };
    let (_right, _) = start(3, "+0");
    let (mut wrong, address) = start(2, MONTH);
    wrong.expect_log(WAIT_TIMEOUT, "the difference is said", |log| {
        log.contains("this machine's clock differs from that of most brokers")
    });

    // The first broker that is asked sets the replication factor of `__consumer_offsets`. This one uses three.
    let mut groups = groups_of(address);
    let (lasting, abandoned) = (groups.next().unwrap(), groups.next().unwrap());
    let create = [
        "topics",
        "create",
        "orders",
        "--partitions",
        "1",
        "--replication-factor",
        "1",
    ];
    let mut create = ottla(&create);
    let created = create.env("OTTLA_BOOTSTRAP_SERVER", address.to_string()).output();
    assert!(created.unwrap().status.success());
    let mut client = Client::connect(address);
    commit(&mut client, &lasting, "orders", 42);
    let_the_coordinator_look(&mut client, &abandoned);
    assert_eq!(committed(&mut client, &lasting), Some(42));
}
