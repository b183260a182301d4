//! Brokers with a network between them: replication streams on loopback, from logs on disk to logs on
//! disk.

mod cleanup;

use std::sync::Arc;
use std::time::Duration;

use protocol::{BrokerEpoch, ErrorCode, Offset, TopicPartition};
use replication::streams::StreamPartitions;
use replication::{Acks, ProduceAppendRequest, ProgressListener};
use tempfile::TempDir;

use crate::network::{ALL, Node, THREE, all_in_sync, assert_same, catch_up, start, stop};
use crate::support::{Broker, Cluster, ONE, TWO, append, eventually, produce, soon};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acks_all_over_three_brokers() {
    let cluster = Cluster::with_brokers(&ALL);
    let tp = cluster.create_topic("events", &ALL);
    let nodes = start(&cluster).await;
    let leader = nodes[0].broker.partition(tp);
    for round in 0..50 {
        let appended = append(&leader, &["one at a time"], Acks::All)
            .await
            .expect("kept");
        assert_eq!(appended.base_offset, Offset(round));
    }
    let tickets: Vec<_> = (0..500)
        .map(|_| leader.append(produce(&["a", "b", "c"], Acks::All)))
        .collect();
    for ticket in tickets {
        ticket.committed(soon()).await.expect("kept");
    }
    assert_eq!(leader.offsets().log_end, Offset(1_550));
    assert_same(&nodes, tp).await;
    assert!(cluster.proposals.lock().is_empty(), "nobody left the ISR");
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_store_the_leaders_bytes_for_every_size_and_timestamp_type() {
    let cluster = Cluster::with_brokers(&ALL);
    let tp = cluster.create_topic("events", &ALL);
    let nodes = start(&cluster).await;
    let leader = nodes[0].broker.partition(tp);
    for round in 0..12 {
        let appends = [10, 600, 600, 16_000, 9_000, 100_000].map(|size| {
            leader.append(ProduceAppendRequest {
                log_append_time: (round % 2 == 0).then_some(round),
                ..produce(&[&(round % 10).to_string().repeat(size)], Acks::All)
            })
        });
        for append in appends {
            append.committed(soon()).await.expect("kept");
        }
    }
    assert_same(&nodes, tp).await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_does_not_use_a_replica_that_was_removed_or_replaced() {
    struct Unheard;
    impl ProgressListener for Unheard {
        fn progressed(&self, _: TopicPartition) {}
    }

    let cluster = Cluster::with_brokers(&[ONE, TWO]);
    let tp = cluster.create_topic("events", &[ONE]);
    let broker = Broker::start(&cluster, ONE);
    broker.catch_up().await;
    let old = broker.partition(tp);
    append(&old, &["a"], Acks::All).await.expect("kept");
    let mut stream = Arc::clone(&broker.manager).for_leader_stream();
    stream.subscribe(tp, Arc::new(Unheard));
    assert!(stream.is_subscribed(tp));
    assert_eq!(stream.positions(tp).map(|at| at.log_end), Ok(Offset(1)));

    cluster.reset_log(tp, ONE);
    broker.catch_up().await;
    assert!(!Arc::ptr_eq(&old, &broker.partition(tp)) && !stream.is_subscribed(tp));
    assert_eq!(stream.positions(tp).map(|at| at.log_end), Ok(Offset(0)));

    let _kept_alive = broker.partition(tp);
    stream.subscribe(tp, Arc::new(Unheard));
    assert!(stream.is_subscribed(tp));
    cluster.delete_topic(tp);
    broker.catch_up().await;
    assert_eq!(stream.positions(tp), Err(ErrorCode::UnknownTopicId));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_follower_rejoins_the_isr_during_production() {
    let cluster = Cluster::with_brokers(&ALL);
    let tp = cluster.create_topic("events", &ALL);
    let mut nodes = start(&cluster).await;
    let leader = nodes[0].broker.partition(tp);
    append(&leader, &["before"], Acks::All).await.expect("kept");

    let (_, id, dir) = nodes.remove(1).stop().await;
    cluster.change(tp, |record| record.isr = vec![ONE, THREE]);
    catch_up(&nodes).await;
    for _ in 0..100 {
        append(&leader, &["while it is away"], Acks::All)
            .await
            .expect("kept");
    }
    nodes.insert(1, Node::start_again(&cluster, id, dir, tp));
    catch_up(&nodes).await;
    while leader.status().isr.len() < 3 {
        append(&leader, &["while it catches up"], Acks::All)
            .await
            .expect("kept");
        catch_up(&nodes).await;
    }
    catch_up(&nodes).await;
    append(&leader, &["with all three"], Acks::All)
        .await
        .expect("kept");
    assert_same(&nodes, tp).await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_follower_is_rebuilt_during_production() {
    let cluster = Cluster::with_brokers(&ALL);
    let tp = cluster.create_topic("events", &ALL);
    let mut nodes = start(&cluster).await;
    let leader = nodes[0].broker.partition(tp);
    let large = "x".repeat(100_000);
    for _ in 0..60 {
        append(&leader, &[&large], Acks::All).await.expect("kept");
    }
    let (_, id, _) = nodes.remove(2).stop().await;
    let empty = Arc::new(TempDir::new().expect("a temporary directory"));
    nodes.push(Node::start_again(&cluster, id, empty, tp));
    catch_up(&nodes).await;
    while leader.status().isr.len() < 3 {
        append(&leader, &["while it is rebuilt"], Acks::All)
            .await
            .expect("kept");
        catch_up(&nodes).await;
    }
    assert_same(&nodes, tp).await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_follower_joins_if_the_log_start_is_inside_a_batch() {
    let cluster = Cluster::with_brokers(&ALL);
    let tp = cluster.create_topic("events", &ALL);
    let mut nodes = start(&cluster).await;
    let leader = nodes[0].broker.partition(tp);
    append(&leader, &["a", "b", "c", "d"], Acks::All)
        .await
        .expect("kept");
    leader.delete_records(Some(Offset(2))).await.expect("deleted");
    let (_, id, _) = nodes.remove(2).stop().await;
    let empty = Arc::new(TempDir::new().expect("a temporary directory"));
    nodes.push(Node::start_again(&cluster, id, empty, tp));
    catch_up(&nodes).await;
    all_in_sync(&nodes, &leader).await;
    append(&leader, &["e"], Acks::All).await.expect("kept");
    let rebuilt = nodes[2].broker.partition(tp);
    eventually("the same offsets", || {
        let at = rebuilt.offsets();
        (at.log_start, at.log_end) == (Offset(2), Offset(5))
    })
    .await;
    stop(nodes).await;
}

/// The next leader must not serve the deleted records.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_are_deleted_once_every_live_replica_has_deleted_them() {
    let cluster = Cluster::with_brokers(&ALL);
    let tp = cluster.create_topic("events", &ALL);
    let nodes = start(&cluster).await;
    let leader = nodes[0].broker.partition(tp);
    for _ in 0..5 {
        append(&leader, &["x"], Acks::All).await.expect("kept");
    }
    let log_start = |node: &Node| node.broker.partition(tp).offsets().log_start;
    // The new log start offset is replicated without further writes.
    let deleted = leader.delete_records(Some(Offset(2))).await.expect("deleted");
    leader.deleted_by_all(deleted).await.expect("by all");
    assert!(nodes.iter().all(|node| log_start(node) == Offset(2)));

    // One broker is live but does not replicate.
    nodes[2].fetchers.shutdown();
    let deleted = leader.delete_records(None).await.expect("deleted");
    let mut waiting = Box::pin(leader.deleted_by_all(deleted));
    assert!(futures::poll!(&mut waiting).is_pending());
    eventually("the deletion at the second", || log_start(&nodes[1]) == Offset(5)).await;
    assert!(futures::poll!(&mut waiting).is_pending());
    cluster.fence(THREE);
    nodes[0].broker.catch_up().await;
    waiting.await.expect("by all that live");

    let waiting = leader.deleted_by_all(Offset(5));
    cluster.elect(tp, TWO, &[TWO]);
    catch_up(&nodes).await;
    assert!(waiting.await.is_err(), "another leads");
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_old_leaders_uncommitted_records_are_truncated_after_a_failover() {
    let cluster = Cluster::with_brokers(&ALL);
    let tp = cluster.create_topic("events", &ALL);
    let mut nodes = start(&cluster).await;
    append(&nodes[0].broker.partition(tp), &["kept"], Acks::All)
        .await
        .expect("kept");
    // From here on the leader has no followers, and appends records that are never committed.
    let one = nodes.remove(0);
    for node in &nodes {
        node.fetchers.shutdown();
    }
    append(&one.broker.partition(tp), &["lost", "lost", "lost"], Acks::Leader)
        .await
        .expect("on its own disk");
    let (mut others, mut again) = (Vec::new(), Vec::new());
    for node in nodes {
        others.push(node.stop().await);
    }
    cluster.elect(tp, TWO, &[TWO, THREE]);
    for (_, id, dir) in others {
        let epoch = BrokerEpoch(i64::from(id.0) + 100);
        cluster.register(id, epoch);
        again.push(Node::connect(Broker::start_in(&cluster, id, epoch, dir)));
    }
    catch_up(&again).await;
    let leader = again[0].broker.partition(tp);
    append(&leader, &["new"], Acks::All).await.expect("kept");
    again.push(one);
    catch_up(&again).await;
    all_in_sync(&again, &leader).await;
    append(&leader, &["newer"], Acks::All).await.expect("kept");
    assert_eq!(leader.offsets().log_end, Offset(3));
    assert_same(&again, tp).await;
    stop(again).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_follower_stays_in_sync() {
    let cluster = Cluster::with_brokers(&[ONE, TWO]);
    let tp = cluster.create_topic("events", &[ONE, TWO]);
    let busy = cluster.create_topic("busy", &[ONE, TWO]);
    let nodes = vec![Node::start(&cluster, ONE), Node::start(&cluster, TWO)];
    catch_up(&nodes).await;
    append(&nodes[0].broker.partition(tp), &["a"], Acks::All)
        .await
        .expect("kept");
    // The other partition keeps the stream busy for longer than its idle timeout.
    let until = tokio::time::Instant::now() + crate::support::LAG_MAX + Duration::from_secs(1);
    while tokio::time::Instant::now() < until {
        append(&nodes[0].broker.partition(busy), &["b"], Acks::All)
            .await
            .expect("kept");
    }
    assert!(cluster.proposals.lock().is_empty(), "nobody left the ISR");
    append(&nodes[0].broker.partition(tp), &["c"], Acks::All)
        .await
        .expect("kept");
    stop(nodes).await;
}
