//! The `scrub-progress` file in a broker's first log directory. Losing it only restarts the scrubber's pass.

use std::{io, path::Path};

use protocol::{Offset, PartitionIndex, TopicPartition};

use super::properties;
use crate::fs::durable_file::read_if_present;

const FILE: &str = "scrub-progress";

/// How far the scrubber has come. A pass visits the replicas in ascending order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubCheckpoint {
    /// The replica and the offset at which the current pass continues. `None` between passes.
    pub position: Option<(TopicPartition, Offset)>,
    /// When the last complete pass ended, in ms since 1970.
    pub last_pass_ms: Option<i64>,
}

impl ScrubCheckpoint {
    /// Reads the file in `dir`. Returns `None` if it is missing or damaged.
    pub fn load(dir: &Path) -> Option<Self> {
        let bytes = read_if_present(&dir.join(FILE)).ok()??;
        let pairs = properties::parse_checked(&bytes)?;
        let position = || {
            let topic = pairs.get("topic.id")?.parse().ok()?;
            let partition = PartitionIndex(pairs.get("partition")?.parse().ok()?);
            let offset = Offset(pairs.get("offset")?.parse().ok()?);
            Some((TopicPartition::new(topic, partition), offset))
        };
        Some(Self {
            position: position(),
            last_pass_ms: pairs.get("last.pass.ms").and_then(|ms| ms.parse().ok()),
        })
    }

    /// Durably replaces the file in `dir`.
    pub fn store(&self, dir: &Path) -> io::Result<()> {
        let mut pairs = Vec::new();
        if let Some((tp, offset)) = self.position {
            pairs.push(("topic.id", tp.topic_id.to_string()));
            pairs.push(("partition", tp.partition.to_string()));
            pairs.push(("offset", offset.to_string()));
        }
        pairs.extend(self.last_pass_ms.map(|ms| ("last.pass.ms", ms.to_string())));
        properties::store_checked(&dir.join(FILE), &pairs)
    }
}
