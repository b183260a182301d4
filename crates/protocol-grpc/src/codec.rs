//! The codecs of the gRPC services. A request is rejected before decoding if it would use too much memory.

use std::marker::PhantomData;

use bytes::{Buf, BufMut, Bytes};
use prost::{DecodeError, Message};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic_prost::ProstEncoder;

use super::footprint::{DecodedFieldMemoryCost, DecodedSizeEstimate, exceeds};

/// The memory limit for the decoded elements of a request to the `Records` gRPC service, in addition to the request's
/// own bytes. It is twelve times the maximum message size of 4 MiB, and more than a produce request with the maximum
/// number of records and headers needs.
pub const RECORDS_MEMORY: usize = 48 << 20;
/// The memory limit for decoding a request to the `Admin` gRPC service: enough for the offsets of 100,000 partitions,
/// or as many topic names.
pub const ADMIN_MEMORY: usize = 8 << 20;

/// A gRPC codec that encodes `T`, and decodes `U` within a memory limit.
#[derive(Debug)]
pub struct BoundedCodec<T, U> {
    types: PhantomData<(T, U)>,
}

impl<T, U> Default for BoundedCodec<T, U> {
    fn default() -> Self {
        Self { types: PhantomData }
    }
}

impl<T, U> Codec for BoundedCodec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + DecodedSizeEstimate + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = BoundedDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::default()
    }

    fn decoder(&mut self) -> Self::Decoder {
        BoundedDecoder(PhantomData)
    }
}

/// Decodes `U` unless it would exceed its memory limit.
#[derive(Debug)]
pub struct BoundedDecoder<U>(PhantomData<U>);

impl<U: Message + Default + DecodedSizeEstimate> Decoder for BoundedDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        decode(message.copy_to_bytes(message.remaining())).map(Some)
    }
}

/// Decodes a message unless it would exceed its memory limit.
pub(crate) fn decode<M: Message + Default + DecodedSizeEstimate>(bytes: Bytes) -> Result<M, Status> {
    if let Some(bound) = M::BOUND {
        check_decoded_size(&bytes, M::PARTS, bound)?;
    }
    M::decode(bytes).map_err(malformed)
}

fn check_decoded_size(bytes: &[u8], parts: &[DecodedFieldMemoryCost], bound: usize) -> Result<(), Status> {
    if exceeds(bytes, parts, bound) {
        return Err(Status::resource_exhausted(format!(
            "the gRPC request has too many elements: its {} bytes would need more than {} MiB of memory; \
             split it into smaller requests",
            bytes.len(),
            bound >> 20,
        )));
    }
    Ok(())
}

/// The status that tonic's own decoder returns.
fn malformed(error: DecodeError) -> Status {
    Status::internal(error.to_string())
}

/// A codec that passes encoded messages through unchanged.
#[derive(Clone, Copy, Debug)]
pub struct PassthroughCodec;

impl Codec for PassthroughCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for PassthroughCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put(message);
        Ok(())
    }
}

impl Decoder for PassthroughCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(message.copy_to_bytes(message.remaining())))
    }
}
