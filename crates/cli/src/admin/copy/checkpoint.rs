//! The progress of a copy, which is stored in the destination's cluster as the offsets of a consumer group.
//!
//! A chunk is a range of offsets in each source partition. Its records become at most one batch in each destination
//! partition, so a partition has all of them or none. Before they are written, the checkpoint stores the ranges as pending,
//! with a producer epoch that only this chunk has. A later run reads the pending ranges again, and writes the batches that the
//! destination lacks. It needs the same partition for a record, but not the same records, so compaction does no harm. If a
//! batch of the killed run is still on its way, the broker accepts only one of the two.
//!
//! A checkpoint replaces only the one that its writer has read. So of two simultaneous runs, one stops.
//!
//! Transactions would be simpler, but a consumer with Kafka's default isolation level would also see the aborted records.

use anyhow::{Context, ensure};
use protocol::grpc::v1::{CommitRequest, OffsetToCommit, SearchRange};
use serde::{Deserialize, Serialize};

use super::partitioning::Routing;
use super::{Job, Window};

/// The beginning of the names of the groups that hold progress.
pub(super) const GROUP_PREFIX: &str = "ottla-copy-";
/// The bytes of the checkpoint in each offset's metadata. The default of `offset.metadata.max.bytes` is 4,096.
const PIECE_BYTES: usize = 4000;
/// The number of source partitions whose positions are sure to fit into one piece.
const SOURCES_PER_PIECE: usize = 128;
/// The most offsets in one commit.
const MAX_PARTITIONS: usize = 10_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Checkpoint {
    /// The times of `--since` and `--until` at the first run.
    pub(super) window: Window,
    pub(super) routing: Routing,
    /// Whatever was written to the source before this time is copied, or the first run began then.
    pub(super) caught_up_ms: i64,
    /// The producer id and the epoch of the latest chunk.
    pub(super) producer: Option<(i64, i16)>,
    /// For each source partition, the offset before which everything is copied.
    pub(super) next: Vec<i64>,
    /// For each source partition, the number of offsets from `next` on that may have been copied. Empty if there are none.
    pub(super) pending: Vec<i64>,
    /// Whether the destination has records of other producers before some of the copied ones.
    #[serde(default)]
    pub(super) is_mixed: bool,
    /// The most bytes that one partition has got since the copy was last complete.
    #[serde(default)]
    pub(super) backlog_bytes: u64,
    /// For each destination partition, the offset after the last record of the chunks before the pending one. These are the
    /// group's offsets.
    #[serde(skip)]
    pub(super) destination_ends: Vec<i64>,
}

impl Checkpoint {
    pub(super) fn pending_ranges(&self) -> Option<Vec<SearchRange>> {
        let ranges = (0..)
            .zip(&self.next)
            .zip(&self.pending)
            .filter(|&(_, &offsets)| offsets > 0);
        let ranges = ranges.map(|((partition, &next), offsets)| SearchRange {
            partition,
            from_offset: Some(next),
            until_offset: Some(next + offsets),
        });
        Some(ranges.collect::<Vec<_>>()).filter(|ranges| !ranges.is_empty())
    }

    pub(super) fn ranges_from_next(&self, partitions: &[i32]) -> Vec<SearchRange> {
        let range = |&partition: &i32| SearchRange {
            partition,
            from_offset: Some(self.next[partition as usize]),
            until_offset: None,
        };
        partitions.iter().map(range).collect()
    }

    /// Counts the pending ranges as copied.
    pub(super) fn complete_pending(&mut self) {
        for (next, offsets) in self.next.iter_mut().zip(std::mem::take(&mut self.pending)) {
            *next += offsets;
        }
    }
}

pub(super) fn check_size(source_partitions: usize, destination_partitions: usize) -> anyhow::Result<()> {
    let least = source_partitions.div_ceil(SOURCES_PER_PIECE);
    ensure!(
        (least..=MAX_PARTITIONS).contains(&destination_partitions),
        "the copy of a topic with {source_partitions} partitions must have {least} to {MAX_PARTITIONS}, which hold its progress"
    );
    Ok(())
}

pub(super) struct CheckpointStore<'a> {
    job: &'a Job<'a>,
    group: String,
    /// The first piece of the checkpoint that was last read or written.
    known: String,
}

impl<'a> CheckpointStore<'a> {
    /// Another selection is another copy, and so is one between topics that only have the same names.
    pub(super) fn new(job: &'a Job<'a>) -> Self {
        let (selection, ids) = (&job.args.selection, [&job.source.id, &job.destination.id]);
        let options = [
            &selection.filter,
            &selection.since,
            &selection.until,
            &selection.partition,
        ];
        let identity = serde_json::json!([ids, options]).to_string();
        // FNV-1a, because the name must be the same in every release.
        let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        let hash = identity.bytes().fold(0xcbf2_9ce4_8422_2325, step);
        let group = format!("{GROUP_PREFIX}{}-{:012x}", job.destination.name, hash >> 16);
        Self {
            job,
            group,
            known: String::new(),
        }
    }

    pub(super) async fn load(&mut self) -> anyhow::Result<Option<Checkpoint>> {
        let (group, destination) = (&self.group, self.job.destination);
        let offsets = self.job.to.committed(group, destination).await?;
        let Some(first) = offsets.first() else {
            return Ok(None);
        };
        self.known.clone_from(&first.metadata);
        let text: String = offsets.iter().map(|offset| offset.metadata.as_str()).collect();
        let (_, mut checkpoint): (u64, Checkpoint) = serde_json::from_str(&text).with_context(|| {
            format!("group {group} holds no progress that this version can read; was it reset? Copy to a new topic")
        })?;
        ensure!(
            offsets.len() == destination.partitions,
            "{} had {} partitions when the copy began, and has {} now, so its keys would move; copy to a new topic",
            destination.name,
            offsets.len(),
            destination.partitions
        );
        checkpoint.destination_ends = offsets.iter().map(|offset| offset.offset.unwrap_or(0)).collect();
        Ok(Some(checkpoint))
    }

    /// Fails if another run has stored a checkpoint since this one did.
    pub(super) async fn check_ownership(&self) -> anyhow::Result<()> {
        let offsets = self.job.to.committed(&self.group, self.job.destination).await?;
        self.ensure_owned(offsets.first().map_or("", |first| first.metadata.as_str()) == self.known)
    }

    fn ensure_owned(&self, is_owned: bool) -> anyhow::Result<()> {
        ensure!(
            is_owned,
            "another run of this copy has taken over, or group {} was changed; let that run finish",
            self.group
        );
        Ok(())
    }

    pub(super) async fn save(&mut self, checkpoint: &Checkpoint) -> anyhow::Result<()> {
        // The random number makes the first piece differ from every other checkpoint's.
        let text = serde_json::to_string(&(rand::random::<u64>(), checkpoint))?;
        let mut pieces = text.as_bytes().chunks(PIECE_BYTES).map(String::from_utf8_lossy);
        let offsets = (0..)
            .zip(&checkpoint.destination_ends)
            .map(|(partition, &offset)| OffsetToCommit {
                topic: self.job.destination.name.to_string(),
                partition,
                offset,
                leader_epoch: None,
                metadata: pieces.next().unwrap_or_default().into_owned(),
            });
        let request = CommitRequest {
            group_id: self.group.clone(),
            offsets: offsets.collect(),
            expected_metadata: Some(self.known.clone()),
        };
        ensure!(
            pieces.next().is_none(),
            "the copy has too few partitions to hold its progress"
        );
        let committed = self.job.to.commit(&request).await;
        let is_committed =
            committed.with_context(|| format!("the progress cannot be stored in group {}", self.group))?;
        self.ensure_owned(is_committed)?;
        self.known.clone_from(&request.offsets[0].metadata);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays_readable() {
        let text = r#"[7,{"window":[5,null],"routing":{"keeps_partitions":false,"hash":2},"caught_up_ms":9,"producer":[4,1],"next":[10,20],"pending":[0,3]}]"#;
        let (_, mut checkpoint): (u64, Checkpoint) = serde_json::from_str(text).unwrap();
        let pending = SearchRange {
            partition: 1,
            from_offset: Some(20),
            until_offset: Some(23),
        };
        assert_eq!(checkpoint.pending_ranges(), Some(vec![pending]));
        checkpoint.complete_pending();
        assert_eq!(
            (checkpoint.pending_ranges(), &checkpoint.next[..]),
            (None, &[10, 23][..])
        );
        checkpoint.next = vec![10_i64.pow(15); SOURCES_PER_PIECE];
        checkpoint.pending = vec![10_i64.pow(10); SOURCES_PER_PIECE];
        assert!(serde_json::to_string(&(u64::MAX, checkpoint)).unwrap().len() < PIECE_BYTES - 60);
    }
}
