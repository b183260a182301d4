use human_units::stored_time::TimeUnit;

use super::*;

/// An hour after the timestamp of [`record`].
const NOW: i64 = 1_798_110_000_000;
const JSON: &[u8] =
    br#"{"id":9007199254740993,"name":"A \"b\"","items":[{"price":2.50},{"price":17}],"ok":true,
    "none":null,"a b":{"c.d":"-5"},"at":"2026-12-24"}"#;

fn record<'a>() -> FilterInput<'a> {
    FilterInput {
        partition: 3,
        offset: 9_007_199_254_740_993,
        timestamp_ms: 1_798_106_400_000,
        key: Some(Payload::raw(b"order-17")),
        value: Some(Payload::raw(JSON)),
        headers: &[
            (b"trace-id", Some(b"a b")),
            (b"trace-id", None),
            (b"x=y", Some(&[0xFF, 0x00])),
        ],
    }
}

fn matches(filter: &str, record: &FilterInput<'_>) -> bool {
    let parsed = RecordFilter::parse(filter, NOW).unwrap_or_else(|error| panic!("{filter}: {error}"));
    assert!(parsed.hints().is_empty(), "{filter}: {:?}", parsed.hints());
    parsed.matches(record)
}

#[test]
fn each_term_matches_the_expected_records() {
    for (filter, expected) in [
        ("", true),
        ("order", true),
        ("Order", false),
        ("trace", true),
        ("\"a b\"", true),
        (r#""\xff""#, true),
        (r#""\xfe""#, false),
        ("key = order-17", true),
        ("key=order", false),
        ("key != order", true),
        ("key:der-1", true),
        (r#"key ~ "^order-\d+$""#, true),
        (r"key ~ ^order-\d$", false),
        ("key = null", false),
        ("header.trace-id = null", true),
        ("header.trace-id = \"a b\"", true),
        ("header.other = null", false),
        (r#"header."x=y" = "\xFF\x00""#, true),
        ("offset = 9007199254740993", true),
        ("offset = 9007199254740992", false),
        ("offset > 9007199254740992 partition <= 3", true),
        ("partition < 3", false),
        ("time >= 2026-12-24T10:00:00Z", true),
        ("time > 2026-12-24T10:00:00Z", false),
        ("time = 1798106400000", true),
        ("time = 2026-12-24T11:00:00+01:00", true),
        (
            "time >= 2026-12-24 time < 2026-12-25 time = 2026-12-24T10:00",
            true,
        ),
        ("key", false),
        ("time", false),
        ("json", false),
        ("http://example.com/?a=b", false),
    ] {
        assert_eq!(matches(filter, &record()), expected, "{filter}");
    }
}

#[test]
fn json_fields_are_compared_without_rounding() {
    for (filter, expected) in [
        ("json.id = 9007199254740993", true),
        ("json.id = 9007199254740992", false),
        ("json.id > 9007199254740992", true),
        ("json.id = \"9007199254740993\"", false),
        ("json.name = \"A \\\"b\\\"\"", true),
        ("json.name : b", true),
        ("json.items.0.price = 2.5", true),
        ("json.items.1.price > 2.5", true),
        ("json.items.2.price > 0", false),
        ("json.items.x > 0", false),
        ("json.items ~ price", true),
        ("json.ok = true", true),
        ("json.none = null", true),
        ("json.missing = null", false),
        ("json.missing != 1", true),
        ("json.id.deeper = 1", false),
        (r#"json."a b"."c.d" < 0"#, true),
        ("json.at < 2027-01-01", true),
        ("json.at >= \"2026-12-25\"", false),
        ("json.ok > false", false),
    ] {
        assert_eq!(matches(filter, &record()), expected, "{filter}");
    }
    for broken in [&b"{\"id\":1"[..], b"{\"id\":1} x", b"", b"\xFF", b"[[[["] {
        let record = FilterInput {
            value: Some(Payload::raw(broken)),
            ..record()
        };
        assert!(!matches("json.id = 1", &record), "{broken:?}");
    }
}

#[test]
fn boolean_operators_combine_terms() {
    for (filter, expected) in [
        ("order and nothing", false),
        ("order nothing", false),
        ("order or nothing", true),
        ("nothing or order order", true),
        ("nothing order or order", true),
        ("not nothing", true),
        ("not not order", true),
        ("NOT (nothing OR order)", false),
        ("(nothing or order) and not (nothing)", true),
        ("not nothing and order", true),
        ("\"and\"", false),
    ] {
        assert_eq!(matches(filter, &record()), expected, "{filter}");
    }
}

#[test]
fn null_and_empty_differ() {
    let (null, empty) = (
        FilterInput {
            key: None,
            value: None,
            ..record()
        },
        FilterInput {
            key: Some(Payload::raw(b"")),
            value: Some(Payload::raw(b"null")),
            ..record()
        },
    );
    for (filter, of_null, of_empty) in [
        ("key = null", true, false),
        ("key = \"\"", false, true),
        ("value = null", true, false),
        ("value = \"null\"", false, true),
        ("key ~ \"\"", false, true),
    ] {
        assert_eq!(matches(filter, &null), of_null, "{filter}");
        assert_eq!(matches(filter, &empty), of_empty, "{filter}");
    }
}

#[test]
fn syntax_errors_report_their_position() {
    let deep = "(".repeat(MAX_DEPTH + 1);
    let nots = "not ".repeat(MAX_DEPTH + 1) + "a";
    let many = "a ".repeat(MAX_TERMS + 1);
    let long = "a".repeat(MAX_CHARS + 1);
    for (filter, at, needle) in [
        ("(a", 3, "missing"),
        ("a)", 2, "has no matching"),
        ("a and", 6, "expected a condition"),
        ("a or", 5, "expected a condition"),
        ("hello &&", 9, "expected a condition"),
        ("key== x ||", 11, "expected a condition"),
        ("key==", 6, "missing"),
        ("'tis", 1, "closing quote is missing"),
        ("value:<id>", 6, "`:<` is not an operator"),
        ("json.cpu% > 5", 9, "in quotes"),
        ("json.items.*.price = 17", 12, "[*]"),
        ("time > 1798106400", 8, "seconds"),
        ("not", 4, "expected a condition"),
        ("()", 2, "before"),
        ("ä \"b", 3, "closing quote is missing"),
        ("offset = x", 10, "whole number"),
        ("time > yesterday", 8, "2026"),
        ("offset ~ 1", 10, "compared"),
        ("key > a", 7, "compared"),
        ("key =", 6, "missing"),
        ("keys = a", 6, "operator"),
        ("key ~ \"(\"", 7, "regular"),
        ("key ~ \"(a{999}){999}\"", 7, "large"),
        ("key ~ ^(a|b)$", 8, "quotes"),
        ("\"\"", 1, "empty"),
        (deep.as_str(), MAX_DEPTH + 2, "nested"),
        (nots.as_str(), 4 * (MAX_DEPTH + 1) + 1, "nested"),
        (many.as_str(), 2 * MAX_TERMS + 1, "terms"),
        (long.as_str(), 1, "characters"),
    ] {
        let error = RecordFilter::parse(filter, NOW).expect_err(filter);
        assert_eq!(error.at, at, "{filter}: {error}");
        assert!(error.to_string().contains(needle), "{filter}: {error}");
    }
}

#[test]
fn common_regular_expressions_fit_the_size_limit() {
    assert!(matches(r#"key ~ "(?i)^ORDER-\w+$""#, &record()));
    assert!(!matches(r#"value ~ "\w+@\w+\.\w{2,10}""#, &record()));
}

#[test]
fn common_spellings_of_operators_have_their_usual_meaning() {
    for (filter, expected) in [
        (r#"key == "order-17""#, true),
        ("key==='order-17'", true),
        ("key !== order-17", false),
        ("key <> a", true),
        ("key=order-17&&partition==3", true),
        ("key = order-17 && partition = 4", false),
        ("key=a||key=order-17", true),
        ("order || nothing && nothing", true),
        ("!(key == a) && !nothing", true),
        ("key =~ ^order", true),
        ("key !~ ^order", false),
        ("json.items[1].price == 17", true),
        ("json['a b']['c.d'] < 0", true),
        (r#"json.name == 'A "b"'"#, true),
        ("time == 2026-12-24 11:00 +01:00 order", true),
        ("time > 2026-12-24 9:59 && time < '2026-12-24 10:01'", true),
    ] {
        assert_eq!(matches(filter, &record()), expected, "{filter}");
    }
}

#[test]
fn an_unknown_operator_gets_a_hint_or_an_error() {
    for filter in [
        "json.a == json.b",
        "json.a == x|y",
        "json.a == [x,y]",
        "json.a > 1,000",
        "json.a > 10*2",
        "json.ok == True",
        "status contains a",
        "value.status:a",
        "offset => 1",
        "json.id =< 1",
        "key := a",
        "key = = a",
        "key ~= a",
        "key ~* a",
        "key ≠ a",
        "key ^= a",
        "json.id^=1",
        "json.id$=1",
        "json.id % 2 = 0",
        "json.id > 1 + 1",
        "json.a?.b = 1",
        "json.items.*.price = 17",
        "key.id=17",
        "time > 2 hours ago",
        "json.at > 2h ago",
        "json.at > '1.5d ago'",
        "json.at < '1 month ago'",
        "json.at > 2026-12-24 10:00",
        "json.ok",
        "!json.ok",
        "json.name contains b",
        "json.id is not null",
        "key LIKE a%",
        "key not in (a, b)",
        "offset between 1 and 2",
        "status in ('a')",
        "status eq a",
        "status==a",
        "status >5",
        "value.status == a",
        "$.id=1",
        "key = a & key = b",
        "key = a | key = b",
        "key=a&value=b",
        "key = a, value = b",
        "key = a xor key = b",
        "a &&",
        "|| a",
        "a &&& b",
        "key = order-*",
        "key =~ /order/",
        "key == “a”",
        "time > 1798106400",
        "time > 2026-12-24 10:00 CET",
    ] {
        let parsed = RecordFilter::parse(filter, NOW);
        assert!(!parsed.is_ok_and(|parsed| parsed.hints().is_empty()), "{filter}");
    }
}

#[test]
fn ordinary_text_is_still_data() {
    for text in [
        "user is logged in",
        "time out",
        "user:17",
        "a@b.org",
        "<id>",
        "it's",
        "AT&T",
        "-5",
        "größe",
        "invalid json.",
        "no header. Retrying",
    ] {
        let record = FilterInput {
            value: Some(Payload::raw(text.as_bytes())),
            ..record()
        };
        assert!(matches(text, &record), "{text}");
    }
    for key in ["YQ==", "a|b", "a=b", "-1", "+49"] {
        let record = FilterInput {
            key: Some(Payload::raw(key.as_bytes())),
            ..record()
        };
        assert!(matches(&format!("key = {key}"), &record), "{key}");
    }
    assert!(matches("'x=y'", &record()));
}

/// A record with this payload as its key and its value.
fn record_of(payload: Payload<'_>) -> FilterInput<'_> {
    FilterInput {
        key: Some(payload.clone()),
        value: Some(payload),
        ..record()
    }
}

#[test]
fn text_that_resembles_syntax_is_matched_literally_with_a_hint() {
    let texts = [
        "level=error",
        "dXNlcg==",
        "OPEN->PAID",
        "customer is null",
        "a - b",
        "key.serializer=x",
        "key.id:5",
        "json[*]=1",
        "header.png",
        "json.parse failed",
        "`id`",
        "„Bestellung“",
    ];
    let comparisons = [
        ("json.user = oidc|123", r#"{"user":"oidc|123"}"#),
        ("json.a = None", r#"{"a":"None"}"#),
        ("json.a = ****1234", r#"{"a":"****1234"}"#),
        ("json.a = header.png", r#"{"a":"header.png"}"#),
        ("time > 2 days ago", "days ago"),
        ("json.a = 2h ago", r#"{"a":"2h","b":"ago"}"#),
    ];
    for (filter, value) in texts.map(|text| (text, text)).into_iter().chain(comparisons) {
        let parsed = RecordFilter::parse(filter, NOW).expect(filter);
        assert!(
            parsed.matches(&record_of(Payload::raw(value.as_bytes()))),
            "{filter}"
        );
        assert!(!parsed.hints().is_empty(), "{filter}");
    }
}

#[test]
fn symbols_are_syntax_also_without_spaces() {
    for (filter, value) in [
        ("!important", "other"),
        ("'id'", "id"),
        ("key = a||b", "b"),
        ("key==a", "a"),
        ("json.a[0] = 1", r#"{"a":[1]}"#),
        ("time > 2026-12-24 9:00", ""),
        (r#"json."cpu%">5"#, r#"{"cpu%":6}"#),
        ("level=error && !debug", "level=error"),
    ] {
        let parsed = RecordFilter::parse(filter, NOW).expect(filter);
        assert!(
            parsed.matches(&record_of(Payload::raw(value.as_bytes()))),
            "{filter}"
        );
    }
}

#[test]
fn paths_reach_keys_and_any_element() {
    let json = br#"{"id":"x","a":[{"n":1},7,{"n":2,"b":[[3],[4]]}],"e":[],"o":{"n":1},"l[*]":5,"l":[6]}"#;
    for (path, expected) in [
        (".id = x", true),
        (".id=\"x\"", true),
        (".a[*].n = 2", true),
        (".a[*].n > 2", false),
        (".a[*].n != 2", false),
        (".a[*] = 7", true),
        (".a[*].b[*][*] = 4", true),
        (".a.n = 1", false),
        (".e[*] ~ \"\"", false),
        (".o[*] = 1", false),
        (".l[*] = 5", false),
        (".'l[*]' = 5", true),
        (".l[*] = 6", true),
    ] {
        let key_only = FilterInput {
            key: Some(Payload::raw(json)),
            ..record()
        };
        assert_eq!(matches(&format!("key{path}"), &key_only), expected, "{path}");
        assert_eq!(
            matches(&format!("json{path}"), &record_of(Payload::raw(json))),
            expected,
            "{path}"
        );
    }
    assert!(matches(
        "json[*] = 2 key[0] = 1",
        &record_of(Payload::raw(b"[1,2]"))
    ));
}

#[test]
fn strings_are_not_ordered_as_text_against_another_form_of_time() {
    for (field, time, expected) in [
        ("never", "'2h ago'", ""),
        ("never", "now", ""),
        ("", "'2h ago'", ""),
        ("1798106400000", "'2h ago'", ">"),
        ("2026-12-24T11:00:00+01:00[Europe/Paris]", "'2h ago'", ">"),
        ("2026-12-24T03:00:00Z", "'2026-12-24 10:00'", "<"),
        ("2026-12-24 11:00:00", "2026-12-24T10:00", ">"),
        // The same form is ordered as text.
        ("2026-12-24T11:00:00+02:00", "2026-12-24T10:00", ">"),
    ] {
        let value = format!(r#"{{"at":"{field}"}}"#);
        let record = record_of(Payload::raw(value.as_bytes()));
        for operator in ["<", ">"] {
            let filter = format!("json.at {operator} {time}");
            assert_eq!(
                matches(&filter, &record),
                operator == expected,
                "{field}: {filter}"
            );
        }
    }
}

#[test]
fn relative_times_count_back_from_now() {
    let record = record_of(Payload::raw(
        br#"{"n":1798106400000,"s":"2026-12-24T11:00:00+01:00","t":"1h ago"}"#,
    ));
    for filter in [
        "time = 1h ago",
        "(time>1h30m ago)&&time<now",
        "time < '59 minutes ago'",
        "json.n = '1h ago' json.s = '1h ago' json.t = '1h ago'",
        "not json.s < '2h ago'",
        "json.t < 'now'",
    ] {
        assert!(matches(filter, &record), "{filter}");
    }
}

#[test]
fn shown_integers_and_bytes_can_be_typed() {
    for (bytes, format, filter) in [
        (
            &1019_i64.to_be_bytes()[..],
            PayloadFormat::Integer(1019),
            "key = 1019 key > 999 key != '1019' key != 01019",
        ),
        (
            &(-2_i32).to_be_bytes(),
            PayloadFormat::Integer(-2),
            "value = -2 value < 0",
        ),
        (b"1019", PayloadFormat::Text, "key = 1019 key > 999"),
        (b"\x01AAC", PayloadFormat::Integer(21_053_763), "key > 1000"),
        (b"AAAA", PayloadFormat::Text, "key = 1094795585"),
        (
            b"1798106400000",
            PayloadFormat::Text,
            "key != 2026-12-24T10:00 key > '2h ago'",
        ),
        (b"007", PayloadFormat::Text, "key != 7"),
        (b"A", PayloadFormat::Text, "key != 41"),
        (b"bell \x07", PayloadFormat::Text, "bell"),
        (b" [1]", PayloadFormat::Json, "json.0 = 1"),
        (
            &[0xFF, 0],
            PayloadFormat::Bytes,
            "key = 'ff 00' header.'x=y' = 'ff 00'",
        ),
    ] {
        assert_eq!(PayloadFormat::of(bytes), format, "{filter}");
        assert!(matches(filter, &record_of(Payload::raw(bytes))), "{filter}");
    }
}

#[test]
fn shown_times_can_be_typed() {
    let json = r#"{"d":20811,"é\"1":-1.5e3,"id":1798106400000,"paidAt":1798106400000,"t":[1798106400000001],"n":20811}"#;
    let times = [
        (5, TimeUnit::Date),
        (json.find('[').unwrap() + 1, TimeUnit::Timestamp(6)),
    ];
    let payload = Payload::decoded(json, &times);
    let shown = payload.shown_times(usize::MAX);
    assert_eq!(shown.iter().map(|(index, _)| *index).collect::<Vec<_>>(), [0, 4]);
    assert_eq!(payload.shown_times(9), []);
    let record = record_of(payload);
    for (name, (_, time)) in ["d", "t[*]"].iter().zip(&shown) {
        assert!(
            matches(&format!("json.{name} = {time} not key.{name} > {time}"), &record),
            "{name}"
        );
    }
    assert!(matches(
        "json.t.0 = '2026-12-24 11:00:00.000001 UTC+01:00'",
        &record
    ));
    assert!(matches(
        "json.d = 20811 json.n != 2026-12-24 not json.d > 10:00",
        &record
    ));
    assert!(matches(
        "key = 2026-12-24",
        &record_of(Payload::decoded("20811", &[(0, TimeUnit::Date)]))
    ));
}

#[test]
fn some_fields_suffice_unless_a_term_needs_the_key_or_the_whole_value() {
    let fields = |text| RecordFilter::parse(text, 0).unwrap().sufficient_fields();
    assert_eq!(
        fields("json.a.b > 1 and not (json.c[*] = x or header.h = y) and offset > 5").unwrap(),
        ["a", "c"]
    );
    for text in [
        "",
        "offset > 5",
        "json.a = 1 word",
        "json.a = 1 or value = null",
        "json.a = 1 key = k",
        "json[*] = 1",
    ] {
        assert_eq!(fields(text), None, "{text}");
    }
}
