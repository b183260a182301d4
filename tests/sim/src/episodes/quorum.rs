//! Episodes in which brokers have no contact with the controllers. A leader may go on only while its ISR confirms it.

use std::{fs, time::Duration};

use rand::{RngExt, rngs::StdRng, seq::SliceRandom};
use tokio::time::sleep;

use super::{FAILOVER_TIME, FENCING_TIME, ROUND_TIME, command, expect_resigned, shuffled_brokers};
use crate::{
    clients::Probe,
    cluster::{Blocked, CONTROLLER_PORT, Cluster, Node, REPLICATION_PORT},
    environment::scaled,
    faults::random_duration,
    recovery, report,
};

/// The clients must not be super users, whose access depends on no ACL.
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                          allow.everyone.if.no.acl.found=true\n";

/// The quorum is lost for a long time. Clients go on, and its return changes no leader and fences no broker.
pub(super) async fn lose_quorum(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let mut producer = probe.start_producer().await;
    let replicas @ [leader, ..] = shuffled_brokers(rng);
    probe.create_with_group(cluster, &replicas, &[]).await;
    let count = [1, 2, 3, 3][rng.random_range(0..4)];
    probe.reassign(cluster, &replicas[..count]).await;
    // The balancer may react to the reassignments, and a change that the outage interrupts would wait for the quorum.
    sleep(scaled(FENCING_TIME)).await;
    recovery::expect_healthy(cluster).await;
    let (view, limit) = (probe.view(leader).await, scaled(ROUND_TIME));
    let mut lost: Vec<_> = cluster.controllers().collect();
    lost.shuffle(rng);
    lost.truncate([2, 3, 3, 3][rng.random_range(0..4)]);
    let remove = |node| {
        let is_killed = rng.random_bool(0.8);
        (
            is_killed.then(|| Node::kill(node, rng)),
            (!is_killed).then(|| cluster.isolate(&[node], CONTROLLER_PORT)),
        )
    };
    let outages: Vec<_> = lost.into_iter().map(remove).collect();
    probe.expect_steady_service(&view, 2 * FENCING_TIME, limit).await;
    // Idle partitions must keep their leaders too.
    sleep(Duration::from_secs(if rng.random_bool(0.1) { 300 } else { 10 })).await;
    let coordinator = probe.group_coordinator().await;
    probe.expect_service(&[coordinator], limit).await;
    probe.write_in_transaction(leader, producer).await;
    probe.end_transaction(&mut producer, true).await;
    probe.expect_records("commit-incomplete").await;
    for outage in outages {
        probe
            .expect_steady_service(&view, random_duration(rng) / 2, limit)
            .await;
        tracing::warn!("a controller returns");
        drop(outage);
    }
    tokio::select! {
        () = probe.expect_steady_service(&view, scaled(2 * recovery::TIMEOUT), limit) => {}
        () = recovery::expect_healthy(cluster) => {}
    }
    probe.expect_steady_service(&view, FENCING_TIME, limit).await;
    probe.expect_records("lost-write").await;
}

/// Brokers with an authorizer stop without the quorum, because their ACLs may be outdated.
pub(super) async fn lose_quorum_with_authorizer(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    restart_with(cluster, |settings| settings + AUTHORIZER).await;
    let replicas @ [leader, ..] = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    probe.write(leader, -1, 100).await;
    let are_down: Vec<_> = cluster.controllers().map(|node| node.kill(rng)).collect();
    sleep(FENCING_TIME).await;
    if probe.try_write(leader, 1).await {
        report::fail(
            "stale-acls",
            format_args!("broker {leader} has an authorizer, and accepts a write without the quorum"),
        );
    }
    drop(are_down);
    probe.expect_write(&replicas, scaled(FAILOVER_TIME)).await;
    command(cluster, "acls disable --yes").await;
    restart_with(cluster, |settings| settings.replace(AUTHORIZER, "")).await;
    probe.expect_records("lost-write").await;
}

async fn restart_with(cluster: &Cluster, change: impl Fn(String) -> String) {
    for node in &cluster.nodes {
        fs::read_to_string(node.config_path())
            .and_then(|settings| fs::write(node.config_path(), change(settings)))
            .expect("the root disk never fails");
        node.shut_down().await;
    }
    command(cluster, "doctor --before-restart").await;
}

/// A leader and coordinator is cut off from the controllers, which elect one of its followers.
pub(super) async fn cut_off_coordinator(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    cut_off(cluster, probe, 1, rng).await;
}

/// Like [`cut_off_coordinator`], but one follower is cut off too, and goes on confirming the former leader.
pub(super) async fn cut_off_with_follower(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    cut_off(cluster, probe, 2, rng).await;
}

/// All replicas are cut off and fenced, and go on. The followers return first, and must have what was acknowledged meanwhile.
pub(super) async fn cut_off_whole_isr(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    cut_off(cluster, probe, 3, rng).await;
}

/// Cuts off the first `count` replicas. Then the followers among them regain contact, and a new leader must serve.
async fn cut_off(cluster: &Cluster, probe: &mut Probe, count: usize, rng: &mut StdRng) {
    let replicas @ [leader, ..] = shuffled_brokers(rng);
    probe.create_with_group(cluster, &replicas, &[]).await;
    let nodes = replicas.map(|id| cluster.broker(id));
    let script = async |probe: &mut Probe| {
        let mut blocked = vec![cluster.isolate(&nodes[..1], CONTROLLER_PORT)];
        // A leader gives up if any broker that it can reach has a controller.
        let fourth = cluster.brokers().nth(3).filter(|_| count == replicas.len());
        blocked.extend(fourth.map(|node| cluster.isolate(&[node], CONTROLLER_PORT)));
        let mut followers = Vec::new();
        for &node in &nodes[1..count] {
            // All are cut off before the leader is fenced, so none learns of a successor.
            sleep(Duration::from_millis(rng.random_range(0..1_000))).await;
            followers.push((node, cluster.isolate(&[node], CONTROLLER_PORT)));
        }
        // A follower that falls silent just before it learns of the election leaves the leader with a recent confirmation.
        let is_silent = rng.random_bool(0.6);
        let silence = |node: &Node| {
            Blocked::between(
                is_silent.then_some((nodes[0].address, node.address)),
                REPLICATION_PORT,
            )
        };
        sleep(Duration::from_millis(rng.random_range(0..3_000))).await;
        blocked.extend(nodes[count..].iter().copied().map(silence));
        sleep(FENCING_TIME).await;
        if count == replicas.len() {
            probe.expect_service(&[leader], scaled(ROUND_TIME)).await;
        } else {
            expect_resigned(probe, leader).await;
        }
        for (node, is_cut_off) in followers {
            blocked.push(silence(node));
            drop(is_cut_off);
        }
        probe
            .expect_service(&replicas[1..], scaled(2 * FAILOVER_TIME))
            .await;
        sleep(FENCING_TIME).await;
        expect_resigned(probe, leader).await;
    };
    probe.with_load_and_offset_reads(script).await;
    probe.expect_records("lost-write").await;
    probe.expect_service(&replicas, scaled(FAILOVER_TIME)).await;
}

/// An ISR below `min.insync.replicas` is cut off, and a leader is elected from the ELR. The former leader must resign,
/// although its whole ISR confirms it.
pub(super) async fn cut_off_small_isr(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let (replicas, size) = (shuffled_brokers(rng), rng.random_range(1..=2_usize));
    let min_isr = (size + 1).to_string();
    probe
        .create_with_group(cluster, &replicas, &[("min.insync.replicas", &min_isr)])
        .await;
    let nodes = replicas.map(|id| cluster.broker(id));
    let ((isr, others), limit) = (nodes.split_at(size), scaled(2 * FAILOVER_TIME));
    let script = async |probe: &mut Probe| {
        let pairs = isr
            .iter()
            .flat_map(|member| others.iter().map(|other| (member.address, other.address)));
        let _lag = Blocked::between(pairs, REPLICATION_PORT);
        // Fencing removes them from the ISR sooner than their lag would.
        let are_fenced = cluster.isolate(others, CONTROLLER_PORT);
        probe
            .expect_view("no-progress", replicas[0], limit, |it| it.isr.len() == size)
            .await;
        drop(are_fenced);
        sleep(random_duration(rng) / 2).await;
        let _are_cut_off = cluster.isolate(isr, CONTROLLER_PORT);
        sleep(FENCING_TIME).await;
        expect_resigned(probe, replicas[0]).await;
        if others.len() > size {
            probe.expect_service(&replicas[size..], limit).await;
        }
        sleep(Duration::from_secs(1)).await;
    };
    probe.with_load_and_offset_reads(script).await;
    probe.expect_records("lost-write").await;
    probe.expect_service(&replicas, limit).await;
}
