//! Sends a large batch in pieces, so that light partitions need not wait for all of it on a slow link.
//!
//! A stream has at most one such batch at a time. The follower joins the pieces before it looks at them, so nothing else
//! knows of them.

use bytes::Bytes;
use protocol::{StreamGeneration, TopicPartition};

use crate::streams::wire::{PartitionUpdate, PartitionUpdateBody};

/// An update of which the leader has not sent all batch bytes yet.
#[derive(Debug)]
pub(super) struct SplitUpdate {
    /// Its batches are the bytes that remain.
    pub(super) rest: PartitionUpdate,
    pub(super) whole_bytes: u64,
}

impl SplitUpdate {
    /// Returns the next piece, unless at most `bytes` remain. Those are sent as the update itself.
    pub(super) fn next_piece(&mut self, bytes: usize) -> Option<PartitionUpdate> {
        let PartitionUpdateBody::Batches { batches, .. } = &mut self.rest.content else {
            return None;
        };
        if batches.len() <= bytes {
            return None;
        }
        let mut rest = std::mem::take(batches).into_bytes();
        let piece = rest.split_to(bytes);
        *batches = rest.into();
        Some(PartitionUpdate {
            append_times: None,
            content: PartitionUpdateBody::Piece(piece),
            ..self.rest
        })
    }
}

/// The pieces that a follower has received of one update.
#[derive(Debug, Default)]
pub(super) struct ReceivedPieces(Option<((TopicPartition, StreamGeneration), Vec<Bytes>)>);

impl ReceivedPieces {
    /// Whether the rest of a batch is still to come in this session.
    pub(super) fn awaits(&self, partition: TopicPartition, generation: StreamGeneration) -> bool {
        self.0
            .as_ref()
            .is_some_and(|(session, _)| *session == (partition, generation))
    }

    /// Keeps a piece. Returns any other update, with the pieces that precede its batches.
    pub(super) fn join(&mut self, mut update: PartitionUpdate) -> Option<PartitionUpdate> {
        let session = (update.partition, update.generation);
        match &mut update.content {
            PartitionUpdateBody::Piece(piece) => {
                // The leader has given up any other update.
                self.0.take_if(|(other, _)| *other != session);
                let (_, pieces) = self.0.get_or_insert((session, Vec::new()));
                pieces.push(std::mem::take(piece));
                return None;
            }
            PartitionUpdateBody::Batches { batches, .. } => {
                if let Some((_, pieces)) = self.0.take_if(|(other, _)| *other == session) {
                    let whole: crate::BatchChunks = pieces.into_iter().chain(batches.drain()).collect();
                    *batches = whole.into_bytes().into();
                }
            }
            _ => {}
        }
        Some(update)
    }
}
