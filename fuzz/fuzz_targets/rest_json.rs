//! Splits and compacts the REST Proxy API's JSON under libFuzzer, and compares the results with `serde_json`.
#![no_main]

#[path = "../../crates/broker-rest/src/json_text.rs"]
mod json_text;

use serde_json::{Deserializer, Value};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let mut splitter = json_text::ObjectSplitter::default();
    let mut found = splitter.next_length(&text.as_bytes()[..text.len() / 2]);
    if found == Ok(None) {
        found = splitter.next_length(text.as_bytes());
    }
    let mut values = Deserializer::from_str(text).into_iter::<Value>();
    if let Some(Ok(object @ Value::Object(_))) = values.next() {
        assert_eq!(found, Ok(Some(values.byte_offset())));
        assert!(!splitter.is_inside_object());
        let compact = json_text::compact(&text[..values.byte_offset()]);
        assert_eq!(serde_json::from_slice(&compact).ok(), Some(object));
    }
});
