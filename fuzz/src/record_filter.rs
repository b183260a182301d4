//! A filter as anybody types it into a search, up to the first line break, and the record that it is asked about.

use record_filter::{FilterInput, MAX_CHARS, MAX_DEPTH, MAX_TERMS, Payload, PayloadFormat, RecordFilter};

const NOW_MS: i64 = 1_700_000_060_000;

/// Reads the filter, and asks it about the rest.
pub fn run(data: &[u8]) {
    let end = data.iter().position(|byte| *byte == b'\n').unwrap_or(data.len());
    let (text, rest) = data.split_at(end);
    let text = String::from_utf8_lossy(text);
    let value = rest.get(1..);
    let headers = [(&b"name"[..], value), (b"", None)];
    let record = FilterInput {
        partition: 0,
        offset: i64::MAX,
        timestamp_ms: 1_700_000_000_000,
        key: Some(Payload::raw(value.unwrap_or(b"key"))),
        value: value.map(Payload::raw),
        headers: &headers,
    };
    if let Some(value) = value {
        Payload::raw(value).shown_times(usize::MAX);
        if let PayloadFormat::Integer(shown) = PayloadFormat::of(value) {
            let typed = RecordFilter::parse(&format!("value = {shown}"), NOW_MS);
            assert!(typed.is_ok_and(|typed| typed.matches(&record)), "{shown}");
        }
    }
    let filter = match RecordFilter::parse(&text, NOW_MS) {
        Ok(filter) => filter,
        Err(error) => {
            assert!(error.at >= 1 && error.at <= text.chars().count() + 1, "{error}");
            return;
        }
    };
    let matches = filter.matches(&record);
    if text.trim().is_empty() {
        assert!(matches, "no filter is for all records");
        return;
    }
    for (changed, expected) in [
        (format!("({text})"), matches),
        (format!("not ({text})"), !matches),
        (format!("({text}) and ({text})"), matches),
        (format!("({text}) or ({text})"), matches),
    ] {
        match RecordFilter::parse(&changed, NOW_MS) {
            Ok(changed) => assert_eq!(changed.matches(&record), expected, "{text:?}"),
            // Only for its size.
            Err(error) => {
                let bounds = [MAX_CHARS, MAX_DEPTH, MAX_TERMS].map(|limit| format!("more than {limit} "));
                assert!(
                    bounds.iter().any(|bound| error.why.contains(bound)),
                    "{changed:?}: {error}"
                );
            }
        }
    }
}

/// What the language has, once each.
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    const JSON: &str = r#"{"id":9007199254740993,"a b":[1,{"c":"d"}],"n":null}"#;
    let filters = [
        "",
        "word",
        "\"two words\"",
        r#""\xff\"\\""#,
        "key = key",
        "key != null",
        "value : id",
        r#"value ~ "\d{3,5}""#,
        "header.name = null",
        r#"header."x y" : a"#,
        "json.id = 9007199254740993",
        r#"json."a b".1.c >= "d""#,
        "json.n = null",
        "offset > 5 partition = 0",
        "time < 2026-12-24T10:00:00Z",
        "time >= 2026-12-24",
        "not (a or b) c",
        "NOT a AND b",
        "((((a))))",
        "key >",
        "a) or (b",
        "\"open",
        "key.'a b'[*].c = d",
        "time > 2h ago json.id < '1d ago'",
        "level=error header.png",
        "key >= 17",
    ];
    let seeds = (0..).zip(filters).map(|(number, filter): (usize, _)| {
        (
            format!("filter-{number:02}"),
            format!("{filter}\n{JSON}").into_bytes(),
        )
    });
    seeds.collect()
}
