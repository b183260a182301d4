//! Runs `fuzz::schema::json_schema` under libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::schema::json_schema(data));
