//! Partition reassignment: replicas that move from one broker to another (KIP-455).

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use protocol::batch::BatchIterator;
use protocol::{BrokerEpoch, BrokerId, ErrorCode, TopicPartition};
use replication::{Acks, ClientReadRequest, Partition};
use storage::StrayReason;
use tokio::time::Instant;

use crate::network::{ALL, Node, THREE, catch_up, start, stop};
use crate::support::{Broker, Cluster, ONE, TWO, append, eventually, read_from, soon};

/// Starts a reassignment from `from` to `to`, like the controller's first record for it.
fn begin(cluster: &Cluster, tp: TopicPartition, from: BrokerId, to: BrokerId) {
    cluster.change(tp, |record| {
        let target = record.replicas.iter().map(|&id| if id == from { to } else { id });
        record.replicas = target.chain([from]).collect();
        record.directories = vec![protocol::DirectoryId::ZERO; record.replicas.len()];
        (record.adding, record.removing) = (vec![to], vec![from]);
    });
}

/// Completes the reassignment: `from` is no longer a replica, and the first replica leads.
fn complete(cluster: &Cluster, tp: TopicPartition, from: BrokerId) {
    cluster.change(tp, |record| {
        record.replicas.retain(|&id| id != from);
        record.isr.retain(|&id| id != from);
        record.directories.pop();
        (record.adding, record.removing) = (Vec::new(), Vec::new());
        record.leader = record.replicas.first().copied();
        record.leader_epoch = record.leader_epoch.next();
    });
}

/// Names in the broker's log directory that belong to the topic.
fn directories(broker: &Broker, topic: &str) -> Vec<String> {
    let list = |path: &Path| std::fs::read_dir(path).expect("the log directory is there");
    let names = list(&broker.disk(1)).map(|entry| entry.expect("listed").file_name());
    let names = names.map(|name| name.into_string().expect("UTF-8"));
    names.filter(|name| name.starts_with(topic)).collect()
}

/// First offsets of all batches that the replica has.
async fn offsets(partition: &Partition) -> BTreeSet<i64> {
    let mut found = BTreeSet::new();
    loop {
        let next = found.last().map_or(0, |last| last + 1);
        let read = ClientReadRequest {
            from_follower_ok: true,
            ..read_from(next)
        };
        let records = partition.read(read).await.expect("read").records;
        if records.is_empty() {
            return found;
        }
        let headers = BatchIterator::new(records).map(|batch| batch.expect("whole").0);
        found.extend(headers.map(|header| header.base_offset.get()));
    }
}

/// Produces to the current leader until it is stopped, and returns the acknowledged offsets.
async fn write(
    brokers: Vec<Arc<replication::ReplicaManager>>,
    tp: TopicPartition,
    stop: Arc<AtomicBool>,
) -> Vec<i64> {
    let mut kept = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let replicas = brokers.iter().filter_map(|manager| manager.partition(tp).ok());
        let Some(leader) = replicas.into_iter().find(|replica| replica.is_leader()) else {
            tokio::task::yield_now().await;
            continue;
        };
        // A replica that stops leading rejects the append.
        if let Ok(appended) = append(&leader, &["x"], Acks::All).await {
            kept.push(appended.base_offset.get());
        }
    }
    kept
}

async fn wait_for_member(nodes: &[Node], tp: TopicPartition, member: BrokerId) {
    let deadline = soon();
    let is_member = |node: &Node| {
        let image = node.broker.cluster.image();
        image
            .partition(tp)
            .is_some_and(|record| record.isr.contains(&member))
    };
    while !is_member(&nodes[0]) {
        assert!(Instant::now() < deadline, "the new replica does not join the ISR");
        tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        catch_up(nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_replica_is_reassigned_during_production() {
    let cluster = Cluster::with_brokers(&ALL);
    let tp = cluster.create_topic("events", &[ONE, TWO]);
    let nodes = start(&cluster).await;
    let enough = Arc::new(AtomicBool::new(false));
    let managers = nodes
        .iter()
        .map(|node| Arc::clone(&node.broker.manager))
        .collect();
    let writing = tokio::spawn(write(managers, tp, Arc::clone(&enough)));
    let leader = nodes[0].broker.partition(tp);
    eventually("some records", || leader.offsets().high_watermark.get() > 20).await;

    begin(&cluster, tp, ONE, THREE);
    nodes[0].broker.catch_up().await;
    assert!(!leader.status().under_replicated, "the new one is not missed yet");
    wait_for_member(&nodes, tp, THREE).await;
    complete(&cluster, tp, ONE);
    catch_up(&nodes).await;
    assert_eq!(
        nodes[0].broker.manager.partition(tp).err(),
        Some(ErrorCode::NotLeaderOrFollower)
    );
    let new_leader = nodes[2].broker.partition(tp);
    assert!(new_leader.is_leader());
    let before = new_leader.offsets().log_end;
    eventually("records of the new leader", || {
        new_leader.offsets().high_watermark > before
    })
    .await;
    enough.store(true, Ordering::Relaxed);

    let kept = writing.await.expect("the writer ends");
    let found = offsets(&new_leader).await;
    assert!(
        kept.iter().all(|offset| found.contains(offset)),
        "acknowledged and lost"
    );
    let left = directories(&nodes[0].broker, "events");
    assert!(left.iter().all(|name| name.ends_with("-delete")), "{left:?}");
    stop(nodes).await;
}

/// A replica whose removal the broker did not see is kept until the other replicas are in sync.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_reassigned_while_its_broker_was_down_becomes_a_stray() {
    let cluster = Cluster::with_brokers(&ALL);
    let tp = cluster.create_topic("events", &[ONE, TWO]);
    let mut nodes = start(&cluster).await;
    append(&nodes[0].broker.partition(tp), &["kept"], Acks::All)
        .await
        .expect("kept");
    let (_, id, dir) = nodes.remove(1).stop().await;
    cluster.change(tp, |record| record.isr = vec![ONE]);
    begin(&cluster, tp, TWO, THREE);
    catch_up(&nodes).await;
    wait_for_member(&nodes, tp, THREE).await;
    complete(&cluster, tp, TWO);
    cluster.change(tp, |record| record.isr = vec![ONE]);
    let epoch = BrokerEpoch(i64::from(id.0) + 100);
    cluster.register(id, epoch);
    nodes.push(Node::connect(Broker::start_in(&cluster, id, epoch, dir)));
    let returned = &nodes[2].broker;
    let directory = returned.logs.directory_of(tp).expect("it is there");
    returned.manager.set_earlier_assignment([(directory, tp)].into());
    // Do this before the leader sees the smaller ISR and adds the other replica again.
    nodes[2].broker.catch_up().await;
    let left = directories(&nodes[2].broker, "events");
    assert!(left.len() == 1 && left[0].ends_with("-stray"), "{left:?}");
    cluster.change(tp, |record| record.isr = vec![ONE, THREE]);
    catch_up(&nodes).await;
    let left = directories(&nodes[2].broker, "events");
    assert!(left.iter().all(|name| name.ends_with("-delete")), "{left:?}");
    stop(nodes).await;
}

/// A full disk can lose the reason why a copy was set aside, and a deleted topic can be restored and moved while the
/// broker is down. Only the broker's earlier assignments then tell such a copy from one that the metadata never knew.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stray_with_another_reason_is_removed_only_if_it_was_once_assigned() {
    for (was_deleted, was_assigned) in [(false, false), (false, true), (true, false), (true, true)] {
        let cluster = Cluster::with_brokers(&[ONE, TWO]);
        let tp = cluster.create_topic("events", &[ONE, TWO]);
        let mut nodes = vec![Node::start(&cluster, ONE), Node::start(&cluster, TWO)];
        catch_up(&nodes).await;
        append(&nodes[0].broker.partition(tp), &["kept"], Acks::All)
            .await
            .expect("kept");
        let (_, id, dir) = nodes.remove(1).stop().await;
        complete(&cluster, tp, TWO);
        let epoch = BrokerEpoch(i64::from(id.0) + 100);
        cluster.register(id, epoch);
        nodes.push(Node::connect(Broker::start_in(&cluster, id, epoch, dir)));
        let returned = &nodes[1].broker;
        let directory = returned.logs.directory_of(tp).expect("it is there");
        let set_aside = if was_deleted {
            returned.logs.mark_stray(tp, StrayReason::TopicDeleted)
        } else {
            returned.logs.mark_stray(tp, StrayReason::UnknownToMetadata)
        };
        set_aside.expect("renamed");
        if was_assigned {
            returned.manager.set_earlier_assignment([(directory, tp)].into());
        }
        catch_up(&nodes).await;
        assert_eq!(nodes[1].broker.logs.aside().is_empty(), was_assigned);
        stop(nodes).await;
    }
}

/// The old copy survives whether or not its broker restarts, and whether or not it sees the recovery before the partition
/// is assigned to it again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_from_before_a_recovery_with_an_empty_log_is_never_deleted_or_truncated() {
    for (restarts, sees_recovery) in [(false, false), (false, true), (true, false), (true, true)] {
        let cluster = Cluster::with_brokers(&[ONE, TWO]);
        let tp = cluster.create_topic("events", &[ONE]);
        let mut nodes = vec![Node::start(&cluster, TWO), Node::start(&cluster, ONE)];
        catch_up(&nodes).await;
        append(&nodes[1].broker.partition(tp), &["old", "older"], Acks::All)
            .await
            .expect("appended");
        cluster.reset_log(tp, TWO);
        if sees_recovery {
            catch_up(&nodes).await;
        }
        if restarts {
            let (_, id, dir) = nodes.remove(1).stop().await;
            nodes.push(Node::start_again(&cluster, id, dir, tp));
        }
        nodes[0].broker.catch_up().await;
        append(&nodes[0].broker.partition(tp), &["new"], Acks::All)
            .await
            .expect("appended");
        cluster.change(tp, |record| {
            record.replicas.push(ONE);
            record.directories.push(protocol::DirectoryId::ZERO);
        });
        catch_up(&nodes).await;
        wait_for_member(&nodes, tp, ONE).await;
        assert_eq!(nodes[1].broker.partition(tp).offsets().log_end.get(), 1);

        // An ordinary reassignment deletes the new replica only.
        cluster.change(tp, |record| {
            (record.replicas, record.isr) = (vec![TWO], vec![TWO]);
            record.directories.pop();
        });
        nodes[1].broker.catch_up().await;
        let strays = nodes[1].broker.logs.aside();
        let reasons: Vec<_> = strays.iter().map(|stray| stray.reason).collect();
        assert_eq!(reasons, [StrayReason::Superseded], "{restarts} {sees_recovery}");
        let segment =
            std::fs::read(strays[0].path.join("00000000000000000000.log")).expect("the segment is kept");
        assert!(segment.windows(5).any(|bytes| bytes == b"older"));
        stop(nodes).await;
    }
}

/// Two replicas catch up on the same stream. One is throttled, on the leader or on the follower, and the other does not
/// wait for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_throttled_replica_keeps_to_its_rate_and_blocks_no_others() {
    for (end, broker) in [("leader", ONE), ("follower", TWO)] {
        let (replicas, rate) = (
            format!("{end}.replication.throttled.replicas"),
            format!("{end}.replication.throttled.rate"),
        );
        let cluster = Cluster::with_brokers(&[ONE, TWO]);
        let topics = ["slow", "other"].map(|name| cluster.create_topic(name, &[ONE]));
        let nodes = vec![Node::start(&cluster, ONE), Node::start(&cluster, TWO)];
        catch_up(&nodes).await;
        let large = "x".repeat(500_000);
        for tp in topics {
            let leader = nodes[0].broker.partition(tp);
            for _ in 0..30 {
                append(&leader, &[&large], Acks::All).await.expect("kept");
            }
        }
        cluster.set_config("slow", &replicas, &format!("0:{broker}"));
        cluster.set_broker_config(&rate, "0");
        for tp in topics {
            cluster.change(tp, |record| {
                record.replicas.push(TWO);
                record.directories.push(protocol::DirectoryId::ZERO);
                record.adding.push(TWO);
            });
        }
        catch_up(&nodes).await;
        let [slow, other] = topics;
        wait_for_member(&nodes, other, TWO).await;
        let copied = nodes[1].broker.partition(slow).offsets().log_end.get();
        assert!(copied < 30, "{end}: all of it was copied");
        let report_of = |node: &Node| node.broker.manager.copy_reports(slow).pop();
        eventually("the leader's report of the backlog", || {
            let progress = report_of(&nodes[0]).and_then(|report| report.progress);
            progress.is_some_and(|progress| progress.backlog_bytes >= 500_000)
        })
        .await;
        let limited = report_of(&nodes[usize::from(broker == TWO)]).expect("a copy");
        let limit = limited.limit.map(|limit| (limit.key, limit.bytes_per_second));
        assert_eq!((limit, limited.has_waited), (Some((rate.as_str(), 0)), true));
        let other_side = report_of(&nodes[usize::from(broker == ONE)]).expect("a copy");
        assert_eq!(
            other_side.limit, None,
            "{end}: the default is no operator's limit"
        );
        cluster.set_broker_config(&rate, "1000000000");
        catch_up(&nodes).await;
        wait_for_member(&nodes, slow, TWO).await;
        stop(nodes).await;
    }
}
