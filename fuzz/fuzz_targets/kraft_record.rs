//! Decodes and applies records of Kafka's metadata log under libFuzzer. Each record follows a byte with its length.
#![no_main]

use import::kraft::{KafkaMetadata, KraftRecord};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let (mut metadata, mut rest) = (KafkaMetadata::default(), data);
    while let Some((&len, after)) = rest.split_first() {
        let (value, after) = after.split_at(after.len().min(len.into()));
        let _ = KraftRecord::decode(value).and_then(|record| metadata.apply(record));
        rest = after;
    }
});
