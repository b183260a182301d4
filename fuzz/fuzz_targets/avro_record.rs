//! Runs `fuzz::schema::avro_record` under libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::schema::avro_record(data));
