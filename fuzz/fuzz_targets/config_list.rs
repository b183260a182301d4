//! Parses the value of `kafka-configs --add-config` under libFuzzer. The parser is included by path, which saves building the CLI.
#![no_main]

#[path = "../../crates/cli/src/kafka_tools/config_list.rs"]
mod config_list;

libfuzzer_sys::fuzz_target!(|text: &str| {
    for (key, value) in config_list::parse_config_list(text).unwrap_or_default() {
        assert!(text.contains(&key) && text.contains(&value));
        assert!(!key.contains([',', '=']));
    }
});
