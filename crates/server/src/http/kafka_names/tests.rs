use std::time::Duration;

use super::*;
use crate::http::recorder;

fn of_broker(page: &str) -> String {
    KafkaNames::default().translate(&format!("ottla_broker_ready 1\n{page}"), Instant::now())
}

#[track_caller]
fn assert_has(page: &str, sample: &str) {
    assert!(page.lines().any(|line| line == sample), "no {sample} in\n{page}");
}

#[test]
fn rows_of_one_family_are_adjacent() {
    let mut names: Vec<_> = ROLES.iter().flat_map(|role| role.1).map(|row| row.0).collect();
    names.dedup();
    let distinct: std::collections::HashSet<_> = names.iter().collect();
    assert_eq!(distinct.len(), names.len());
}

#[test]
fn counters_start_at_zero_and_unknown_gauges_are_absent() {
    let page = of_broker("");
    assert_has(&page, "kafka_server_brokertopicmetrics_bytesin_total 0");
    assert!(
        !page.contains("underreplicated") && !page.contains("kafka_controller"),
        "{page}"
    );
}

#[test]
fn a_leader_change_is_not_a_failed_request() {
    let page = of_broker(concat!(
        "ottla_request_errors_total{request=\"Produce\",error=\"NOT_LEADER_OR_FOLLOWER\"} 1\n",
        "ottla_request_errors_total{request=\"Produce\",error=\"NOT_ENOUGH_REPLICAS\"} 2\n",
        "ottla_request_errors_total{request=\"Fetch\",error=\"FENCED_LEADER_EPOCH\"} 4\n",
        "ottla_request_errors_total{request=\"Fetch\",error=\"CORRUPT_MESSAGE\"} 8\n",
    ));
    assert_has(
        &page,
        "kafka_server_brokertopicmetrics_failedproducerequests_total 2",
    );
    assert_has(
        &page,
        "kafka_server_brokertopicmetrics_failedfetchrequests_total 8",
    );
}

#[test]
fn labels_get_kafkas_spelling_and_keep_their_text() {
    assert_has(
        &of_broker(r#"ottla_log_directory_offline{directory="/a b,{c}\""} 1"#),
        r#"kafka_log_logmanager_logdirectoryoffline{logDirectory="\"/a b,{c}\"\""} 1"#,
    );
    assert_has(
        &of_broker(r#"ottla_share_acknowledgements_total{type="reject"} 2"#),
        r#"kafka_server_sharegroupmetrics_recordacknowledgements_total{ackType="Reject"} 2"#,
    );
}

#[test]
fn quantiles_follow_recent_requests() {
    let (recorder, mut names, start) = (recorder(), KafkaNames::default(), Instant::now());
    // The time of the scrape, the requests since the last one, their duration, and the median.
    for (at, count, seconds, median_ms) in [
        (0, 1000, 0.3, 375),
        (60, 2, 7.0, 7500),
        (61, 0, 0.0, 7500),
        (120, 0, 0.0, 0),
        (121, 1, 100.0, 60_000),
    ] {
        metrics::with_local_recorder(&recorder, || {
            metrics::gauge!("ottla_broker_ready").set(1.0);
            for _ in 0..count {
                metrics::histogram!("ottla_request_seconds", "request" => "Fetch").record(seconds);
            }
        });
        let page = names.translate(&recorder.handle().render(), start + Duration::from_secs(at));
        let series = r#"kafka_network_requestmetrics_totaltimems{request="FetchConsumer",quantile="0.50"}"#;
        assert_has(&page, &format!("{series} {median_ms}"));
    }
}
