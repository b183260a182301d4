//! Decides what a broker reports about the records that cleanup keeps for tables, and when it stops keeping them.
//!
//! A new hold is reported, so that the writer commits at once. A hold is released only on a disk that runs low, and only if the
//! table does not end it in time. So a healthy table misses nothing on a disk that is nearly full for another reason.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use metadata::ClusterImage;
use protocol::grpc::v1::TableHoldRecord;
use protocol::{DirectoryId, Offset, TopicPartition};
use tokio::time::Instant;

/// How long a table may take to end a hold on a low disk.
const STUCK_AFTER: Duration = Duration::from_secs(30);
/// How long cleanup gets to free the space of one release before the next.
const RELEASE_INTERVAL: Duration = Duration::from_secs(3);

/// Records of a replica that cleanup would remove if the table had read them.
#[derive(Clone, Debug)]
pub struct HeldRecords {
    /// The replica's partition.
    pub tp: TopicPartition,
    /// Its log directory.
    pub disk: DirectoryId,
    /// The records' offsets, including those that are released and not yet removed.
    pub offsets: Range<Offset>,
    /// The size of those that are not released, and that only a release can remove from the disk.
    pub bytes: u64,
}

/// The space of a log directory above its reserve.
#[derive(Clone, Copy, Debug)]
pub struct DiskSpace {
    /// What producers may still use.
    pub free_bytes: u64,
    /// `ottla.tier.min.free.disk.percent` of the disk.
    pub min_free_bytes: u64,
}

impl DiskSpace {
    /// Whether holds must give way.
    pub fn is_low(self) -> bool {
        self.free_bytes <= self.min_free_bytes
    }
}

/// One broker's memory of its holds. After a restart, their ages begin again.
#[derive(Debug, Default)]
pub struct HoldPlanner {
    /// For each hold, when it began and the offset that the table had to reach then.
    began: BTreeMap<TopicPartition, (Instant, Offset)>,
    last_release: Option<Instant>,
}

impl HoldPlanner {
    /// Returns what to send to the controller, given all of the broker's holds.
    pub fn plan(
        &mut self,
        image: &ClusterImage,
        mut held: Vec<HeldRecords>,
        disks: &BTreeMap<DirectoryId, DiskSpace>,
        (now, now_ms): (Instant, i64),
    ) -> Vec<TableHoldRecord> {
        let (tiering, earlier) = (&image.tiering, std::mem::take(&mut self.began));
        let mut held_bytes = BTreeMap::<DirectoryId, u64>::new();
        for hold in &held {
            *held_bytes.entry(hold.disk).or_default() += hold.bytes;
        }
        let may_release = self
            .last_release
            .is_none_or(|last| now - last >= RELEASE_INTERVAL);
        let (mut freed, mut reports) = (BTreeMap::<DirectoryId, u64>::new(), Vec::new());
        held.sort_by_key(|hold| Reverse(hold.bytes));
        for HeldRecords {
            tp,
            disk,
            offsets,
            bytes,
        } in held
        {
            let lasting = earlier
                .get(&tp)
                .filter(|(_, end)| tiering.table_offset(tp) < *end);
            let began = lasting.copied().unwrap_or((now, offsets.end));
            self.began.insert(tp, began);
            let is_stuck = now - began.0 >= STUCK_AFTER || tiering.released_hold(tp).is_some();
            let freed = freed.entry(disk).or_default();
            let must_release = disks.get(&disk).is_some_and(|space| {
                // Holds that have outgrown the free space could fill it before they count as stuck.
                let is_urgent = held_bytes[&disk] >= space.free_bytes;
                let is_low = space.free_bytes + *freed <= space.min_free_bytes;
                bytes > 0 && is_low && (is_urgent || is_stuck && may_release)
            });
            let mut report = TableHoldRecord {
                topic_id: tp.topic_id.to_vec().into(),
                partition: tp.partition.get(),
                end_offset: offsets.end.get(),
                ..TableHoldRecord::default()
            };
            if must_release {
                (report.released_start, report.released_end) = (offsets.start.get(), offsets.end.get());
                (report.released_ms, self.last_release) = (now_ms, Some(now));
                *freed += bytes;
            }
            if must_release || !tiering.table_holds.contains_key(&tp) {
                reports.push(report);
            }
        }
        reports
    }
}
