//! The typed messages of a replication stream (a follower's fetch and a leader's update), and their conversion from and
//! to `proto/ottla/v1/replication.proto`. Sentinel values (−1, 0) do not leave this module.

use std::cell::RefCell;

use bytes::Bytes;
use protocol::grpc::v1;
use protocol::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, StreamGeneration, TopicId, TopicPartition};
use storage::{CompactionProgress, TombstoneRemovalBounds};

use crate::BatchChunks;
use crate::exchange::{FollowerFetch, LogPosition};

/// A follower's fetch for one partition on a replication stream. The first one makes the leader start streaming the
/// partition, and later ones acknowledge records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionFetchInSession {
    /// The partition.
    pub partition: TopicPartition,
    /// The follower's count of how often it has restarted replication of the partition. A higher number than before
    /// makes the leader restart from this fetch's position.
    pub generation: StreamGeneration,
    /// The follower's epoch and log position, which the fetch acknowledges.
    pub fetch: FollowerFetch,
    /// Whether the follower's disk cannot accept records at the moment.
    pub lacks_room: bool,
    /// Whether the follower asks to pause this partition's records. Offsets are still sent.
    pub paused: bool,
    /// How far the follower has compacted.
    pub compaction: CompactionProgress,
}

/// A leader's message to a follower about one partition: its offsets, and optionally batches, a divergence or an error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionUpdate {
    /// The partition.
    pub partition: TopicPartition,
    /// The generation number from the fetch that this update responds to. The follower increments it whenever it
    /// restarts replication of the partition, and drops updates with any other number.
    pub generation: StreamGeneration,
    /// The leader epoch in which the update was sent.
    pub leader_epoch: LeaderEpoch,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The leader's log start offset.
    pub log_start: Offset,
    /// The offsets below which the follower's compaction may remove transaction markers and tombstones.
    pub removal: TombstoneRemovalBounds,
    /// The leader's encoded [`storage::AppendTimes`], at most once per generation.
    pub append_times: Option<Bytes>,
    /// The update's body.
    pub content: PartitionUpdateBody,
}

/// The body of [`PartitionUpdate`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartitionUpdateBody {
    /// The update carries only the leader's offsets.
    Positions,
    /// Whole batches that directly follow `previous`.
    Batches {
        /// The offset at which the follower's log must end.
        previous: Offset,
        /// The first batch's base offset. It is above `previous` if compaction has left a gap.
        base: Offset,
        /// The batches as stored in the leader's log. Never empty.
        batches: BatchChunks,
    },
    /// The first or the next bytes of the partition's next [`Self::Batches`]. Never empty.
    Piece(Bytes),
    /// The follower's (last epoch, log end) is not in the leader's log.
    Diverged {
        /// The largest epoch of the leader's log that is not above the follower's.
        epoch: Option<LeaderEpoch>,
        /// The offset at which `epoch` ends in the leader's log, or the leader's log start offset if there is no such
        /// epoch.
        end_offset: Offset,
    },
    /// The leader has stopped streaming the partition because of this error.
    Closed(ErrorCode),
}

/// A leader's message that is ready to be encoded.
#[derive(Clone, Debug, Default)]
pub struct OutgoingMessage {
    /// `LeaderMessage.data`.
    pub updates: Vec<OutgoingUpdate>,
    /// `LeaderMessage.heartbeat`.
    pub heartbeat: bool,
    /// `LeaderMessage.sent_ms`.
    pub sent_ms: Option<u64>,
}

/// A `PartitionData` whose batches may be in several buffers.
#[derive(Clone, Debug, Default)]
pub struct OutgoingUpdate {
    /// All fields except the batches.
    pub fields: v1::PartitionData,
    /// `PartitionData.batches`.
    pub batches: BatchChunks,
}

/// A protocol violation in a message. It ends the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// A topic id that is not sixteen bytes.
    #[error("a topic id has {0} bytes instead of 16")]
    TopicId(usize),
    /// A field that must not be negative is negative.
    #[error("{field} is {value}, but must not be negative")]
    Negative {
        /// The field's name in the .proto file.
        field: &'static str,
        /// The field's value.
        value: i64,
    },
    /// A position whose offsets contradict each other.
    #[error(
        "durable (flushed) offset {durable} or log start offset {log_start} exceeds the log end offset {log_end}"
    )]
    LogPosition {
        /// The durable (flushed) offset that the message reported.
        durable: i64,
        /// The log start offset that the message reported.
        log_start: i64,
        /// The log end offset that the message reported.
        log_end: i64,
    },
}

fn partition_from(topic_id: &[u8], partition: i32) -> Result<TopicPartition, WireError> {
    let topic = TopicId::from_slice(topic_id).ok_or(WireError::TopicId(topic_id.len()))?;
    if partition < 0 {
        return Err(WireError::Negative {
            field: "partition",
            value: partition.into(),
        });
    }
    Ok(TopicPartition::new(topic, PartitionIndex(partition)))
}

fn topic_id_of(partition: TopicPartition) -> Bytes {
    thread_local! {
        /// Consecutive partitions usually belong to one topic, and then share this allocation.
        static LAST: RefCell<Bytes> = const { RefCell::new(Bytes::new()) };
    }
    let id = partition.topic_id.0.as_bytes();
    LAST.with_borrow_mut(|last| {
        if last[..] != id[..] {
            *last = Bytes::copy_from_slice(id);
        }
        last.clone()
    })
}

fn offset_from(field: &'static str, value: i64) -> Result<Offset, WireError> {
    if value < 0 {
        Err(WireError::Negative { field, value })
    } else {
        Ok(Offset(value))
    }
}

fn leader_epoch_from(value: i32) -> Result<LeaderEpoch, WireError> {
    LeaderEpoch::from_wire(value).ok_or_else(|| WireError::Negative {
        field: "leader_epoch",
        value: value.into(),
    })
}

impl PartitionFetchInSession {
    /// Validates and converts a protobuf message.
    pub fn from_wire(message: &v1::PartitionFetch) -> Result<Self, WireError> {
        let (end, durable, start) = (
            message.log_end_offset,
            message.durable_offset,
            message.log_start_offset,
        );
        let position = LogPosition {
            last_epoch: LeaderEpoch::from_wire(message.last_epoch),
            log_end: offset_from("log_end_offset", end)?,
            durable: offset_from("durable_offset", durable)?,
            log_start: offset_from("log_start_offset", start)?,
        };
        if position.durable > position.log_end || position.log_start > position.log_end {
            return Err(WireError::LogPosition {
                durable,
                log_start: start,
                log_end: end,
            });
        }
        Ok(Self {
            partition: partition_from(&message.topic_id, message.partition)?,
            generation: StreamGeneration(message.generation),
            fetch: FollowerFetch {
                leader_epoch: leader_epoch_from(message.leader_epoch)?,
                position,
            },
            lacks_room: message.lacks_room,
            paused: message.paused,
            compaction: CompactionProgress {
                compacted_to: offset_from("compacted_offset", message.compacted_offset)?,
                wanted: offset_from("wanted_compacted_offset", message.wanted_compacted_offset)?,
            },
        })
    }

    /// Converts the fetch to its protobuf message.
    pub fn to_wire(self) -> v1::PartitionFetch {
        let position = self.fetch.position;
        v1::PartitionFetch {
            topic_id: topic_id_of(self.partition),
            partition: self.partition.partition.get(),
            leader_epoch: self.fetch.leader_epoch.get(),
            generation: self.generation.get(),
            last_epoch: LeaderEpoch::to_wire(position.last_epoch),
            log_end_offset: position.log_end.get(),
            durable_offset: position.durable.get(),
            log_start_offset: position.log_start.get(),
            lacks_room: self.lacks_room,
            paused: self.paused,
            compacted_offset: self.compaction.compacted_to.get(),
            wanted_compacted_offset: self.compaction.wanted.get(),
        }
    }
}

impl PartitionUpdate {
    /// Validates and converts a protobuf message. The batches are not inspected here.
    #[inline]
    pub fn from_wire(message: v1::PartitionData) -> Result<Self, WireError> {
        let content = if message.error != 0 {
            let code = i16::try_from(message.error).ok().and_then(ErrorCode::from_code);
            PartitionUpdateBody::Closed(code.unwrap_or(ErrorCode::UnknownServerError))
        } else if let Some(diverged) = message.diverged {
            let epoch = LeaderEpoch::from_wire(diverged.epoch);
            let end_offset = match epoch {
                Some(_) => offset_from("diverged.end_offset", diverged.end_offset)?,
                None => offset_from("log_start_offset", message.log_start_offset)?,
            };
            PartitionUpdateBody::Diverged { epoch, end_offset }
        } else if message.batches.is_empty() {
            PartitionUpdateBody::Positions
        } else if message.is_piece {
            PartitionUpdateBody::Piece(message.batches)
        } else {
            PartitionUpdateBody::Batches {
                previous: offset_from("previous_offset", message.previous_offset)?,
                base: offset_from("base_offset", message.base_offset)?,
                batches: message.batches.into(),
            }
        };
        Ok(Self {
            partition: partition_from(&message.topic_id, message.partition)?,
            generation: StreamGeneration(message.generation),
            leader_epoch: leader_epoch_from(message.leader_epoch)?,
            high_watermark: offset_from("high_watermark", message.high_watermark)?,
            log_start: offset_from("log_start_offset", message.log_start_offset)?,
            removal: TombstoneRemovalBounds {
                removable_below: offset_from("removable_below", message.removable_below)?,
                removed_below: offset_from("removed_below", message.removed_below)?,
                wanted: offset_from("wanted_compacted_offset", message.wanted_compacted_offset)?,
            },
            append_times: message.append_times,
            content,
        })
    }

    /// Converts the update to its protobuf message.
    #[inline]
    pub fn into_wire(self) -> OutgoingUpdate {
        let mut chunks = BatchChunks::default();
        let mut message = v1::PartitionData {
            topic_id: topic_id_of(self.partition),
            partition: self.partition.partition.get(),
            leader_epoch: self.leader_epoch.get(),
            generation: self.generation.get(),
            high_watermark: self.high_watermark.get(),
            log_start_offset: self.log_start.get(),
            removable_below: self.removal.removable_below.get(),
            removed_below: self.removal.removed_below.get(),
            wanted_compacted_offset: self.removal.wanted.get(),
            append_times: self.append_times,
            ..Default::default()
        };
        match self.content {
            PartitionUpdateBody::Positions => {}
            PartitionUpdateBody::Batches {
                previous,
                base,
                batches,
            } => {
                message.previous_offset = previous.get();
                message.base_offset = base.get();
                chunks = batches;
            }
            PartitionUpdateBody::Piece(piece) => (message.is_piece, chunks) = (true, piece.into()),
            PartitionUpdateBody::Diverged { epoch, end_offset } => {
                message.diverged = Some(v1::Diverged {
                    epoch: LeaderEpoch::to_wire(epoch),
                    end_offset: epoch.map_or(-1, |_| end_offset.get()),
                });
            }
            PartitionUpdateBody::Closed(code) => message.error = code.code().into(),
        }
        OutgoingUpdate {
            fields: message,
            batches: chunks,
        }
    }

    /// Returns the size of the batches in bytes, which counts against the follower's flow-control credit.
    pub fn batch_bytes(&self) -> usize {
        match &self.content {
            PartitionUpdateBody::Batches { batches, .. } => batches.len(),
            PartitionUpdateBody::Piece(piece) => piece.len(),
            _ => 0,
        }
    }
}

/// Converts a partition to its protobuf message.
pub fn partition_to_wire(partition: TopicPartition) -> v1::StreamPartition {
    v1::StreamPartition {
        topic_id: topic_id_of(partition),
        partition: partition.partition.get(),
    }
}

/// Converts a protobuf message to a partition.
pub fn partition_from_wire(message: &v1::StreamPartition) -> Result<TopicPartition, WireError> {
    partition_from(&message.topic_id, message.partition)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    fn partition() -> impl Strategy<Value = TopicPartition> {
        (any::<u128>(), 0..i32::MAX)
            .prop_map(|(id, p)| TopicPartition::new(TopicId(Uuid::from_u128(id)), PartitionIndex(p)))
    }

    fn epoch() -> impl Strategy<Value = Option<LeaderEpoch>> {
        prop::option::of((0..i32::MAX).prop_map(LeaderEpoch))
    }

    fn content() -> impl Strategy<Value = PartitionUpdateBody> {
        prop_oneof![
            Just(PartitionUpdateBody::Positions),
            (
                0..i64::MAX,
                0..i64::MAX,
                prop::collection::vec(any::<u8>(), 1..20)
            )
                .prop_map(|(previous, base, batches)| PartitionUpdateBody::Batches {
                    previous: Offset(previous),
                    base: Offset(base),
                    batches: Bytes::from(batches).into(),
                }),
            (epoch(), 0..i64::MAX).prop_map(|(epoch, end)| PartitionUpdateBody::Diverged {
                epoch,
                end_offset: Offset(end),
            }),
            prop::sample::select(ErrorCode::ALL)
                .prop_filter("no error is no end", |code| !code.is_none())
                .prop_map(PartitionUpdateBody::Closed),
        ]
    }

    proptest! {
        #[test]
        fn partition_updates_round_trip(
            partition in partition(), content in content(), generation: u64,
            epoch in 0..i32::MAX, high_watermark in 0..i64::MAX, log_start in 0..i64::MAX,
            removal in [0..i64::MAX, 0..i64::MAX, 0..i64::MAX],
        ) {
            let [removable_below, removed_below, wanted] = removal.map(Offset);
            // Without a common epoch, the follower needs the log start offset to tell deleted records from lost ones.
            let log_start = match content {
                PartitionUpdateBody::Diverged { epoch: None, end_offset } => end_offset.get(),
                _ => log_start,
            };
            let update = PartitionUpdate {
                partition, content,
                append_times: Some(Bytes::from_static(b"times")),
                removal: TombstoneRemovalBounds { removable_below, removed_below, wanted },
                generation: StreamGeneration(generation),
                leader_epoch: LeaderEpoch(epoch),
                high_watermark: Offset(high_watermark),
                log_start: Offset(log_start),
            };
            let OutgoingUpdate { mut fields, batches } = update.clone().into_wire();
            fields.batches = batches.into_bytes();
            prop_assert_eq!(PartitionUpdate::from_wire(fields), Ok(update));
        }

        #[test]
        fn fetches_round_trip_or_are_rejected(
            partition in partition(), generation: u64, epoch in 0..i32::MAX, last_epoch in epoch(),
            end in 0..1000_i64, durable in 0..1000_i64, start in 0..1000_i64, lacks_room: bool, paused: bool,
            compacted_to in 0..i64::MAX, wanted in 0..i64::MAX,
        ) {
            let fetch = PartitionFetchInSession {
                partition,
                generation: StreamGeneration(generation),
                fetch: FollowerFetch {
                    leader_epoch: LeaderEpoch(epoch),
                    position: LogPosition {
                        last_epoch,
                        log_end: Offset(end),
                        durable: Offset(durable),
                        log_start: Offset(start),
                    },
                },
                lacks_room,
                paused,
                compaction: CompactionProgress { compacted_to: Offset(compacted_to), wanted: Offset(wanted) },
            };
            let read = PartitionFetchInSession::from_wire(&fetch.to_wire());
            if durable > end || start > end {
                prop_assert!(read.is_err(), "a contradiction was believed");
            } else {
                prop_assert_eq!(read, Ok(fetch));
            }
        }
    }

    #[test]
    fn malformed_messages_are_rejected() {
        let fetch = v1::PartitionFetch::default();
        assert_eq!(
            PartitionFetchInSession::from_wire(&fetch),
            Err(WireError::TopicId(0))
        );
        let update = v1::PartitionData {
            topic_id: vec![0; 16].into(),
            high_watermark: -1,
            ..Default::default()
        };
        assert_eq!(
            PartitionUpdate::from_wire(update),
            Err(WireError::Negative {
                field: "high_watermark",
                value: -1
            })
        );
    }
}
