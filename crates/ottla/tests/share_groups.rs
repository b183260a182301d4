//! Share consumption on real processes: sessions, failover, transactions, dead letters, delays and skips.

use harness::{Cluster, attempt, batch, http_get, records_of, wait_until};
use protocol::ErrorCode;

use harness::kafka_requests::{
    Producer, TOPIC, commit, committed, delete_records, fetch, leader, list_offset, produce,
};
use harness::share_member::{ACCEPT, GROUP, Member, REJECT, configure_group, heartbeat};

const RELEASE: i8 = 2;

fn start(ids: &[i32]) -> Cluster {
    let replicas = (ids.len() - 1).to_string();
    let cluster = Cluster::new(ids)
        .with(&[
            ("offsets.topic.num.partitions", "1"),
            ("offsets.topic.replication.factor", &replicas),
            ("transaction.state.log.num.partitions", "1"),
            ("transaction.state.log.replication.factor", "1"),
            ("transaction.state.log.min.isr", "1"),
            ("min.insync.replicas", "1"),
        ])
        .started();
    cluster.run(&format!("topics create {TOPIC} -p 1 -r {replicas}"));
    cluster
}

fn produce_ten(cluster: &Cluster) {
    produce(cluster, 0, &batch(&[&b"job"[..]; 10])).unwrap();
}

#[test]
fn confirmed_acknowledgements_survive_the_leader_and_the_coordinator() {
    let mut cluster = start(&[1, 2, 101]);
    configure_group(&cluster, &["share.auto.offset.reset=earliest"]);
    produce_ten(&cluster);
    let mut first = Member::join(&cluster, "a");
    assert_eq!(first.fetch(10), [(0, 9, 1)]);
    assert_eq!(
        first.acknowledge(&[(0, 2, ACCEPT), (5, 6, ACCEPT)]),
        ErrorCode::None
    );
    // Each broker dies once, so both roles move.
    for expected in [[(3, 4, 1), (7, 9, 1)], [(4, 4, 1), (7, 9, 1)]] {
        let old = leader(&cluster, 0);
        cluster.kill(&[old]);
        let mut next = Member::join(&cluster, "b");
        assert_eq!(next.fetch(10), expected);
        assert_eq!(next.acknowledge(&[(3, 3, ACCEPT)]), ErrorCode::None);
        cluster.start(&[old]);
        cluster.wait_until_ready(&[old]);
        wait_until("both brokers are in sync", || {
            let isr = |topic| {
                cluster.rows(&format!("topics describe {topic}"))[0]["isr"]
                    .as_array()
                    .unwrap()
                    .len()
            };
            [TOPIC, "__consumer_offsets"].map(isr) == [2, 2]
        });
        // The connection must not close before the broker dies, which would count as a delivery attempt.
        first = next;
    }
    drop(first);
}

#[test]
fn sessions_hold_locks_until_their_connection_closes_and_a_reset_takes_effect() {
    let cluster = start(&[1, 101]);
    produce_ten(&cluster);
    // With `latest`, a consumer that leaves before it acknowledges anything has fixed the start offset.
    let mut restarted = Member::join(&cluster, "a");
    wait_until("the start offset is stored", || {
        assert_eq!(restarted.poll(10), []);
        let rows = cluster.rows(&format!("groups lag {GROUP}"));
        rows.first().is_some_and(|row| row["lag"] == 0)
    });
    drop(restarted);
    produce_ten(&cluster);
    let (mut a, mut b) = (Member::join(&cluster, "a"), Member::join(&cluster, "b"));
    assert_eq!((a.fetch(4), b.fetch(4)), (vec![(10, 13, 1)], vec![(14, 17, 1)]));
    b.request.max_bytes = 0;
    assert_eq!(b.poll(1), []);
    assert_eq!(b.acknowledge(&[(13, 14, ACCEPT)]), ErrorCode::InvalidRecordState);
    assert_eq!(b.acknowledge(&[(15, 14, ACCEPT)]), ErrorCode::InvalidRequest);
    b.request.share_session_epoch += 1;
    assert_eq!(
        b.send(1, &[]).error_code,
        ErrorCode::InvalidShareSessionEpoch.code()
    );

    // A new session inherits the member's locks, and the old connection's close leaves it alone.
    let mut replacement = Member::join(&cluster, "b");
    assert_eq!(replacement.fetch(2), [(18, 19, 1)]);
    drop(b);
    // A connection that closes during a long poll releases its records.
    a.request.max_wait_ms = 600_000;
    a.client.send(2, &a.request);
    drop(a);
    assert_eq!(replacement.fetch(10), [(10, 13, 2)]);
    assert_eq!(replacement.acknowledge(&[(10, 19, ACCEPT)]), ErrorCode::None);

    // The leader still has the window, because a session is open.
    heartbeat(&cluster, "a", -1);
    heartbeat(&cluster, "b", -1);
    cluster.run(&format!(
        "groups reset-offsets {GROUP} --topic {TOPIC} --to-offset 5 --execute"
    ));
    let mut after_reset = Member::join(&cluster, "c");
    assert_eq!(after_reset.fetch(1), [(5, 5, 1)]);
    delete_records(&cluster, 0, 12).unwrap();
    assert_eq!(after_reset.fetch(1), [(12, 12, 1)]);

    // A partition that is added later is consumed from its start, although the policy is `latest`.
    cluster.run(&format!("topics add-partitions {TOPIC} --total 2"));
    produce(&cluster, 1, &batch(&[b"early"])).unwrap();
    let mut added = Member::join(&cluster, "d");
    added.request.topics[0].partitions[0].partition_index = 1;
    assert_eq!(added.fetch(1), [(0, 0, 1)]);
}

#[test]
fn aborted_records_are_skipped_and_rejected_ones_wait_for_their_dead_letter_topic() {
    let cluster = start(&[1, 101]);
    configure_group(
        &cluster,
        &[
            "share.auto.offset.reset=earliest",
            "share.isolation.level=read_committed",
            "errors.deadletterqueue.topic.name=dlq.orders",
            "errors.deadletterqueue.copy.record.enable=true",
        ],
    );
    let mut producer = Producer::new(&cluster, true);
    for (value, commits) in [(&b"aborted"[..], false), (b"poison", true)] {
        producer.send_in_transaction(&cluster, value).unwrap();
        producer.end_transaction(&cluster, commits);
    }
    producer.send_in_transaction(&cluster, b"open").unwrap();
    let mut member = Member::join(&cluster, "a");
    assert_eq!(member.fetch(10), [(2, 2, 1)]);
    assert_eq!(member.acknowledge(&[(2, 2, REJECT)]), ErrorCode::None);
    let has_metric = |name: &str| http_get(cluster.address(1), "/metrics").unwrap().contains(name);
    wait_until("the write has failed", || {
        has_metric("\nottla_share_dead_letter_failures_total ")
    });
    cluster.run("topics create dlq.orders -p 1 -r 1 --config errors.deadletterqueue.group.enable=true");
    wait_until("the dead letter is written", || {
        has_metric("\nottla_share_dead_letters_total 1\n")
    });
    let letter = cluster.run("consume dlq.orders --from-beginning --exit --output json");
    for text in [
        "poison",
        "__dlq.errors.offset",
        "Offset rejected by client.",
        GROUP,
    ] {
        assert!(letter.contains(text), "{letter}");
    }
    assert_eq!(member.poll(10), []);
}

#[test]
fn a_backoff_survives_a_restart_and_a_skipped_record_can_be_sent_back_once() {
    let mut cluster = start(&[1, 101]);
    cluster.run("topics create dlq.jobs -p 1 -r 1 --config errors.deadletterqueue.group.enable=true");
    configure_group(
        &cluster,
        &[
            "share.auto.offset.reset=earliest",
            "errors.deadletterqueue.topic.name=dlq.jobs",
            "ottla.share.retry.backoff.ms=3600000",
        ],
    );
    produce(&cluster, 0, &batch(&[b"a", b"b", b"c", b"d"])).unwrap();
    let mut member = Member::join(&cluster, "a");
    assert_eq!(member.fetch(3), [(0, 2, 1)]);
    assert_eq!(member.acknowledge(&[(0, 2, RELEASE)]), ErrorCode::None);
    cluster.kill(&[1]);
    cluster.start(&[1]);
    cluster.wait_until_ready(&[1]);
    let mut member = Member::join(&cluster, "a");
    assert_eq!(member.fetch(9), [(3, 3, 1)]);
    assert_eq!(
        cluster.rows(&format!("groups in-flight {GROUP}"))[0]["waiting"],
        3
    );

    let skip = format!("groups skip {GROUP} --topic {TOPIC} --partition 0");
    assert_eq!(cluster.rows(&skip)[0]["offset"], 0);
    for offset in 0..3 {
        assert_eq!(cluster.rows(&format!("{skip} --execute"))[0]["offset"], offset);
    }
    let letters = cluster.run("consume dlq.jobs --from-beginning -c 3 --output json");
    assert!(letters.contains("skipped by an operator"), "{letters}");
    delete_records(&cluster, 0, 1).unwrap();
    cluster.run("groups redrive dlq.jobs --partition 0 --offset 2 --execute");
    // A record that the topic refuses stays for the next redrive.
    cluster.run(&format!(
        "configs alter --topic {TOPIC} --set cleanup.policy=compact"
    ));
    let (_, output) =
        attempt(&mut cluster.command("groups redrive dlq.jobs --partition 0 --offset 1 --execute"));
    assert!(output.contains("tries it again"), "{output}");
    cluster.run(&format!("configs alter --topic {TOPIC} --delete cleanup.policy"));
    for options in ["--all", "--all --execute"] {
        let (succeeded, output) =
            attempt(&mut cluster.command(&format!("groups redrive dlq.jobs {options}")));
        assert!(
            !succeeded && output.contains("offset 0 cannot be sent back"),
            "{output}"
        );
    }
    assert!(cluster.rows("groups redrive dlq.jobs --all --execute").is_empty());
    assert_eq!(
        cluster.run(&format!("consume {TOPIC} --from-beginning --exit")),
        "b\nc\nd\nc\nb\n"
    );
}

#[test]
fn a_skip_passes_markers_and_a_delay_applies_to_both_kinds_of_consumer() {
    let cluster = start(&[1, 101]);
    let mut producer = Producer::new(&cluster, true);
    producer.send_in_transaction(&cluster, b"read").unwrap();
    producer.end_transaction(&cluster, true);
    wait_until("the marker is written", || {
        fetch(&cluster, 0, 0).high_watermark == 2
    });
    produce(&cluster, 0, &batch(&[b"poison"])).unwrap();
    commit(&cluster, "billing", 1);
    cluster.run(&format!(
        "groups skip billing --topic {TOPIC} --partition 0 --execute"
    ));
    assert_eq!(committed(&cluster, "billing"), Some(3));

    let set_delay = |ms: i32| {
        cluster.run(&format!(
            "configs alter --topic {TOPIC} --set ottla.delivery.delay.ms={ms}"
        ))
    };
    let batches = || records_of(&fetch(&cluster, 0, 2).records.unwrap_or_default()).len();
    configure_group(&cluster, &["share.auto.offset.reset=earliest"]);
    set_delay(3_600_000);
    produce_ten(&cluster);
    let mut member = Member::join(&cluster, "a");
    assert_eq!((member.fetch(20), batches()), (vec![(0, 0, 1), (2, 2, 1)], 1));
    assert_eq!(list_offset(&cluster, -1), 3, "a consumer's latest offset");
    set_delay(1);
    assert_eq!((member.fetch(20), batches()), (vec![(3, 12, 1)], 2));
}

#[test]
fn the_latest_offset_is_the_first_waiting_record_and_a_removed_delay_is_remembered() {
    let cluster = start(&[1, 101]);
    let alter = |change: &str| cluster.run(&format!("configs alter --topic {TOPIC} {change}"));
    // A search by time finds these records, but a producer's timestamp delays nothing.
    let now_ms = protocol::wall_ms();
    let header = protocol::batch::BatchBuilder {
        base_timestamp: now_ms,
        max_timestamp: now_ms,
        ..Default::default()
    };
    for _ in 0..3 {
        produce(&cluster, 0, &harness::batch_with(&header, &[&b"job"[..]; 10])).unwrap();
    }
    alter("--set ottla.delivery.delay.ms=1h");
    assert_eq!(list_offset(&cluster, -1), 30);
    (0..2).for_each(|_| produce_ten(&cluster));
    assert_eq!(list_offset(&cluster, -1), 30);
    assert_eq!(cluster.run(&format!("consume {TOPIC} --exit")), "");
    let tail = cluster.run(&format!("consume {TOPIC} --offset -21 --count 1 --format %o"));
    assert_eq!(tail.trim(), "29", "the command line counts from the true end");
    alter("--delete ottla.delivery.delay.ms");
    assert_eq!(list_offset(&cluster, -1), 50);

    let describe = |options: &str| cluster.run(&format!("configs describe --topic {TOPIC}{options}"));
    let is_kept = |line: &str| line.contains("previous.delay.ms") && line.contains("3600000");
    assert!(describe("").lines().any(is_kept));
    assert!(!describe(" --changed").contains("previous"));
    assert!(
        !cluster
            .run(&format!("topics describe {TOPIC}"))
            .contains("previous")
    );
    alter("--delete ottla.delivery.previous.delay.ms");
    assert!(!describe("").lines().any(is_kept));
}

#[test]
fn unprocessed_records_are_counted_across_a_restart_until_their_offsets_are_deleted() {
    let mut cluster = start(&[1, 101]);
    let shows = |cluster: &Cluster, group: &str, counts: [i64; 3]| {
        wait_until(&format!("{group} has the counts {counts:?}"), || {
            let row = &cluster.rows(&format!("groups lag {group}"))[0];
            ["expired", "given_up", "awaiting_redrive"].map(|name| row[name].as_i64()) == counts.map(Some)
        });
    };
    cluster.run("topics create dlq.jobs -p 1 -r 1 --config errors.deadletterqueue.group.enable=true");
    configure_group(&cluster, &["share.auto.offset.reset=earliest"]);
    produce_ten(&cluster);
    let reset = format!("groups reset-offsets billing --topic {TOPIC} --to-earliest --execute");
    cluster.run(&reset);
    let mut member = Member::join(&cluster, "a");
    assert_eq!(member.fetch(5), [(0, 4, 1)]);
    assert_eq!(member.acknowledge(&[(0, 1, REJECT)]), ErrorCode::None);
    configure_group(&cluster, &["errors.deadletterqueue.topic.name=dlq.jobs"]);
    shows(&cluster, GROUP, [0, 2, 2]);
    assert_eq!(member.acknowledge(&[(2, 4, REJECT)]), ErrorCode::None);
    shows(&cluster, GROUP, [0, 2, 5]);
    cluster.run("groups redrive dlq.jobs --partition 0 --offset 1 --execute");
    delete_records(&cluster, 0, 9).unwrap();
    shows(&cluster, "billing", [9, 0, 0]);
    cluster.run(&reset);
    assert_eq!(member.fetch(1), [(9, 9, 1)]);
    assert_eq!(member.acknowledge(&[(9, 9, ACCEPT)]), ErrorCode::None);
    let delete = |group: &str| format!("groups delete-offsets {group} --topic {TOPIC}");
    let (succeeded, output) = attempt(&mut cluster.command(&delete(GROUP)));
    assert!(!succeeded && output.contains("has members"), "{output}");
    heartbeat(&cluster, "a", -1);

    cluster.kill(&[1]);
    cluster.start(&[1]);
    cluster.wait_until_ready(&[1]);
    shows(&cluster, GROUP, [4, 2, 2]);
    shows(&cluster, "billing", [9, 0, 0]);
    let series = format!(r#"unprocessed_records{{group="billing",topic="{TOPIC}",reason="expired"}} 9"#);
    wait_until("the metric", || {
        http_get(cluster.address(1), "/metrics")
            .unwrap()
            .contains(&series)
    });
    for group in [GROUP, "billing"] {
        cluster.run(&delete(group));
        let (succeeded, output) = attempt(&mut cluster.command(&delete(group)));
        assert!(
            !succeeded && output.contains("has no offset in topic"),
            "{output}"
        );
    }
}

#[test]
fn given_up_records_survive_a_failover_and_a_reset_until_they_are_redriven() {
    let mut cluster = start(&[1, 2, 101]);
    configure_group(&cluster, &["share.auto.offset.reset=earliest"]);
    produce_ten(&cluster);
    let mut member = Member::join(&cluster, "a");
    assert_eq!(member.fetch(10), [(0, 9, 1)]);
    let verdicts = [
        (0, 1, ACCEPT),
        (2, 4, REJECT),
        (5, 6, ACCEPT),
        (7, 7, REJECT),
        (8, 9, ACCEPT),
    ];
    assert_eq!(member.acknowledge(&verdicts), ErrorCode::None);
    heartbeat(&cluster, "a", -1);
    cluster.run(&format!(
        "groups reset-offsets {GROUP} --topic {TOPIC} --to-latest --execute"
    ));
    let old = leader(&cluster, 0);
    cluster.kill(&[old]);
    cluster.start(&[old]);
    cluster.wait_until_ready(&[old]);
    wait_until("the records await a redrive", || {
        cluster.rows(&format!("groups lag {GROUP}"))[0]["awaiting_redrive"] == 4
    });
    let redrive = format!("groups redrive {TOPIC} --group {GROUP} --all");
    for options in ["", " --execute"] {
        assert_eq!(cluster.rows(&format!("{redrive}{options}"))[0]["records"], 4);
    }
    let mut member = Member::join(&cluster, "b");
    assert_eq!(member.fetch(10), [(2, 4, 1), (7, 7, 1)]);
    let (succeeded, output) = attempt(&mut cluster.command(&redrive));
    assert!(succeeded && output.contains("no given-up record"), "{output}");
    assert_eq!(list_offset(&cluster, -1), 10, "nothing was appended");
}
