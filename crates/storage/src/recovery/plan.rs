//! The decisions of recovery, as pure functions of what the survey has found.

use protocol::Offset;

use crate::OpenOptions;
use crate::error::CorruptionKind;
use crate::format::{
    DELETED_SUFFIX, FileKind, LOG_SUMMARY_FILE, LOSS_FILE, SEGMENTS_MISSING_FILE, TEMP_SUFFIX,
};
use crate::journal::format::JournalToken;
use crate::segment::summary_base;

/// How the names end of the files that only earlier releases maintain. They would be out of date after a rollback.
const RETIRED: [&str; 3] = [SEGMENTS_MISSING_FILE, "first-batches", ".journal-void"];

/// What the names in a log's directory mean.
#[derive(Debug, Default)]
pub(crate) struct FilePlan {
    /// The files to remove: temporary and deleted ones, and those that describe a file which is missing or has changed.
    pub(super) obsolete: Vec<String>,
    /// The base offsets of the index files without a segment, in order.
    pub(crate) orphans: Vec<Offset>,
    /// The offsets of the producer snapshots.
    pub(crate) snapshots: Vec<Offset>,
    /// The base offset of the last segment that was deleted and awaited its removal.
    pub(super) last_deleted: Option<Offset>,
    /// The tokens to remove once the log is synced.
    pub(crate) journal_tokens: Vec<JournalToken>,
    /// Whether an earlier loss has not been reported to the controller yet.
    pub(super) has_loss_marker: bool,
}

impl FilePlan {
    /// `names` are in order. `is_summary_valid` says that the `log-summary` file matches the leader epochs.
    pub(super) fn of(names: Vec<String>, is_summary_valid: bool) -> Self {
        let segment_base = |name: &str| {
            Some(
                FileKind::parse(name)
                    .filter(|&(_, kind)| kind == FileKind::Log)?
                    .0,
            )
        };
        let segments: Vec<_> = names.iter().filter_map(|name| segment_base(name)).collect();
        let mut plan = Self::default();
        for name in names {
            let described = match FileKind::parse(&name) {
                Some((_, FileKind::Log)) => None,
                Some((offset, FileKind::ProducerSnapshot)) => {
                    plan.snapshots.push(offset);
                    None
                }
                Some((base, _)) => Some(base),
                None => summary_base(&name),
            };
            let orphan = described.filter(|base| segments.binary_search(base).is_err());
            let deleted = name.strip_suffix(DELETED_SUFFIX);
            plan.orphans.extend(orphan);
            plan.last_deleted = plan.last_deleted.max(deleted.and_then(segment_base));
            plan.journal_tokens.extend(JournalToken::from_file_name(&name));
            plan.has_loss_marker |= name == LOSS_FILE;
            let is_outdated = RETIRED.iter().any(|end| name.ends_with(end))
                || (name == LOG_SUMMARY_FILE && !is_summary_valid);
            if orphan.is_some() || deleted.is_some() || name.ends_with(TEMP_SUFFIX) || is_outdated {
                plan.obsolete.push(name);
            }
        }
        plan
    }
}

/// What is known about the run that last wrote the log.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastRun {
    pub(super) options: OpenOptions,
    /// Whether the log directory's checkpoint listed this log. If not, the recovery point is from the log's own file, and may
    /// be far out of date.
    pub(super) is_checkpointed: bool,
}

/// Invalid or missing bytes whose offsets are known.
#[derive(Clone, Copy, Debug)]
pub(super) struct Damage<'a> {
    pub(super) start: Offset,
    pub(super) cause: &'a CorruptionKind,
    /// Whether it is a damaged range already.
    pub(super) is_stored: bool,
    /// Whether another segment follows.
    pub(super) is_sealed: bool,
    /// Whether it is exactly one batch, without the zeroes that a power loss leaves.
    pub(super) is_one_written_batch: bool,
    /// Whether no unknown leader epoch can have begun in it. With wrong epochs, this replica would make its followers
    /// truncate their intact copies.
    pub(super) are_epochs_known: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DamageVerdict {
    /// It becomes a damaged range, and the scan continues.
    Range,
    /// The same, but a loss is reported too, because nothing shows that the log's end is complete.
    RangeAndLoss,
    /// The log ends before it. See [`LastRun::judge_tail`].
    EndsLog,
}

/// Everything after the last batch that recovery keeps.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tail {
    pub(super) start: Offset,
    /// Whether invalid bytes follow that batch in its segment.
    pub(super) has_invalid_bytes: bool,
    /// Whether those are only zeroes or an incomplete batch.
    pub(super) is_incomplete: bool,
    /// Whether their first batch has a sector of zeroes.
    pub(super) lacks_a_sector: bool,
    /// Whether the disk cannot read some of them. They may be intact, and cannot be copied.
    pub(super) is_unreadable: bool,
    pub(super) later_segments: usize,
    /// The size of the later segments.
    pub(super) later_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TailVerdict {
    /// It was never complete, so it was never acknowledged. It is truncated.
    Torn,
    /// It may have been acknowledged. The replica reports a loss, keeps the bytes in another file, and truncates them.
    Lost,
    /// No crash explains it, and a truncation would remove other records, unreadable bytes, or a standalone log's only evidence of the loss.
    /// The log does not open.
    Corrupt,
}

impl LastRun {
    pub(super) fn is_synced(&self, offset: Offset) -> bool {
        self.options.recovery_point.is_some_and(|synced| offset < synced)
    }

    pub(super) fn judge_damage(&self, damage: Damage<'_>) -> DamageVerdict {
        let OpenOptions {
            recovery_point,
            is_alone,
            has_page_cache,
            ..
        } = self.options;
        let is_synced = self.is_synced(damage.start);
        let is_range = if is_alone {
            // A snapshot may cover these batches. Otherwise the read that needs them fails.
            match damage.cause {
                CorruptionKind::Missing { .. } => is_synced || recovery_point.is_none(),
                _ => is_synced || damage.is_stored || damage.start < self.options.log_start_offset,
            }
        } else {
            is_synced
                || damage.is_stored
                || damage.is_one_written_batch
                || (*damage.cause == CorruptionKind::Unreadable && damage.are_epochs_known)
                || (recovery_point.is_none() && damage.is_sealed)
        };
        if is_range {
            DamageVerdict::Range
        } else if !is_alone && has_page_cache && damage.is_sealed && damage.are_epochs_known {
            // Without a power loss, a sealed segment was complete, whether or not it was synced.
            DamageVerdict::RangeAndLoss
        } else {
            DamageVerdict::EndsLog
        }
    }

    pub(super) fn judge_tail(&self, tail: Tail) -> TailVerdict {
        let OpenOptions {
            recovery_point,
            is_alone,
            has_page_cache,
            ..
        } = self.options;
        let is_synced = self.is_synced(tail.start);
        let has_hole = !has_page_cache && tail.lacks_a_sector;
        let is_in_last_segment = tail.later_segments + usize::from(tail.has_invalid_bytes) <= 1;
        let may_truncate = match recovery_point {
            _ if tail.is_unreadable => false,
            // No batch follows, and the controller learns of the loss.
            _ if !is_alone && tail.later_segments == 0 => true,
            Some(_) if is_synced => false,
            Some(_) => {
                self.is_checkpointed || is_in_last_segment || (has_hole && !is_alone) || tail.is_incomplete
            }
            None => is_in_last_segment,
        };
        let is_torn = !is_synced && tail.later_bytes == 0 && (has_hole || tail.is_incomplete);
        if may_truncate && is_torn {
            TailVerdict::Torn
        } else if may_truncate && !is_alone {
            TailVerdict::Lost
        } else {
            TailVerdict::Corrupt
        }
    }

    /// The log start offset of a log whose first segment begins at `first`.
    pub(super) fn log_start(&self, first: Offset, last_deleted: Option<Offset>) -> Offset {
        let stored = self.options.log_start_offset;
        // Missing files delete no records, so the offsets before the first segment are normally a damaged range. They
        // are not if a reset or a deletion has come after the stored offset.
        if self.options.is_alone || !self.is_synced(stored) || last_deleted >= Some(stored) {
            stored.max(first)
        } else {
            stored
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn synced_below_10(is_alone: bool, has_page_cache: bool) -> LastRun {
        let options = OpenOptions {
            recovery_point: Some(Offset(10)),
            is_alone,
            has_page_cache,
            ..OpenOptions::default()
        };
        LastRun {
            options,
            is_checkpointed: !is_alone,
        }
    }

    #[test]
    fn only_an_unsynced_tail_that_a_crash_explains_is_no_loss() {
        use TailVerdict::{Corrupt, Lost, Torn};
        let invalid = Tail {
            start: Offset(10),
            has_invalid_bytes: true,
            ..Tail::default()
        };
        let incomplete = Tail {
            is_incomplete: true,
            ..invalid
        };
        let followed = |tail| Tail {
            later_segments: 1,
            later_bytes: 100,
            ..tail
        };
        // A replica after a crash, a replica after a power loss, and the metadata log after a power loss.
        let runs = [(false, true), (false, false), (true, false)]
            .map(|(is_alone, has_page_cache)| synced_below_10(is_alone, has_page_cache));
        for (tail, verdicts) in [
            (incomplete, [Torn, Torn, Torn]),
            (
                Tail {
                    lacks_a_sector: true,
                    ..invalid
                },
                [Lost, Torn, Torn],
            ),
            (invalid, [Lost, Lost, Corrupt]),
            (
                Tail {
                    is_unreadable: true,
                    ..incomplete
                },
                [Corrupt; 3],
            ),
            (
                Tail {
                    start: Offset(9),
                    ..incomplete
                },
                [Lost, Lost, Corrupt],
            ),
            (followed(incomplete), [Lost, Lost, Corrupt]),
            (followed(invalid), [Lost, Lost, Corrupt]),
        ] {
            assert_eq!(runs.map(|run| run.judge_tail(tail)), verdicts, "{tail:?}");
        }
    }

    #[test]
    fn the_files_that_only_earlier_releases_maintain_are_removed() {
        let names = ["0000002a.journal-void", "first-batches", "log-checkpoint.checked"].map(String::from);
        assert_eq!(FilePlan::of(names.to_vec(), true).obsolete, names[..2]);
    }

    #[test]
    fn a_missing_first_segment_moves_the_log_start_only_after_a_deletion() {
        let start = |suffix| {
            let names = vec![format!("{:020}.{suffix}", 0), format!("{:020}.log", 5)];
            let plan = FilePlan::of(names.clone(), true);
            assert_eq!(plan.obsolete, names[..1]);
            synced_below_10(false, true).log_start(Offset(5), plan.last_deleted)
        };
        assert_eq!(["index", "log.deleted"].map(start), [Offset(0), Offset(5)]);
    }
}
