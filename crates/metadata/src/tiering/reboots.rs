//! The objects that a cluster used when all its brokers were rebooted or moved.
//!
//! A clone of a stopped cluster's volumes looks like a reboot. So the objects that were in use at that moment are kept for
//! `ottla.tier.reboot.delete.delay.ms`, in case the original returns. Objects that were written later, or that were no longer
//! needed, are deleted as usual, so frequent reboots do not add up.

use std::sync::Arc;
use std::time::Duration;

use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{MetadataRecord, TierDirectoryInUse, TierRebootRecord};

use super::TieringImage;
use super::tables::check_safe_defaults;
use crate::{ClusterImage, records};

/// The most reboots that are remembered. A further one takes the place of the last.
const MAX_REBOOTS: usize = 16;

impl TieringImage {
    /// The reboots within `delay` at which `directory` was in use, oldest first. Each has its time, and what was in use.
    pub fn uses_at_reboots<'a>(
        &'a self,
        directory: &'a str,
        delay: Duration,
        now_ms: i64,
    ) -> impl Iterator<Item = (i64, &'a TierDirectoryInUse)> {
        let recent = self.reboots.values();
        let recent = recent.filter(move |reboot| !is_over(reboot, delay, now_ms));
        recent.filter_map(move |reboot| {
            let all = &reboot.directories;
            let index = all.binary_search_by(|used| used.directory.as_str().cmp(directory));
            Some((reboot.time_ms, &all[index.ok()?]))
        })
    }

    /// The generations of the reboots that are longer ago than `delay`.
    pub fn expired_reboots(&self, delay: Duration, now_ms: i64) -> Vec<u64> {
        let expired = self
            .reboots
            .values()
            .filter(|reboot| is_over(reboot, delay, now_ms));
        expired.map(|reboot| reboot.generation).collect()
    }

    pub(crate) fn set_reboot(&mut self, record: &TierRebootRecord) {
        if record.time_ms == 0 {
            self.reboots.remove(&record.generation);
        } else {
            self.reboots.insert(record.generation, Arc::new(record.clone()));
        }
    }
}

fn is_over(reboot: &TierRebootRecord, delay: Duration, now_ms: i64) -> bool {
    i128::from(now_ms) - i128::from(reboot.time_ms) >= delay.as_millis().cast_signed()
}

impl ClusterImage {
    /// Describes a reboot at this moment, which follows the owner's `generation`.
    pub fn reboot_at(&self, generation: u64, time_ms: i64) -> TierRebootRecord {
        let whole = |directory: &str| TierDirectoryInUse {
            directory: directory.to_owned(),
            ..TierDirectoryInUse::default()
        };
        let mut directories = Vec::new();
        for (id, tiered) in &self.tiering.topics {
            let partitions = self
                .topics
                .get(id)
                .into_iter()
                .flat_map(|topic| topic.partitions.keys());
            directories.push(TierDirectoryInUse {
                sequences: partitions
                    .map(|&index| tiered.pointer(index).sequence())
                    .collect(),
                ..whole(&tiered.directory)
            });
            directories.extend(tiered.owned_directories().skip(1).map(whole));
        }
        directories.extend(self.tiering.tables.values().map(|table| TierDirectoryInUse {
            metadata_file: table.metadata_file.clone(),
            ..whole(&table.directory)
        }));
        // The original could still undelete these topics.
        let purges = self.tiering.purges.keys();
        let restorable = purges.filter(|directory| self.undelete.owner_of(directory).is_some());
        directories.extend(restorable.map(|directory| whole(directory)));
        directories.sort_by(|a, b| a.directory.cmp(&b.directory));
        TierRebootRecord {
            generation,
            time_ms,
            directories,
        }
    }
}

/// Returns the records that add or remove a reboot. The first broker's report counts, because it precedes every change.
pub(super) fn reboot_records(
    image: &ClusterImage,
    reboot: &TierRebootRecord,
) -> Result<Vec<MetadataRecord>, String> {
    check_safe_defaults(image)?;
    let (known, mut made) = (&image.tiering.reboots, Vec::new());
    if known.contains_key(&reboot.generation) {
        made.extend((reboot.time_ms == 0).then(|| reboot.clone()));
    } else if reboot.time_ms != 0
        && image.tiering.state.owner.as_ref().map(|owner| owner.generation) == Some(reboot.generation)
    {
        made.extend(
            known
                .keys()
                .skip(MAX_REBOOTS - 1)
                .map(|&generation| TierRebootRecord {
                    generation,
                    ..TierRebootRecord::default()
                }),
        );
        made.push(reboot.clone());
    }
    Ok(made
        .into_iter()
        .map(Record::TierReboot)
        .map(records::record)
        .collect())
}
