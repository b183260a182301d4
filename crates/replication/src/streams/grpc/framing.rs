//! gRPC framing of a leader's messages: a compression flag of one byte, a length of four bytes, and the protobuf
//! message.

use bytes::{Buf, BufMut, Bytes};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use protocol::grpc::v1::{LeaderMessage, PartitionData};
use tonic::Status;

use super::chunks::{EncodedChunks, SHARED_BYTES};
use crate::streams::wire::{OutgoingMessage, OutgoingUpdate};

/// The maximum size of a leader's message. Messages are packed up to 1 MiB, but a batch is never split. The leader's
/// batch size limits may have changed, so only a batch's 32-bit length bounds it.
const MESSAGE_BYTES: usize = i32::MAX as usize + (1 << 20);
/// The largest list of updates that a stream keeps between messages.
const SPARE_UPDATES_MAX: usize = 256;
const PREFIX_BYTES: usize = 5;
const UNCOMPRESSED: u8 = 0;
/// The protobuf field number of `LeaderMessage.data`.
const DATA_FIELD: u32 = 1;
const BATCHES_FIELD: u32 = 9;

/// Encodes a message. prost writes every field except the batches, which are appended last in their partition's entry.
/// Protobuf allows any field order.
pub(super) fn encode(mut message: OutgoingMessage, out: &mut EncodedChunks) {
    let rest = LeaderMessage {
        data: Vec::new(),
        heartbeat: message.heartbeat,
        sent_ms: message.sent_ms,
    };
    let (mut len, mut shared) = (rest.encoded_len(), 0);
    for update in &message.updates {
        len += field_len(DATA_FIELD, update_len(update));
        let sizes = update.batches.chunks().iter().map(Bytes::len);
        shared += sizes.filter(|&size| size >= SHARED_BYTES).sum::<usize>();
    }
    out.reserve(PREFIX_BYTES + len - shared);
    out.end().put_u8(UNCOMPRESSED);
    out.end().put_u32(len as u32);
    for update in &mut message.updates {
        begin_field(DATA_FIELD, update_len(update), out);
        update.fields.encode_raw(out.end());
        if !update.batches.is_empty() {
            begin_field(BATCHES_FIELD, update.batches.len(), out);
            update.batches.drain().for_each(|chunk| out.push(chunk));
        }
    }
    rest.encode_raw(out.end());
}

/// The encoded size of an update's `PartitionData`.
fn update_len(update: &OutgoingUpdate) -> usize {
    match update.batches.len() {
        0 => update.fields.encoded_len(),
        len => update.fields.encoded_len() + field_len(BATCHES_FIELD, len),
    }
}

/// The encoded size of a field with `len` bytes of content.
fn field_len(number: u32, len: usize) -> usize {
    key_len(number) + encoded_len_varint(len as u64) + len
}

fn begin_field(number: u32, len: usize, out: &mut EncodedChunks) {
    encode_key(number, WireType::LengthDelimited, out.end());
    encode_varint(len as u64, out.end());
}

/// Reassembles messages from HTTP/2 frames of any size. Memory grows with the received bytes, not with a declared
/// length.
#[derive(Debug, Default)]
pub(super) struct GrpcMessageDecoder {
    received: EncodedChunks,
    /// The length of the message whose prefix has been consumed.
    awaited: Option<usize>,
    /// An empty list for the next message's updates.
    spare: Vec<PartitionData>,
}

impl GrpcMessageDecoder {
    pub(super) fn push(&mut self, frame: Bytes) {
        self.received.push_received(frame);
    }

    /// Takes back the list of a message's updates, so that the next message needs no new one.
    pub(super) fn reuse(&mut self, mut updates: Vec<PartitionData>) {
        if updates.capacity() <= SPARE_UPDATES_MAX {
            updates.clear();
            self.spare = updates;
        }
    }

    /// Whether an incomplete message is buffered.
    pub(super) fn is_within_message(&self) -> bool {
        self.awaited.is_some() || self.received.has_remaining()
    }

    /// Returns the next message once it is complete. After an error, the stream is unusable.
    pub(super) fn next(&mut self) -> Result<Option<LeaderMessage>, Status> {
        if self.awaited.is_none() && self.received.remaining() >= PREFIX_BYTES {
            self.awaited = Some(self.take_prefix()?);
        }
        let Some(len) = self.awaited.take_if(|len| *len <= self.received.remaining()) else {
            return Ok(None);
        };
        let mut message = LeaderMessage {
            data: std::mem::take(&mut self.spare),
            ..LeaderMessage::default()
        };
        // Decoding is faster from a single buffer.
        let decoded = if len <= self.received.chunk().len() {
            message.merge(self.received.copy_to_bytes(len))
        } else {
            message.merge((&mut self.received).take(len))
        };
        decoded
            .map(|()| Some(message))
            .map_err(|error| Status::internal(error.to_string()))
    }

    fn take_prefix(&mut self) -> Result<usize, Status> {
        if self.received.get_u8() != UNCOMPRESSED {
            return Err(Status::internal(
                "the leader's message is compressed, but the follower did not offer compression",
            ));
        }
        match self.received.get_u32() as usize {
            len @ ..=MESSAGE_BYTES => Ok(len),
            len => Err(Status::out_of_range(format!(
                "the leader's message has {len} bytes, which exceeds the limit of {MESSAGE_BYTES}"
            ))),
        }
    }
}
