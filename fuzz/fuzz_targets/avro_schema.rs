//! Runs `fuzz::schema::avro_schema` under libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::schema::avro_schema(data));
