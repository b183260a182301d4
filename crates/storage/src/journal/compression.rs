//! The compressed form of an entry's batches: their length as a big-endian `u32`, and then one LZ4 block.
//!
//! Each entry is compressed alone, so that a replay can read one log's entries without those of the others.

use lz4_flex::block::{self, CompressTable};

use super::MAX_ENTRY_BYTES;

const LENGTH_LEN: usize = 4;

/// The memory that compression reuses.
#[derive(Default)]
pub(super) struct Compressor {
    table: CompressTable,
    output: Vec<u8>,
}

impl Compressor {
    /// Returns the compressed form, if that is shorter and [`decompress`] accepts it.
    pub(super) fn compress(&mut self, batches: &[u8]) -> Option<&[u8]> {
        if batches.len() > MAX_ENTRY_BYTES {
            return None;
        }
        self.output
            .resize(LENGTH_LEN + block::get_maximum_output_size(MAX_ENTRY_BYTES), 0);
        let (length, rest) = self.output.split_at_mut(LENGTH_LEN);
        length.copy_from_slice(&(batches.len() as u32).to_be_bytes());
        let len = LENGTH_LEN + block::compress_into_with_table(batches, rest, &mut self.table).ok()?;
        (len < batches.len()).then(|| &self.output[..len])
    }
}

/// Returns `None` if `stored` is not a compressed form.
pub(super) fn decompress(stored: &[u8]) -> Option<Vec<u8>> {
    let (length, block) = stored.split_first_chunk::<LENGTH_LEN>()?;
    let len = u32::from_be_bytes(*length) as usize;
    if len > MAX_ENTRY_BYTES {
        return None;
    }
    let mut batches = vec![0; len];
    (block::decompress_into(block, &mut batches).ok()? == len).then_some(batches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_compressor_handles_entries_of_any_size() {
        let mut compressor = Compressor::default();
        for len in [100, MAX_ENTRY_BYTES, 65_535, 100] {
            let batches: Vec<u8> = (0..len).map(|at| (at % 7) as u8).collect();
            let stored = compressor.compress(&batches).expect("is shorter");
            assert_eq!(decompress(stored), Some(batches));
        }
        assert_eq!(compressor.compress(b"nothing repeats"), None);
        assert_eq!(compressor.compress(&[]), None);
        assert_eq!(compressor.compress(&vec![0; MAX_ENTRY_BYTES + 1]), None);
    }

    #[test]
    fn a_wrong_length_or_a_cut_block_is_rejected() {
        let stored = Compressor::default()
            .compress(&[7; 1000])
            .expect("is shorter")
            .to_vec();
        for len in [0, 999, 1001, u32::MAX] {
            assert_eq!(
                decompress(&[&len.to_be_bytes(), &stored[4..]].concat()),
                None,
                "{len}"
            );
        }
        for end in 0..stored.len() {
            assert_eq!(decompress(&stored[..end]), None, "{end}");
        }
    }
}
