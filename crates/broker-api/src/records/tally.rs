//! Counts records by a field, in bounded memory.
//!
//! The counts are exact until the table is full. Then the rarer half of the values is dropped, as in the Space-Saving
//! algorithm. A value that enters the table later may have been dropped before, so it carries the highest dropped count as
//! its possible error. A frequent value stays in the table, and its count stays exact.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hasher};

use parking_lot::Mutex;
use protocol::TopicName;
use protocol::grpc::v1::{RecordCounts, ValueCount};
use record_filter::{FilterInput, RecordField};

/// The size of the table, including [`ENTRY_BYTES`] for each value.
const TABLE_BYTES: usize = 24 << 20;
const ENTRY_BYTES: usize = 96;
/// A longer value is kept as this many bytes and a hash of the whole.
const VALUE_BYTES: usize = 256;

/// The index of a topic among those that are searched, and a partition.
type Place = (u32, i32);
/// A value, unless it is null, and its count.
type Row<'a> = (Option<&'a [u8]>, Count);

/// What records are counted by.
#[derive(Debug)]
enum CountedField {
    Topic,
    Partition,
    Field(RecordField),
}

/// The counts of one search, which its scans share.
#[derive(Debug)]
pub(super) struct RecordCounter {
    field: CountedField,
    tally: Mutex<Tally>,
}

#[derive(Clone, Copy, Debug)]
struct Count {
    seen: u64,
    /// The most occurrences that can have been dropped before.
    missed: u64,
    /// The partition of all the records that were seen, if they have the same one.
    place: Option<Place>,
}

#[derive(Debug, Default)]
struct Tally {
    values: HashMap<Box<[u8]>, Count>,
    /// The records without a value, which are always counted exactly.
    nulls: Option<Count>,
    bytes: usize,
    records: u64,
    /// No value outside the table has occurred more often.
    max_dropped: u64,
}

impl Count {
    fn first(place: Place, missed: u64) -> Self {
        Self {
            seen: 1,
            missed,
            place: Some(place),
        }
    }

    fn add(&mut self, place: Place) {
        self.seen += 1;
        self.place = self.place.filter(|&only| only == place);
    }

    fn at_most(self) -> u64 {
        self.seen + self.missed
    }
}

impl Tally {
    fn add(&mut self, value: Option<&[u8]>, place: Place, table_bytes: usize) {
        self.records += 1;
        let known = match value {
            Some(value) => self.values.get_mut(value),
            None => self.nulls.as_mut(),
        };
        match (known, value) {
            (Some(count), _) => count.add(place),
            (None, None) => self.nulls = Some(Count::first(place, 0)),
            (None, Some(value)) => {
                self.values
                    .insert(value.into(), Count::first(place, self.max_dropped));
                self.bytes += ENTRY_BYTES + value.len();
                if self.bytes > table_bytes {
                    self.drop_rarer_half();
                }
            }
        }
    }

    fn drop_rarer_half(&mut self) {
        let mut counts: Vec<u64> = self.values.values().map(|count| count.at_most()).collect();
        let median = *counts.select_nth_unstable(self.values.len() / 2).1;
        self.values.retain(|_, count| count.at_most() > median);
        self.bytes = self.values.keys().map(|value| ENTRY_BYTES + value.len()).sum();
        self.max_dropped = median;
    }

    /// The most frequent values, and the highest count that any other value can have.
    fn most_frequent(&self, rows: usize) -> (Vec<Row<'_>>, u64) {
        let values = self.values.iter().map(|(value, &count)| (Some(&**value), count));
        let mut all: Vec<_> = values.chain(self.nulls.map(|count| (None, count))).collect();
        all.sort_unstable_by_key(|&(value, count)| (Reverse(count.seen), value));
        let others = all.split_off(rows.min(all.len()));
        let max_unlisted = others
            .iter()
            .map(|(_, count)| count.at_most())
            .fold(self.max_dropped, u64::max);
        (all, max_unlisted)
    }
}

impl RecordCounter {
    pub(super) fn new(count_by: &str) -> Result<Self, String> {
        let field = match count_by.trim() {
            "topic" => CountedField::Topic,
            "partition" => CountedField::Partition,
            other => CountedField::Field(RecordField::parse(other).ok_or_else(|| {
                format!(
                    "records cannot be counted by {other:.100?}: name topic, partition, key, value, header.NAME, json.FIELD or \
                     key.FIELD, without [*]"
                )
            })?),
        };
        Ok(Self {
            field,
            tally: Mutex::default(),
        })
    }

    /// Whether counting reads the key, and whether it reads the value.
    pub(super) fn reads_payloads(&self) -> [bool; 2] {
        match &self.field {
            CountedField::Field(field) => field.reads_payloads(),
            CountedField::Topic | CountedField::Partition => [false; 2],
        }
    }

    pub(super) fn add(&self, topic: u32, record: &FilterInput<'_>) {
        let place = (u64::from(topic) << 32 | u64::from(record.partition.unsigned_abs())).to_be_bytes();
        let shortened;
        let value = match &self.field {
            CountedField::Topic => Some(&place[..4]),
            CountedField::Partition => Some(&place[..]),
            CountedField::Field(field) => match field.value(record) {
                Some(long) if long.len() > VALUE_BYTES => {
                    let mut hasher = DefaultHasher::new();
                    hasher.write(long);
                    shortened = [&long[..VALUE_BYTES], &hasher.finish().to_be_bytes()].concat();
                    Some(&shortened[..])
                }
                value => value,
            },
        };
        self.tally
            .lock()
            .add(value, (topic, record.partition), TABLE_BYTES);
    }

    pub(super) fn records(&self) -> u64 {
        self.tally.lock().records
    }

    /// The result. `topics` has the name for each index.
    pub(super) fn counts(&self, rows: usize, topics: &[TopicName]) -> RecordCounts {
        let tally = self.tally.lock();
        let (rows, max_unlisted) = tally.most_frequent(rows);
        let row = |(value, count): Row<'_>| {
            let partition = count
                .place
                .map(|(topic, partition)| format!("{}-{partition}", topics[topic as usize]));
            let (value, filter) = match (&self.field, value) {
                (CountedField::Topic, _) => {
                    let index = value
                        .and_then(<[u8]>::first_chunk)
                        .map(|&index| u32::from_be_bytes(index));
                    (index.map(|index| topics[index as usize].to_string()), None)
                }
                (CountedField::Partition, _) => (
                    partition.clone(),
                    count
                        .place
                        .map(|(_, partition)| format!("partition = {partition}")),
                ),
                (CountedField::Field(field), Some(long)) if long.len() > VALUE_BYTES => {
                    let start = &long[..VALUE_BYTES];
                    // A character that was cut in two must not turn text into hexadecimal.
                    let end = str::from_utf8(start)
                        .err()
                        .filter(|error| error.error_len().is_none());
                    let start = &start[..end.map_or(VALUE_BYTES, |error| error.valid_up_to())];
                    (Some(field.shown(start) + "…"), None)
                }
                (CountedField::Field(field), _) => {
                    (value.map(|value| field.shown(value)), field.filter_for(value))
                }
            };
            ValueCount {
                value,
                count: count.seen,
                max_error: count.missed,
                filter: filter.unwrap_or_default(),
                partition: partition.unwrap_or_default(),
            }
        };
        RecordCounts {
            rows: rows.into_iter().map(row).collect(),
            records: tally.records,
            distinct: (tally.max_dropped == 0)
                .then(|| (tally.values.len() + usize::from(tally.nulls.is_some())) as u64),
            max_unlisted,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_hot_value_among_unique_ones_is_counted_exactly() {
        let mut tally = Tally::default();
        for number in 0..100_000_u32 {
            let value = if number % 10 == 0 { 0 } else { number };
            tally.add(Some(&value.to_be_bytes()), (0, 3), 100 * ENTRY_BYTES);
            assert!(tally.values.len() <= 100);
        }
        let (rows, max_unlisted) = tally.most_frequent(1);
        let (value, count) = rows[0];
        assert_eq!(
            (value, count.seen, count.missed, count.place),
            (Some(&[0; 4][..]), 10_000, 0, Some((0, 3)))
        );
        assert!(max_unlisted <= 2_000, "{max_unlisted}");
    }

    proptest! {
        #[test]
        fn every_true_count_is_within_the_stated_error(
            values in prop::collection::vec(prop_oneof![0_u8..3, 0_u8..60], 0..600),
            entries in 2_usize..80,
        ) {
            let mut tally = Tally::default();
            for value in &values {
                tally.add(Some(&[*value]), (0, 0), entries * ENTRY_BYTES);
            }
            let (rows, max_unlisted) = tally.most_frequent(5);
            for value in 0..60 {
                let truth = values.iter().map(|&other| u64::from(other == value)).sum::<u64>();
                match rows.iter().find(|(listed, _)| *listed == Some(&[value][..])) {
                    Some((_, count)) => prop_assert!((count.seen..=count.at_most()).contains(&truth)),
                    None => prop_assert!(truth <= max_unlisted),
                }
            }
        }
    }
}
