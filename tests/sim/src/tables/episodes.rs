//! Scripts for the moments in a table's life that random faults rarely meet.

use std::time::Duration;

use anyhow::ensure;
use bytes::Bytes;
use protocol::{batch, grpc::v1::TableDifferenceKind};
use rand::{RngExt, rngs::StdRng};
use tokio::time::{Instant, sleep};

use super::{
    MODE, TARGET_LAG, files,
    table::{Table, describe},
};
use crate::{
    clients::{Probe, Row},
    cluster::{CONTROLLER_PORT, Cluster, Node},
    episodes::{command, expire_records, shuffled_brokers},
    os::{DiskId, kernel},
    recovery,
    report::{self, fail},
};

const TOPIC: &str = "probe";
const CONFIGS: &[(&str, &str)] = &[MODE, (TARGET_LAG, "100")];

/// Each script creates the same topic again, which must start a new table.
pub(super) async fn exercise(cluster: &Cluster, store: DiskId, rng: &mut StdRng) {
    let probe = &mut Probe::new(cluster, rng);
    for script in 0..4 {
        recovery::expect_healthy(cluster).await;
        let (replicas, table) = (shuffled_brokers(rng), &mut Table::new(TOPIC));
        probe.create(&replicas, CONFIGS).await;
        probe.write(replicas[0], -1, 100).await;
        expect_records(table, cluster.broker(replicas[0]), probe).await;
        match script {
            0 => expire_during_outage(cluster, replicas, probe, table, store).await,
            1 => depose_writer(cluster, replicas, probe, table).await,
            2 => undelete(cluster, replicas, probe, table).await,
            _ => truncate(cluster, replicas, probe, table, rng).await,
        }
        recovery::expect_healthy(cluster).await;
        command(cluster, "topics delete probe --purge").await;
        expect_purge(table).await;
        report::count("table episodes", 1);
    }
}

/// Records expire while the store is down. They must wait for the table.
async fn expire_during_outage(
    cluster: &Cluster,
    [leader, ..]: [i32; 3],
    probe: &mut Probe,
    table: &mut Table,
    store: DiskId,
) {
    kernel(|kernel| kernel.disk(store).faults.error_rate = 1.0);
    probe.write(leader, -1, 100).await;
    expire_records(cluster).await;
    kernel(|kernel| kernel.disk(store).faults.error_rate = 0.0);
    expect_records(table, cluster.broker(leader), probe).await;
}

/// A writer's commit is held up on its way to the controller, until its successor has made others.
async fn depose_writer(cluster: &Cluster, replicas: [i32; 3], probe: &mut Probe, table: &mut Table) {
    let [former, successor, _] = replicas.map(|id| cluster.broker(id));
    let is_cut_off = cluster.isolate(&[former], CONTROLLER_PORT);
    probe.write(former.id, -1, 100).await;
    probe.write(successor.id, -1, 100).await;
    expect_records(table, successor, probe).await;
    probe.write(successor.id, -1, 100).await;
    expect_records(table, successor, probe).await;
    drop(is_cut_off);
    // A late commit must have no effect, and an idle table writes nothing.
    let end = Instant::now() + Duration::from_secs(6);
    while Instant::now() < end {
        for status in describe(successor, TOPIC).await {
            if status.metadata_location != table.version.files[0] {
                let detail = format_args!(
                    "{} has replaced {}",
                    status.metadata_location, table.version.files[0]
                );
                fail("idle-table-changes", detail);
            }
        }
        table.expect_files();
        sleep(Duration::from_millis(100)).await;
    }
}

/// An undeleted topic continues the same table.
async fn undelete(cluster: &Cluster, [leader, ..]: [i32; 3], probe: &mut Probe, table: &mut Table) {
    probe.write(leader, -1, 100).await;
    command(cluster, "topics delete probe").await;
    command(cluster, "topics undelete probe").await;
    probe.elect(cluster, leader).await;
    probe.write(leader, -1, 100).await;
    expect_records(table, cluster.broker(leader), probe).await;
}

/// A replica that lacks some of the table's records is elected. The table keeps those, names them, and gets the new ones.
async fn truncate(
    cluster: &Cluster,
    replicas: [i32; 3],
    probe: &mut Probe,
    table: &mut Table,
    rng: &mut StdRng,
) {
    let [former, follower, stale] = replicas.map(|id| cluster.broker(id));
    // Combined nodes would lose their quorum.
    if stale.is_controller {
        return;
    }
    // The log may have more records than the probe expects, because a write that times out is repeated.
    let end = |table: &Table| table.version.rows.last().map_or(0, |row| row.offset + 1);
    let (shared, stale_is_down) = (end(table), stale.kill(rng));
    probe.write(former.id, -1, 100).await;
    expect_records(table, former, probe).await;
    let (mut all, lost) = (
        table.version.rows.iter().map(encode).collect::<Vec<_>>(),
        end(table),
    );
    probe.expected.retain(|&offset, _| offset < shared);
    let _others_are_down = [former.kill(rng), follower.kill(rng)];
    sleep(Duration::from_secs(4)).await;
    drop(stale_is_down);
    command(cluster, "configs alter --topic probe --set min.insync.replicas=1").await;
    command(cluster, "partitions recover probe --yes").await;
    for _ in 0..rng.random_range(1..=2) {
        probe.write(stale.id, -1, 100).await;
    }
    all.extend(probe.expected.split_off(&shared));
    all.sort();
    table.may_be_truncated = true;
    table
        .expect_rows(stale, |rows, Table { differences, .. }| {
            let mut found: Vec<_> = rows.iter().map(encode).collect();
            found.sort();
            ensure!(
                found == all,
                "it has {} rows instead of {}",
                found.len(),
                all.len()
            );
            let reported = differences
                .iter()
                .map(|it| (it.kind(), it.start_offset..it.end_offset));
            ensure!(
                reported.eq([(TableDifferenceKind::Truncated, shared..lost)]),
                "the offsets {shared}..{lost} were truncated"
            );
            Ok(())
        })
        .await;
}

/// A row in the form of [`Probe::expected`].
fn encode(row: &Row) -> (i64, Bytes) {
    let mut record = Vec::new();
    batch::put_record(&mut record, 0, 0, (row.key.as_deref(), row.value.as_deref()), []);
    (row.offset, record.into())
}

async fn expect_records(table: &mut Table, broker: &Node, probe: &Probe) {
    table
        .expect_rows(broker, |rows, Table { differences, .. }| {
            let (found, expected) = (rows.len(), probe.expected.len());
            // A write whose acknowledgement was lost is in the log too.
            let rows: Vec<_> = rows.iter().map(encode).collect();
            let is_sent = |row: &(i64, Bytes)| probe.expected.values().any(|record| *record == row.1);
            ensure!(
                probe
                    .expected
                    .clone()
                    .into_iter()
                    .all(|record| rows.contains(&record))
                    && rows.iter().all(is_sent),
                "its {found} rows are not the {expected} records"
            );
            ensure!(differences.is_empty(), "no record was deleted");
            Ok(())
        })
        .await;
}

/// Waits until the files of a purged topic's table are gone.
async fn expect_purge(table: &Table) {
    let deadline = Instant::now() + recovery::TIMEOUT;
    while let Some(name) = files::list(&table.location).pop_first() {
        if Instant::now() > deadline {
            fail(
                "table-not-purged",
                format_args!("{} still has {name}", table.location),
            );
        }
        sleep(Duration::from_secs(1)).await;
    }
}
