//! Follows the committed versions of one table, and checks each against those before it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use protocol::grpc::v1::{
    DescribeTablesRequest, TableDifference, TableDifferenceKind, TableNoticeKind, TableStatus,
    admin_client::AdminClient,
};
use tokio::time::{Instant, sleep, timeout};

use super::files::{self, MANIFEST_LIST, METADATA, RowCache, Version};
use crate::{
    clients::Row,
    cluster::{CLIENT_PORT, Node},
    faults, recovery,
    report::{self, fail},
};

/// The most files that a scan may read once the writer has caught up.
const MAX_FILES: usize = 100;
/// The most snapshots with the longest target lag of a run.
const MAX_SNAPSHOTS: usize = 800;

#[derive(Default)]
pub(super) struct Table {
    pub(super) topic: String,
    /// Whether the topic may lose committed records, after which the table has their offsets twice.
    pub(super) may_be_truncated: bool,
    /// Whether records may be gone without cleanup having overtaken the table: it is younger than its topic, or a client
    /// calls DeleteRecords.
    pub(super) may_lack_records: bool,
    /// Whether it has `ottla.iceberg.rows=latest`.
    pub(super) keeps_latest_rows: bool,
    /// Whether it has reported that compaction may have removed tombstones first.
    pub(super) may_miss_tombstones: bool,
    /// With the latest rows, the highest offset that each partition's key has had.
    key_offsets: BTreeMap<(i32, Option<Bytes>), i64>,
    pub(super) location: String,
    /// The newest version that a broker has named.
    pub(super) version: Version,
    /// Every difference that the table has reported. It merges the older ones itself.
    pub(super) differences: Vec<TableDifference>,
    stored: BTreeSet<String>,
    cache: RowCache,
}

/// Asks a broker about the table of `topic`, or about all tables if that is empty. There are none if it does not respond.
pub(super) async fn describe(broker: &Node, topic: &str) -> Vec<TableStatus> {
    let call = async {
        let url = format!("http://{}:{CLIENT_PORT}", broker.address);
        let mut client = AdminClient::connect(url).await.ok()?;
        let topic = topic.to_owned();
        let response = client.describe_tables(DescribeTablesRequest { topic }).await;
        Some(response.ok()?.into_inner().tables)
    };
    let response = timeout(Duration::from_secs(1), call).await;
    response.ok().flatten().unwrap_or_default()
}

impl Table {
    pub(super) fn new(topic: &str) -> Self {
        Self {
            topic: topic.to_owned(),
            ..Self::default()
        }
    }

    /// Checks the version that a broker has named. Returns whether it is certain to be the current one.
    pub(super) fn observe(&mut self, status: &TableStatus) -> bool {
        let url = &status.metadata_location;
        if url.is_empty() {
            return false;
        }
        if !self.location.is_empty() && self.location != status.location {
            let detail = format_args!("{} has moved to {}", self.location, status.location);
            fail("table-replaced", detail);
        }
        self.location.clone_from(&status.location);
        for found in status.contents.iter().flat_map(|contents| &contents.differences) {
            if !self.differences.contains(found) {
                report::count(format!("table differences {:?}", found.kind()), 1);
                self.differences.push(*found);
            }
            if found.kind() != TableDifferenceKind::Truncated && !self.may_lack_records {
                self.expect_low_disk(found);
            }
        }
        status
            .released
            .iter()
            .for_each(|found| self.expect_low_disk(found));
        let mut notices = status.contents.iter().flat_map(|contents| &contents.notices);
        self.may_miss_tombstones |= notices.any(|notice| notice.kind() == TableNoticeKind::MissedTombstones);
        let stored = files::list(&self.location);
        report::count(
            "table files deleted",
            self.stored.difference(&stored).count() as u64,
        );
        self.stored = stored;
        // The broker's metadata may lag, and the files of an earlier version may be gone.
        let (sequence, known) = (files::sequence(url), self.version.sequence);
        let is_later = |name: &String| name.ends_with(METADATA) && files::sequence(name) > sequence;
        let is_current = !self.stored.iter().any(is_later);
        if sequence == known && *url != self.version.files[0] {
            let detail = format_args!("both {} and {url} were committed", self.version.files[0]);
            fail("table-forked", detail);
        }
        if sequence > known {
            match Version::read(url, &mut self.cache) {
                Ok(version) => self.advance(version),
                Err(error) if is_current => fail("table-broken", format_args!("{error:#}")),
                Err(_) => return false,
            }
        }
        is_current && sequence >= known
    }

    /// Cleanup may overtake a table only to free a disk.
    fn expect_low_disk(&self, found: &TableDifference) {
        if !faults::has_filled_disk() {
            let (topic, kind) = (&self.topic, found.kind());
            let detail =
                format_args!("no disk was full, but the table of {topic} reports {kind:?}: {found:?}");
            fail("table-overtaken", detail);
        }
    }

    fn advance(&mut self, next: Version) {
        let (url, known) = (&next.files[0], self.version.sequence);
        // The rows are sorted, so equal ones are neighbours.
        for pair in next.rows.windows(2) {
            let is_same_place = (pair[0].partition, pair[0].offset) == (pair[1].partition, pair[1].offset);
            if is_same_place && (!self.may_be_truncated || pair[0] == pair[1]) {
                fail("table-duplicate", format_args!("{url} has {} twice", pair[0]));
            }
        }
        let mut later = next.rows.iter();
        if self.keeps_latest_rows {
            self.check_keys(&next);
        } else if let Some(row) = self
            .version
            .rows
            .iter()
            .find(|&row| !later.any(|other| other == row))
        {
            fail(
                "table-loses-row",
                format_args!("{url} lacks {row}, which commit {known} had"),
            );
        }
        let merges = next.merges.iter().filter(|&&sequence| sequence > known);
        report::count("table merges", merges.count() as u64);
        report::count("table commits", next.sequence - known);
        report::count("table versions read", 1);
        self.version = next;
    }

    /// Checks that each key has one row, which it had in the last version or which is later than all its earlier ones.
    fn check_keys(&mut self, next: &Version) {
        let (url, mut keys) = (&next.files[0], BTreeSet::new());
        for row in &next.rows {
            if !keys.insert((row.partition, &row.key)) {
                fail(
                    "table-duplicate",
                    format_args!("{url} has another row with the key at {row}"),
                );
            }
            let earlier = self
                .key_offsets
                .insert((row.partition, row.key.clone()), row.offset);
            if earlier >= Some(row.offset) && self.version.rows.binary_search(row).is_err() {
                fail(
                    "table-row-returns",
                    format_args!("{url} has {row}, which was replaced or deleted"),
                );
            }
        }
        let removed = self
            .version
            .rows
            .iter()
            .filter(|row| next.rows.binary_search(row).is_err());
        report::count("table rows removed", removed.count() as u64);
    }

    /// Checks that a version which was current less than a delete delay ago can still be read.
    pub(super) fn expect_files(&self) {
        if let Some(url) = self.version.files.iter().find(|url| !files::exists(url)) {
            let detail = format_args!(
                "{url} is gone, but commit {} has just named it",
                self.version.sequence
            );
            fail("table-file-deleted", detail);
        }
    }

    /// Waits until the writer reports no lag, and `compare` accepts the rows and what the table has reported.
    pub(super) async fn expect_rows(
        &mut self,
        broker: &Node,
        compare: impl Fn(&[Row], &Self) -> anyhow::Result<()>,
    ) {
        let deadline = Instant::now() + recovery::TIMEOUT;
        loop {
            let status = describe(broker, &self.topic).await.pop().unwrap_or_default();
            self.observe(&status);
            let is_read = self.version.files.first() == Some(&status.metadata_location);
            let (check, problem) = if is_read && status.lag_offsets == Some(0) && status.error.is_empty() {
                match compare(&self.version.rows, self) {
                    Ok(()) => break,
                    // The writer may not have seen the last records yet.
                    Err(error) => ("table-differs", format!("{error:#}; {:?}", self.differences)),
                }
            } else {
                ("table-stalls", format!("{status:?}"))
            };
            if Instant::now() > deadline {
                fail(check, format_args!("the table of {}: {problem}", self.topic));
            }
            sleep(Duration::from_secs(1)).await;
        }
        self.expect_files();
        report::count("table rows compared", self.version.rows.len() as u64);
    }

    /// Waits until an idle table is small, and the store has only its current metadata file and its snapshots' lists.
    pub(super) async fn expect_tidy(&mut self, broker: &Node) {
        let deadline = Instant::now() + recovery::TIMEOUT;
        loop {
            self.observe(&describe(broker, &self.topic).await.pop().unwrap_or_default());
            // The files of a commit that never happened are deleted only after one with their number.
            let count = |ending| {
                let names = self.stored.iter().filter(|name| name.ends_with(ending));
                names
                    .filter(|name| files::sequence(name) <= self.version.sequence)
                    .count()
            };
            let (versions, lists) = (count(METADATA), count(MANIFEST_LIST));
            let (snapshots, scanned) = (self.version.snapshots, self.version.files.len());
            if versions == 1 && lists == snapshots && snapshots <= MAX_SNAPSHOTS && scanned < MAX_FILES {
                return;
            }
            if Instant::now() > deadline {
                let detail = format_args!(
                    "{} has {versions} metadata files and {lists} manifest lists for {snapshots} snapshots, and a scan \
                     reads {scanned} files",
                    self.location
                );
                fail("table-grows", detail);
            }
            sleep(Duration::from_secs(2)).await;
        }
    }
}
