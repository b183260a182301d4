//! Tests of the rules for pushes, of decoding, and of the rendered metrics.

use std::io::Write;
use std::time::{Duration, Instant};

use metadata::configs::MetricsSubscription;
use proptest::prelude::*;
use prost::Message;
use protocol::ErrorCode;
use uuid::Uuid;

use super::otlp::{
    self, AnyValue, DataPoints, KeyValue, MAX_SERIES_PER_CLIENT, Metric, MetricsData, NumberDataPoint,
    PushedMetrics, ResourceMetrics, ScopeMetrics,
};
use super::registry::{ClientIdentity, DECODE_BYTES_PER_SECOND, InstanceRegistry, MAX_INSTANCES, MAX_SERIES};
use super::{TelemetryPush, views};
use crate::clients::caller::ClientSoftware;

const SECOND: Duration = Duration::from_secs(1);
const THROTTLED: ErrorCode = ErrorCode::ThrottlingQuotaExceeded;

fn subscription(metrics: &str, interval_ms: i32, patterns: &str) -> MetricsSubscription {
    MetricsSubscription {
        name: metrics.to_owned(),
        metrics: vec![metrics.to_owned()],
        interval_ms,
        patterns: Vec::new(),
        matcher: patterns.parse().expect("valid"),
    }
}

fn client(number: usize) -> ClientIdentity {
    ClientIdentity {
        instance_id: Uuid::from_u128(100 + number as u128),
        client_id: "app \"1\"".to_owned(),
        principal: "User:alice".to_owned(),
        software: ClientSoftware::new("java", "4.4"),
        address: ([127, 0, 0, 1], 5000).into(),
    }
}

fn push(subscription_id: i32) -> TelemetryPush {
    TelemetryPush {
        instance_id: client(0).instance_id,
        subscription_id,
        is_terminating: false,
        compression: 0,
        payload: bytes::Bytes::new(),
    }
}

fn gauge(name: &str, attributes: &[(&str, &str)], value: f64) -> Metric {
    let attributes = attributes.iter().map(|&(key, value)| KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue {
            string: Some(value.to_owned()),
            ..AnyValue::default()
        }),
    });
    let point = NumberDataPoint {
        as_double: Some(value),
        as_int: None,
        attributes: attributes.collect(),
    };
    Metric {
        name: name.to_owned(),
        gauge: Some(DataPoints {
            values: vec![point],
            ..DataPoints::default()
        }),
        sum: None,
    }
}

fn encoded(metrics: Vec<Metric>) -> Vec<u8> {
    let resource_metrics = vec![ResourceMetrics {
        resource: None,
        scope_metrics: vec![ScopeMetrics { metrics }],
    }];
    MetricsData { resource_metrics }.encode_to_vec()
}

fn decoded(metrics: Vec<Metric>, prefix: &str) -> PushedMetrics {
    otlp::decode(&encoded(metrics), &[prefix.to_owned()]).expect("valid")
}

#[test]
fn a_client_gets_the_union_of_its_subscriptions_from_every_broker() {
    let now = Instant::now();
    let get = |subscriptions: &[MetricsSubscription]| {
        InstanceRegistry::new(now)
            .subscribe(client(0), subscriptions, now)
            .expect("allowed")
    };
    let mut all = vec![
        subscription("b.", 5000, ""),
        subscription("a.", 2000, "client_software_name=java"),
        subscription("c.", 100, "client_id=other"),
    ];
    let first = get(&all);
    assert_eq!(
        (first.metrics.join(","), first.interval_ms),
        ("a.,b.".to_owned(), 2000)
    );
    let other_broker = InstanceRegistry::new(now).admit_push(client(0), &push(first.id), &all, now);
    assert_eq!(other_broker, Ok(first.metrics));
    all.push(subscription("*", 9000, ""));
    assert_eq!(get(&all).metrics, ["*"]);
    assert_ne!(get(&all).id, first.id);
    let none = get(&[]);
    assert_eq!((none.id, none.metrics.len(), none.interval_ms), (0, 0, 300_000));
    assert_eq!(get(&[subscription("*", 3_600_000, "")]).interval_ms, 300_000);
}

#[test]
fn requests_are_limited_to_one_per_interval_until_the_subscription_changes() {
    let (now, all) = (Instant::now(), [subscription("*", 1000, "")]);
    let mut registry = InstanceRegistry::new(now);
    let id = registry.subscribe(client(0), &all, now).expect("first").id;
    assert_eq!(registry.subscribe(client(0), &all, now), Err(THROTTLED));
    let mut error = |push: TelemetryPush, at| registry.admit_push(client(0), &push, &all, at).err();
    assert_eq!(error(push(id), now), None);
    assert_eq!(error(push(id), now + SECOND / 2), Some(THROTTLED));
    assert_eq!(error(push(id), now + SECOND), None);
    let unknown_codec = TelemetryPush {
        compression: 9,
        ..push(id)
    };
    assert_eq!(
        error(unknown_codec, now + SECOND),
        Some(ErrorCode::UnsupportedCompressionType)
    );

    let (now, all) = (now + SECOND, [subscription("a.", 1000, "")]);
    assert_eq!(
        registry.admit_push(client(0), &push(id), &all, now),
        Err(ErrorCode::UnknownSubscriptionId)
    );
    let id = registry.subscribe(client(0), &all, now).expect("changed").id;
    let last = TelemetryPush {
        is_terminating: true,
        ..push(id)
    };
    assert!(registry.admit_push(client(0), &push(id), &all, now).is_ok());
    assert!(registry.admit_push(client(0), &last, &all, now).is_ok());
    assert_eq!(
        registry.admit_push(client(0), &last, &all, now + SECOND),
        Err(ErrorCode::InvalidRequest)
    );
}

#[test]
fn another_user_cannot_push_under_a_clients_instance_id() {
    let (now, all) = (Instant::now(), [subscription("*", 1000, "")]);
    let mut registry = InstanceRegistry::new(now);
    let id = registry.subscribe(client(0), &all, now).expect("first").id;
    let other = ClientIdentity {
        principal: "User:eve".to_owned(),
        ..client(0)
    };
    assert_eq!(
        registry.admit_push(other, &push(id), &all, now),
        Err(ErrorCode::InvalidRequest)
    );
    assert!(registry.admit_push(client(0), &push(id), &all, now).is_ok());
}

#[test]
fn instances_series_and_decoding_are_bounded_and_expiry_frees_them() {
    let (now, all) = (Instant::now(), [subscription("*", 1000, "")]);
    let mut registry = InstanceRegistry::new(now);
    for number in 0..=MAX_INSTANCES {
        let subscription = registry.subscribe(client(number), &all, now).expect("first");
        assert_eq!(subscription.metrics.is_empty(), number == MAX_INSTANCES);
    }
    let many = decoded(
        (0..=MAX_SERIES_PER_CLIENT)
            .map(|number| gauge(&number.to_string(), &[], 1.0))
            .collect(),
        "*",
    );
    assert_eq!((many.series.len(), many.dropped), (MAX_SERIES_PER_CLIENT, 1));
    // The first client's second push replaces its series.
    for number in (0..30).chain([0]) {
        registry.store(client(number).instance_id, many.clone(), now);
    }
    let kept: usize = registry
        .reports(now)
        .iter()
        .map(|report| report.metrics.series.len())
        .sum();
    assert_eq!(kept, MAX_SERIES);
    registry.charge_decode_budget(DECODE_BYTES_PER_SECOND);
    assert_eq!(registry.check_decode_budget(now), Err(THROTTLED));

    let later = now + 60 * SECOND;
    assert_eq!(
        (registry.check_decode_budget(later), registry.reports(later).len()),
        (Ok(()), 0)
    );
    registry
        .subscribe(client(MAX_INSTANCES), &all, later)
        .expect("room");
    assert_eq!(registry.store(client(MAX_INSTANCES).instance_id, many, later), 1);
}

#[test]
fn payloads_that_expand_too_far_are_rejected() {
    let zeros = vec![0; 100_000];
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&zeros).expect("memory");
    let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
    lz4.write_all(&zeros).expect("memory");
    for (code, payload) in [
        (0, zeros.clone()),
        (1, gzip.finish().expect("memory")),
        (2, snap::raw::Encoder::new().compress_vec(&zeros).expect("memory")),
        (3, lz4.finish().expect("memory")),
        (4, zstd::encode_all(&zeros[..], 1).expect("memory")),
    ] {
        assert!(
            otlp::decompress(code, &payload, zeros.len()) == Ok(zeros.clone()),
            "{code}"
        );
        assert_eq!(
            otlp::decompress(code, &payload, zeros.len() - 1).err(),
            Some(ErrorCode::TelemetryTooLarge)
        );
    }
    assert_eq!(
        otlp::decompress(4, b"not zstd", 100),
        Err(ErrorCode::InvalidRecord)
    );
    // Half a million empty elements take 1 MB on the wire.
    assert_eq!(
        otlp::decode(&[0x0a, 0].repeat(500_000), &[]),
        Err(ErrorCode::TelemetryTooLarge)
    );
    assert_eq!(otlp::decode(&[0x0a, 5, 0], &[]), Err(ErrorCode::InvalidRecord));
}

#[test]
fn a_clients_text_stays_inside_its_labels() {
    let mut total = gauge("a.total", &[], 7.0);
    total.sum = total.gauge.take().map(|points| DataPoints {
        temporality: 2,
        is_monotonic: true,
        ..points
    });
    let metrics = vec![
        gauge(
            "a\"} 1\nup",
            &[("client_id", "x\\"), ("a.b", "1"), ("a-b", "2"), ("empty", "")],
            1.5,
        ),
        total.clone(),
        total,
        gauge("a.unmeasured", &[], f64::NAN),
        gauge(
            "a.long",
            &[("key", &"v".repeat(300)), ("other", &"v".repeat(300))],
            1.0,
        ),
        gauge("not.requested", &[], 1.0),
    ];
    let now = Instant::now();
    let mut registry = InstanceRegistry::new(now);
    registry
        .subscribe(client(0), &[subscription("a", 1000, "")], now)
        .expect("first");
    assert_eq!(
        registry.store(client(0).instance_id, decoded(metrics, "a"), now),
        1
    );
    let page = views::prometheus(
        registry.reports(now),
        server::http::SeriesKind::Clients.budget(1 << 20),
    )
    .text;
    let series: Vec<_> = page
        .lines()
        .filter(|line| line.starts_with(char::is_alphabetic))
        .collect();
    let labels = r#"client_id="app \"1\"",client_instance_id="AAAAAAAAAAAAAAAAAAAAZA""#;
    let expected = [
        format!(
            r#"ottla_client_info{{{labels},principal="User:alice",software_name="java",software_version="4.4"}} 1"#
        ),
        format!(r#"ottla_client_metric_total{{{labels},metric="a.total"}} 7.0"#),
        format!(
            r#"ottla_client_metric_value{{{labels},metric="a\"}} 1?up",attr_a_b="2",attr_client_id="x\\"}} 1.5"#
        ),
    ];
    assert_eq!(series, expected);
}

proptest! {
    #[test]
    fn damaged_payloads_yield_an_error_or_bounded_series(changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6)) {
        let mut payload = encoded(vec![gauge("a", &[("topic", "t")], 1.0), gauge("b", &[("node.id", "1")], 2.0)]);
        for (at, byte) in changes {
            *at.get_mut(&mut payload) = byte;
        }
        for series in otlp::decode(&payload, &["*".to_owned()]).unwrap_or_default().series {
            prop_assert!(series.value.is_finite() && !series.name.contains(char::is_control));
            prop_assert!(series.attributes.iter().all(|(key, _)| key.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')));
        }
    }
}
