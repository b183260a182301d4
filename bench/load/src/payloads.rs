//! The values of produced records: random bytes, or text that compresses as logs and JSON do.

/// The size of the text from which values are cut. It exceeds a batch, so that no codec sees the same record twice.
const TEXT_BYTES: usize = 8 << 20;
/// The number of distinct words in the text.
const WORDS: u64 = 4096;

/// A source of record values of one length.
#[derive(Debug)]
pub(crate) struct Payloads {
    source: Vec<u8>,
    record_bytes: usize,
}

impl Payloads {
    /// The same random bytes for every record.
    pub(crate) fn random(record_bytes: usize) -> Self {
        Self {
            source: filler(record_bytes),
            record_bytes,
        }
    }

    /// Text made of words, a few of which are frequent.
    pub(crate) fn text(record_bytes: usize) -> Self {
        let word = |random: u64| {
            let rank = (random % WORDS) >> (random >> 61);
            format!("{:08x} ", (rank + 1).wrapping_mul(0x9e37_79b9) as u32).into_bytes()
        };
        let source = xorshift().flat_map(word).take(TEXT_BYTES.max(record_bytes));
        Self {
            source: source.collect(),
            record_bytes,
        }
    }

    /// The value of a record, which begins with its number.
    pub(crate) fn numbered(&mut self, number: u64) -> &[u8] {
        let different = self.source.len().checked_div(self.record_bytes).unwrap_or(1);
        let value = &mut self.source[number as usize % different * self.record_bytes..][..self.record_bytes];
        for (byte, stamp) in value.iter_mut().zip(number.to_be_bytes()) {
            *byte = stamp;
        }
        value
    }
}

/// Generates incompressible bytes.
pub(crate) fn filler(length: usize) -> Vec<u8> {
    xorshift().map(|random| random as u8).take(length).collect()
}

fn xorshift() -> impl Iterator<Item = u64> {
    let mut state: u64 = 0x9e37_79b9_7f4a_7c15;
    std::iter::repeat_with(move || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    })
}
