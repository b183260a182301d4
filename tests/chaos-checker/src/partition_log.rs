//! One partition as the history shows it: which values were seen at which offsets, and by whom.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use crate::history::{Outcome, Process, Value};

/// What a history says about one partition.
#[derive(Debug, Default)]
pub(crate) struct PartitionLog {
    /// Every offset that was acknowledged or read, with all values that were seen at it.
    pub(crate) offsets: BTreeMap<i64, BTreeSet<Value>>,
    /// The offsets at which each value was acknowledged or read.
    pub(crate) places: HashMap<Value, BTreeSet<i64>>,
    /// The outcome of each value's send; `None` while it has none.
    pub(crate) sends: HashMap<Value, Option<Outcome>>,
    /// Each process's values in the order of sending.
    pub(crate) sent_by: BTreeMap<Process, Vec<Value>>,
    /// Offsets at which each value was read.
    pub(crate) read_at: HashMap<Value, BTreeSet<i64>>,
    /// The values in the final read, if there was one.
    pub(crate) at_the_end: Option<HashSet<Value>>,
}

impl PartitionLog {
    pub(crate) fn invoked(&mut self, process: Process, value: Value) {
        self.sends.insert(value, None);
        self.sent_by.entry(process).or_default().push(value);
    }

    pub(crate) fn responded(&mut self, value: Value, outcome: &Outcome) {
        if let Outcome::Acknowledged { offset: Some(offset) } = outcome {
            self.place(value, *offset);
        }
        self.sends.insert(value, Some(outcome.clone()));
    }

    pub(crate) fn read(&mut self, records: &[(i64, Value)]) {
        for &(offset, value) in records {
            self.place(value, offset);
            self.read_at.entry(value).or_default().insert(offset);
        }
    }

    pub(crate) fn final_read(&mut self, records: &[(i64, Value)]) {
        self.read(records);
        self.at_the_end
            .get_or_insert_default()
            .extend(records.iter().map(|&(_, value)| value));
    }

    /// The highest offset that any reader received.
    pub(crate) fn read_up_to(&self) -> Option<i64> {
        self.read_at
            .values()
            .filter_map(|offsets| offsets.last().copied())
            .max()
    }

    /// The offset at which a value was acknowledged, if the client learned it.
    pub(crate) fn acknowledged_at(&self, value: Value) -> Option<i64> {
        match self.sends.get(&value) {
            Some(Some(Outcome::Acknowledged { offset })) => *offset,
            _ => None,
        }
    }

    fn place(&mut self, value: Value, offset: i64) {
        self.offsets.entry(offset).or_default().insert(value);
        self.places.entry(value).or_default().insert(offset);
    }
}
