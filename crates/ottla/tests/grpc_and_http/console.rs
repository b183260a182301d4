//! The console's calls, as a browser makes them: JSON over HTTP/1.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::Bytes;
use protocol::grpc::v1::{NewRecord, RecordHeader};
use serde_json::{Value, json};

use super::cluster::{Cluster, TIMEOUT, run, to, value};

/// The headers that the console's own pages send.
const OWN: [(&str, &str); 3] = [
    ("Host", "localhost:9092"),
    ("Ottla-Console", "1"),
    ("Content-Type", "application/json"),
];

pub(crate) struct Response {
    pub(crate) status: u16,
    head: String,
    body: Vec<u8>,
}

impl Response {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.text()))
    }

    pub(crate) fn lines(&self) -> Vec<Value> {
        let lines = self
            .body
            .split(|byte| *byte == b'\n')
            .filter(|line| !line.is_empty());
        lines.map(|line| serde_json::from_slice(line).unwrap()).collect()
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// Sends an HTTP/1.0 request, whose response ends when the connection closes.
pub(crate) fn ask(
    cluster: &Cluster,
    broker: usize,
    line: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Response {
    let mut request = format!("{line} HTTP/1.0\r\nContent-Length: {}\r\n", body.len());
    for (name, value) in headers {
        write!(request, "{name}: {value}\r\n").unwrap();
    }
    let mut stream = TcpStream::connect(cluster.address(broker)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
        .write_all(format!("{request}\r\n{body}").as_bytes())
        .unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    let end = response
        .windows(4)
        .position(|bytes| bytes == b"\r\n\r\n")
        .expect("a head");
    let head = String::from_utf8(response[..end].to_vec()).unwrap();
    Response {
        status: head
            .split(' ')
            .nth(1)
            .and_then(|status| status.parse().ok())
            .expect("a status"),
        head: head.to_ascii_lowercase(),
        body: response.split_off(end + 4),
    }
}

pub(crate) fn call(cluster: &Cluster, broker: usize, method: &str, request: &Value) -> Response {
    ask(
        cluster,
        broker,
        &format!("POST /api/ottla.v1.{method}"),
        &OWN,
        &request.to_string(),
    )
}

#[test]
fn pages_are_served_and_cross_site_requests_are_rejected() {
    let cluster = Cluster::shared();
    let page = ask(&cluster, 2, "GET /", &[("Host", "127.0.0.1")], "");
    assert_eq!(page.status, 200, "{}", page.text());
    assert!(
        page.head.contains("content-security-policy: default-src 'none'"),
        "{}",
        page.head
    );
    assert!(page.text().contains("console/"), "{}", page.text());
    let session = ask(&cluster, 2, "GET /api/session", &OWN, "").json();
    assert_eq!(
        (&session["access"], &session["brokerId"]),
        (&json!("full"), &json!(2))
    );
    let list = "POST /api/ottla.v1.Admin/ListTopics";
    assert_eq!(ask(&cluster, 1, list, &OWN, "{}").status, 200);
    let origin = |origin| [&OWN[..], &[("Origin", origin)]].concat();
    for (headers, why) in [
        (vec![("Host", "evil.example"), OWN[1], OWN[2]], "evil.example"),
        (origin("http://evil.example"), "evil.example"),
        (origin("http://localhost:3000"), "localhost:3000"),
        (vec![OWN[0], OWN[2]], "Ottla-Console"),
        (
            vec![OWN[0], OWN[1], ("Content-Type", "text/plain")],
            "Content-Type",
        ),
    ] {
        let refused = ask(&cluster, 1, list, &headers, "{}");
        assert_eq!(refused.status, 403, "{headers:?}");
        let error = refused.json();
        assert_eq!(error["error"]["status"], "PERMISSION_DENIED");
        assert!(
            error["error"]["message"].as_str().unwrap().contains(why),
            "{error}"
        );
    }
}

#[test]
fn json_preserves_bytes_and_large_integers() {
    let cluster = Cluster::shared();
    run(async { cluster.topic("in-json", &[&[2, 3]], &[]).await });
    let records = json!([
        {"key": "", "value": "/wA=", "headers": [{"key": "<b>", "value": "AA=="}, {"key": "left"}]},
        {"value": ""},
        {"key": "/w=="},
    ]);
    let written = call(
        &cluster,
        1,
        "Records/Produce",
        &json!({"topic": "in-json", "records": records}),
    );
    assert_eq!(written.json()["records"][2]["offset"], "2", "{}", written.text());
    let fetch = json!({"topic": "in-json", "earliest": {}, "stopAtEnd": true});
    let fetched = call(&cluster, 3, "Records/Fetch", &fetch);
    let found: Vec<Value> = fetched
        .lines()
        .iter()
        .flat_map(|line| line["records"].as_array().unwrap().clone())
        .collect();
    let kept = |record: &Value| (record.get("key").cloned(), record.get("value").cloned());
    let expected = [
        (Some(json!("")), Some(json!("/wA="))),
        (None, Some(json!(""))),
        (Some(json!("/w==")), None),
    ];
    assert_eq!(found.iter().map(kept).collect::<Vec<_>>(), expected);

    let offset = "9007199254740993";
    let commit = json!({"groupId": "in-json", "offsets": [{"topic": "in-json", "offset": offset}]});
    assert_eq!(call(&cluster, 2, "Records/Commit", &commit).status, 200);
    let committed = call(&cluster, 1, "Records/Committed", &json!({"groupId": "in-json"})).json();
    assert_eq!(committed["offsets"][0]["offset"], offset);

    let resend = json!({"topic": "in-json", "offset": "0", "withoutHeaders": ["left"]});
    let copied = call(&cluster, 3, "Records/Resend", &resend).json();
    assert_eq!(copied["offset"], "3", "{copied}");
    let last = call(
        &cluster,
        1,
        "Records/Search",
        &json!({"topic": "in-json", "limit": 1}),
    )
    .lines();
    let record = &last[0]["records"][0]["record"];
    assert_eq!((&record["key"], &record["value"]), (&json!(""), &json!("/wA=")));
    assert_eq!(record["headers"], json!([{"key": "<b>", "value": "AA=="}]));

    let file = |part| format!("GET /api/record?topic=in-json&partition=0&offset=0&part={part}");
    let value = ask(&cluster, 1, &file("value"), &OWN, "");
    assert_eq!(value.body, [0xFF, 0]);
    assert!(
        value.head.contains("attachment; filename=\"in-json-0-0.value\""),
        "{}",
        value.head
    );
    assert_eq!(ask(&cluster, 1, &file("nothing"), &OWN, "").status, 400);

    for (method, request, status, code) in [
        ("Records/Fetch", json!({"topic": "no-such"}), 404, Some(3)),
        (
            "Records/Search",
            json!({"topic": "in-json", "filter": "key >"}),
            400,
            Some(42),
        ),
        ("Records/Fetch", json!({"topics": 1}), 400, None),
        ("Admin/Nothing", json!({}), 404, None),
        ("Relay/Read", json!({}), 404, None),
    ] {
        let refused = call(&cluster, 1, method, &request);
        assert_eq!(refused.status, status, "{method} {request}: {}", refused.text());
        assert_eq!(
            refused.json()["error"]["kafkaError"]["code"].as_i64(),
            code,
            "{method} {request}"
        );
    }
}

#[test]
fn search_finds_one_record_among_a_hundred_thousand() {
    const RECORDS: usize = 100_000;
    let cluster = Cluster::shared();
    run(async {
        cluster.topic("haystack", &[&[1], &[2], &[3]], &[]).await;
        for first in (0..RECORDS).step_by(10_000) {
            let records = (first..first + 10_000).map(|number| NewRecord {
                partition: Some((number % 3) as i32),
                headers: vec![RecordHeader {
                    key: "n".to_owned(),
                    value: Some(Bytes::from((number % 10).to_string())),
                }],
                ..value(&format!("{{\"number\":{number}}}"))
            });
            let written = cluster
                .records(1)
                .produce(to("haystack", records.collect()))
                .await;
            assert_eq!(written.unwrap().into_inner().failed, 0);
        }
    });
    let search = |request: Value| call(&cluster, 2, "Records/Search", &request).lines();
    let records = |lines: &[Value]| -> Vec<Value> {
        lines
            .iter()
            .flat_map(|line| line["records"].as_array().unwrap().clone())
            .collect()
    };
    let lines = search(json!({"topic": "haystack", "filter": "json.number = 77777 and header.n = 7"}));
    let found = records(&lines);
    assert_eq!(found.len(), 1, "{lines:?}");
    // {"number":77777}
    assert_eq!(found[0]["record"]["value"], "eyJudW1iZXIiOjc3Nzc3fQ==");
    let progress = &lines.last().unwrap()["progress"];
    assert_eq!(
        (&progress["scanned"], &progress["total"]),
        (&json!("100000"), &json!("100000"))
    );
    assert_eq!(progress["end"], "ALL_SEARCHED");

    // A resumed search continues where it stopped, and returns no record twice.
    let (mut numbers, mut ranges) = (Vec::new(), json!([]));
    for _ in 0..3 {
        let lines = search(json!({"topic": "haystack", "filter": "9999", "limit": 4, "ranges": ranges}));
        let found = records(&lines);
        numbers.extend(
            found
                .iter()
                .map(|found| (found["partition"].clone(), found["record"]["offset"].clone())),
        );
        let progress = &lines.last().unwrap()["progress"];
        assert_eq!(progress["end"], "LIMIT_REACHED");
        ranges = progress["remaining"].clone();
    }
    assert_eq!(numbers.len(), 12);
    let unique: BTreeSet<String> = numbers.iter().map(|place| format!("{place:?}")).collect();
    assert_eq!(unique.len(), 12, "{numbers:?}");
}

#[test]
fn overview_calls_report_health_and_topic_sizes() {
    let cluster = Cluster::shared();
    run(async {
        cluster.topic("seen", &[&[3, 1]], &[]).await;
        let written = cluster
            .records(1)
            .produce(to("seen", vec![value(&"x".repeat(5000))]))
            .await;
        assert_eq!(written.unwrap().into_inner().failed, 0);
    });
    let health = call(&cluster, 2, "Admin/DescribeHealth", &json!({})).json();
    assert_eq!(
        (&health["brokers"], &health["offlinePartitions"]),
        (&json!(3), &json!(0)),
        "{health}"
    );
    assert_eq!(
        (&health["activeController"], &health["unavailable"]),
        (&json!(1), &json!([])),
        "{health}"
    );
    let list = json!({"includeFigures": true});
    // Statistics are cached for a second, and another test may have requested them before the topic existed.
    let deadline = std::time::Instant::now() + TIMEOUT;
    let size = loop {
        let topics = call(&cluster, 2, "Admin/ListTopics", &list).json();
        let topics = topics["topics"].as_array().unwrap().clone();
        let seen = topics
            .into_iter()
            .find(|topic| topic["name"] == "seen")
            .expect("it is listed");
        let size: u64 = seen["figures"]["sizeBytes"].as_str().unwrap().parse().unwrap();
        if size > 0 || std::time::Instant::now() > deadline {
            break size;
        }
        std::thread::sleep(std::time::Duration::from_millis(100));
    };
    assert!((5000..10_000).contains(&size), "{size}");
    let lag = call(
        &cluster,
        3,
        "Admin/DescribeGroupLag",
        &json!({"groupId": "no-such"}),
    )
    .json();
    assert_eq!(lag["error"]["code"], 69, "{lag}");
}

#[test]
fn a_search_by_time_finds_the_records_behind_a_later_timestamp() {
    let cluster = Cluster::shared();
    run(async {
        cluster
            .topic("late-clock", &[&[1]], &[("retention.ms", "-1")])
            .await;
        let records = [1000, 2000, 9000, 3000, 1000].map(|time| NewRecord {
            timestamp_ms: Some(time),
            ..value("v")
        });
        let written = cluster.records(1).produce(to("late-clock", records.into())).await;
        assert_eq!(written.unwrap().into_inner().failed, 0);
    });
    let request = json!({"topic": "late-clock", "order": "OLDEST_FIRST", "fromTimestampMs": "2000", "untilTimestampMs": "5000"});
    let lines = call(&cluster, 1, "Records/Search", &request).lines();
    let found = lines.iter().flat_map(|line| line["records"].as_array().unwrap());
    let offsets: Vec<_> = found.map(|found| &found["record"]["offset"]).collect();
    assert_eq!(offsets, ["1", "3"]);
}

#[test]
fn the_first_records_of_many_partitions_are_in_order_and_a_search_resumes_after_them() {
    let cluster = Cluster::shared();
    let partitions: Vec<&[i32]> = vec![&[1]; 10];
    run(async {
        cluster
            .topic("wide", &partitions, &[("retention.ms", "-1")])
            .await;
        // Three consecutive times are in the same partition.
        let records = (0..60).map(|time| NewRecord {
            partition: Some(time / 3 % 10),
            timestamp_ms: Some((1000 + time).into()),
            ..value("v")
        });
        let written = cluster.records(1).produce(to("wide", records.collect())).await;
        assert_eq!(written.unwrap().into_inner().failed, 0);
    });
    for order in ["OLDEST_FIRST", "NEWEST_FIRST"] {
        let (mut times, mut ranges) = (Vec::new(), json!([]));
        for _ in 0..15 {
            let request = json!({"topic": "wide", "order": order, "limit": 4, "ranges": ranges});
            let lines = call(&cluster, 1, "Records/Search", &request).lines();
            let found = lines.iter().flat_map(|line| line["records"].as_array().unwrap());
            times.extend(found.map(|found| {
                found["record"]["timestampMs"]
                    .as_str()
                    .unwrap()
                    .parse::<i32>()
                    .unwrap()
            }));
            ranges = lines.last().unwrap()["progress"]["remaining"].clone();
        }
        if order == "NEWEST_FIRST" {
            times.reverse();
        }
        assert_eq!(times, Vec::from_iter(1000..1060), "{order}");
    }
}
