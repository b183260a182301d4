use super::*;

const JSON: &[u8] =
    br#"{"id":9007199254740993,"name":"A \"b\"","items":[{"price":2.50},{"price":17}],"ok":true,
    "none":null,"a b":{"c.d":"-5"},"at":"2026-12-24"}"#;

fn record<'a>() -> FilterInput<'a> {
    FilterInput {
        partition: 3,
        offset: 9_007_199_254_740_993,
        timestamp_ms: 1_798_106_400_000,
        key: Some(b"order-17"),
        value: Some(JSON),
        headers: &[
            (b"trace-id", Some(b"a b")),
            (b"trace-id", None),
            (b"x=y", Some(&[0xFF, 0x00])),
        ],
    }
}

fn matches(filter: &str, record: &FilterInput<'_>) -> bool {
    let parsed = RecordFilter::parse(filter).unwrap_or_else(|error| panic!("{filter}: {error}"));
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
            value: Some(broken),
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
            key: Some(b""),
            value: Some(b"null"),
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
        let error = RecordFilter::parse(filter).expect_err(filter);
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
fn an_unknown_operator_is_never_data() {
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
        "json.items[*].price = 17",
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
        RecordFilter::parse(filter).expect_err(filter);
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
    ] {
        let record = FilterInput {
            value: Some(text.as_bytes()),
            ..record()
        };
        assert!(matches(text, &record), "{text}");
    }
    for key in ["YQ==", "a|b", "a=b", "-1", "+49"] {
        let record = FilterInput {
            key: Some(key.as_bytes()),
            ..record()
        };
        assert!(matches(&format!("key = {key}"), &record), "{key}");
    }
    assert!(matches("'x=y'", &record()));
}
