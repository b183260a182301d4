//! Full disks. The tests make a disk count as full by raising the disk reserve above its free space.

use protocol::{BrokerId, Offset, TopicPartition};
use replication::{Acks, DiskFullError};
use tokio::time::Instant;

use crate::network::{Node, catch_up, stop};
use crate::support::{Broker, Cluster, ONE, TWO, append, eventually, read_from, soon};

const RESERVE: &str = "ottla.disk.reserve.bytes";

/// Sets the broker's reserve to twice its free space, so that it rejects clients' records but accepts other writes.
async fn fill_up(broker: &Broker) {
    let found = broker.manager.log_directories().await.expect("described");
    let space = found[0].space.as_ref().expect("online");
    let reserve = (space.usable_bytes * 2).to_string();
    broker.cluster.set_config_of(broker.id, RESERVE, &reserve);
}

fn make_room(cluster: &Cluster, broker: BrokerId) {
    cluster.set_config_of(broker, RESERVE, "0");
}

fn two_replicas(min_insync_replicas: &str) -> (Cluster, TopicPartition) {
    let cluster = Cluster::with_brokers(&[ONE, TWO]);
    let tp = cluster.create_topic("events", &[ONE, TWO]);
    cluster.set_config("events", "min.insync.replicas", min_insync_replicas);
    (cluster, tp)
}

async fn start(cluster: &Cluster) -> Vec<Node> {
    let nodes = vec![Node::start(cluster, ONE), Node::start(cluster, TWO)];
    for node in &nodes {
        node.broker.logs.background(|_| None).expect("a thread");
    }
    catch_up(&nodes).await;
    nodes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_rejects_produce_requests_but_nothing_else() {
    let cluster = Cluster::with_brokers(&[ONE]);
    let tp = cluster.create_topic("events", &[ONE]);
    let broker = Broker::start(&cluster, ONE);
    broker.logs.background(|_| None).expect("a thread");
    broker.catch_up().await;
    let partition = broker.partition(tp);
    append(&partition, &["a"], Acks::All).await.expect("kept");
    assert_eq!(partition.check_room(), Ok(()));
    assert!(broker.manager.full_directories().is_empty());

    fill_up(&broker).await;
    broker.catch_up().await;
    eventually("the disk is found full", || partition.check_room().is_err()).await;
    let refused = partition.check_room().expect_err("full").to_string();
    let directory = broker.disk(1).display().to_string();
    assert!(
        refused.contains(&directory) && refused.contains(RESERVE),
        "{refused}"
    );
    assert_eq!(broker.manager.full_directories(), broker.logs.directories());
    // The cluster's own writes and all reads still succeed.
    append(&partition, &["b"], Acks::All).await.expect("kept");
    let read = partition.read(read_from(0)).await.expect("read");
    assert_eq!(read.high_watermark, Some(Offset(2)));

    make_room(&cluster, ONE);
    broker.catch_up().await;
    assert_eq!(partition.check_room(), Ok(()));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_on_a_full_disk_leaves_the_isr_and_rejoins_automatically() {
    let (cluster, tp) = two_replicas("1");
    let nodes = start(&cluster).await;
    let (leader, follower) = (nodes[0].broker.partition(tp), nodes[1].broker.partition(tp));
    append(&leader, &["by both"], Acks::All).await.expect("kept");
    fill_up(&nodes[1].broker).await;
    let isr = || cluster.image().partition(tp).expect("created").isr.clone();
    while isr() != [ONE] {
        catch_up(&nodes).await;
    }
    catch_up(&nodes).await;
    assert_eq!(
        leader.check_room(),
        Ok(()),
        "the client beside it notices nothing"
    );
    // The follower is outside the ISR and does not use the reserve, so it soon stops replicating.
    let lag = || leader.offsets().log_end.get() - follower.offsets().log_end.get();
    let deadline = soon();
    while lag() < 100 {
        assert!(Instant::now() < deadline, "it goes on copying");
        append(&leader, &["by one"], Acks::All).await.expect("kept");
    }

    make_room(&cluster, TWO);
    while isr() != [ONE, TWO] {
        catch_up(&nodes).await;
    }
    eventually("everything at both", || lag() == 0).await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_required_follower_stays_in_the_isr_and_producers_are_rejected() {
    let (cluster, tp) = two_replicas("2");
    let nodes = start(&cluster).await;
    let leader = nodes[0].broker.partition(tp);
    append(&leader, &["a"], Acks::All).await.expect("kept");
    fill_up(&nodes[1].broker).await;
    catch_up(&nodes).await;
    eventually("the leader hears of it", || {
        leader.check_room() == Err(DiskFullError::At(TWO))
    })
    .await;
    append(&leader, &["a group's commit"], Acks::All)
        .await
        .expect("kept by both");
    assert!(cluster.proposals.lock().is_empty(), "nobody left the ISR");

    make_room(&cluster, TWO);
    catch_up(&nodes).await;
    eventually("clients are served again", || leader.check_room().is_ok()).await;
    stop(nodes).await;
}
