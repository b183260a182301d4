//! The rules. They take a history and return every anomaly, with the details needed to find it in the logs.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde::Serialize;

use crate::{
    anomaly::Anomaly,
    compacted::{self, KeyCounts},
    history::{ABORTED, Entry, Event, Outcome, Partition, Process, Value},
    partition_log::PartitionLog,
};

/// How to treat an anomaly that some client configurations can cause themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It is reported as an anomaly.
    Forbidden,
    /// It is counted, but is not a failure.
    Counted,
}

/// The guarantees that a history's producers are configured for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// How to treat one value at two offsets. With idempotence it is forbidden, unless the producer abandoned a record.
    /// Without idempotence it is a normal effect of retries.
    pub duplicates: Verdict,
    /// How to treat acknowledgements that are out of send order. As with duplicates, idempotence forbids them.
    pub reordered_sends: Verdict,
    /// How to treat deleted keys that reappear. They are forbidden, unless a replica was down for longer than
    /// tombstones are retained (`delete.retention.ms`) and so never received those that were removed meanwhile.
    pub resurrections: Verdict,
}

impl Rules {
    /// For histories of idempotent producers.
    pub const IDEMPOTENT: Self = Self {
        duplicates: Verdict::Forbidden,
        reordered_sends: Verdict::Forbidden,
        resurrections: Verdict::Forbidden,
    };
    /// For histories of producers without idempotence.
    pub const AT_LEAST_ONCE: Self = Self {
        duplicates: Verdict::Counted,
        reordered_sends: Verdict::Counted,
        resurrections: Verdict::Forbidden,
    };

    fn verdict(self, anomaly: &Anomaly) -> Verdict {
        match anomaly {
            Anomaly::Duplicate { .. } => self.duplicates,
            Anomaly::NonmonotonicSend { .. } => self.reordered_sends,
            Anomaly::KeyWentBack { from, to, .. } if from == to => self.duplicates,
            Anomaly::KeyWentBack { .. } => self.reordered_sends,
            Anomaly::KeyResurrected { .. } => self.resurrections,
            // One holder no longer has the key, and another still has it.
            Anomaly::KeyDiverged { versions, .. }
                if versions.iter().any(|(_, version)| version.is_none()) =>
            {
                self.resurrections
            }
            _ => Verdict::Forbidden,
        }
    }
}

/// The numbers of values in a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Counts {
    /// Values sent.
    pub sent: usize,
    /// Values acknowledged.
    pub acknowledged: usize,
    /// Values that were definitely rejected.
    pub refused: usize,
    /// Values with an unknown outcome, including those without any response.
    pub unknown: usize,
    /// Records that readers received before the final read.
    pub polled: usize,
    /// Records in the final read.
    pub at_the_end: usize,
}

/// How many transactions a history holds, by how they ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TransactionCounts {
    /// Transactions whose commit was acknowledged.
    pub committed: usize,
    /// Transactions that were aborted, or abandoned by their producer.
    pub aborted: usize,
    /// Transactions with an unknown outcome.
    pub unknown: usize,
}

/// The result of checking a history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// The numbers of values that were checked.
    pub counts: Counts,
    /// The numbers of writes to the compacted topic that were checked.
    pub keys: KeyCounts,
    /// The numbers of transactions, by outcome.
    pub transactions: TransactionCounts,
    /// The anomalies that are failures.
    pub anomalies: Vec<Anomaly>,
    /// The anomalies that the [`Rules`] allow, for information.
    pub counted: Vec<Anomaly>,
}

impl Report {
    /// How often each kind of anomaly was found.
    pub fn by_kind(&self) -> BTreeMap<&'static str, usize> {
        by_kind(&self.anomalies)
    }

    /// How often each kind of allowed anomaly, which producers may have caused themselves, was found.
    pub fn counted_by_kind(&self) -> BTreeMap<&'static str, usize> {
        by_kind(&self.counted)
    }

    /// Whether a record that was acknowledged, or that a reader received, is gone.
    pub fn has_loss(&self) -> bool {
        self.anomalies.iter().any(Anomaly::is_loss)
    }
}

fn by_kind(anomalies: &[Anomaly]) -> BTreeMap<&'static str, usize> {
    let mut kinds = BTreeMap::new();
    for anomaly in anomalies {
        *kinds.entry(anomaly.kind()).or_default() += 1;
    }
    kinds
}

/// Checks a history.
pub fn check(history: &[Entry], rules: Rules) -> Report {
    let logs = gather(history);
    let mut found = Vec::new();
    for (&partition, log) in &logs {
        values(partition, log, &mut found);
        places(partition, log, &mut found);
        sends(partition, log, &mut found);
    }
    together(history, &logs, &mut found);
    polls(history, &logs, &mut found);
    let renewed = renewed(history);
    let mut compacted = compacted::check(history, &renewed);
    found.append(&mut compacted.found);
    let values_renewed = values_of(history, &renewed);
    let (anomalies, mut counted): (Vec<_>, Vec<_>) = found.into_iter().partition(|anomaly| {
        rules.verdict(anomaly) == Verdict::Forbidden && !excused(anomaly, &values_renewed)
    });
    counted.append(&mut compacted.excused);
    Report {
        counts: count(history, &logs),
        keys: compacted.counts,
        transactions: count_transactions(history, &logs),
        anomalies,
        counted,
    }
}

/// The error with which librdkafka reports that a record timed out in the client.
const TIMED_OUT: &str = "MessageTimedOut";

/// The processes that abandoned a record, because it was rejected or timed out in the client. librdkafka then bumps the
/// producer epoch and gives new sequences to the batches that await a retry, on every partition. In the new epoch, no
/// broker can recognize them as duplicates.
fn renewed(history: &[Entry]) -> BTreeSet<Process> {
    let gave_up = |outcome: &Outcome| match outcome {
        // An aborted transaction is abandoned as a whole, and none of it is retried.
        Outcome::Refused { error } => error != ABORTED,
        Outcome::Unknown { error } => error.contains(TIMED_OUT),
        Outcome::Acknowledged { .. } => false,
    };
    history
        .iter()
        .filter(|entry| match &entry.event {
            Event::Answered { outcome, .. } | Event::KeyAnswered { outcome, .. } => gave_up(outcome),
            _ => false,
        })
        .map(|entry| entry.process)
        .collect()
}

/// The values that these processes sent.
fn values_of(history: &[Entry], processes: &BTreeSet<Process>) -> BTreeSet<Value> {
    history
        .iter()
        .filter(|entry| processes.contains(&entry.process))
        .filter_map(|entry| match entry.event {
            Event::Invoked { value, .. } => Some(value),
            _ => None,
        })
        .collect()
}

/// Whether the anomaly is a duplicate that its own producer may have caused. It is then only counted.
fn excused(anomaly: &Anomaly, values_renewed: &BTreeSet<Value>) -> bool {
    matches!(anomaly, Anomaly::Duplicate { value, .. } if values_renewed.contains(value))
}

fn gather(history: &[Entry]) -> BTreeMap<Partition, PartitionLog> {
    let mut logs: BTreeMap<Partition, PartitionLog> = BTreeMap::new();
    for entry in history {
        match &entry.event {
            Event::Invoked { partition, value } => {
                logs.entry(*partition).or_default().invoked(entry.process, *value);
            }
            Event::Answered {
                partition,
                value,
                outcome,
            } => logs.entry(*partition).or_default().responded(*value, outcome),
            Event::Polled { partition, records } => logs.entry(*partition).or_default().read(records),
            Event::FinalRead { partition, records } => {
                logs.entry(*partition).or_default().final_read(records);
            }
            // The compacted topic has rules of its own.
            _ => {}
        }
    }
    logs
}

fn count(history: &[Entry], logs: &BTreeMap<Partition, PartitionLog>) -> Counts {
    let mut counts = Counts::default();
    for outcome in logs.values().flat_map(|log| log.sends.values()) {
        counts.sent += 1;
        match outcome {
            Some(Outcome::Acknowledged { .. }) => counts.acknowledged += 1,
            Some(Outcome::Refused { .. }) => counts.refused += 1,
            Some(Outcome::Unknown { .. }) | None => counts.unknown += 1,
        }
    }
    for entry in history {
        match &entry.event {
            Event::Polled { records, .. } => counts.polled += records.len(),
            Event::FinalRead { records, .. } => counts.at_the_end += records.len(),
            _ => {}
        }
    }
    counts
}

fn count_transactions(history: &[Entry], logs: &BTreeMap<Partition, PartitionLog>) -> TransactionCounts {
    let mut counts = TransactionCounts::default();
    let ends = history.iter().filter_map(|entry| match &entry.event {
        // All values of a transaction have the same outcome.
        Event::Together { values } => values.first(),
        _ => None,
    });
    for (partition, value) in ends {
        let outcome = logs.get(partition).and_then(|log| log.sends.get(value)?.as_ref());
        match outcome {
            Some(Outcome::Acknowledged { .. }) => counts.committed += 1,
            Some(Outcome::Refused { .. }) => counts.aborted += 1,
            Some(Outcome::Unknown { .. }) | None => counts.unknown += 1,
        }
    }
    counts
}

/// Checks the fate of each value that was sent.
fn values(partition: Partition, log: &PartitionLog, found: &mut Vec<Anomaly>) {
    if log.at_the_end.is_none() {
        found.push(Anomaly::NoFinalRead { partition });
    }
    let read_up_to = log.read_up_to();
    let mut lost = Vec::new();
    for (&value, outcome) in &log.sends {
        let read_at = log
            .read_at
            .get(&value)
            .and_then(|offsets| offsets.last().copied());
        match (outcome, read_at) {
            (Some(Outcome::Refused { .. }), Some(offset)) => lost.push(Anomaly::AbortedRead {
                partition,
                value,
                offset,
            }),
            // A read proves that the value was committed, whatever response its sender got.
            (_, Some(offset)) => {
                if log.at_the_end.as_ref().is_some_and(|end| !end.contains(&value)) {
                    lost.push(Anomaly::Vanished {
                        partition,
                        value,
                        offset,
                    });
                }
            }
            (Some(Outcome::Acknowledged { offset }), None) => {
                lost.push(match (offset, read_up_to) {
                    (&Some(offset), Some(read_up_to)) if offset <= read_up_to => Anomaly::LostWrite {
                        partition,
                        value,
                        offset,
                        read_up_to,
                    },
                    _ => Anomaly::Unseen {
                        partition,
                        value,
                        offset: *offset,
                    },
                });
            }
            (_, None) => {}
        }
    }
    for (&value, offsets) in &log.read_at {
        if !log.sends.contains_key(&value) {
            let offset = *offsets.first().expect("a value that was read was read somewhere");
            lost.push(Anomaly::Phantom {
                partition,
                value,
                offset,
            });
        }
    }
    // Sort, so that the report does not depend on hash map order.
    lost.sort();
    found.append(&mut lost);
}

/// Checks that each transaction is either completely present at the end, or completely absent.
fn together(history: &[Entry], logs: &BTreeMap<Partition, PartitionLog>, found: &mut Vec<Anomaly>) {
    let is_there = |&(partition, value): &(Partition, Value)| {
        let at_the_end = logs.get(&partition).and_then(|log| log.at_the_end.as_ref());
        at_the_end.is_some_and(|end| end.contains(&value))
    };
    for entry in history {
        let Event::Together { values } = &entry.event else {
            continue;
        };
        let present = values.iter().find(|value| is_there(value));
        let absent = values.iter().find(|value| !is_there(value));
        if let (Some(&(partition, present)), Some(&(other, absent))) = (present, absent) {
            found.push(Anomaly::Torn {
                partition,
                present,
                other,
                absent,
            });
        }
    }
}

/// Checks that each value has one offset, and each offset one value.
fn places(partition: Partition, log: &PartitionLog, found: &mut Vec<Anomaly>) {
    for (&offset, values) in log.offsets.iter().filter(|(_, values)| values.len() > 1) {
        found.push(Anomaly::InconsistentOffset {
            partition,
            offset,
            values: values.iter().copied().collect(),
        });
    }
    let mut duplicates: Vec<_> = log
        .places
        .iter()
        .filter(|(_, offsets)| offsets.len() > 1)
        .map(|(&value, offsets)| Anomaly::Duplicate {
            partition,
            value,
            offsets: offsets.iter().copied().collect(),
        })
        .collect();
    duplicates.sort();
    found.append(&mut duplicates);
}

/// Checks that each process's values are in the log in the order in which it sent them.
fn sends(partition: Partition, log: &PartitionLog, found: &mut Vec<Anomaly>) {
    for (&process, values) in &log.sent_by {
        let acknowledged: Vec<i64> = values
            .iter()
            .filter_map(|&value| log.acknowledged_at(value))
            .collect();
        for pair in acknowledged.windows(2).filter(|pair| pair[1] <= pair[0]) {
            found.push(Anomaly::NonmonotonicSend {
                partition,
                process,
                from: pair[0],
                to: pair[1],
            });
        }
    }
}

/// Checks that readers receive every record, in order. Offsets that no client ever saw (control records and compacted
/// records) are not counted, so positions are ranks among the known offsets.
fn polls(history: &[Entry], logs: &BTreeMap<Partition, PartitionLog>, found: &mut Vec<Anomaly>) {
    let ranks: BTreeMap<Partition, HashMap<i64, usize>> = logs
        .iter()
        .map(|(&partition, log)| {
            let ranks = log
                .offsets
                .keys()
                .enumerate()
                .map(|(rank, &offset)| (offset, rank));
            (partition, ranks.collect())
        })
        .collect();
    let mut positions: HashMap<(Process, Partition), i64> = HashMap::new();
    for entry in history {
        let process = entry.process;
        let (partition, records) = match &entry.event {
            Event::Assigned { partition } => {
                positions.remove(&(process, *partition));
                continue;
            }
            Event::FinalRead { partition, records } => {
                positions.remove(&(process, *partition));
                (*partition, records)
            }
            Event::Polled { partition, records } => (*partition, records),
            _ => continue,
        };
        let ranks = &ranks[&partition];
        for &(to, _) in records {
            let Some(from) = positions.insert((process, partition), to) else {
                continue;
            };
            if to <= from {
                found.push(Anomaly::NonmonotonicPoll {
                    partition,
                    process,
                    from,
                    to,
                });
            } else if ranks[&to] - ranks[&from] > 1 {
                found.push(Anomaly::PollSkip {
                    partition,
                    process,
                    from,
                    to,
                    missed: ranks[&to] - ranks[&from] - 1,
                });
            }
        }
    }
}
