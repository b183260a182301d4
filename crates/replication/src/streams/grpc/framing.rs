//! A leader's messages as gRPC frames them: a byte that says "not compressed", four of length, and protobuf.

use bytes::{Buf, BufMut, Bytes};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use protocol::grpc::v1::LeaderMessage;
use tonic::Status;

use super::chunks::Chunks;

/// What a leader's message may take, in bytes. Messages are packed to 1 MiB, but one batch is never
/// split, and the limits on its size are the leader's and may have changed. Only its 32-bit length bounds it.
const MESSAGE_BYTES: usize = i32::MAX as usize + (1 << 20);
const PREFIX_BYTES: usize = 5;
const UNCOMPRESSED: u8 = 0;
/// The numbers of `LeaderMessage.data` and `PartitionData.batches`.
const DATA_FIELD: u32 = 1;
const BATCHES_FIELD: u32 = 9;

/// Appends a message. prost writes all but the batches, which come last in their part: protobuf allows any order.
pub(super) fn encode(mut message: LeaderMessage, out: &mut Chunks) {
    out.end().put_u8(UNCOMPRESSED);
    out.end().put_u32(message.encoded_len() as u32);
    for mut data in std::mem::take(&mut message.data) {
        begin_field(DATA_FIELD, data.encoded_len(), out);
        let batches = std::mem::take(&mut data.batches);
        data.encode(out.end()).expect("the buffer grows");
        if !batches.is_empty() {
            begin_field(BATCHES_FIELD, batches.len(), out);
            out.push(batches);
        }
    }
    message.encode(out.end()).expect("the buffer grows");
}

fn begin_field(number: u32, len: usize, out: &mut Chunks) {
    encode_key(number, WireType::LengthDelimited, out.end());
    encode_varint(len as u64, out.end());
}

/// Makes messages of frames, however they are cut. Memory grows with what has come, not with what a length promises.
#[derive(Debug, Default)]
pub(super) struct Decoder {
    received: Chunks,
    /// The length of the message whose prefix has been taken.
    awaited: Option<usize>,
}

impl Decoder {
    pub(super) fn push(&mut self, frame: Bytes) {
        self.received.push(frame);
    }

    /// Whether a part of a message has come.
    pub(super) fn is_within_message(&self) -> bool {
        self.awaited.is_some() || self.received.has_remaining()
    }

    /// The next message, once all of it has come. After an error the stream is of no use.
    pub(super) fn next(&mut self) -> Result<Option<LeaderMessage>, Status> {
        if self.awaited.is_none() && self.received.remaining() >= PREFIX_BYTES {
            self.awaited = Some(self.take_prefix()?);
        }
        let Some(len) = self.awaited.take_if(|len| *len <= self.received.remaining()) else {
            return Ok(None);
        };
        LeaderMessage::decode((&mut self.received).take(len))
            .map(Some)
            .map_err(|error| Status::internal(error.to_string()))
    }

    fn take_prefix(&mut self) -> Result<usize, Status> {
        if self.received.get_u8() != UNCOMPRESSED {
            return Err(Status::internal(
                "the leader's message is compressed, which was not offered",
            ));
        }
        match self.received.get_u32() as usize {
            len @ ..=MESSAGE_BYTES => Ok(len),
            len => Err(Status::out_of_range(format!(
                "the leader's message has {len} bytes, and {MESSAGE_BYTES} is the most"
            ))),
        }
    }
}
