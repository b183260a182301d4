//! The names and contents of the objects in the store. This module does no I/O.

mod manifest;
mod names;
mod segment;

use bytes::Bytes;
use prost::Message;
use protocol::checksum::crc32c;

pub(crate) use manifest::{Expiry, Manifest, Page, retention_timestamp};
pub(crate) use names::{ObjectKind, ObjectName, partition_directory};
pub(crate) use segment::{Block, Footer, SegmentBuilder};

/// The version of the objects that this release writes, and the only one that it reads.
const VERSION: u8 = 1;

/// The size above which a manifest, page, footer or backup is rejected without being read.
pub(crate) const MAX_MESSAGE_BYTES: u64 = 256 << 20;

/// Encodes a message with its version and its checksum.
pub(crate) fn encode(message: &impl Message) -> Bytes {
    let mut bytes = Vec::with_capacity(message.encoded_len() + 5);
    bytes.push(VERSION);
    message.encode(&mut bytes).expect("a vector grows as needed");
    bytes.extend_from_slice(&crc32c(&bytes).to_be_bytes());
    bytes.into()
}

/// Decodes the result of [`encode`]. The error says what is wrong with the bytes.
pub(crate) fn decode<M: Message + Default>(bytes: &[u8]) -> Result<M, String> {
    let (body, crc) = bytes.split_last_chunk().ok_or("it is too short")?;
    if crc32c(body) != u32::from_be_bytes(*crc) {
        return Err("its checksum does not match".to_owned());
    }
    match body.split_first() {
        Some((&VERSION, message)) => M::decode(message).map_err(|error| error.to_string()),
        Some((version, _)) => Err(format!(
            "it has format version {version}, which needs a newer Ottla"
        )),
        None => Err("it is too short".to_owned()),
    }
}

/// Parses `bytes` as every kind of object, after adding a valid checksum, and uses the results. It is the entry point
/// for fuzzing, and must never panic.
pub fn parse_any(bytes: &[u8]) {
    let mut framed = [&[VERSION], bytes].concat();
    framed.extend_from_slice(&crc32c(&framed).to_be_bytes());
    if let Ok(mut manifest) = Manifest::decode(&framed) {
        manifest.summary(String::new(), 0, 0);
        manifest.end_of_epoch(protocol::LeaderEpoch(1));
        manifest.expire_whole(&mut Expiry::new(protocol::Offset(9), None, Some(9), u64::MAX), 0);
    }
    if let Ok(page) = Page::decode(&framed) {
        page.summary(String::new(), 0);
    }
    Footer::decode_index(&framed, &framed[framed.len() - 4..], framed.len());
    if let Ok(footer) = Footer::decode(&framed) {
        footer.block_with(protocol::Offset(9));
        let _ = footer.outcomes(protocol::Offset(9));
    }
    let listed = protocol::grpc::v1::RemoteBlock {
        end_offset: 9,
        bytes: bytes.len() as u32,
        crc: crc32c(bytes),
        ..Default::default()
    };
    if let Ok(block) = Block::new(Bytes::copy_from_slice(bytes), &listed) {
        block.batches_from(protocol::Offset(3)).count();
    }
    ObjectName::parse(&String::from_utf8_lossy(bytes));
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::TierEpochStart;

    use super::*;

    #[test]
    fn every_changed_byte_and_every_truncation_is_detected() {
        let message = TierEpochStart {
            epoch: 7,
            start_offset: 1 << 40,
        };
        let bytes = encode(&message).to_vec();
        assert_eq!(decode(&bytes), Ok(message));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(decode::<TierEpochStart>(&changed).is_err());
            assert!(decode::<TierEpochStart>(&bytes[..at]).is_err());
            parse_any(&changed[1..]);
        }
    }
}
