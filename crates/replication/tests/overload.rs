//! Writers on a log directory that is at its bound. The tests fill the bound with bytes that no sync stores.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use protocol::Offset;
use replication::{Acks, Partition, PartitionAppendError, RoleError, TurnRequest};
use storage::WriteLimiter;
use tokio::time::Instant;

use crate::network::{ALL, Node, assert_same, catch_up, start, stop};
use crate::support::{Broker, Cluster, ONE, TWO, append, eventually, produce, soon};

const HEAVY: usize = 500_000;
/// Far more than any limit.
const BACKLOG: u64 = 1 << 30;

fn turn(bytes: usize, deadline: Option<Instant>) -> TurnRequest<'static> {
    TurnRequest {
        bytes,
        records: 1,
        deadline,
        is_memory_needed: &|| false,
    }
}

fn saturate(partition: &Partition) -> Arc<WriteLimiter> {
    let limiter = Arc::clone(partition.log().write_limiter().expect("a managed log"));
    limiter.add(BACKLOG);
    limiter
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hundred_heavy_producers_wait_while_light_ones_and_other_directories_go_on() {
    let cluster = Cluster::with_brokers(&[ONE]);
    let broker = Broker::with_disks(&cluster, ONE, 2);
    let [bulk, light, elsewhere] = [("bulk", 0), ("light", 0), ("elsewhere", 1)].map(|(name, disk)| {
        let tp = cluster.create_topic(name, &[ONE]);
        cluster.change(tp, |record| {
            record.directories = vec![broker.logs.directories()[disk]];
        });
        tp
    });
    broker.catch_up().await;
    let [bulk, light, elsewhere] = [bulk, light, elsewhere].map(|tp| broker.partition(tp));
    let (limiter, value) = (saturate(&bulk), "x".repeat(HEAVY / 5));
    let producers = (0..100).map(|_| async {
        let turn = bulk
            .wait_for_turn(turn(value.len(), None))
            .await
            .expect("its turn");
        assert!(!turn.waited().is_zero());
        let handle = bulk.append(produce(&[&value], Acks::All));
        drop(turn);
        handle.committed(soon()).await.expect("kept");
    });
    let mut producers = Box::pin(tokio::task::unconstrained(join_all(producers)));
    assert!((&mut producers).now_or_never().is_none());

    for (partition, bytes) in [(&light, 100), (&elsewhere, HEAVY)] {
        let turn = partition.wait_for_turn(turn(bytes, None)).now_or_never();
        assert!(turn.expect("no wait").expect("its turn").waited().is_zero());
    }
    assert_eq!(bulk.offsets().log_end, Offset::ZERO);
    limiter.remove(BACKLOG);
    producers.await;
    assert_eq!(bulk.offsets().high_watermark, Offset(100));
    eventually("nothing is unsynced", || limiter.status().unsynced == 0).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_ends_with_its_deadline_or_the_leadership() {
    let cluster = Cluster::with_brokers(&[ONE, TWO]);
    let tp = cluster.create_topic("bulk", &[ONE, TWO]);
    let broker = Broker::start(&cluster, ONE);
    broker.catch_up().await;
    let leader = broker.partition(tp);
    saturate(&leader);
    let deadline = Instant::now() + Duration::from_millis(1);
    let timed_out = leader.wait_for_turn(turn(HEAVY, Some(deadline))).await;
    assert_eq!(timed_out.err(), Some(PartitionAppendError::NoTurn));

    let mut waiting = Box::pin(leader.wait_for_turn(turn(HEAVY, None)));
    assert!((&mut waiting).now_or_never().is_none());
    cluster.elect(tp, TWO, &[ONE, TWO]);
    broker.catch_up().await;
    assert_eq!(waiting.await.err(), Some(RoleError::NotLeader.into()));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_pauses_a_heavy_partition_without_holding_its_stream() {
    let cluster = Cluster::with_brokers(&ALL);
    let [bulk, light] = ["bulk", "light"].map(|name| cluster.create_topic(name, &ALL));
    let nodes: Vec<Node> = start(&cluster).await;
    catch_up(&nodes).await;
    let (leader, follower) = (&nodes[0].broker, nodes[1].broker.partition(bulk));
    let (limiter, value) = (saturate(&follower), "x".repeat(HEAVY));
    // This is more than the credit of all of the follower's streams.
    for _ in 0..20 {
        append(&leader.partition(bulk), &[&value], Acks::Leader)
            .await
            .expect("kept");
    }
    let is_paused = || {
        follower
            .following()
            .is_some_and(|at| at.awaited_write_limit.is_some())
    };
    eventually("the follower pauses", is_paused).await;
    for _ in 0..10 {
        append(&leader.partition(light), &["light"], Acks::All)
            .await
            .expect("kept");
    }
    assert_eq!(follower.offsets().log_end, Offset::ZERO);

    limiter.remove(BACKLOG);
    assert_same(&nodes, bulk).await;
    assert_eq!(follower.offsets().log_end, Offset(20));
    stop(nodes).await;
}
