//! Brokers whose disks are full.

use controller::decisions::{self, FullLogDirs};
use protocol::{BrokerId, TopicPartition};

use super::cluster::{Cluster, b, dir};

/// Makes the brokers with these ids report, one after another, that their directories are full.
fn fill(cluster: &mut Cluster, ids: &[i32]) {
    let mut full = FullLogDirs::default();
    for &id in ids {
        assert!(full.notify(b(id), vec![dir(id as u128)]));
    }
    for &id in ids {
        let relieved =
            decisions::demote_replicas_on_full_disks(cluster.view(), b(id), cluster.epoch(id), &full);
        cluster.commit(relieved.expect("the current epoch"));
    }
}

fn leader_and_isr(cluster: &Cluster, tp: TopicPartition) -> (i32, Vec<i32>) {
    let partition = cluster.image.partition(tp).expect("created");
    let isr = partition.isr.iter().copied().map(BrokerId::get);
    (partition.leader.map_or(-1, BrokerId::get), isr.collect())
}

#[test]
fn replicas_on_a_full_disk_leave_the_isr_if_enough_others_remain() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    let safe = cluster.create("safe", &[1, 2, 3], &[]);
    let strict = cluster.create("strict", &[1, 2, 3], &[("min.insync.replicas", "3")]);
    let alone = cluster.create("alone", &[1], &[]);
    fill(&mut cluster, &[1]);
    assert_eq!(leader_and_isr(&cluster, safe), (2, vec![2, 3]));
    assert_eq!(leader_and_isr(&cluster, strict), (1, vec![1, 2, 3]));
    assert_eq!(leader_and_isr(&cluster, alone), (1, vec![1]));
    // Nothing more can be moved off the broker, so no further record is written.
    let before = cluster.image.offset;
    fill(&mut cluster, &[1]);
    assert_eq!(cluster.image.offset, before);
}

#[test]
fn leadership_does_not_move_to_another_full_disk() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    let tp = cluster.create("events", &[1, 2, 3], &[]);
    let loose = cluster.create("loose", &[1, 2, 3], &[("min.insync.replicas", "1")]);
    fill(&mut cluster, &[1, 2]);
    assert_eq!(
        leader_and_isr(&cluster, tp),
        (1, vec![1, 2, 3]),
        "one is not enough"
    );
    assert_eq!(leader_and_isr(&cluster, loose), (3, vec![3]));
}
