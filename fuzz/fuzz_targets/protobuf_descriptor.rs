//! Runs `fuzz::schema::protobuf_descriptor` under libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(
    // The registry catches the panics of prost-reflect on inconsistent descriptors. An uncaught panic still aborts.
    init: drop(std::panic::take_hook()),
    |data: &[u8]| fuzz::schema::protobuf_descriptor(data)
);
