//! Checks that retention deletes no record early, by the true time, and that it deletes old segments.

use super::ledger::{Item, Ledger, Write};
use super::{TopicKind, client::PartitionId};
use crate::report::fail;

/// More than a record needs in a segment besides its value, even in a batch of its own.
const OVERHEAD_BYTES: usize = 120;
/// More than the timestamps in one segment can differ, given the workload's `segment.ms`.
const SEGMENT_SPAN_MS: i64 = 20_000;

/// Checks a log start offset that a broker has reported, and allows the deletion of the records below it.
pub(super) fn accept_log_start(ledger: &mut Ledger, id: PartitionId, start: i64, source: &str) {
    let log = &ledger.logs[id];
    if !log.kind.expires() || start <= log.deletion_requested {
        return;
    }
    let is_early = match log.kind {
        TopicKind::RetainedFor(ms) => {
            let mut deleted = records(ledger, id, log.deletion_requested..start);
            deleted.any(|write| write.timestamp + ms > protocol::wall_ms())
        }
        TopicKind::RetainedBytes(limit) => {
            let may_remain =
                |write: &&Write| write.partition == id && write.offset.is_none_or(|offset| offset >= start);
            let sizes = ledger
                .writes
                .iter()
                .filter(may_remain)
                .filter_map(|write| write.size);
            sizes.map(|size| size + OVERHEAD_BYTES).sum::<usize>() < limit
        }
        _ => false,
    };
    if is_early {
        fail(
            "expired-early",
            format!(
                "{source} shows log start offset {start}, although the topic is {:?}",
                log.kind
            ),
        );
    }
    ledger.logs[id].deletion_requested = start;
    ledger.count("expirations", 1);
}

/// Fails if the log, which begins at `start`, still has a segment that retention must delete.
pub(super) fn ensure_applied(ledger: &Ledger, id: PartitionId, start: i64) -> anyhow::Result<()> {
    let Some(first) = records(ledger, id, start..i64::MAX).next() else {
        return Ok(());
    };
    let segment_end_ms = first.timestamp + SEGMENT_SPAN_MS;
    let is_overdue = match ledger.logs[id].kind {
        TopicKind::RetainedFor(ms) => segment_end_ms + ms < protocol::wall_ms(),
        TopicKind::RetainedBytes(limit) => {
            let later = records(ledger, id, start..i64::MAX).filter(|write| write.timestamp > segment_end_ms);
            later.filter_map(|write| write.size).sum::<usize>() > limit
        }
        _ => false,
    };
    anyhow::ensure!(
        !is_overdue,
        "retention has not deleted the segment at offset {start}"
    );
    Ok(())
}

/// The records that are known to be at these offsets.
fn records(ledger: &Ledger, id: PartitionId, offsets: std::ops::Range<i64>) -> impl Iterator<Item = &Write> {
    ledger.logs[id]
        .items
        .range(offsets)
        .filter_map(|(_, item)| match *item {
            Item::Record(value) => Some(&ledger.writes[value]),
            Item::Marker { .. } => None,
        })
}
