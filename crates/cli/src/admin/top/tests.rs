//! Tests of the screen contents after key presses.

use std::time::{Duration, Instant};

use protocol::BrokerId;
use protocol::grpc::v1::{
    BrokerLogDirectory, BrokerNode, ClientTopicUse, ConnectedClient, DescribeHealthResponse, GroupSummary,
    HealthProblem, LagSample, LagTrend, ListBrokersResponse, TopicFigures, TopicSummary,
};
use ratatui::{Terminal, backend::TestBackend, buffer::Cell, termion::input::TermRead};

use super::snapshot::{ClusterSnapshot, GroupLagTrend};
use super::{poll::lags_due, screen, view::ViewState};
use crate::admin::bootstrap::CallError;

const END: &str = "\x1b[F";
const PAGE_UP: &str = "\x1b[5~";

fn add_topic(known: &mut ClusterSnapshot, name: &str, bytes_in: f64, bytes_out: f64) {
    known
        .topics
        .last
        .get_or_insert_default()
        .topics
        .push(TopicSummary {
            name: name.to_owned(),
            partitions: 6,
            figures: Some(TopicFigures {
                size_bytes: 3 << 30,
                remote_bytes: 0,
                bytes_in_per_second: Some(bytes_in),
                bytes_out_per_second: Some(bytes_out),
                records_in_per_second: None,
            }),
            ..Default::default()
        });
}

fn add_group(known: &mut ClusterSnapshot, id: &str) {
    let group = GroupSummary {
        group_id: id.to_owned(),
        state: "Stable".to_owned(),
        ..Default::default()
    };
    known.groups.last.get_or_insert_default().groups.push(group);
}

fn cluster() -> ClusterSnapshot {
    let now = Instant::now();
    let mut known = ClusterSnapshot {
        source: Some(("b1:9092".to_owned(), now)),
        ..ClusterSnapshot::default()
    };
    known.health.update(Ok(DescribeHealthResponse {
        summary: "All is well.".to_owned(),
        ..Default::default()
    }));
    let brokers = [10, 2].map(|broker_id| BrokerNode {
        broker_id,
        fenced: broker_id == 10,
        ..Default::default()
    });
    known.brokers.update(Ok(ListBrokersResponse {
        brokers: brokers.into(),
    }));
    let disk = BrokerLogDirectory {
        path: "/data".to_owned(),
        total_bytes: 100 << 30,
        usable_bytes: 25 << 30,
        ..Default::default()
    };
    known.disks.insert(BrokerId(2), vec![disk]);
    add_topic(&mut known, "logs", 900.0, 500.0);
    add_topic(&mut known, "orders", 2048.0, 0.0);
    add_group(&mut known, "audit");
    add_group(&mut known, "billing");
    let newest = Some(LagSample {
        timestamp_ms: 0,
        records: 12_345,
        seconds: 95.0,
        caught_up: false,
    });
    known.lags.insert(
        "billing".to_owned(),
        GroupLagTrend {
            requested: now,
            newest,
            trend: LagTrend::Stuck,
        },
    );
    known
}

/// The non-blank lines of the screen with spaces collapsed, seven seconds after the last response.
fn screen_of_size(known: &ClusterSnapshot, keys: &str, (width, height): (u16, u16)) -> Vec<String> {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    let now = known.source.as_ref().unwrap().1 + Duration::from_secs(7);
    let (mut view, mut keys) = (ViewState::default(), keys.as_bytes().keys());
    loop {
        terminal
            .draw(|frame| screen::draw(frame, known, &mut view, now))
            .unwrap();
        let Some(key) = keys.next() else { break };
        assert!(view.press(key.unwrap()).is_continue());
    }
    let lines = terminal.backend().buffer().content.chunks(width.into());
    lines
        .map(|cells| cells.iter().map(Cell::symbol).collect::<String>())
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .filter(|line| !line.is_empty())
        .collect()
}

fn screen(known: &ClusterSnapshot, keys: &str) -> Vec<String> {
    screen_of_size(known, keys, (80, 24))
}

#[test]
fn the_overview_fits_an_80_by_24_terminal() {
    assert_eq!(
        screen(&cluster(), ""),
        [
            "Overview │ Topics │ Groups │ Nodes │ Clients b1:9092, 7 s ago",
            "All is well.",
            "in - out - stored 0 B offline 0 under-replicated 0",
            "NODE* STATE LEADS SIZE FREE USED DIRECTORY",
            "broker 2 ok 0 0 B 25 GiB 75% /data",
            "broker 10 fenced 0 - - - -",
            "TOPIC STATE SIZE IN/S* OUT/S RECORDS/S PARTS",
            "orders ok 3.0 GiB 2.0 KiB 0 B - 6",
            "logs ok 3.0 GiB 900 B 500 B - 6",
            "GROUP LAG* RECORDS TREND STATE",
            "billing 95 s 12,345 stuck Stable",
            "audit - - - Stable",
            "Tab next page / search s sort ? help q quit",
        ]
    );
}

#[test]
fn keys_switch_pages_sort_and_search() {
    for (keys, first_row) in [
        ("gt", "orders"),
        ("gts", "logs"),
        ("gt/LOx\x7f\n", "logs"),
        ("gt/q", "Nothing matches"),
        ("gt/q\x1b", "orders"),
        ("gg", "billing"),
        ("\t\t", "billing"),
        ("gn/fenced", "broker 10"),
        ("?", "g c"),
        ("gt?q", "orders"),
    ] {
        let lines = screen(&cluster(), keys);
        assert!(lines[4].starts_with(first_row), "{keys:?}: {lines:#?}");
    }
    for key in b"q\x03".keys() {
        assert!(ViewState::default().press(key.unwrap()).is_break());
    }
}

#[test]
fn the_busiest_writer_is_the_first_client() {
    let mut known = cluster();
    for (id, rate) in [("batch", 10.0), ("web", 2048.0)] {
        let used = ClientTopicUse {
            topic: "orders".to_owned(),
            bytes_in_per_second: rate,
            written_seconds_ago: Some(0.0),
            ..Default::default()
        };
        known
            .clients
            .last
            .get_or_insert_default()
            .clients
            .push(ConnectedClient {
                client_id: id.to_owned(),
                principal: "User:shop".to_owned(),
                host: "10.0.0.1".to_owned(),
                connections: 3,
                total: Some(used.clone()),
                topics: vec![used],
                ..Default::default()
            });
    }
    let lines = screen(&known, "gc");
    assert!(
        lines[4].starts_with("web shop 2.0 KiB - 10.0.0.1 orders"),
        "{lines:#?}"
    );
}

#[test]
fn scrolling_stops_at_both_ends() {
    let mut known = cluster();
    for number in 2..100 {
        add_topic(&mut known, &format!("t{number:02}"), 0.0, 0.0);
    }
    let position = |keys: &str| screen(&known, keys).swap_remove(22);
    assert_eq!(position("gtkj"), "2-19 of 100");
    assert_eq!(position(&format!("gt{END}j")), "83-100 of 100");
    assert_eq!(position(&format!("gt{END}{PAGE_UP}")), "65-82 of 100");
}

#[test]
fn stale_data_stays_visible_and_is_marked() {
    let mut known = cluster();
    known.topics.update(Err(CallError::TimedOut));
    assert_eq!(
        screen(&known, "gt")[6],
        "Topics are not up to date: the node does not respond"
    );
    known.disconnected = Some("refused".to_owned());
    let lines = screen(&known, "gt");
    assert_eq!(lines[1], "No broker responds; retrying. The data below is stale.");
    assert!(lines[4].starts_with("orders"));
}

#[test]
fn control_characters_in_names_are_escaped() {
    let name = "\x1b[2J\u{202e}";
    let mut known = cluster();
    add_topic(&mut known, name, 0.0, 0.0);
    add_group(&mut known, name);
    known.source.as_mut().unwrap().0 = name.to_owned();
    known.disks.get_mut(&BrokerId(2)).unwrap()[0].path = name.to_owned();
    known.groups.update(Err(CallError::Other(name.to_owned())));
    let health = known.health.last.as_mut().unwrap();
    health.summary = name.to_owned();
    health.problems.push(HealthProblem {
        sentence: name.to_owned(),
        ..Default::default()
    });
    let all = screen(&known, "").concat();
    assert_eq!(all.matches(r"\u{1b}[2J\u{202e}").count(), 7, "{all}");
    assert!(!all.contains(['\x1b', '\u{202e}']));
}

#[test]
fn small_terminals_drop_columns_without_truncating_numbers() {
    assert_eq!(screen_of_size(&cluster(), "gt", (40, 10))[4], "orders ok 3.0 GiB");
    for size in [(1, 1), (3, 50), (200, 2), (20, 6)] {
        let after_every_page = screen_of_size(&cluster(), "\tj\tj\tj\tj\t??", size);
        assert_eq!(after_every_page, screen_of_size(&cluster(), "", size));
    }
}

#[test]
fn group_lag_is_polled_in_rotation() {
    let mut known = cluster();
    add_group(&mut known, "new");
    let requested = known.lags["billing"].requested;
    assert_eq!(lags_due(&known, requested), ["audit", "new"]);
    assert_eq!(
        lags_due(&known, requested + Duration::from_secs(5)),
        ["audit", "new", "billing"]
    );
}

#[test]
fn tiered_topics_and_stalled_mirrors_are_marked() {
    let mut known = cluster();
    let topics = &mut known.topics.last.as_mut().unwrap().topics;
    topics[0].figures.as_mut().unwrap().remote_bytes = 50 << 30;
    topics[1].mirror_state.push_str("stalled");
    let all = screen(&known, "").concat();
    assert!(
        all.contains("logs ok, tiered 50 GiB") && all.contains("orders mirror stalled"),
        "{all}"
    );
}
