//! The invariants of a log, checked against what was written to it.

use std::{
    collections::{BTreeSet, HashMap},
    ops::RangeInclusive,
    path::PathBuf,
    sync::atomic::AtomicUsize,
};

use super::{world::Written, *};
use crate::{ReadCommittedResult, ReadRequest};

/// The number of logs that are exported for other tools.
const SHOWN: usize = 8;

/// The log's contents as read back.
pub(super) struct Holding {
    records: Vec<Read>,
    /// The delete horizon of each record whose batch has one, in ms since 1970.
    horizons: HashMap<i64, i64>,
    /// The end offset of each record's batch.
    ends: HashMap<i64, i64>,
}

/// The offsets that a `read_committed` consumer drops, batch by batch. It learns the aborted transactions from the list
/// in each response, and ends each at the producer's next marker.
fn dropped_by_consumer(log: &Log, stable: i64) -> Vec<RangeInclusive<i64>> {
    let (mut dropped, mut from) = (Vec::new(), log.log_start_offset());
    while from.0 < stable {
        let request = ReadRequest {
            from,
            upper: Offset(stable),
            max_bytes: 300,
            min_one_batch: true,
        };
        let ReadCommittedResult { read, mut aborted } = log.read_committed(request).expect("read");
        if read.first.is_none() {
            break;
        }
        assert!(aborted.is_sorted_by_key(|transaction| transaction.first_offset));
        let mut under_way = BTreeSet::new();
        for batch in BatchIterator::new(read.bytes) {
            let (header, _) = batch.expect("whole");
            let begun =
                aborted.extract_if(.., |transaction| transaction.first_offset <= header.last_offset());
            under_way.extend(begun.map(|transaction| transaction.producer_id));
            let Some(producer_id) = header.producer_id.filter(|_| header.is_transactional()) else {
                continue;
            };
            if header.is_control() {
                under_way.remove(&producer_id);
            } else if under_way.contains(&producer_id) {
                dropped.push(header.base_offset.0..=header.last_offset().0);
            }
        }
        from = read.next_offset;
    }
    dropped
}

impl World {
    /// The records from the log's start on.
    fn left(&self) -> Vec<Read> {
        let start = self.log.log_start_offset().0;
        let mut left = records(&self.log);
        left.retain(|record| record.offset >= start);
        left
    }

    pub(super) fn holding(&self) -> Holding {
        let records = self.left();
        let (mut horizons, mut ends) = (HashMap::new(), HashMap::new());
        for (header, _) in batches(&self.log) {
            let within = header.base_offset.0..=header.last_offset().0;
            for record in records.iter().filter(|record| within.contains(&record.offset)) {
                ends.insert(record.offset, header.next_offset().0);
                if let Some(horizon) = header.delete_horizon() {
                    horizons.insert(record.offset, horizon);
                }
            }
        }
        Holding {
            records,
            horizons,
            ends,
        }
    }

    /// Checks the invariants that hold at all times.
    pub(super) fn check(&self) {
        let (start, left) = (self.log.log_start_offset().0, self.left());
        let aborted = self.aborted();
        let counts = |record: &&Read| record.offset >= start && !aborted.contains(&record.offset);
        let written = || self.written.iter().map(|written| &written.read);
        assert_eq!(
            last_of_each(left.iter().filter(counts)),
            last_of_each(written().filter(counts))
        );
        // Each remaining record equals the written one in offset, epoch, timestamp, key, value and headers.
        let mut all = written();
        for record in &left {
            assert!(all.any(|original| original == record), "{record:?}");
            let epoch = self.log.epoch_at(Offset(record.offset));
            assert_eq!(epoch, Some(LeaderEpoch(record.epoch)), "at {}", record.offset);
        }
        self.check_producers();
        self.check_committed(&left);
        self.check_markers(&left);
        self.check_times(&left);
    }

    fn check_producers(&self) {
        for producer in (0..3).chain(10..12) {
            let last = self
                .produced
                .iter()
                .rev()
                .find(|batch| batch.producer == producer);
            let known = self.log.producer(ProducerId(producer));
            assert_eq!(
                known.as_ref().and_then(crate::ProducerEntry::last_sequence),
                last.map(|batch| batch.last_sequence),
                "producer {producer}"
            );
            assert_eq!(
                known.and_then(|entry| entry.transaction_start()),
                self.open_transaction(producer).map(Offset),
                "producer {producer}"
            );
        }
    }

    /// Checks that `read_committed` consumers get exactly the records of committed transactions and the
    /// non-transactional ones.
    fn check_committed(&self, left: &[Read]) {
        let stable = self.log.last_stable_offset(Offset(self.stable)).0;
        let open = (10..12).filter_map(|producer| self.open_transaction(producer));
        // A transaction whose marker is above the high watermark holds consumers back too, if the log still tracks it.
        let latest = open.chain([self.stable]).min().unwrap_or(self.stable);
        assert!(
            stable <= latest.max(self.log.log_start_offset().0),
            "{stable} is beyond {latest}"
        );
        let dropped = dropped_by_consumer(&self.log, stable);
        let aborted = self.aborted();
        for record in left.iter().filter(|record| record.offset < stable) {
            let is_dropped = dropped.iter().any(|range| range.contains(&record.offset));
            let is_aborted = aborted.contains(&record.offset);
            assert!(
                is_dropped || !is_aborted,
                "an aborted record counts: {}",
                record.offset
            );
            assert!(
                is_aborted || !is_dropped,
                "a record does not count: {}",
                record.offset
            );
        }
    }

    /// Checks that a transaction's marker is retained as long as any of its records.
    fn check_markers(&self, left: &[Read]) {
        let offsets: BTreeSet<_> = left.iter().map(|record| record.offset).collect();
        for (at, record) in self.written.iter().enumerate() {
            let Written {
                read, transaction, ..
            } = record;
            if transaction.is_none() || read.control || !offsets.contains(&read.offset) {
                continue;
            }
            let end = self.written[at..]
                .iter()
                .find(|later| later.read.control && later.transaction == *transaction);
            if let Some(end) = end {
                assert!(
                    offsets.contains(&end.read.offset),
                    "{} without {}",
                    read.offset,
                    end.read.offset
                );
            }
        }
    }

    /// Checks that timestamp lookups agree with a full scan.
    fn check_times(&self, left: &[Read]) {
        let found = |at: Option<crate::TimestampedOffset>| at.map(|found| (found.timestamp, found.offset.0));
        let first_from = |time: i64| {
            let first = left.iter().find(|record| record.timestamp >= time);
            first.map(|record| (record.timestamp, record.offset))
        };
        let newest = left.iter().map(|record| record.timestamp).max();
        let by_log = self.log.max_timestamp().expect("search");
        assert_eq!(found(by_log), newest.and_then(first_from), "the newest");
        let some = left.iter().step_by(left.len() / 3 + 1);
        for time in some.flat_map(|record| [record.timestamp, record.timestamp + 1]) {
            let by_log = self.log.offset_for_timestamp(time).expect("search");
            assert_eq!(found(by_log), first_from(time), "at {time}");
        }
    }

    /// Checks the result of a completed compaction. Below its end offset, exactly the last record of each key remains,
    /// except for expired tombstones.
    pub(super) fn check_cleaned(&self, before: &Holding, done: &CompactionStats) {
        let (cleaned_to, aborted) = (done.cleaned_to.0, self.aborted());
        let counts = |record: &&Read| {
            !record.control && record.offset < cleaned_to && !aborted.contains(&record.offset)
        };
        let newest: HashMap<_, _> = before
            .records
            .iter()
            .filter(counts)
            .map(|record| (&record.key, record.offset))
            .collect();
        let is_over = |record: &Read| {
            let horizon = before.horizons.get(&record.offset);
            record.value.is_none() && horizon.is_some_and(|&horizon| horizon <= self.now)
        };
        let expected: Vec<_> = before
            .records
            .iter()
            .filter(counts)
            .filter(|record| newest[&record.key] == record.offset && !is_over(record))
            .collect();
        let after = self.holding();
        let kept: Vec<_> = after
            .records
            .iter()
            .filter(|record| !record.control && record.offset < cleaned_to)
            .collect();
        assert_eq!(kept, expected, "cleaned to {cleaned_to} at {}", self.now);
        for tombstone in kept.iter().filter(|record| record.value.is_none()) {
            let offset = tombstone.offset;
            let horizon = match before.horizons.get(&offset) {
                Some(&begun) => begun,
                // The records that the tombstone deletes are gone now.
                None if before.ends[&offset] <= cleaned_to => self.now + DAY,
                None => continue,
            };
            assert_eq!(
                after.horizons.get(&offset),
                Some(&horizon),
                "of the tombstone at {offset}"
            );
        }
    }

    /// Checks that a log that is compacted up to its active segment has one record per key.
    pub(super) fn check_compacted(&self) {
        let left = self.left();
        let data: Vec<_> = left.iter().filter(|record| !record.control).collect();
        let keys: BTreeSet<_> = data.iter().map(|record| &record.key).collect();
        assert_eq!(data.len(), keys.len(), "one record of each key");
        let aborted = self.aborted();
        assert!(data.iter().all(|record| !aborted.contains(&record.offset)));
    }

    /// Copies the log for other tools to read, if `OTTLA_CLEANED_SEGMENTS` is set.
    pub(super) fn show(&self) {
        static LOGS: AtomicUsize = AtomicUsize::new(0);
        let Some(folder) = std::env::var_os("OTTLA_CLEANED_SEGMENTS").map(PathBuf::from) else {
            return;
        };
        // The active segment is empty, and so are logs of which nothing is left.
        if self.left().is_empty() {
            return;
        }
        let number = LOGS.fetch_add(1, Ordering::Relaxed);
        if number < SHOWN {
            let to = folder.join(format!("t-{number}"));
            fs::create_dir_all(&to).expect("create");
            for entry in fs::read_dir(self.log.dir()).expect("list") {
                let path = entry.expect("entry").path();
                fs::copy(&path, to.join(path.file_name().expect("name"))).expect("copy");
            }
        }
    }
}
