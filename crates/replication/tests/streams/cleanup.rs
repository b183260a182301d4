//! Replicas that return after retention, DeleteRecords or compaction has changed their log or the leader's.

use std::sync::Arc;

use protocol::batch::{BatchBuilder, BatchIterator};
use protocol::{Offset, TopicPartition};
use replication::{Acks, Partition, ProduceAppendRequest};
use storage::ReadRequest;

use crate::network::{ALL, Node, THREE, all_in_sync, assert_same, catch_up, start, stop};
use crate::support::{Cluster, ONE, TWO, append, eventually, produce, soon};

async fn put(leader: &Partition, key: &str, value: Option<&str>) {
    let record = (Some(key.as_bytes()), value.map(str::as_bytes));
    let append = ProduceAppendRequest {
        batches: BatchBuilder::default().build_records(&[record]).into(),
        ..produce(&["unused"], Acks::All)
    };
    leader.append(append).committed(soon()).await.expect("kept");
}

/// The offsets of the batches that have records.
fn stored(node: &Node, tp: TopicPartition) -> Vec<i64> {
    let log = node.broker.partition(tp).log();
    let (mut from, mut found) = (log.log_start_offset(), Vec::new());
    while from < log.log_end_offset() {
        let request = ReadRequest {
            from,
            upper: log.log_end_offset(),
            max_bytes: 1 << 20,
            min_one_batch: true,
        };
        let read = log.read(request).expect("read");
        let headers = BatchIterator::new(read.bytes).map(|batch| batch.expect("whole").0);
        found.extend(
            headers
                .filter(|header| header.record_count > 0)
                .map(|header| header.base_offset.0),
        );
        from = read.next_offset;
    }
    found
}

fn start_cleaner(node: &Node) {
    let manager = Arc::downgrade(&node.broker.manager);
    let started = node
        .broker
        .logs
        .background(move |tp| manager.upgrade()?.cleanup_bounds(tp));
    started.expect("threads");
}

fn compacted_topic(cluster: &Cluster) -> TopicPartition {
    let tp = cluster.create_topic("table", &ALL);
    cluster.set_broker_config("log.cleaner.backoff.ms", "10");
    for (key, value) in [("cleanup.policy", "compact"), ("delete.retention.ms", "0")] {
        cluster.set_config("table", key, value);
    }
    tp
}

/// Rolls and waits until the replica has compacted all of its log.
async fn compact(node: &Node, tp: TopicPartition) {
    let log = node.broker.partition(tp).log();
    log.roll(0).expect("rolled");
    log.flush().expect("flushed");
    eventually("a cleaning", || {
        log.first_dirty_offset() == Some(log.log_end_offset())
    })
    .await;
}

/// Stops broker 3 and takes it out of the ISR, runs `meanwhile` on the leader, and then elects broker 3 uncleanly.
async fn elect_stale_replica(
    cluster: &Cluster,
    tp: TopicPartition,
    meanwhile: impl AsyncFnOnce(&[Node]),
) -> Vec<Node> {
    let mut nodes = start(cluster).await;
    put(&nodes[0].broker.partition(tp), "key", Some("old")).await;
    let (_, id, dir) = nodes.remove(2).stop().await;
    cluster.change(tp, |record| record.isr = vec![ONE, TWO]);
    catch_up(&nodes).await;
    meanwhile(&nodes).await;
    nodes.push(Node::start_again(cluster, id, dir, tp));
    cluster.elect_uncleanly(tp, THREE);
    catch_up(&nodes[2..]).await;
    nodes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_that_were_emptied_copy_all_of_an_uncleanly_elected_leaders_log() {
    // The new leader's log ends before, at and after the others' start when they return.
    for written in [1, 4, 8] {
        let cluster = Cluster::with_brokers(&ALL);
        let tp = cluster.create_topic("events", &ALL);
        let nodes = elect_stale_replica(&cluster, tp, async |nodes| {
            let leader = nodes[0].broker.partition(tp);
            append(&leader, &["a", "b", "c", "d"], Acks::All)
                .await
                .expect("kept");
            let deleted = leader.delete_records(None).await.expect("deleted");
            let follower = nodes[1].broker.partition(tp);
            eventually("the deletion", || follower.offsets().log_start == deleted).await;
        })
        .await;
        let leader = nodes[2].broker.partition(tp);
        for _ in 0..written {
            append(&leader, &["new"], Acks::Leader).await.expect("kept");
        }
        all_in_sync(&nodes, &leader).await;
        assert_same(&nodes, tp).await;
        stop(nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_gets_back_the_record_that_a_truncated_one_had_superseded() {
    let cluster = Cluster::with_brokers(&ALL);
    let tp = compacted_topic(&cluster);
    let nodes = elect_stale_replica(&cluster, tp, async |nodes| {
        put(&nodes[0].broker.partition(tp), "key", Some("lost")).await;
        start_cleaner(&nodes[0]);
        compact(&nodes[0], tp).await;
        assert_eq!(stored(&nodes[0], tp), [1]);
    })
    .await;
    all_in_sync(&nodes, &nodes[2].broker.partition(tp)).await;
    assert_eq!(stored(&nodes[0], tp), [0]);
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_log_start_is_adopted_only_if_the_records_have_expired() {
    for (is_eligible, retention_bytes, log_starts) in [
        (false, "-1", [0, 0]),
        (false, "1", [2, 2]),
        // More than the follower has left.
        (false, "200", [0, 0]),
        // An electable replica keeps its log.
        (true, "-1", [0, 2]),
    ] {
        let cluster = Cluster::with_brokers(&ALL);
        let tp = cluster.create_topic("events", &ALL);
        cluster.set_config("events", "retention.ms", "-1");
        cluster.set_config("events", "retention.bytes", retention_bytes);
        let mut nodes = start(&cluster).await;
        let leader = nodes[0].broker.partition(tp);
        for _ in 0..4 {
            append(&leader, &["x"], Acks::All).await.expect("kept");
        }
        nodes[2]
            .broker
            .partition(tp)
            .log()
            .advance_log_start(Offset(2))
            .expect("deleted");
        cluster.change(tp, |record| record.elr.extend(is_eligible.then_some(THREE)));
        let (_, id, dir) = nodes.remove(2).stop().await;
        nodes.push(Node::start_again(&cluster, id, dir, tp));
        catch_up(&nodes).await;
        all_in_sync(&nodes, &leader).await;
        let starts = [0, 2].map(|at| nodes[at].broker.partition(tp).offsets().log_start);
        assert_eq!(starts, log_starts.map(Offset), "{is_eligible}, {retention_bytes}");
        stop(nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tombstone_waits_for_a_replica_that_is_down_and_then_leaves_an_idle_partition() {
    let cluster = Cluster::with_brokers(&ALL);
    let tp = compacted_topic(&cluster);
    let mut nodes = start(&cluster).await;
    let leader = nodes[0].broker.partition(tp);
    put(&leader, "deleted", Some("x")).await;
    let (_, id, dir) = nodes.remove(2).stop().await;
    cluster.change(tp, |record| record.isr = vec![ONE, TWO]);
    catch_up(&nodes).await;
    put(&leader, "deleted", None).await;
    put(&leader, "stays", Some("x")).await;
    nodes.iter().for_each(start_cleaner);
    // Only the leader rolls explicitly. The followers roll because the leader waits for their compaction.
    compact(&nodes[0], tp).await;
    for node in &nodes {
        let log = node.broker.partition(tp).log();
        eventually("an expired tombstone", || {
            log.compaction_progress().wanted == Offset(2)
        })
        .await;
        assert_eq!(stored(node, tp), [1, 2]);
    }

    nodes.push(Node::start_again(&cluster, id, dir, tp));
    catch_up(&nodes).await;
    start_cleaner(&nodes[2]);
    all_in_sync(&nodes, &leader).await;
    eventually("the removal", || nodes.iter().all(|node| stored(node, tp) == [2])).await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_of_an_idle_partition_follow_the_leaders_retention() {
    let cluster = Cluster::with_brokers(&ALL);
    let tp = cluster.create_topic("events", &ALL);
    let nodes = start(&cluster).await;
    append(&nodes[0].broker.partition(tp), &["a", "b"], Acks::All)
        .await
        .expect("kept");
    assert_same(&nodes, tp).await;
    let delete_below = |node: &Node| {
        node.broker
            .manager
            .cleanup_bounds(tp)
            .expect("online")
            .delete_below
    };
    assert_eq!([0, 1].map(|at| delete_below(&nodes[at])), [Offset(2), Offset(0)]);
    let log = nodes[0].broker.partition(tp).log();
    assert_eq!(
        log.delete_expired(Some(i64::MAX), Offset(2)).expect("retention"),
        1
    );
    eventually("the new log start", || {
        nodes.iter().all(|node| delete_below(node) == Offset(2))
    })
    .await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_is_notified_when_a_followers_disk_is_full() {
    let cluster = Cluster::with_brokers(&ALL);
    let tp = cluster.create_topic("events", &ALL);
    let nodes = vec![Node::start(&cluster, ONE)];
    catch_up(&nodes).await;
    let leader = nodes[0].broker.partition(tp);
    let epoch = leader.leading().expect("leads").leader_epoch;
    for lacks_room in [true, false] {
        leader.on_follower_condition(TWO, epoch, lacks_room);
        let bounds = leader.cleanup_bounds().expect("online");
        assert_eq!(bounds.follower_lacks_room, lacks_room);
    }
    stop(nodes).await;
}
