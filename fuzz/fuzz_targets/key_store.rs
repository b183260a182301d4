//! Runs [`fuzz::key_store`] under libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::key_store::run(data));
