//! Runs [`fuzz::node_login`] under libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::node_login::run(data));
