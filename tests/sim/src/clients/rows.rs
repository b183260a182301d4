//! Compares the rows of a topic's table with the ledger.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::{Context, ensure};
use bytes::Bytes;
use protocol::grpc::v1::{TableDifference, TableDifferenceKind};

use super::client::PartitionId;
use super::final_read::Contents;
use super::ledger::{Item, Ledger, Value};
use super::{History, LogEnds, TopicKind, records::payload, retention};

/// A row of a table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Row {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offset {} of partition {}", self.offset, self.partition)
    }
}

impl History {
    /// Checks that `rows`, in ascending order, are the topic's committed records, except in the `differences`. With
    /// `from_first_record`, those include every record that retention or compaction has removed.
    pub(crate) fn compare_table(
        &self,
        topic: &str,
        rows: &[Row],
        differences: &[TableDifference],
        from_first_record: bool,
    ) -> anyhow::Result<()> {
        let (ledger, mut rest) = (&mut *self.reader.ledger(), rows);
        for (index, id) in (0..).zip(self.reader.shared.of_topic(topic)) {
            let own;
            (own, rest) = rest.split_at(rest.partition_point(|row| row.partition == index));
            let differences: Vec<_> = differences
                .iter()
                .filter(|found| found.partition == index)
                .collect();
            compare(
                ledger,
                id,
                &self.contents[id],
                own,
                &differences,
                from_first_record,
            )
            .with_context(|| format!("partition {index}"))?;
        }
        ensure!(rest.is_empty(), "it has {}", rest[0]);
        Ok(())
    }

    /// Checks that the table of an old primary has the topic's records after a failback. Its other rows are those that the
    /// `failover` has lost.
    pub(crate) fn compare_failed_back_table(
        &self,
        topic: &str,
        rows: &[Row],
        failover: &LogEnds,
    ) -> anyhow::Result<()> {
        let ledger = &*self.reader.ledger();
        for (index, id) in (0..).zip(self.reader.shared.of_topic(topic)) {
            let own = rows.iter().filter(|row| row.partition == index);
            let in_table: BTreeSet<_> = own
                .filter_map(|row| Some((row.offset, identify(ledger, id, row)?)))
                .collect();
            for &(offset, value) in self.contents[id].records() {
                // The old primary may have compacted a record in favour of a lost one, before the table had read it.
                let may_be_compacted = ledger.logs[id].kind == TopicKind::Compacted
                    && (offset < failover.0[id] || ledger.may_be_compacted(value));
                ensure!(
                    in_table.contains(&(offset, value)) || may_be_compacted,
                    "it lacks value {value} at offset {offset} of partition {index}"
                );
            }
        }
        Ok(())
    }

    /// Checks that `rows` are the last committed record of each key, unless that is a tombstone. A table that has reported
    /// missed tombstones may also have rows of keys of which the log has nothing left.
    pub(crate) fn compare_latest_rows(
        &self,
        topic: &str,
        rows: &[Row],
        may_miss_tombstones: bool,
    ) -> anyhow::Result<()> {
        let ledger = &*self.reader.ledger();
        for (index, id) in (0..).zip(self.reader.shared.of_topic(topic)) {
            let mut latest = BTreeMap::new();
            for &(offset, value) in self.contents[id].records() {
                latest.insert(ledger.writes[value].key, (offset, value));
            }
            for row in rows.iter().filter(|row| row.partition == index) {
                let value =
                    identify(ledger, id, row).with_context(|| format!("{row} is not a committed record"))?;
                ensure!(row.value.is_some(), "{row} is a tombstone");
                match latest.remove(&ledger.writes[value].key) {
                    Some((offset, _)) => ensure!(offset == row.offset, "offset {offset} has replaced {row}"),
                    None => ensure!(may_miss_tombstones, "the key at {row} was deleted"),
                }
            }
            for (offset, value) in latest.into_values() {
                ensure!(
                    ledger.writes[value].size.is_none(),
                    "it lacks offset {offset} of partition {index}"
                );
            }
        }
        Ok(())
    }
}

fn compare(
    ledger: &mut Ledger,
    id: PartitionId,
    contents: &Contents,
    rows: &[Row],
    differences: &[&TableDifference],
    from_first_record: bool,
) -> anyhow::Result<()> {
    use TableDifferenceKind::{Compacted, Missed, Truncated};
    let kind = ledger.logs[id].kind;
    let is_in = |kind, offset| {
        let mut ranges = differences.iter().filter(|found| found.kind() == kind);
        ranges.any(|found| (found.start_offset..found.end_offset).contains(&offset))
    };
    let in_log: BTreeSet<_> = contents.records().iter().copied().collect();
    let (mut in_table, mut lost) = (BTreeSet::new(), BTreeSet::new());
    for row in rows {
        let value = identify(ledger, id, row).with_context(|| {
            let item = ledger.logs[id].items.get(&row.offset);
            format!(
                "the row at offset {} is not a committed record; the log has {item:?}",
                row.offset
            )
        })?;
        in_table.insert((row.offset, value));
        if kind == TopicKind::PageCache && !in_log.contains(&(row.offset, value)) {
            ensure!(
                is_in(Truncated, row.offset),
                "the log has lost value {value} at offset {}",
                row.offset
            );
            lost.insert(row.offset);
        }
    }
    for found in differences {
        let offsets = found.start_offset..found.end_offset;
        if found.kind() == Missed {
            retention::accept_log_start(ledger, id, offsets.end, "a table");
            ensure!(
                offsets.end <= ledger.logs[id].deletion_requested,
                "the offsets {offsets:?} were not deleted"
            );
        } else if found.kind() == Compacted {
            ensure!(
                kind == TopicKind::Compacted,
                "the offsets {offsets:?} were not compacted"
            );
        } else {
            ensure!(
                lost.range(offsets.clone()).next().is_some(),
                "the offsets {offsets:?} were not truncated"
            );
        }
    }
    // A late table begins at the log start offset that its writer finds first. From there on, it has deleted records too.
    let first = match rows.first() {
        _ if from_first_record => 0,
        Some(row) => row.offset.min(contents.start),
        None => contents.start,
    };
    let placed = ledger.logs[id]
        .items
        .range(first..)
        .filter_map(|(&offset, item)| match *item {
            Item::Record(value) if ledger.is_committed(value) == Some(true) => Some((offset, value)),
            _ => None,
        });
    for (offset, value) in placed.chain(in_log) {
        let may_be_compacted = || {
            kind == TopicKind::Compacted
                && (!from_first_record || is_in(Compacted, offset))
                && ledger.may_be_compacted(value)
        };
        ensure!(
            in_table.contains(&(offset, value)) || is_in(Missed, offset) || may_be_compacted(),
            "it lacks value {value} at offset {offset}"
        );
    }
    Ok(())
}

/// The record that a row holds, if that can have been committed at its offset. No client may have seen a deleted record.
fn identify(ledger: &Ledger, id: PartitionId, row: &Row) -> Option<Value> {
    let (log, key) = (&ledger.logs[id], row.key.as_deref()?.try_into().ok()?);
    let item = log.items.get(&row.offset);
    log.keys
        .get(&u32::from_be_bytes(key))?
        .iter()
        .copied()
        .find(|&value| {
            let write = &ledger.writes[value];
            item.map_or_else(
                || write.offset.is_none_or(|offset| offset == row.offset),
                |&item| item == Item::Record(value),
            ) && write
                .transaction
                .is_none_or(|id| ledger.transactions[id].commit_requested)
                && ledger.is_committed(value) != Some(false)
                && write.size.map(|size| payload(value, size)).as_deref() == row.value.as_deref()
        })
}
