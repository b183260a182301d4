//! Parses times, durations and sizes under libFuzzer.
#![no_main]

use human_units::{setting, timestamp};

libfuzzer_sys::fuzz_target!(|text: &str| {
    assert!(timestamp::time(text).unwrap_or(0) >= 0);
    for key in ["retention.ms", "log.retention.hours", "retention.bytes"] {
        if let Ok(number) = setting::to_kafka(key, text)
            && let Some(shown) = setting::with_unit(key, &number)
        {
            assert_eq!(setting::to_kafka(key, &shown).ok(), Some(number));
        }
    }
});
