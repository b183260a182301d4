//! The compacted topic of a run: settings that keep the cleaners busy, its producers, and the final contents of its
//! replicas.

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
/// A setting for every broker, so that an idle cleaner checks again soon.
pub(crate) const BROKER_SETTING: (&str, &str) = ("log.cleaner.backoff.ms", "200");
/// The number of keys that each producer writes.
const KEYS_EACH: Key = 600;
/// The interval between a producer's sends. It leaves capacity for the other topics.
const PACE: Duration = Duration::from_millis(10);
/// The tombstone retention. It is short enough that many expire during a one-minute run.
const TOMBSTONES_STAY: Duration = Duration::from_secs(25);

/// Creates the topic. Segments roll by age, because they cannot be smaller than 1 MiB, so a cleaner finds work every
/// two seconds.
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

/// The settings and keys of the topic's producers. No two of them write the same key.
pub(crate) fn producers() -> Vec<(Habits, Keys)> {
    let habits = [
        Habits::idempotent(Duration::from_secs(60)),
        Habits::idempotent(Duration::from_secs(60)).compressing("lz4"),
        // A producer with a short timeout, as on the other topic.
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

/// The first key that none of these producers writes.
pub(crate) const FIRST_FREE_KEY: Key = 1_000_000;

/// Records what each broker's files hold below the high watermarks `ends`. Returns the errors for replicas that cannot
/// be read.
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
