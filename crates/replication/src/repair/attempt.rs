//! One attempt to repair a replica. Each part of a damaged range may come from a different copy.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use metadata::{ClusterImage, PartitionRegistration};
use protocol::grpc::v1::RepairCopy;
use protocol::{BrokerId, Offset, batch::BatchHeader, wall_ms};

use super::agreement::{DamagedLog, cut_at_unexplained_gap, source_order};
use super::source::read_strays;
use super::{PeerError, RepairState};
use crate::{Partition, metric_names};

struct RepairAttempt<'a> {
    replica: &'a Partition,
    image: &'a ClusterImage,
    record: &'a PartitionRegistration,
    /// The brokers that have failed during this attempt, and are not asked again.
    failed: HashMap<BrokerId, PeerError>,
    /// The brokers whose replicas have been read and could not help.
    consulted: HashSet<BrokerId>,
}

/// The result of a search that found no usable copy of the start of a range.
struct MissingPart {
    /// The next offset at which some copy may be readable.
    end: Offset,
    /// Why an intact copy may exist nevertheless.
    obstacle: Option<String>,
    /// The batches that replace the part on an in-sync replica, if an operator has skipped it there.
    skipped_as: Option<bytes::Bytes>,
}

impl Partition {
    /// Repairs what it can, and returns the ranges that remain damaged and are not skipped.
    pub(super) async fn attempt_repair(&self) -> Vec<(Range<Offset>, RepairState)> {
        let image: Arc<ClusterImage> = self.shared().image.load_full();
        let Some(record) = image.partition(self.tp()) else {
            return Vec::new();
        };
        let mut attempt = RepairAttempt {
            replica: self,
            image: &image,
            record,
            failed: HashMap::new(),
            consulted: HashSet::new(),
        };
        for gap in self.log().unexplained_gaps() {
            if attempt.check_gap(&gap).await {
                self.log().forget_gap(&gap);
            }
        }
        let (mut from, mut unrepaired) = (Offset::ZERO, Vec::new());
        while let Some(damaged) = self.next_damaged_range(from) {
            let start = from.max(damaged.start);
            from = match attempt.repair_start_of(start..damaged.end).await {
                Ok(next) => next,
                Err(missing) => {
                    let part = start..missing.end;
                    let is_skipped = match missing.skipped_as {
                        Some(batches) if !damaged.skipped => self.copy_skipped(part.clone(), batches).await,
                        _ => damaged.skipped,
                    };
                    if !is_skipped {
                        unrepaired.push((
                            part,
                            missing
                                .obstacle
                                .map_or(RepairState::NoIntactCopy, RepairState::Waiting),
                        ));
                    }
                    missing.end
                }
            };
        }
        if !unrepaired.is_empty() && self.rescan_if_readable_again().await {
            unrepaired.retain(|(part, _)| {
                self.next_damaged_range(part.start)
                    .is_some_and(|range| range.start < part.end)
            });
        }
        attempt.consulted.retain(|id| !attempt.failed.contains_key(id));
        self.repairs().progress.lock().consulted = std::mem::take(&mut attempt.consulted);
        unrepaired
    }

    /// Ends a damaged range whose read error has passed, and returns whether there was one.
    async fn rescan_if_readable_again(&self) -> bool {
        let log = self.log();
        // A failing read may take seconds, so it does not run on the executor of the appends.
        let Ok(Some(start)) = self.shared().reads.run(move || log.find_readable_again()).await else {
            return false;
        };
        self.change_damaged_ranges(move |log| log.rescan(start))
            .await
            .is_ok()
    }
}

impl RepairAttempt<'_> {
    fn may_be_compacted(&self) -> bool {
        self.replica.log().has_signs_of_compaction() || self.replica.removed_below() > Offset::ZERO
    }

    /// Stores a gap as damaged if an uncompacted copy has records there. Returns `false` if that is still unknown.
    async fn check_gap(&mut self, gap: &Range<Offset>) -> bool {
        let (replica, mut is_known) = (self.replica, true);
        let range = gap.start.max(replica.log().log_start_offset())..gap.end;
        if range.is_empty() || self.may_be_compacted() {
            return true;
        }
        let me = replica.shared().broker;
        for broker in source_order(self.record, self.image.brokers.keys().copied(), me) {
            let read = self.read(broker, &range).await;
            is_known &= !matches!(read, Err(PeerError::Failed(_)));
            let has_records = read.into_iter().flatten().any(|copy| {
                let own = DamagedLog {
                    range: range.clone(),
                    epoch_at: &|offset| replica.log().epoch_at(offset),
                    removed_below: Offset::ZERO,
                    is_in_isr: self.record.isr.contains(&me),
                };
                copy.is_intact
                    && copy.compacted_offset == 0
                    && BatchHeader::parse(&copy.batches).is_ok_and(|first| first.record_count > 0)
                    && own.accepts(&copy, self.record.isr.contains(&broker))
            });
            if has_records {
                let gap = gap.clone();
                return replica
                    .change_damaged_ranges(move |log| log.mark_gap_damaged(gap))
                    .await
                    .is_ok();
            }
        }
        is_known
    }

    /// Repairs the start of `range` from the first usable copy, and returns the offset up to which it is repaired.
    async fn repair_start_of(&mut self, range: Range<Offset>) -> Result<Offset, MissingPart> {
        let mut missing = MissingPart {
            end: range.end,
            obstacle: None,
            skipped_as: None,
        };
        let me = self.replica.shared().broker;
        for broker in source_order(self.record, self.image.brokers.keys().copied(), me) {
            let is_replica = broker != me && self.record.replicas.contains(&broker);
            let copies = match self.read(broker, &range).await {
                Ok(copies) => copies,
                Err(error) => {
                    if is_replica {
                        missing.obstacle = Some(format!("broker {broker} {error}"));
                    }
                    continue;
                }
            };
            let earlier_obstacle = missing.obstacle.take();
            if is_replica && copies.iter().all(|copy| copy.is_stray) {
                missing.obstacle = Some(format!("the replica on broker {broker} is offline"));
            }
            for mut copy in copies {
                if !self.may_be_compacted() {
                    copy = cut_at_unexplained_gap(copy, range.start);
                }
                if let Some(next) = self.use_copy(&range, copy, Some(broker), &mut missing).await {
                    return Ok(next);
                }
            }
            if missing.obstacle.is_none() {
                self.consulted.insert(broker);
                missing.obstacle = earlier_obstacle;
            }
        }
        match self.replica.read_store_for_repair(&range).await {
            Ok(None) => {}
            Ok(Some(copy)) if copy.is_intact => {
                if let Some(next) = self.use_copy(&range, copy, None, &mut missing).await {
                    return Ok(next);
                }
            }
            Ok(Some(compacted)) => {
                let next = Offset(compacted.next_offset);
                if self.replica.evict_damaged(next).await {
                    return Ok(next);
                }
                missing.obstacle = Some(
                    "the object store has the records; the leader will evict the local copies".to_owned(),
                );
            }
            Err(error) => missing.obstacle = Some(error.to_string()),
        }
        Err(missing)
    }

    async fn read(&mut self, broker: BrokerId, range: &Range<Offset>) -> Result<Vec<RepairCopy>, PeerError> {
        let (shared, tp) = (self.replica.shared(), self.replica.tp());
        if broker == shared.broker {
            let read = read_strays(shared, tp, range.clone()).await;
            return read.map_err(|error| PeerError::Failed(error.to_string()));
        }
        if let Some(error) = self.failed.get(&broker) {
            return Err(error.clone());
        }
        let read = shared
            .repair
            .peers()?
            .read_range(self.image, broker, tp, range)
            .await;
        read.inspect_err(|error| drop(self.failed.insert(broker, error.clone())))
    }

    /// Writes the copy from broker `source`, or from the object store, and returns its end. If it is not usable,
    /// `missing` is updated instead.
    async fn use_copy(
        &self,
        range: &Range<Offset>,
        copy: RepairCopy,
        source: Option<BrokerId>,
        missing: &mut MissingPart,
    ) -> Option<Offset> {
        let (start, end) = (range.start, Offset(copy.next_offset));
        if end <= start || end > range.end {
            return None;
        }
        missing.end = missing.end.min(end);
        let source_is_in_isr = source.is_some_and(|id| self.record.isr.contains(&id));
        if copy.is_skipped && source_is_in_isr {
            missing.skipped_as.get_or_insert_with(|| copy.batches.clone());
        }
        if !copy.is_intact {
            return None;
        }
        let (replica, range, bytes) = (self.replica, range.clone(), copy.batches.len() as u64);
        let source = match source {
            Some(id) if copy.is_stray => format!("a stray on broker {id}"),
            Some(id) => format!("broker {id}"),
            None => "the object store".to_owned(),
        };
        let is_in_isr = self.record.isr.contains(&replica.shared().broker);
        let removed_below = replica.removed_below();
        // The check runs on the serial executor, so that no truncation can come between it and the write.
        let written = replica.change_damaged_ranges(move |log| {
            let epoch_at = |offset| log.epoch_at(offset).filter(|_| offset < log.log_end_offset());
            let own = DamagedLog {
                range,
                epoch_at: &epoch_at,
                removed_below,
                is_in_isr,
            };
            if !own.accepts(&copy, source_is_in_isr) {
                return Ok(false);
            }
            log.repair(start, end, copy.batches).map(|()| true)
        });
        match written.await {
            Ok(true) => {
                tracing::warn!(topic = %replica.topic(), partition = %replica.tp().partition, %start, %end, bytes, source, "repaired a damaged range");
                metrics::counter!(metric_names::REPAIRS).increment(1);
                metrics::counter!(metric_names::REPAIR_BYTES).increment(bytes);
                let mut progress = replica.repairs().progress.lock();
                progress.count += 1;
                progress.last_ms = Some(wall_ms());
                Some(end)
            }
            Ok(false) => None,
            Err(error) => {
                missing.obstacle = Some(format!("the copy from {source} cannot be written: {error}"));
                None
            }
        }
    }
}
