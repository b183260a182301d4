//! The codec of every gRPC service. It wraps prost, and rejects a request before decoding if it would use too much
//! memory.

use std::marker::PhantomData;

use bytes::Buf;
use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder};
use tonic_prost::{ProstDecoder, ProstEncoder};

use super::footprint::{DecodedSizeEstimate, exceeds};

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
        BoundedDecoder {
            decoder: ProstDecoder::default(),
        }
    }
}

/// Decodes `U` unless it would exceed its memory limit.
#[derive(Debug)]
pub struct BoundedDecoder<U> {
    decoder: ProstDecoder<U>,
}

impl<U: Message + Default + DecodedSizeEstimate> Decoder for BoundedDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        if let Some(bound) = U::BOUND {
            // tonic buffers the whole message contiguously.
            let bytes = message.chunk();
            debug_assert_eq!(bytes.len(), message.remaining());
            if exceeds(bytes, U::PARTS, bound) {
                return Err(Status::resource_exhausted(format!(
                    "the gRPC request has too many elements: its {} bytes would need more than {} MiB of memory; \
                     split it into smaller requests",
                    bytes.len(),
                    bound >> 20,
                )));
            }
        }
        self.decoder.decode(message)
    }

    fn buffer_settings(&self) -> BufferSettings {
        self.decoder.buffer_settings()
    }
}
