//! Replicas that failed and can be used again, without a restart of their broker.

use controller::decisions::{self, BrokerError};
use protocol::TopicPartition;

use super::cluster::{Cluster, b};

fn fail(cluster: &mut Cluster, id: i32, failed: &[TopicPartition]) {
    let outcome = decisions::fail_replicas(cluster.view(), b(id), cluster.epoch(id), failed);
    cluster.commit(outcome.expect("current"));
}

/// Reports the replicas as usable again, and returns the number of resulting metadata records.
fn recover(cluster: &mut Cluster, id: i32, recovered: &[TopicPartition]) -> usize {
    let outcome = decisions::recover_replicas(cluster.view(), b(id), cluster.epoch(id), recovered);
    let outcome = outcome.expect("current");
    let made = outcome.records.len();
    cluster.commit(outcome);
    made
}

#[test]
fn the_only_replica_leads_again_without_a_restart() {
    let mut cluster = Cluster::with_brokers(&[1, 2], |_| "");
    let alone = cluster.create("alone", &[1], &[]);
    fail(&mut cluster, 1, &[alone]);
    assert_eq!(cluster.state(alone), (None, vec![], vec![1]));
    assert_eq!(recover(&mut cluster, 1, &[alone]), 1);
    assert_eq!(cluster.state(alone), (Some(1), vec![1], vec![]));
    assert_eq!(recover(&mut cluster, 1, &[alone]), 0, "told again");
}

#[test]
fn a_recovered_replica_that_may_lack_records_is_not_elected() {
    let mut cluster = Cluster::with_brokers(&[1, 2], |_| "");
    let tp = cluster.create("t", &[1, 2], &[("min.insync.replicas", "1")]);
    fail(&mut cluster, 1, &[tp]);
    assert_eq!(cluster.state(tp), (Some(2), vec![2], vec![]));
    assert_eq!(recover(&mut cluster, 1, &[tp]), 0, "2 leads");
    cluster.fence(2);
    assert_eq!(recover(&mut cluster, 1, &[tp]), 0);
    assert_eq!(
        cluster.state(tp),
        (None, vec![], vec![2]),
        "only 2 has everything"
    );
}

#[test]
fn only_a_live_broker_recovers_replicas() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    let alone = cluster.create("alone", &[1], &[]);
    fail(&mut cluster, 1, &[alone]);
    let old = cluster.epoch(1);
    cluster.fence(1);
    assert_eq!(recover(&mut cluster, 1, &[alone]), 0, "fenced");
    cluster.restart(1);
    let refused = decisions::recover_replicas(cluster.view(), b(1), old, &[alone]);
    assert!(
        matches!(refused, Err(BrokerError::StaleEpoch { .. })),
        "{refused:?}"
    );
}
