//! Checks that a running node exports the metrics that the alert rules and the dashboard use.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Write,
    process::Stdio,
    thread,
    time::{Duration, Instant},
};

use broker::metric_names;
use harness::{DevNode, server_node::ottla};
use protocol::wall_time;
use regex::Regex;

const RULES: &str = include_str!("../../../../deploy/alerts.yml");
const KAFKA_METRICS: &str = include_str!("../../../../docs/kafka-metric-names.md");
const DASHBOARD: &str = include_str!("../../../../deploy/monitoring/dashboard.json");

/// Series that appear only with a fault, a certificate, a mirror link, a measured group or a quota. Other suites cover them.
const CONDITIONAL: [&str; 11] = [
    metric_names::USER_THROTTLED_SECONDS,
    metric_names::MIRROR_STALLED_PARTITIONS,
    metric_names::MIRROR_SYNC_PROBLEMS,
    metric_names::STRAY_BYTES,
    server::metric_names::CERTIFICATE_EXPIRY,
    metric_names::GROUP_LAG,
    metric_names::GROUP_LAG_SECONDS,
    metric_names::GROUP_UNPROCESSED,
    storage::metric_names::FLUSH_FAILURES_TOTAL,
    "ottla_controller_metadata_errors_total",
    "ottla_follower_wait_seconds_total",
];

/// The timeout for one step, allowing for a busy machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs a command with this input, and returns whether it succeeded.
fn run(node: &DevNode, line: &str, input: &str) -> bool {
    let mut command = ottla(&line.split(' ').collect::<Vec<_>>());
    command.env("OTTLA_BOOTSTRAP_SERVER", node.address().to_string());
    let command = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let done = child.wait_with_output().unwrap();
    println!("{line}: {done:?}");
    done.status.success()
}

/// Scrapes `/metrics`, and returns the values by name and labels.
fn scrape(node: &DevNode) -> BTreeMap<String, f64> {
    let page = node.http_get("/metrics").unwrap();
    let samples = page.lines().filter(|line| {
        ["ottla_", "kafka_", "process_"]
            .iter()
            .any(|prefix| line.starts_with(prefix))
    });
    let samples = samples.map(|line| line.rsplit_once(' ').unwrap());
    samples
        .map(|(series, value)| (series.to_owned(), value.parse().unwrap()))
        .collect()
}

/// Some gauges are set by timers.
fn expect_served(node: &DevNode, mut names: BTreeSet<&str>) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        for series in scrape(node).keys() {
            names.remove(series.split('{').next().unwrap());
        }
        if names.is_empty() {
            return;
        }
        assert!(Instant::now() < deadline, "not served: {names:?}");
        thread::sleep(POLL_INTERVAL);
    }
}

fn now() -> f64 {
    wall_time().as_secs_f64()
}

#[test]
fn a_node_exports_the_metrics_that_alerts_and_the_dashboard_use() {
    let before = now();
    let node = DevNode::start(&[]);
    assert!(run(
        &node,
        "topics create orders --config max.message.bytes=200",
        ""
    ));
    assert!(run(&node, "produce orders", "one\ntwo\n"));
    assert!(run(&node, "consume orders --from-beginning --exit", ""));
    let too_large: Vec<_> = (0..1000).map(|number| number.to_string()).collect();
    assert!(!run(&node, "produce orders", &too_large.concat()));

    let name = Regex::new(r"\bottla_\w+").unwrap();
    let requested = name.find_iter(RULES).chain(name.find_iter(DASHBOARD));
    let mut requested: BTreeSet<_> = requested.map(|name| name.as_str()).collect();
    for name in CONDITIONAL {
        assert!(requested.remove(name), "nothing asks for {name}");
    }
    expect_served(&node, requested);

    let page = scrape(&node);
    assert!(page.keys().all(|series| series.starts_with("ottla_")));
    assert!(page[r#"ottla_topic_messages_in_total{topic="orders"}"#] >= 2.0);
    assert!(page[r#"ottla_topic_bytes_out_total{topic="orders"}"#] > 0.0);
    assert!(page[r#"ottla_request_errors_total{request="Produce",error="MESSAGE_TOO_LARGE"}"#] >= 1.0);
    assert!((before..now()).contains(&page["ottla_process_start_time_seconds"]));
    assert!((5.0..page["ottla_process_max_fds"]).contains(&page["ottla_process_open_fds"]));
    assert!((1e6..1e10).contains(&page["ottla_process_resident_memory_bytes"]));
}

#[test]
fn a_node_exports_exactly_the_documented_kafka_names() {
    let row = Regex::new(r"(?m)^\| `(\w+_)` \| `(.*)` \|$").unwrap();
    let mut documented = BTreeSet::new();
    for row in row.captures_iter(KAFKA_METRICS) {
        documented.extend(row[2].split("`, `").map(|name| format!("{}{name}", &row[1])));
    }
    let node = DevNode::start(&["ottla.metrics.kafka.names.enable=true"]);
    assert!(run(&node, "topics create orders --partitions 1", ""));
    assert!(run(&node, "produce orders", "one\ntwo\n"));
    // These need a group, a share consumer or a failed request. The suite `kafka-metrics` and unit tests cover them.
    let conditional = ["_consumergroup_", "_server_share", "_requestmetrics_errors"];
    let is_expected = |name: &&str| !conditional.iter().any(|part| name.contains(part));
    expect_served(
        &node,
        documented
            .iter()
            .map(String::as_str)
            .filter(is_expected)
            .collect(),
    );

    let page = scrape(&node);
    for series in page.keys().filter(|series| !series.starts_with("ottla_")) {
        assert!(
            documented.contains(series.split('{').next().unwrap()),
            "{series} is not documented"
        );
    }
    assert!(page["kafka_server_brokertopicmetrics_messagesin_total"] >= 2.0);
    assert!(page[r#"kafka_topic_partition_current_offset{topic="orders",partition="0"}"#] >= 2.0);
}
