//! Runs the parsers of tiered storage's objects under libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tiering::format::parse_any(data));
