//! Runs [`fuzz::journal_file`] under libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::journal_file::run(data));
