//! Runs `fuzz::schema::protobuf_record` under libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::schema::protobuf_record(data));
