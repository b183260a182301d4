//! Runs `fuzz::schema::registry_request` under libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::schema::registry_request(data));
