//! Decodes a PushTelemetry payload, and parses the same bytes as a subscription's `match` and as an offset reset policy.
#![no_main]

use broker::clients::telemetry::otlp::{
    self, MAX_DECOMPRESSED_BYTES, MAX_SERIES_BYTES, MAX_SERIES_PER_CLIENT,
};
use metadata::configs::{ClientMatcher, ShareOffsetReset};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let Some((&compression, payload)) = data.split_first() else {
        return;
    };
    let plain = otlp::decompress((compression % 5) as i8, payload, MAX_DECOMPRESSED_BYTES);
    if let Ok(metrics) = plain.and_then(|plain| otlp::decode(&plain, &["*".to_owned()])) {
        assert!(metrics.series.len() <= MAX_SERIES_PER_CLIENT);
        for series in &metrics.series {
            let attributes = series
                .attributes
                .iter()
                .map(|(key, value)| key.len() + value.len());
            assert!(series.name.len() + attributes.sum::<usize>() <= MAX_SERIES_BYTES);
            assert!(series.value.is_finite() && !series.name.contains(char::is_control));
        }
    }
    if let Ok(text) = std::str::from_utf8(payload) {
        let _ = format!("client_id={text}").parse::<ClientMatcher>();
        if let Ok(ShareOffsetReset::ByDuration(duration)) = format!("by_duration:{text}").parse() {
            assert!(i64::try_from(duration.as_millis()).is_ok());
        }
    }
});
