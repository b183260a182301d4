//! CRC-32C, the checksum of record batches and of Ottla's own files.

use crc_fast::{CrcAlgorithm, Digest};

/// Returns the CRC-32C of `bytes`.
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// Extends `crc`, the CRC-32C of the preceding bytes, over `bytes`. The checksum of no bytes is 0.
pub fn crc32c_append(crc: u32, bytes: &[u8]) -> u32 {
    // A finished checksum is the inverse of the algorithm's state.
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!crc));
    digest.update(bytes);
    digest.finalize() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_values_match() {
        assert_eq!(crc32c(b""), 0);
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        assert_eq!(crc32c(&[0; 32]), 0x8a91_36aa);
        assert_eq!(crc32c(&[0xff; 32]), 0x62a8_ab43);
    }

    /// The library chooses its method by length and alignment.
    #[test]
    fn every_split_matches_the_bitwise_definition() {
        let shift = |state: u32, _| (state >> 1) ^ ((state & 1) * 0x82f6_3b78);
        let bytes: Vec<u8> = (0..2000_u32).map(|index| (index * index % 251) as u8).collect();
        let whole = crc32c(&bytes);
        let mut state = u32::MAX;
        for (at, &byte) in bytes.iter().enumerate() {
            assert_eq!(crc32c(&bytes[..at]), !state, "{at}");
            assert_eq!(crc32c_append(!state, &bytes[at..]), whole, "{at}");
            state = (0..8).fold(state ^ u32::from(byte), shift);
        }
        assert_eq!(whole, !state);
        assert_eq!(crc32c_append(whole, b""), whole);
    }
}
