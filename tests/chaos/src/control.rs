//! A control run that loses records on purpose, to test the checker.
//!
//! Both followers are paused, the leader acknowledges with `acks=1` and is killed, and the followers continue without
//! its records. The checker must detect the loss. With `acks=all` the same steps must lose nothing, unless the binary
//! was built without the ISR check.

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::Context;

use crate::{
    cluster::{Cluster, ClusterConfig},
    producer::{self, Habits, Target},
    reader,
    recorder::Recorder,
    topic::TopicView,
};

/// More data than fits into the paused followers' flow control windows and socket buffers.
const RECORDS: u32 = 100;
const RECORD_BYTES: usize = 900_000;
const HEALED: Duration = Duration::from_secs(180);

/// Runs the scenario and records its history.
pub(crate) fn run(binary: &Path, dir: &Path, acks: &str, recorder: &Arc<Recorder>) -> anyhow::Result<()> {
    const BROKERS: u32 = 3;
    let mut cluster = Cluster::start(&ClusterConfig {
        binary: binary.to_owned(),
        dir: dir.to_owned(),
        brokers: BROKERS,
        controllers: 3,
        replicas: BROKERS,
        disks: 1,
        hinderable: false,
        // Long timeouts, so that the paused followers are neither fenced nor removed from the ISR.
        settings: vec![
            ("broker.session.timeout.ms", "120000".to_owned()),
            ("replica.lag.time.max.ms", "120000".to_owned()),
        ],
    })?;
    let target = Target {
        bootstrap: cluster.bootstrap().to_owned(),
        topic: cluster.create_topic("chaos", 1, &[])?,
        partitions: 1,
    };
    let view = TopicView::new(&[&target])?;
    let mut habits = Habits::idempotent(Duration::from_secs(20));
    habits.properties.insert("acks", acks.to_owned());
    habits.properties.insert("enable.idempotence", "false".to_owned());
    producer::burst(&target, &habits, recorder, 10, 100)?;
    view.wait_in_sync(BROKERS, HEALED)?;

    let leader = view.leader(0).context("partition 0 has no leader")?;
    let followers: Vec<u32> = (1..=BROKERS).filter(|&broker| broker != leader).collect();
    recorder.log_message(&format!(
        "pause followers {followers:?}, write with acks={acks}, kill -9 leader {leader}, continue the followers"
    ));
    for &follower in &followers {
        cluster.broker(follower).pause();
    }
    let before = recorder.acknowledged();
    // Bootstraps from the leader only, because the client would wait for the paused brokers.
    let addresses = target.bootstrap.split(',');
    let of_leader = Target {
        bootstrap: addresses.skip(leader as usize - 1).take(1).collect(),
        topic: target.topic.clone(),
        ..target
    };
    let written = producer::burst(&of_leader, &habits, recorder, RECORDS, RECORD_BYTES);
    let acknowledged = recorder.acknowledged() - before;
    recorder.log_message(&format!(
        "{acknowledged} of {RECORDS} records were acknowledged meanwhile"
    ));
    cluster.broker(leader).kill()?;
    for &follower in &followers {
        cluster.broker(follower).resume();
    }
    // With `acks=all` nothing is acknowledged, as expected, and the outcome of these sends is unknown.
    if acks == "1" {
        written?;
    }
    cluster.start_all()?;
    cluster.wait_ready()?;
    view.wait_in_sync(BROKERS, HEALED)?;
    // Writes past the lost offsets, so that readers pass them.
    producer::burst(&target, &habits, recorder, RECORDS, 100)?;
    reader::read_everything::<reader::OfValues>(&target, recorder, HEALED)?;
    Ok(())
}
