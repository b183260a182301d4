//! Reads Kafka's metadata log, `__cluster_metadata-0`, as written by Kafka 3.9 to 4.4.
//!
//! The newest snapshot is loaded, and all of the log after it is applied. An entry at the end may never have been
//! committed. Applying it is what Raft does when the most advanced controller becomes the leader, so the caller must
//! check that no other log is more advanced ([`KraftLog::position`]).

mod record;
mod state;

use std::fmt;
use std::path::{Path, PathBuf};

use protocol::batch::BatchHeader;
use protocol::{LeaderEpoch, Offset};

pub use self::record::{KraftRecord, KraftRecordError};
pub use self::state::KafkaMetadata;
pub(crate) use self::state::{KafkaBroker, KafkaPartition};
use crate::error::{MigrationError, Result, reject};
use crate::files;
use crate::segments::{self, BatchReader, for_each_record};

/// The name of the metadata log's directory.
pub(crate) const LOG_NAME: &str = "__cluster_metadata-0";
/// The key of the control record that ends a snapshot: version 0, type 4.
pub(crate) const SNAPSHOT_FOOTER_KEY: [u8; 4] = [0, 0, 0, 4];
const ADVICE: &str =
    "Use a complete copy of the metadata log of a cleanly stopped controller, of Kafka 3.9 to 4.4";

/// The end of a metadata log. The log with the greater position is the more advanced one, as in a Raft election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct KraftPosition {
    epoch: LeaderEpoch,
    end: Offset,
}

impl fmt::Display for KraftPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offset {} in epoch {}", self.end, self.epoch)
    }
}

/// The contents of one node's metadata log.
#[derive(Debug)]
pub struct KraftLog {
    /// The log's directory.
    pub dir: PathBuf,
    /// Where the log ends.
    pub position: KraftPosition,
    /// The metadata at that position. A metadata transaction that has not ended is left out.
    pub metadata: KafkaMetadata,
}

impl KraftLog {
    /// Reads the log in `dir`, which is either `__cluster_metadata-0`, a copy of it, or the directory that contains it.
    pub fn read(dir: &Path) -> Result<Self, MigrationError> {
        let nested = dir.join(LOG_NAME);
        let dir = if nested.is_dir() { nested } else { dir.to_owned() };
        let (names, segments) = (files::list(&dir)?, segments::list(&dir)?);
        if segments.is_empty() {
            reject!(
                "{} is not a Kafka metadata log. Name a controller's {LOG_NAME}, or a copy of it",
                dir.display()
            );
        }
        let mut log = Self {
            dir,
            position: KraftPosition::default(),
            metadata: KafkaMetadata::default(),
        };
        // The snapshot at offset 0 holds bootstrap records, which the first leader writes to the log again.
        let snapshots = names
            .iter()
            .filter_map(|name| Some((snapshot_position(name)?, name)));
        if let Some((position, name)) = snapshots
            .filter(|(position, _)| position.end > Offset::ZERO)
            .max()
        {
            log.load_snapshot(&log.dir.join(name))?;
            log.position = position;
        }
        let first = segments.partition_point(|segment| segment.base <= log.position.end);
        for segment in &segments[first.saturating_sub(1)..] {
            log.replay_segment(&segment.path)?;
        }
        Ok(log)
    }

    fn load_snapshot(&mut self, path: &Path) -> Result<()> {
        let mut reader = BatchReader::open(path, ADVICE)?;
        let mut is_complete = false;
        while let Some(header) = reader.next_batch()? {
            let applied = if header.is_control() {
                for_each_record(&header, reader.batch(), |_, key, _| {
                    is_complete = key == SNAPSHOT_FOOTER_KEY;
                    Ok(())
                })
            } else {
                self.apply_batch(&header, reader.batch(), Offset::ZERO)
            };
            applied.map_err(|problem| reader.invalid(problem))?;
        }
        if !is_complete {
            reject!("the snapshot {} is truncated. {ADVICE}", path.display());
        }
        Ok(())
    }

    fn replay_segment(&mut self, path: &Path) -> Result<()> {
        let mut reader = BatchReader::open(path, ADVICE)?;
        while let Some(header) = reader.next_batch()? {
            let expected = self.position.end;
            if header.next_offset() <= expected {
                continue;
            }
            if header.base_offset > expected {
                let found = header.base_offset;
                return Err(reader.invalid(format_args!(
                    "the records from offset {expected} to {found} are missing"
                )));
            }
            if !header.is_control() {
                let applied = self.apply_batch(&header, reader.batch(), expected);
                applied.map_err(|problem| reader.invalid(problem))?;
            }
            self.position = KraftPosition {
                epoch: header.leader_epoch,
                end: header.next_offset(),
            };
        }
        Ok(())
    }

    /// Applies the records of a batch from offset `from` on.
    fn apply_batch(&mut self, header: &BatchHeader, batch: &[u8], from: Offset) -> Result<(), String> {
        for_each_record(header, batch, |offset, _, value| {
            if offset < from {
                return Ok(());
            }
            let record = KraftRecord::decode(value.unwrap_or_default());
            let applied = record.and_then(|record| self.metadata.apply(record));
            applied.map_err(|error| format!("at offset {offset}, {error}"))
        })
    }
}

/// Parses a snapshot's name, `END_OFFSET-EPOCH.checkpoint`.
fn snapshot_position(name: &str) -> Option<KraftPosition> {
    let (end, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
    Some(KraftPosition {
        epoch: LeaderEpoch(epoch.parse().ok()?),
        end: Offset(end.parse().ok()?),
    })
}

#[cfg(test)]
mod tests;
