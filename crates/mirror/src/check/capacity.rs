//! Estimates the disk space and time that a copy needs.

use std::{collections::BTreeMap, num::NonZeroU64, time::Duration};

use kafka_client::{ConfigEntry, NamedPartition};
use metadata::configs::topic_keys;

use super::FindingLevel::{Blocker, Unchecked, Warning};
use super::{FindingCollector, SourceObservation, TargetObservation};

/// The share of the target's free space above which a copy leaves little room for new records.
const CROWDED_PERCENT: u64 = 80;

/// The disk space and time that a copy of the selected topics needs. It excludes records that are written during the copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyEstimate {
    /// The size of one replica of every partition.
    pub data_bytes: u64,
    /// The size of all replicas. Topics that the target already has are excluded, and the replication factor is limited to
    /// the target's number of brokers.
    pub disk_bytes: u64,
    /// The sum of the free space of the target's log directories, if it is known.
    pub target_free_bytes: Option<u64>,
    /// The time to copy `data_bytes` at the assumed rate.
    pub copy_time: Duration,
}

pub(super) fn check(
    source: &SourceObservation,
    target: Option<&TargetObservation>,
    copy_rate: NonZeroU64,
    findings: &mut FindingCollector,
) -> Option<CopyEstimate> {
    let sizes = partition_sizes(source, findings);
    let (mut data_bytes, mut disk_bytes, mut unknown) = (0_u64, 0_u64, Vec::new());
    for (name, partition) in source.partitions() {
        let Some(&size) = sizes.get(&name) else {
            unknown.push(name);
            continue;
        };
        let replicas = match target.map(|target| &target.metadata) {
            Some(target) if target.topics.contains_key(&name.topic) => 0,
            Some(target) => partition.replicas.len().min(target.brokers.len()),
            None => partition.replicas.len(),
        };
        data_bytes = data_bytes.saturating_add(size);
        disk_bytes = disk_bytes.saturating_add(size.saturating_mul(replicas as u64));
    }
    if !unknown.is_empty() {
        let problem =
            "No broker reported the size of these partitions, so disk space and copy time are unknown.";
        findings.add(
            Unchecked,
            "disk",
            unknown,
            problem,
            "Sizes need the DESCRIBE permission on the cluster, and a live replica.",
        );
        return None;
    }
    let estimate = CopyEstimate {
        data_bytes,
        disk_bytes,
        target_free_bytes: target.and_then(|target| free_bytes(target, findings)),
        copy_time: Duration::from_secs(data_bytes.div_ceil(copy_rate.get())),
    };
    if let Some(free) = estimate
        .target_free_bytes
        .filter(|free| disk_bytes > free / 100 * CROWDED_PERCENT)
    {
        let level = if disk_bytes > free { Blocker } else { Warning };
        let problem = format!(
            "The replicas need {} MiB, and {} MiB are free.",
            disk_bytes.div_ceil(1 << 20),
            free >> 20
        );
        findings.add(
            level,
            "disk",
            ["the target"],
            problem,
            "Add disks or brokers, or move fewer topics.",
        );
    }
    check_retention(source, estimate.copy_time, findings);
    Some(estimate)
}

/// The size of the largest replica of each partition.
fn partition_sizes<'a>(
    source: &'a SourceObservation,
    findings: &mut FindingCollector,
) -> BTreeMap<&'a NamedPartition, u64> {
    let mut sizes = BTreeMap::new();
    for (id, broker) in &source.brokers {
        let Ok(broker) = broker else { continue };
        let directories = findings.inspected(
            "disk",
            format_args!("the log directories of broker {id}"),
            &broker.directories,
        );
        for (partition, size) in directories
            .into_iter()
            .flatten()
            .flat_map(|directory| &directory.replicas)
        {
            let largest = sizes.entry(partition).or_default();
            *largest = *size.max(largest);
        }
    }
    sizes
}

fn free_bytes(target: &TargetObservation, findings: &mut FindingCollector) -> Option<u64> {
    let mut free = 0_u64;
    for (id, broker) in &target.brokers {
        let subject = format!("the free space of target broker {id}");
        for directory in findings.inspected("target", &subject, &broker.as_ref().ok()?.directories)? {
            let usable = directory.usable_bytes.ok_or("The broker does not report it.");
            free = free.saturating_add(*findings.inspected("target", &subject, &usable)?);
        }
    }
    Some(free)
}

fn check_retention(source: &SourceObservation, copy_time: Duration, findings: &mut FindingCollector) {
    for (configs, topics) in source.configurations() {
        let policy = ConfigEntry::value_of(configs, topic_keys::CLEANUP_POLICY.name).unwrap_or("delete");
        for (cleanup, key, loss) in [
            ("delete", topic_keys::RETENTION_MS.name, "records"),
            ("compact", topic_keys::DELETE_RETENTION_MS.name, "tombstones"),
        ] {
            // A negative value means no limit, and does not parse.
            let millis = ConfigEntry::value_of(configs, key).and_then(|value| value.parse().ok());
            if policy.contains(cleanup)
                && millis.is_some_and(|millis| Duration::from_millis(millis) < copy_time)
            {
                let problem = format!(
                    "The copy takes longer than {key}, so the source may delete {loss} before they are copied."
                );
                findings.add(
                    Warning,
                    "retention",
                    topics,
                    problem,
                    "Raise the setting for the move, or move these topics first.",
                );
            }
        }
    }
}
