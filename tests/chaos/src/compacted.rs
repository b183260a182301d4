//! The compacted topic of a run: how it is made so that cleaners never rest, who writes it, and what its
//! holders have at the end.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use chaos_checker::{Event, Holder, Key, Partition};

use crate::{
    cluster::Cluster,
    producer::{Habits, Target},
    recorder::Recorder,
    replicas,
    work::Keys,
};

pub(crate) const PARTITIONS: i32 = 2;
/// What every broker is told: a cleaner that has nothing to do looks again soon.
pub(crate) const BROKER_SETTING: (&str, &str) = ("log.cleaner.backoff.ms", "200");
/// Keys that each producer writes.
const KEYS_EACH: Key = 600;
/// Between two sends of a producer: the machine has the other topic's work to do too.
const PACE: Duration = Duration::from_millis(10);
/// How long tombstones are kept: so short that many go during a run of a minute.
const TOMBSTONES_STAY: Duration = Duration::from_secs(25);

/// Makes the topic. A cleaner finds work every other second: segments end by their age, since no topic may have
/// smaller ones than 1 MiB.
pub(crate) fn create(cluster: &Cluster, further: &[(&'static str, String)]) -> anyhow::Result<Target> {
    let mut configs = vec![
        ("cleanup.policy", "compact".to_owned()),
        ("segment.bytes", "1048576".to_owned()),
        ("segment.ms", "2000".to_owned()),
        ("min.cleanable.dirty.ratio", "0.01".to_owned()),
        ("delete.retention.ms", TOMBSTONES_STAY.as_millis().to_string()),
    ];
    configs.extend_from_slice(further);
    Ok(Target {
        bootstrap: cluster.bootstrap().to_owned(),
        topic: cluster.create_topic("compacted", PARTITIONS, &configs)?,
        partitions: PARTITIONS,
    })
}

/// Its producers' habits and work. No key is written by two of them.
pub(crate) fn producers() -> Vec<(Habits, Keys)> {
    let habits = [
        Habits::idempotent(Duration::from_secs(60)),
        Habits::idempotent(Duration::from_secs(60)).compressing("lz4"),
        // One that gives up early, as on the other topic.
        Habits::idempotent(Duration::from_secs(4)).compressing("zstd"),
    ];
    (0..)
        .zip(habits)
        .map(|(number, habits)| {
            let first = number * KEYS_EACH;
            (
                habits.at_pace(PACE),
                Keys::new(PARTITIONS, first..first + KEYS_EACH),
            )
        })
        .collect()
}

/// Keys from here on are nobody's.
pub(crate) const FIRST_FREE_KEY: Key = 1_000_000;

/// Records what each broker's files hold below the high watermarks `ends`; gives what cannot be read.
pub(crate) fn record_replicas(
    brokers: &[&[PathBuf]],
    topic: &str,
    ends: &BTreeMap<Partition, i64>,
    recorder: &Recorder,
) -> Vec<String> {
    let mut failures = Vec::new();
    for (broker, disks) in (1..).zip(brokers) {
        for (&partition, &end) in ends {
            let replica = replicas::directory_of(disks, &format!("{topic}-{partition}"));
            match replica.and_then(|directory| replicas::keys_below(&directory, end)) {
                Ok(records) => recorder.record(
                    recorder.new_process(),
                    Event::KeysAtTheEnd {
                        partition,
                        holder: Holder::Replica(broker),
                        records,
                    },
                ),
                Err(error) => failures.push(format!("reading the compacted topic's replicas: {error:#}")),
            }
        }
    }
    failures
}
