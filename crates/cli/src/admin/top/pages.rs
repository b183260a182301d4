//! The columns and rows of the tables of topics, groups, nodes and clients.

use protocol::BrokerId;
use protocol::grpc::v1::{BrokerLogDirectory, BrokerNode, LagTrend, QuorumReplica};
use ratatui::style::Color;

use super::snapshot::ClusterSnapshot;
use super::table::TableColumn::{Name, Statistic, Text};
use super::table::{Table, TableCell};
use crate::admin::units;

/// The time without contact after which `ottla top` shows a controller as unresponsive. Controllers exchange heartbeats
/// several times per second.
const UNRESPONSIVE_AFTER_MS: i64 = 3_000;

fn bytes(value: Option<f64>) -> TableCell {
    TableCell::statistic(value, |value| units::bytes(value as u64))
}

fn count(value: Option<f64>) -> TableCell {
    TableCell::statistic(value, |value| units::count(value.round() as u64))
}

pub(super) fn topics(known: &ClusterSnapshot) -> Table {
    let topics = known.topics.last.iter().flat_map(|listed| &listed.topics);
    let rows = topics.map(|topic| {
        let figures = topic.figures.unwrap_or_default();
        let state = match (topic.offline, topic.under_replicated) {
            (0, _) if topic.mirror_state == "stalled" => {
                TableCell::text("mirror stalled").colored(Color::Red)
            }
            (0, 0) => match topic.mirror_state.as_str() {
                "" if figures.remote_bytes > 0 => TableCell::text("ok, tiered"),
                "" => TableCell::text("ok"),
                "paused" => TableCell::text("mirror paused").colored(Color::Yellow),
                state => TableCell::text(state),
            },
            (0, count) => TableCell::text(&format!("{count} under-repl.")).colored(Color::Yellow),
            (count, _) => TableCell::text(&format!("{count} offline")).colored(Color::Red),
        };
        vec![
            TableCell::text(&topic.name),
            state,
            // Uploaded records stay on disk for a while, so a sum would count them twice.
            bytes(
                topic
                    .figures
                    .map(|figures| figures.size_bytes.max(figures.remote_bytes) as f64),
            ),
            bytes(figures.bytes_in_per_second),
            bytes(figures.bytes_out_per_second),
            count(figures.records_in_per_second),
            count(Some(topic.partitions.into())),
        ]
    });
    Table {
        columns: &[
            Name("TOPIC"),
            Text("STATE", 14),
            Statistic("SIZE", 8),
            Statistic("IN/S", 8),
            Statistic("OUT/S", 8),
            Statistic("RECORDS/S", 10),
            Statistic("PARTS", 6),
        ],
        sorted_by: 3,
        rows: rows.collect(),
        if_empty: known
            .topics
            .last
            .as_ref()
            .map_or("", |_| "No topics: create one with `ottla topics create NAME`."),
    }
}

pub(super) fn groups(known: &ClusterSnapshot) -> Table {
    let groups = known.groups.last.iter().flat_map(|listed| &listed.groups);
    let rows = groups.map(|group| {
        let lag = known.lags.get(&group.group_id);
        let newest = lag.and_then(|lag| lag.newest);
        let trend = match lag.map_or_default(|lag| lag.trend) {
            LagTrend::TrendUnknown => TableCell::text("-"),
            LagTrend::Steady => TableCell::text("steady").with_weight(0.0),
            LagTrend::CatchingUp => TableCell::text("catching up").with_weight(1.0),
            LagTrend::FallingBehind => TableCell::text("falling behind")
                .with_weight(2.0)
                .colored(Color::Yellow),
            LagTrend::Stuck => TableCell::text("stuck").with_weight(3.0).colored(Color::Red),
        };
        vec![
            TableCell::text(&group.group_id),
            TableCell::statistic(newest.map(|lag| lag.seconds), units::duration),
            count(newest.map(|lag| lag.records as f64)),
            trend,
            match group.note.as_str() {
                "paused" => TableCell::text("paused").colored(Color::Yellow),
                _ => TableCell::text(&group.state),
            },
        ]
    });
    Table {
        columns: &[
            Name("GROUP"),
            Statistic("LAG", 10),
            Statistic("RECORDS", 15),
            Text("TREND", 14),
            Text("STATE", 11),
        ],
        sorted_by: 1,
        rows: rows.collect(),
        if_empty: known
            .groups
            .last
            .as_ref()
            .map_or("", |_| "No groups: `ottla consume TOPIC --group NAME` makes one."),
    }
}

pub(super) fn clients(known: &ClusterSnapshot) -> Table {
    let clients = known.clients.last.iter().flat_map(|listed| &listed.clients);
    let rows = clients.map(|client| {
        let total = client.total.clone().unwrap_or_default();
        let id = TableCell::text(&client.client_id);
        vec![
            if client.throttled {
                id.colored(Color::Yellow)
            } else {
                id
            },
            TableCell::text(
                client
                    .principal
                    .strip_prefix("User:")
                    .unwrap_or(&client.principal),
            ),
            bytes(total.written_seconds_ago.map(|_| total.bytes_in_per_second)),
            bytes(total.read_seconds_ago.map(|_| total.bytes_out_per_second)),
            TableCell::text(&client.host),
            TableCell::text(client.topics.first().map_or("-", |used| used.topic.as_str())),
            count(Some(client.connections.into())),
        ]
    });
    Table {
        columns: &[
            Name("CLIENT"),
            Text("USER", 10),
            Statistic("IN/S", 8),
            Statistic("OUT/S", 8),
            Text("HOST", 15),
            Text("BUSIEST TOPIC", 14),
            Statistic("CONNS", 6),
        ],
        sorted_by: 2,
        rows: rows.collect(),
        if_empty: known.clients.last.as_ref().map_or("", |_| "No clients."),
    }
}

/// A row for each log directory of a broker, and for each controller.
pub(super) fn nodes(known: &ClusterSnapshot) -> Table {
    let mut rows = Vec::new();
    for broker in known.brokers.last.iter().flat_map(|listed| &listed.brokers) {
        match known.disks.get(&BrokerId(broker.broker_id)) {
            Some(disks) => rows.extend(disks.iter().map(|disk| broker_row(broker, Some(disk)))),
            None => rows.push(broker_row(broker, None)),
        }
    }
    if let Some(quorum) = &known.quorum.last {
        let active = known.quorum.error.is_none().then_some(BrokerId(quorum.leader_id));
        rows.extend(quorum.voters.iter().map(|voter| controller_row(voter, active)));
    }
    Table {
        columns: &[
            Text("NODE", 15),
            Text("STATE", 12),
            Statistic("LEADS", 6),
            Statistic("SIZE", 8),
            Statistic("FREE", 8),
            Statistic("USED", 5),
            Name("DIRECTORY"),
        ],
        sorted_by: 0,
        rows,
        if_empty: "",
    }
}

fn node_name(role: &str, id: BrokerId) -> TableCell {
    TableCell::text(&format!("{role} {id}")).with_weight(-f64::from(id.get()))
}

fn broker_row(broker: &BrokerNode, disk: Option<&BrokerLogDirectory>) -> Vec<TableCell> {
    let state = match disk {
        _ if broker.fenced => TableCell::text("fenced").colored(Color::Red),
        _ if broker.in_controlled_shutdown => TableCell::text("stopping").colored(Color::Yellow),
        Some(disk) if !disk.offline.is_empty() => TableCell::text("disk offline").colored(Color::Red),
        Some(disk) if !disk.full.is_empty() => TableCell::text("disk full").colored(Color::Red),
        _ => TableCell::text("ok"),
    };
    let online = disk.filter(|disk| disk.total_bytes > 0);
    let used = online.map(|disk| 1.0 - disk.usable_bytes as f64 / disk.total_bytes as f64);
    vec![
        node_name("broker", BrokerId(broker.broker_id)),
        state,
        count(Some(broker.leaders.into())),
        bytes(online.map(|disk| disk.replica_bytes as f64)),
        bytes(online.map(|disk| disk.usable_bytes as f64)),
        TableCell::statistic(used, |used| format!("{:.0}%", used * 100.0)),
        TableCell::text(disk.map_or("-", |disk| &disk.path)),
    ]
}

fn controller_row(voter: &QuorumReplica, active: Option<BrokerId>) -> Vec<TableCell> {
    let id = BrokerId(voter.node_id);
    let state = match (active, voter.last_seen_ago_ms) {
        (None, _) => TableCell::text("unknown").colored(Color::Yellow),
        (Some(active), _) if active == id => TableCell::text("active"),
        (_, Some(..UNRESPONSIVE_AFTER_MS)) => TableCell::text("follower"),
        _ => TableCell::text("silent").colored(Color::Red),
    };
    [
        vec![node_name("controller", id), state],
        vec![TableCell::default(); 5],
    ]
    .concat()
}
