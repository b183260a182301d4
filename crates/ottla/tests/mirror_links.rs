//! Mirror links between two clusters of real processes.

use std::fs;

use harness::{Cluster, attempt, batch, free_port, http_get, records_of, wait_until};
use protocol::ErrorCode;

use harness::kafka_requests::{
    Producer, TOPIC, commit, committed, delete_records, fetch, heartbeat, leader, produce,
};

/// A cluster with two brokers and a controller.
fn start(id: &str) -> Cluster {
    let mut cluster = Cluster::new(&[1, 2, 101]).with(&[
        ("offsets.topic.num.partitions", "2"),
        ("offsets.topic.replication.factor", "2"),
        ("transaction.state.log.num.partitions", "2"),
        ("transaction.state.log.replication.factor", "2"),
        ("transaction.state.log.min.isr", "1"),
        ("min.insync.replicas", "1"),
    ]);
    cluster.set_cluster_id(id);
    cluster.started()
}

/// The source `east` with the topic, and the empty cluster `west`.
fn clusters() -> (Cluster, Cluster) {
    let (east, west) = (start("east"), start("west"));
    east.run(&format!(
        "topics create {TOPIC} --partitions 2 --replication-factor 2 --config retention.ms=-1"
    ));
    (east, west)
}

fn link(source: &Cluster, mirror: &Cluster) {
    let file = mirror.write(
        "source.properties",
        &format!("bootstrap.servers={}\n", source.bootstrap_servers()),
    );
    mirror.run(&format!("mirror create old --source-config {file}"));
}

/// Waits until a consumer at `offset` gets the same bytes, offsets and aborted transactions from both clusters.
fn expect_same(source: &Cluster, mirror: &Cluster, partition: i32, offset: i64) {
    let wanted = fetch(source, partition, offset);
    assert_eq!(wanted.error_code, 0);
    wait_until(&format!("partition {partition} is copied"), || {
        fetch(mirror, partition, offset) == wanted
    });
}

fn expect_in_sync(cluster: &Cluster) {
    let is_in_sync = |row: &serde_json::Value| row["isr"].as_array().unwrap().len() == 2;
    wait_until("all replicas are in sync", || {
        cluster
            .rows(&format!("topics describe {TOPIC}"))
            .iter()
            .all(is_in_sync)
    });
}

/// Runs a command that must fail, and returns its output.
fn fails(cluster: &Cluster, line: &str) -> String {
    let (succeeded, output) = attempt(&mut cluster.command(line));
    assert!(!succeeded, "{line}: {output}");
    output
}

#[test]
fn a_link_copies_through_failovers_and_clients_continue_after_the_promotion() {
    let (mut east, mut west) = clusters();
    let (mut idempotent, mut transactional) = (Producer::new(&east, false), Producer::new(&east, true));
    produce(&east, 0, &idempotent.next_batch(b"first")).unwrap();
    for commits in [true, false] {
        transactional
            .send_in_transaction(&east, b"in a transaction")
            .unwrap();
        transactional.end_transaction(&east, commits);
    }
    // This log starts inside a batch.
    produce(&east, 1, &batch(&[b"a", b"b", b"c"])).unwrap();
    delete_records(&east, 1, 2).unwrap();
    commit(&east, "classic", 1);
    commit(&east, "modern", 3);
    let member_epoch = heartbeat(&east, "modern", 0).unwrap();

    let nowhere = fails(
        &west,
        &format!("mirror create old --source-servers 127.0.0.1:{}", free_port()),
    );
    assert!(nowhere.contains("cannot read the source"), "{nowhere}");
    let segment = west.write("segment", "\0\nbootstrap.servers=${file:/etc/hostname:key}\n");
    assert!(
        fails(&west, &format!("mirror create old --source-config {segment}")).contains("not a text file")
    );
    link(&east, &west);
    link(&east, &west);
    west.run("mirror status old --wait-for-lag 0");
    expect_same(&east, &west, 0, 0);
    expect_same(&east, &west, 1, 2);
    assert!(
        west.run(&format!("configs describe --topic {TOPIC}"))
            .contains("retention.ms")
    );
    assert_eq!(
        produce(&west, 0, &batch(&[b"rejected"])),
        Err(ErrorCode::PolicyViolation)
    );
    assert_eq!(delete_records(&west, 0, 1), Err(ErrorCode::PolicyViolation));

    // Each side loses the leader of partition 0 while records arrive.
    let (east_leader, west_leader) = (leader(&east, 0), leader(&west, 0));
    for round in 0..40 {
        match round {
            10 => west.kill(&[west_leader]),
            20 => east.kill(&[east_leader]),
            _ => {}
        }
        produce(&east, 0, &idempotent.next_batch(b"during a failover")).unwrap();
        produce(&east, 1, &batch(&[b"x", b"y"])).unwrap();
    }
    expect_same(&east, &west, 0, 0);
    for (cluster, id) in [(&mut east, east_leader), (&mut west, west_leader)] {
        cluster.start(&[id]);
        cluster.wait_until_ready(&[id]);
        expect_in_sync(cluster);
    }
    delete_records(&east, 1, 5).unwrap();
    expect_same(&east, &west, 1, 5);

    transactional.send_in_transaction(&east, b"open").unwrap();
    wait_until("the open transaction blocks the promotion", || {
        fails(&west, "mirror promote old --dry-run").contains("is open at the source")
    });
    transactional.end_transaction(&east, true);
    let last = idempotent.next_batch(b"its response is lost");
    let last_offset = produce(&east, 0, &last).unwrap();
    commit(&east, "classic", last_offset);
    west.run("mirror promote old");
    west.run("mirror promote old");

    expect_same(&east, &west, 0, 0);
    assert_eq!(produce(&west, 0, &last), Ok(last_offset), "a retry is recognized");
    assert_eq!(
        produce(&west, 0, &idempotent.next_batch(b"moved")),
        Ok(last_offset + 1)
    );
    let mut new = Producer::new(&west, false);
    assert_eq!(produce(&west, 0, &new.next_batch(b"first")), Ok(last_offset + 2));
    assert!(new.0.producer_id > 1 << 40);
    assert_eq!(
        transactional.send_in_transaction(&west, b"moved"),
        Ok(last_offset + 3)
    );
    transactional.end_transaction(&west, true);
    assert_eq!(
        (committed(&west, "classic"), committed(&west, "modern")),
        (Some(last_offset), Some(3))
    );
    assert_eq!(
        heartbeat(&west, "modern", member_epoch),
        Err(ErrorCode::UnknownMemberId)
    );
    heartbeat(&west, "modern", 0).unwrap();

    east.run(&format!("topics add-partitions {TOPIC} --total 3"));
    east.run("topics create late --partitions 1 --replication-factor 1");
    for partition in [1, 2] {
        produce(&east, partition, &batch(&[b"forgotten producer"])).unwrap();
    }
    wait_until("the late writes and the late topic are reported", || {
        let status = attempt(&mut west.command("mirror status old")).1;
        status.matches("promoted before them").count() == 2 && status.contains("topic late")
    });
    assert!(fails(&west, "mirror promote old").contains("create another link"));
    west.run("mirror delete old");
    assert!(west.rows("mirror list").is_empty());
}

#[test]
fn failover_failback_and_reverse_keep_every_acknowledged_record() {
    let (east, west) = clusters();
    let turn = |command: &str, mirror: &Cluster, source: &Cluster| {
        let (peer, reverse) = (source.bootstrap_servers(), mirror.bootstrap_servers());
        mirror.rows(&format!(
            "mirror {command} --peer-bootstrap-server {peer} --reverse-servers {reverse}"
        ))
    };
    produce(&east, 0, &batch(&[b"copied"])).unwrap();
    let mut transactional = Producer::new(&east, true);
    transactional
        .send_in_transaction(&east, b"open at the failover")
        .unwrap();
    link(&east, &west);
    wait_until("the open transaction is copied", || {
        let rows = west.rows("mirror list");
        rows[0]["partitions"] == 2 && rows[0]["lag"] == 0
    });

    // West is cut off, and east goes on.
    west.run("mirror pause old");
    assert!(fails(&west, "mirror failover old").contains("--yes"));
    let aborted = west.rows("mirror failover old --yes");
    assert_eq!((aborted.len(), aborted[0]["first_offset"].as_i64()), (1, Some(1)));
    transactional.end_transaction(&east, true);
    produce(&east, 0, &batch(&[b"diverged"])).unwrap();
    commit(&east, "readers", 4);
    let diverged = fetch(&east, 0, 2).records.unwrap();
    assert_eq!(
        transactional.send_in_transaction(&west, b"fenced"),
        Err(ErrorCode::InvalidProducerIdMapping)
    );
    for offset in 3..6 {
        assert_eq!(produce(&west, 0, &batch(&[b"after the failover"])), Ok(offset));
    }
    assert_eq!(fetch(&west, 0, 0).aborted_transactions.unwrap().len(), 1);
    commit(&west, "readers", 3);

    let (peer, reverse) = (east.bootstrap_servers(), west.bootstrap_servers());
    let rejected = fails(
        &west,
        &format!("mirror reverse old --peer-bootstrap-server {peer} --reverse-servers {reverse}"),
    );
    assert!(rejected.contains("use `ottla mirror failback`"), "{rejected}");
    let misdirected = fails(
        &east,
        &format!("mirror failback old --yes --peer-bootstrap-server {reverse} --reverse-servers {peer}"),
    );
    assert!(
        misdirected.contains("run the command against that cluster"),
        "{misdirected}"
    );
    let report = turn("failback old --yes", &west, &east);
    assert_eq!(report, turn("failback old --yes", &west, &east));
    assert_eq!((report.len(), report[0]["first_diverged"].as_i64()), (1, Some(2)));
    let stray = report[0]["stray_replica"].as_str().unwrap();
    assert_eq!(fs::read(format!("{stray}/{:020}.log", 2)).unwrap(), diverged);
    assert_eq!(records_of(&diverged).len(), 2);
    expect_same(&west, &east, 0, 0);
    wait_until("the diverged offset is replaced", || {
        committed(&east, "readers") == Some(3)
    });
    assert_eq!(
        produce(&east, 0, &batch(&[b"rejected"])),
        Err(ErrorCode::PolicyViolation)
    );
    expect_in_sync(&east);

    west.run("topics create gone --partitions 1 --replication-factor 1");
    wait_until("the new topic is mirrored", || {
        east.rows("mirror list")[0]["topics"] == 2
    });

    // West deletes records that east has not copied.
    east.run("mirror pause old");
    produce(&west, 1, &batch(&[b"copied"])).unwrap();
    east.run("mirror resume old");
    expect_same(&west, &east, 1, 0);
    east.run("mirror pause old");
    wait_until("the fetchers have stopped", || {
        east.rows("mirror list")[0]["lag"].is_null()
    });
    for value in [b"lost", b"kept"] {
        produce(&west, 1, &batch(&[value])).unwrap();
    }
    delete_records(&west, 1, 2).unwrap();
    east.run("mirror resume old");
    let status = fails(&east, "mirror status old --wait-for-lag 0");
    assert!(
        status.contains("deleted the records at offsets 1 to 1"),
        "{status}"
    );
    assert!(
        attempt(&mut east.command("doctor --interval 1"))
            .1
            .contains("Mirror link old has a problem")
    );
    wait_until("the metric shows the stalled partition", || {
        let metrics = http_get(east.address(leader(&east, 1)), "/metrics").unwrap();
        metrics.contains("ottla_mirror_stalled_partitions{link=\"old\"} 1")
    });
    assert_eq!(east.rows("mirror resync old --yes").len(), 1);
    expect_same(&west, &east, 1, 2);

    // A topic that the source has deleted is kept here, and does not hold up the reversal.
    west.run("topics delete gone");
    east.run("mirror failover old --topics gone --yes");
    wait_until("the link has no problem", || {
        east.rows("mirror list")[0]["problems"] == 0
    });
    assert_eq!(turn("reverse old", &east, &west), Vec::<serde_json::Value>::new());
    // This fails if the new link reports its demoted topics as name conflicts.
    west.run("mirror status old");
    assert_eq!(produce(&east, 0, &batch(&[b"back in the east"])), Ok(6));
    assert_eq!(
        produce(&west, 0, &batch(&[b"rejected"])),
        Err(ErrorCode::PolicyViolation)
    );
    expect_same(&east, &west, 0, 0);
    expect_in_sync(&west);

    // The open transaction holds up a reversal, which is then interrupted.
    Producer::new(&east, true)
        .send_in_transaction(&east, b"open")
        .unwrap();
    let line = format!("mirror reverse old --peer-bootstrap-server {peer} --reverse-servers {reverse}");
    let mut reversal = west.command(&line).spawn().unwrap();
    wait_until("the source is read-only", || {
        east.rows(&format!("mirror make-writable --topics {TOPIC} --dry-run"))
            .len()
            == 1
    });
    reversal.kill().unwrap();
    reversal.wait().unwrap();
    let doctor = attempt(&mut east.command("doctor --interval 1")).1;
    assert!(doctor.contains("make-writable"), "{doctor}");
    assert_eq!(
        east.rows(&format!("mirror make-writable --topics {TOPIC} --yes"))
            .len(),
        1
    );
    assert_eq!(produce(&east, 0, &batch(&[b"writable again"])), Ok(8));
}

#[test]
fn an_unclean_election_at_the_source_stalls_the_link_until_a_resync() {
    let (mut east, west) = clusters();
    east.run(&format!(
        "configs alter --topic {TOPIC} --set unclean.leader.election.enable=true"
    ));
    produce(&east, 0, &batch(&[b"in both replicas"])).unwrap();
    link(&east, &west);
    let old_leader = leader(&east, 0);
    let follower = 3 - old_leader;
    east.stop(follower);
    produce(&east, 0, &batch(&[b"only on the old leader"])).unwrap();
    expect_same(&east, &west, 0, 0);
    let lost = fetch(&east, 0, 1).records.unwrap();

    east.kill(&[old_leader]);
    east.start(&[follower]);
    east.wait_until_ready(&[follower]);
    for offset in 1..3 {
        assert_eq!(produce(&east, 0, &batch(&[b"after the election"])), Ok(offset));
    }
    wait_until("the divergence is reported", || {
        attempt(&mut west.command("mirror status old"))
            .1
            .contains("ottla mirror resync")
    });
    assert_eq!(fetch(&west, 0, 1).records.unwrap(), lost);

    assert_eq!(west.rows("mirror resync old --yes").len(), 1);
    expect_same(&east, &west, 0, 0);
    let status = attempt(&mut west.command("mirror status old")).1;
    let stray = status
        .split_whitespace()
        .find(|word| word.ends_with("-stray"))
        .expect(&status);
    assert_eq!(fs::read(format!("{stray}/{:020}.log", 1)).unwrap(), lost);
    expect_in_sync(&west);
}
