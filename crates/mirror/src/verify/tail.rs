//! Compares the end of a mirror's log with the source's, and finds the offset at which they begin to differ.
//!
//! Leader epochs cannot show this after a restore, because the source then issues the same epochs again. Logs that have
//! an equal record also share the history before it, so the comparison goes back only until it finds one.

use std::ops::Range;

use bytes::Bytes;
use protocol::Offset;

use super::ClusterSide::{self, Source, Target};
use super::comparison::{LogBounds, LogRead, PartitionComparison};

/// The result of a [`TailComparison`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TailOutcome {
    /// The last records that both logs have are equal. They begin at or after this offset.
    Equal(Offset),
    /// Retention or compaction has left no offset at which both logs have a record.
    NothingInCommon,
    /// The logs differ from this offset on.
    Different(Offset),
    /// A read returned no usable batch.
    Failed(String),
}

/// A pure state machine that compares ever larger ranges before the end of two logs.
#[derive(Debug)]
pub struct TailComparison {
    common: Range<Offset>,
    from: Offset,
    window: PartitionComparison,
}

fn window(start: Offset, end: Offset) -> PartitionComparison {
    // Either log may have been compacted under earlier settings.
    let bounds = LogBounds {
        start,
        end,
        is_compacted: true,
    };
    PartitionComparison::new(bounds, bounds)
}

impl TailComparison {
    /// Compares within the offsets that both logs cover, and at least those from `from` on.
    pub fn new(common: Range<Offset>, from: Offset) -> Self {
        let from = from
            .min(Offset(common.end.0 - 1))
            .max(common.start)
            .min(common.end);
        Self {
            window: window(from, common.end),
            common,
            from,
        }
    }

    /// The next read, or the result.
    pub fn next_read(&mut self) -> std::ops::ControlFlow<TailOutcome, (ClusterSide, Offset)> {
        use std::ops::ControlFlow::{Break, Continue};
        loop {
            if let Some(read) = [Source, Target]
                .into_iter()
                .find_map(|side| Some((side, self.window.wanted(side)?)))
            {
                return Continue(read);
            }
            let (from, Range { start, end }) = (self.from, self.common.clone());
            self.from = Offset(from.0.saturating_sub(end.0 - from.0)).max(start).min(end);
            let report = std::mem::replace(&mut self.window, window(self.from, end)).into_report();
            if let Some(error) = report.error {
                return Break(TailOutcome::Failed(error));
            }
            match (report.difference, report.verified_records > 0) {
                (Some(difference), true) => return Break(TailOutcome::Different(difference.offset)),
                (None, true) => return Break(TailOutcome::Equal(from)),
                _ if from > start => {}
                (Some(difference), false) => return Break(TailOutcome::Different(difference.offset)),
                (None, false) => return Break(TailOutcome::NothingInCommon),
            }
        }
    }

    /// Takes the batches that the last requested read returned. None means that compaction has removed the rest.
    pub fn on_read(&mut self, side: ClusterSide, batches: Bytes) {
        let read = if batches.is_empty() {
            LogRead::StartAdvanced(self.common.end)
        } else {
            LogRead::Batches(batches)
        };
        self.window.on_read(side, read);
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use protocol::batch::BatchBuilder;

    use super::*;

    /// Compares two logs with one record per letter. A space is a record that compaction has removed.
    fn compare(source: &str, target: &str) -> TailOutcome {
        let end = Offset(target.len() as i64);
        let mut comparison = TailComparison::new(Offset::ZERO..end, end);
        loop {
            let (side, from) = match comparison.next_read() {
                ControlFlow::Continue(read) => read,
                ControlFlow::Break(outcome) => return outcome,
            };
            let log = if side == Source { source } else { target };
            let next = (0..)
                .zip(log.bytes())
                .find(|&(offset, value)| offset >= from.0 && value != b' ');
            let batch = next.map(|(offset, value)| {
                let builder = BatchBuilder {
                    base_offset: Offset(offset),
                    ..BatchBuilder::default()
                };
                builder.build_records(&[(None, Some(&[value][..]))])
            });
            comparison.on_read(side, batch.unwrap_or_default().into());
        }
    }

    #[test]
    fn the_comparison_goes_back_to_the_last_equal_record() {
        for (source, expected) in [
            ("abcdefgh", TailOutcome::Equal(Offset(6))),
            ("abcd   ", TailOutcome::Equal(Offset(3))),
            ("abXXXXXX", TailOutcome::Different(Offset(2))),
            ("abcX   X", TailOutcome::Different(Offset(3))),
            ("XXXXXXX", TailOutcome::Different(Offset(0))),
            ("       h", TailOutcome::NothingInCommon),
        ] {
            assert_eq!(compare(source, "abcdefg"), expected, "{source}");
        }
        assert_eq!(compare("", ""), TailOutcome::NothingInCommon);
    }
}
