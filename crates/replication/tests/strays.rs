//! Stray replicas. Metadata that lacks a replica may be wrong, so a stray is restored later or deleted with its topic.

use std::sync::Arc;

use protocol::{BrokerEpoch, Offset};
use replication::Acks;
use tempfile::TempDir;

use crate::support::{Broker, Cluster, ONE, TWO, append};

/// Starts the broker again, with this cluster's metadata.
async fn next_run(cluster: &Cluster, dir: Arc<TempDir>, epoch: i64) -> Broker {
    cluster.register(ONE, BrokerEpoch(epoch));
    let broker = Broker::start_in(cluster, ONE, BrokerEpoch(epoch), dir);
    broker.catch_up().await;
    broker
}

#[tokio::test]
async fn replicas_unknown_to_a_wrong_quorum_are_restored_for_the_right_one() {
    let (right, wrong) = (Cluster::with_brokers(&[ONE]), Cluster::with_brokers(&[ONE]));
    let tp = right.create_topic("events", &[ONE]);
    let broker = Broker::start(&right, ONE);
    broker.catch_up().await;
    append(&broker.partition(tp), &["acknowledged"], Acks::All)
        .await
        .expect("written");
    let (_, _, dir) = broker.stop().await;

    let other = wrong.create_topic("events", &[ONE]);
    let broker = next_run(&wrong, dir, 100).await;
    assert_eq!(broker.partition(other).log().log_end_offset(), Offset(0));
    assert_eq!(broker.logs.aside().len(), 1);
    let (_, _, dir) = broker.stop().await;

    let broker = next_run(&right, dir, 200).await;
    assert_eq!(broker.partition(tp).log().log_end_offset(), Offset(1));
    let aside = broker.logs.aside();
    let topics: Vec<_> = aside.iter().map(|log| log.topic_id).collect();
    assert_eq!(topics, [Some(other.topic_id)]);
}

#[tokio::test]
async fn strays_are_deleted_with_their_topic() {
    let cluster = Cluster::with_brokers(&[ONE, TWO]);
    let topics = ["events", "other"].map(|name| cluster.create_topic(name, &[ONE]));
    let broker = Broker::start(&cluster, ONE);
    broker.catch_up().await;
    let (_, _, dir) = broker.stop().await;
    for tp in topics {
        cluster.change(tp, |record| record.replicas = vec![TWO]);
    }
    let broker = next_run(&cluster, dir, 100).await;
    assert_eq!(broker.logs.aside().len(), 2);

    cluster.delete_topic(topics[0]);
    broker.catch_up().await;
    let aside = broker.logs.aside();
    let left: Vec<_> = aside.iter().map(|log| log.topic_id).collect();
    assert_eq!(left, [Some(topics[1].topic_id)]);
}

#[tokio::test]
async fn a_running_broker_keeps_a_topic_that_vanished_without_a_deletion() {
    let (right, older) = (Cluster::with_brokers(&[ONE]), Cluster::with_brokers(&[ONE]));
    let tp = right.create_topic("events", &[ONE]);
    let broker = Broker::start(&right, ONE);
    broker.catch_up().await;
    append(&broker.partition(tp), &["acknowledged"], Acks::All)
        .await
        .expect("written");

    let epoch = right.image().brokers[&ONE].epoch;
    broker
        .manager
        .apply_image(&right.image(), older.image(), epoch)
        .await;
    assert_eq!(broker.logs.aside().len(), 1);
    broker
        .manager
        .apply_image(&older.image(), right.image(), epoch)
        .await;
    assert_eq!(broker.partition(tp).log().log_end_offset(), Offset(1));
}

#[tokio::test]
async fn a_restarted_broker_removes_a_topic_that_was_deleted_meanwhile() {
    let cluster = Cluster::with_brokers(&[ONE]);
    let tp = cluster.create_topic("events", &[ONE]);
    let broker = Broker::start(&cluster, ONE);
    broker.catch_up().await;
    let (_, _, dir) = broker.stop().await;
    cluster.delete_topic(tp);
    let broker = next_run(&cluster, dir, 100).await;
    assert!(broker.logs.get(tp).is_none() && broker.logs.aside().is_empty());
}

/// Metadata that has forgotten a move shows the old replicas as in sync, although they are empty.
#[tokio::test]
async fn a_copy_that_this_metadata_never_assigned_is_kept() {
    let cluster = Cluster::with_brokers(&[ONE, TWO]);
    let tp = cluster.create_topic("events", &[ONE]);
    let broker = Broker::start(&cluster, ONE);
    broker.catch_up().await;
    let (_, _, mut dir) = broker.stop().await;
    cluster.change(tp, |record| {
        (record.replicas, record.isr, record.leader) = (vec![TWO], vec![TWO], Some(TWO));
    });
    for epoch in [100, 200] {
        let broker = next_run(&cluster, dir, epoch).await;
        assert_eq!(broker.logs.aside().len(), 1);
        (_, _, dir) = broker.stop().await;
    }
}
