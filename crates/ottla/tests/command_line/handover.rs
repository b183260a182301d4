//! Group members join and leave while consuming. No record is lost, and none is printed twice unless a member crashes.
//! Each of librdkafka's rebalance protocols is tested.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use protocol::grpc::v1::{
    AdminCreateTopicsRequest, AdminNewTopic, DescribeGroupRequest, DescribeGroupResponse, NewRecord,
    ProduceRequest, admin_client::AdminClient, records_client::RecordsClient,
};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tonic::transport::{Channel, Endpoint};

use super::{TIMEOUT, consume};
use harness::{DevNode, server_node::ServerNode};

/// The partition count. Every group size in these tests divides it, so that members get equal shares.
const PARTITIONS: usize = 6;
/// The number of records written between two checks of the members.
const BURST: usize = 2 * PARTITIONS;
/// The number of lines that a member must print to show that it is consuming.
const SOME: usize = 20;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A topic that is written to while the members of its group change. Record `n` is in partition
/// `n % PARTITIONS`, at offset `n / PARTITIONS`.
struct Topic<'a> {
    node: &'a DevNode,
    /// The name of both the topic and its group.
    name: &'static str,
    arguments: &'static [&'static str],
    written: usize,
    runtime: Runtime,
    records: RecordsClient<Channel>,
    admin: AdminClient<Channel>,
    dir: TempDir,
}

struct Member {
    process: ServerNode,
    error_output: PathBuf,
}

impl Member {
    /// The records that the member has printed, in order. A line that was cut off by a crash is ignored.
    fn printed(&self) -> Vec<usize> {
        let log = self.process.log();
        let numbers = log.lines().filter_map(|line| line.strip_prefix("line "));
        numbers
            .filter(|number| number.len() == 6)
            .map(|number| number.parse().unwrap())
            .collect()
    }

    /// Sends the member a signal and waits for its clean exit.
    fn end(mut self, signal: &str) -> Vec<usize> {
        self.process.signal(signal);
        let (status, _) = self
            .process
            .wait_for_exit(TIMEOUT, "a member that was told to end");
        let error_output = fs::read_to_string(&self.error_output).unwrap();
        assert!(status.success(), "{error_output}");
        assert!(!error_output.contains("not committed"), "{error_output}");
        self.printed()
    }
}

impl<'a> Topic<'a> {
    fn new(node: &'a DevNode, name: &'static str, arguments: &'static [&'static str]) -> Self {
        let runtime = Runtime::new().unwrap();
        let channel = {
            let _inside = runtime.enter();
            Endpoint::from_shared(format!("http://{}", node.address()))
                .unwrap()
                .connect_lazy()
        };
        let mut admin = AdminClient::new(channel.clone());
        let topic = AdminNewTopic {
            name: name.to_owned(),
            partitions: Some(PARTITIONS as i32),
            ..AdminNewTopic::default()
        };
        let request = AdminCreateTopicsRequest {
            topics: vec![topic],
            ..AdminCreateTopicsRequest::default()
        };
        let created = runtime.block_on(admin.admin_create_topics(request)).unwrap();
        let error = created
            .into_inner()
            .topics
            .swap_remove(0)
            .error
            .unwrap_or_default();
        assert_eq!(error.code, 0, "{}", error.message);
        Self {
            node,
            name,
            arguments,
            written: 0,
            records: RecordsClient::new(channel),
            admin,
            runtime,
            dir: tempfile::tempdir().unwrap(),
        }
    }

    fn member(&self, name: &str) -> Member {
        self.member_with(name, &[])
    }

    /// Starts a member with additional settings.
    fn member_with(&self, name: &str, settings: &[&str]) -> Member {
        let mut command = consume(self.node, self.name, self.arguments);
        command.args(settings).arg(self.name);
        let error_output = self.dir.path().join(format!("{name}.err"));
        let log = self.dir.path().join(format!("{name}.log"));
        Member {
            process: ServerNode::spawn_apart(command, log, &error_output),
            error_output,
        }
    }

    fn write(&mut self) {
        let record = |n: usize| NewRecord {
            value: Some(format!("line {n:06}").into()),
            partition: Some((n % PARTITIONS) as i32),
            ..NewRecord::default()
        };
        let request = ProduceRequest {
            topic: self.name.to_owned(),
            records: (self.written..self.written + BURST).map(record).collect(),
            ..ProduceRequest::default()
        };
        let response = self.runtime.block_on(self.records.produce(request)).unwrap();
        assert_eq!(response.into_inner().failed, 0);
        self.written += BURST;
    }

    fn group(&mut self) -> DescribeGroupResponse {
        let request = DescribeGroupRequest {
            group_id: self.name.to_owned(),
        };
        let group = self.runtime.block_on(self.admin.describe_group(request));
        group.unwrap().into_inner()
    }

    /// Keeps producing until the condition holds for the group and for what these members have printed.
    fn until(
        &mut self,
        what: &str,
        members: &[&Member],
        holds: impl Fn(&DescribeGroupResponse, &[Vec<usize>]) -> bool,
    ) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let group = self.group();
            let printed: Vec<_> = members.iter().map(|member| member.printed()).collect();
            if holds(&group, &printed) {
                return;
            }
            if Instant::now() >= deadline {
                for member in members {
                    eprintln!("{}", fs::read_to_string(&member.error_output).unwrap_or_default());
                }
                let counts: Vec<_> = printed.iter().map(Vec::len).collect();
                panic!(
                    "{what}: not in time; of {} printed {counts:?}: {group:?}",
                    self.written
                );
            }
            self.write();
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until exactly these members share the partitions evenly, and all of them print records.
    fn until_shared_by(&mut self, members: &[&Member]) {
        let share = PARTITIONS / members.len();
        self.until("the partitions are shared", members, |group, _| {
            let shares = group.members.iter().map(|member| {
                let topics = member.assignment.iter();
                topics.map(|topic| topic.partitions.len()).sum::<usize>()
            });
            group.state == "Stable"
                && group.members.len() == members.len()
                && shares.into_iter().all(|partitions| partitions == share)
        });
        let before: Vec<_> = members.iter().map(|member| member.printed().len()).collect();
        self.until("each of them prints", members, |_, printed| {
            let counts = printed.iter().zip(&before);
            counts.into_iter().all(|(now, before)| now.len() >= before + SOME)
        });
    }

    /// Waits until all records written so far have been printed.
    fn until_all_is_printed(&mut self, last: &Member, others: &[&[usize]]) {
        let written = self.written;
        let others: BTreeSet<usize> = others.iter().copied().flatten().copied().collect();
        // Records written during the wait are not required.
        self.until("everything is printed", &[last], |_, printed| {
            let own: BTreeSet<usize> = printed[0].iter().copied().collect();
            (0..written).all(|n| own.contains(&n) || others.contains(&n))
        });
    }

    /// The committed offsets, by partition.
    fn committed(group: &DescribeGroupResponse) -> BTreeMap<usize, usize> {
        let offsets = group.offsets.iter();
        offsets
            .filter_map(|offset| Some((offset.partition as usize, offset.committed_offset? as usize)))
            .collect()
    }

    /// Checks, after the last member has left, that exactly the printed records are committed, without gaps.
    fn expect_committed(&mut self, printed: &BTreeSet<usize>) {
        let group = self.group();
        assert_eq!(group.state, "Empty", "they left: {group:?}");
        let committed = Self::committed(&group);
        for partition in 0..PARTITIONS {
            let of_partition = printed.iter().filter(|&n| n % PARTITIONS == partition);
            assert_eq!(
                committed.get(&partition),
                Some(&of_partition.count()),
                "partition {partition}"
            );
        }
    }
}

/// All records that these members have printed.
fn all<'a>(printed: impl IntoIterator<Item = &'a Vec<usize>>) -> BTreeSet<usize> {
    printed.into_iter().flatten().copied().collect()
}

/// Checks that the printed records have no gap in any partition.
fn expect_no_gap(printed: &BTreeSet<usize>) {
    for partition in 0..PARTITIONS {
        let of_partition = printed.iter().filter(|&n| n % PARTITIONS == partition);
        for (offset, n) in of_partition.enumerate() {
            assert_eq!(n / PARTITIONS, offset, "partition {partition}: one is lost");
        }
    }
}

/// Members join one by one and leave cleanly, one of them while another joins. Each record must be printed exactly
/// once.
fn in_order(mut topic: Topic<'_>) {
    let first = topic.member("first");
    topic.until_shared_by(&[&first]);
    let second = topic.member("second");
    topic.until_shared_by(&[&first, &second]);
    let third = topic.member("third");
    topic.until_shared_by(&[&first, &second, &third]);
    let fourth = topic.member("fourth");
    topic.until("the fourth comes", &[&fourth], |group, _| {
        group.members.len() == 4
    });
    let second = second.end("INT");
    topic.until_shared_by(&[&first, &third, &fourth]);
    let first = first.end("TERM");
    topic.until_shared_by(&[&third, &fourth]);
    let third = third.end("INT");
    topic.until_all_is_printed(&fourth, &[&first, &second, &third]);
    let fourth = fourth.end("INT");
    let printed = all([&first, &second, &third, &fourth]);
    let lines = first.len() + second.len() + third.len() + fourth.len();
    assert_eq!(lines, printed.len(), "some were printed twice");
    expect_no_gap(&printed);
    topic.expect_committed(&printed);
}

/// One of two members, which has the `mortal` settings, is killed. The other must resume from the committed offsets.
fn by_force(mut topic: Topic<'_>, mortal: &[&str]) {
    let heir = topic.member("heir");
    topic.until_shared_by(&[&heir]);
    let mut victim = topic.member_with("victim", mortal);
    topic.until_shared_by(&[&heir, &victim]);
    topic.until("all partitions have commits", &[], |group, _| {
        let committed = Topic::committed(group);
        committed.len() == PARTITIONS && committed.values().all(|&next| next > 0)
    });
    let committed = Topic::committed(&topic.group());
    victim.process.kill();
    topic.until_shared_by(&[&heir]);
    let victim = victim.printed();
    topic.until_all_is_printed(&heir, &[&victim]);
    let heir = heir.end("INT");
    let printed = all([&heir, &victim]);
    expect_no_gap(&printed);
    topic.expect_committed(&printed);
    assert_eq!(
        all([&heir]).len(),
        heir.len(),
        "the one that lives prints nothing twice"
    );
    let twice = all([&heir])
        .intersection(&all([&victim]))
        .copied()
        .collect::<Vec<_>>();
    for n in twice {
        let kept = committed[&(n % PARTITIONS)];
        assert!(n / PARTITIONS >= kept, "record {n} was committed, up to {kept}");
    }
}

/// Settings for members that use eager rebalancing, with short intervals. The session timeout stays at 45 s, because a
/// member that lost its session on a busy machine would print some records twice.
const EAGER: &[&str] = &[
    "-X",
    "partition.assignment.strategy=range",
    "-X",
    "heartbeat.interval.ms=500",
    "-X",
    "auto.commit.interval.ms=100",
];
const COOPERATIVE: &[&str] = &[
    "-X",
    "partition.assignment.strategy=cooperative-sticky",
    "-X",
    "heartbeat.interval.ms=500",
    "-X",
    "auto.commit.interval.ms=100",
];
/// A short session timeout, so that the member's death is detected quickly.
const MORTAL: &[&str] = &["-X", "session.timeout.ms=6000"];
/// Settings for members that use the KIP-848 protocol. The coordinator controls their timeouts.
const SERVED: &[&str] = &[
    "-X",
    "group.protocol=consumer",
    "-X",
    "auto.commit.interval.ms=100",
];

#[test]
fn eager_rebalances_lose_no_records() {
    let node = DevNode::shared();
    in_order(Topic::new(&node, "handed-eagerly", EAGER));
    by_force(Topic::new(&node, "taken-eagerly", EAGER), MORTAL);
}

#[test]
fn cooperative_rebalances_lose_no_records() {
    let node = DevNode::shared();
    in_order(Topic::new(&node, "handed-cooperatively", COOPERATIVE));
    by_force(Topic::new(&node, "taken-cooperatively", COOPERATIVE), MORTAL);
}

#[test]
fn kip_848_rebalances_lose_no_records() {
    let eager = [
        "group.consumer.min.heartbeat.interval.ms=500",
        "group.consumer.heartbeat.interval.ms=500",
    ];
    let node = DevNode::start(&eager);
    in_order(Topic::new(&node, "handed-by-it", SERVED));
    drop(node);
    // With KIP-848, the session timeout is set on the coordinator for all members.
    let mortal = [
        "group.consumer.min.session.timeout.ms=6000",
        "group.consumer.session.timeout.ms=6000",
    ];
    let node = DevNode::start(&[eager, mortal].concat());
    by_force(Topic::new(&node, "taken-by-it", SERVED), &[]);
}
