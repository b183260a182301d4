//! The task that keeps one table current.
//!
//! It has no state that matters: each step begins at the committed pointer, and a step that fails is simply repeated.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use metadata::configs::{BrokerTierSettings, TableMode, TableSettings, TopicSettings, TopicTierSettings};
use metadata::tiering::TablePointer;
use metadata::{ClusterImage, Topic};
use parking_lot::Mutex;
use protocol::grpc::v1::tiering_change::Change;
use protocol::{Backoff, PartitionIndex, TopicId, TopicName, TopicPartition};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use crate::directory::TableDirectory;
use crate::erase::{EraseError, Erasure};
use crate::host::TableHost;
use crate::latest::{self, KeyBudget, KeyCache, PassFacts};
use crate::maintenance::{self, Maintenance};
use crate::progress::may_quote_a_record;
use crate::status::{CommittedTable, WriterStatus, topic_offsets};
use crate::sweep::Sweeper;
use crate::version::{Layout, TableChange, TableVersion};
use crate::{append, mirrored, plan};

/// The interval between two looks at the topic's offsets, for a new writer and for one that has run for a while.
const POLL_INTERVAL: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));
/// The first and the longest pause after a failure.
const RETRY_DELAY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));
/// The longest pause after failed maintenance, which may read much before it fails.
pub(crate) const MAINTENANCE_RETRY_DELAY: Duration = Duration::from_secs(60);
/// How long steps fail before that is logged. They also fail briefly during an election or a restart.
const WARNING_DELAY: Duration = Duration::from_secs(30);
/// How far a table may exceed its target lag before the age of its waiting records counts as its lag.
const LATE_AFTER: Duration = Duration::from_secs(30);

pub(crate) struct TableWriter {
    host: Arc<dyn TableHost>,
    topic: TopicId,
    name: TopicName,
    /// Limits the tables that hold files in memory at one time.
    turns: Arc<Semaphore>,
    status: Arc<Mutex<WriterStatus>>,
    /// When the last pass began that added records and reached the end of the topic.
    caught_up: Option<Instant>,
    /// The table has all records that were visible at this time.
    complete_at: Option<Instant>,
    /// The average size of a record in the last pass.
    record_bytes: u64,
    maintenance: Maintenance,
    sweeper: Sweeper,
    keys: KeyCache,
    erasure: Option<Erasure>,
    /// Why maintenance has failed, and when it is tried again. Records are appended meanwhile.
    maintenance_failure: Option<(String, Instant)>,
}

impl TableWriter {
    pub(crate) fn new(
        host: Arc<dyn TableHost>,
        topic: &Topic,
        turns: Arc<Semaphore>,
        key_budget: KeyBudget,
        status: Arc<Mutex<WriterStatus>>,
    ) -> Self {
        Self {
            host,
            topic: topic.id,
            name: topic.name.clone(),
            turns,
            status,
            caught_up: None,
            complete_at: None,
            record_bytes: 0,
            maintenance: Maintenance::default(),
            sweeper: Sweeper::default(),
            keys: KeyCache::new(key_budget),
            erasure: None,
            maintenance_failure: None,
        }
    }

    pub(crate) async fn run(mut self) {
        let (started, first_retry) = (Instant::now(), Backoff::new(RETRY_DELAY.0, RETRY_DELAY.1));
        let (mut retry, mut has_warned) = (first_retry, false);
        loop {
            let poll = (started.elapsed() / 20).clamp(POLL_INTERVAL.0, POLL_INTERVAL.1);
            let (pause, error) = match self.step().await {
                Ok((pause, error)) => {
                    retry = first_retry;
                    (pause.min(poll), error)
                }
                Err(error) => {
                    retry.advance();
                    (retry.delay(), Some(error))
                }
            };
            let failure = {
                let mut status = self.status.lock();
                let since = status
                    .failure
                    .take()
                    .map_or_else(Instant::now, |(_, since)| since);
                status.failure = error.map(|error| (error, since));
                status.failure.clone()
            };
            match failure {
                Some((error, since)) if !has_warned && since.elapsed() >= WARNING_DELAY => {
                    tracing::warn!(topic = %self.name, error, "cannot write the topic's Iceberg table; retrying");
                    has_warned = true;
                }
                Some((error, _)) => {
                    tracing::debug!(topic = %self.name, error, "a step of a table's writer failed");
                }
                None if std::mem::take(&mut has_warned) => {
                    tracing::info!(topic = %self.name, "the topic's Iceberg table is being written again");
                }
                None => {}
            }
            sleep(pause).await;
        }
    }

    /// Returns the longest pause before the next step, and a problem that has not stopped this one.
    async fn step(&mut self) -> Result<(Duration, Option<String>), String> {
        let (host, image) = (Arc::clone(&self.host), self.host.image());
        let settings = TableSettings::resolve(&image, &self.name);
        let Some(topic) = image.topics.get(&self.topic) else {
            return Ok((Duration::MAX, None));
        };
        let Some(pointer) = image.tiering.tables.get(&self.topic) else {
            self.status.lock().forget_table();
            self.keys.retain(&[]);
            self.end_erasure();
            self.sweeper.interrupt();
            if settings.mode == TableMode::Disabled {
                return Ok((Duration::MAX, None));
            }
            host.alter(Change::CreateTable(self.topic.to_vec().into()))
                .await?;
            return Ok((Duration::ZERO, None));
        };
        self.load(&image, pointer).await?;
        // These come first, so that erased values also leave a table that cannot get new rows.
        let erase_error = self.erase(settings.mode).await;
        let delete_delay = BrokerTierSettings::resolve(&image, host.node()).delete_delay;
        let table = self.committed();
        self.keys.retain(&table.version.open);
        let swept = self.sweeper.advance(host, self.topic, table, delete_delay).await;
        let (mut pause, mut error) = (Duration::MAX, None);
        if settings.mode == TableMode::Disabled {
            let mut status = self.status.lock();
            (status.lag_offsets, status.behind_since) = (None, None);
        } else {
            let table = self.committed();
            if table
                .directory(&*self.host, self.topic)
                .offsets_of(&table.version)
                != table.pointer.offsets
            {
                // A pointer from before an upgrade has none, and cleanup would wait for an idle table without end.
                self.change(&table, TableChange::default()).await?;
            }
            (pause, error) = self.append(&image, topic, settings).await?;
        }
        if self
            .maintenance_failure
            .as_ref()
            .is_none_or(|(_, retry_at)| Instant::now() >= *retry_at)
        {
            let failing = self
                .status
                .lock()
                .failure
                .as_ref()
                .map(|(_, since)| since.elapsed());
            let delay = failing.unwrap_or_default().min(MAINTENANCE_RETRY_DELAY);
            let before = self.committed().pointer.sequence;
            let result = self.maintain(settings).await;
            if self.committed().pointer.sequence > before {
                pause = Duration::ZERO;
            }
            self.maintenance_failure = result.err().map(|error| (error, Instant::now() + delay));
        }
        if erase_error.is_none() && error.is_none() && self.status.lock().erasure.is_some() {
            pause = Duration::ZERO;
        }
        let error = erase_error.or(error).or_else(|| swept.err());
        let error = error.or_else(|| Some(self.maintenance_failure.clone()?.0));
        let error = error.or_else(|| self.maintenance.loss.clone());
        Ok((pause, error.or_else(|| self.sweeper.error.clone())))
    }

    fn committed(&self) -> Arc<CommittedTable> {
        self.status
            .lock()
            .table
            .clone()
            .expect("each step loads the table first")
    }

    fn directory<'a>(&self, host: &'a Arc<dyn TableHost>, pointer: &'a TablePointer) -> TableDirectory<'a> {
        TableDirectory {
            host: &**host,
            topic: self.topic,
            pointer,
        }
    }

    fn set_table(&self, pointer: TablePointer, version: TableVersion) {
        self.status.lock().table = Some(Arc::new(CommittedTable { pointer, version }));
    }

    /// Reads the version that `pointer` names. It commits another one if the table is new, if that version may be
    /// outdated after a quorum recovery or a claim, or if the store has a new URL.
    async fn load(&mut self, image: &ClusterImage, committed: &TablePointer) -> Result<(), String> {
        let (host, pointer) = (Arc::clone(&self.host), committed.caught_up(image));
        let is_current = pointer == *committed;
        if is_current
            && self
                .status
                .lock()
                .table
                .as_ref()
                .is_some_and(|table| table.pointer == pointer)
        {
            return Ok(());
        }
        (self.maintenance_failure, self.maintenance.loss) = (None, None);
        self.sweeper.interrupt();
        let directory = self.directory(&host, &pointer);
        self.complete_at = None;
        let (version, sequence) = if is_current && pointer.sequence > 0 {
            let version = directory.load(&pointer.metadata_file).await?;
            if version.metadata.location == directory.location() {
                self.set_table(pointer, version);
                return Ok(());
            }
            (version, pointer.sequence + 1)
        } else {
            directory.find_newest().await?
        };
        self.commit(directory, &version, TableChange::default(), sequence)
            .await?;
        self.caught_up = None;
        if pointer.sequence > 0 {
            tracing::warn!(
                topic = %self.name,
                location = directory.location(),
                "the Iceberg table continues from its newest version, after a quorum recovery, a claim or a move of the store"
            );
        }
        Ok(())
    }

    async fn commit(
        &self,
        directory: TableDirectory<'_>,
        base: &TableVersion,
        change: TableChange,
        sequence: u64,
    ) -> Result<(), String> {
        let (pointer, version) = directory.commit(base, change, sequence).await?;
        let known = base.describe().differences;
        for found in version
            .describe()
            .differences
            .iter()
            .filter(|found| !known.contains(found))
        {
            tracing::warn!(
                topic = %self.name,
                partition = found.partition,
                offsets = ?(found.start_offset..found.end_offset),
                kind = ?found.kind(),
                "the Iceberg table differs from its topic"
            );
        }
        self.set_table(pointer.clone(), version);
        TableDirectory {
            pointer: &pointer,
            ..directory
        }
        .update_hint(true)
        .await
    }

    /// Commits `change` on top of `table`.
    async fn change(&self, table: &CommittedTable, change: TableChange) -> Result<(), String> {
        let host = Arc::clone(&self.host);
        let directory = self.directory(&host, &table.pointer);
        self.commit(directory, &table.version, change, table.pointer.sequence + 1)
            .await
    }

    /// Takes the next step of a requested erasure. Returns why that has failed, if it is tried again.
    async fn erase(&mut self, mode: TableMode) -> Option<String> {
        let request = self.status.lock().erasure.clone()?;
        let table = self.committed();
        if table.version.layout == Layout::Latest
            && mode != TableMode::Disabled
            && self.complete_at < Some(request.received)
        {
            // The caller expects the rows that earlier records replace to be erased too.
            self.caught_up = None;
            return None;
        }
        if self.erasure.is_none() && self.sweeper.error.is_some() {
            // The replaced files would not be deleted.
            return self.sweeper.error.clone();
        }
        let erasure = self.erasure.get_or_insert_with(|| Erasure::new(request));
        let directory = table.directory(&*self.host, self.topic);
        let committed = match erasure.prepare(directory, &table.version, &self.turns).await {
            Ok(None) => Ok(()),
            Ok(Some(change)) => self.change(&table, change).await.map_err(EraseError::Unavailable),
            Err(error) => Err(error),
        };
        if !self
            .erasure
            .as_mut()?
            .end_step(table.pointer.sequence, committed.clone())
        {
            self.end_erasure();
        } else if let Err(EraseError::Unavailable(why)) = committed {
            return Some(why);
        }
        None
    }

    fn end_erasure(&mut self) {
        (self.erasure, self.status.lock().erasure) = (None, None);
    }

    /// Adds the waiting records if it is time. Returns the pause until it may be, and why a partition cannot be read.
    async fn append(
        &mut self,
        image: &ClusterImage,
        topic: &Topic,
        settings: TableSettings,
    ) -> Result<(Duration, Option<String>), String> {
        let (host, table, began) = (Arc::clone(&self.host), self.committed(), Instant::now());
        let ((mut logs, error), progress) = (topic_offsets(&*host, topic).await, &table.version.progress);
        let lag = self.status.lock().update_lag(&logs, error.is_none());
        let retention = TopicTierSettings::resolve(image, &topic.name, host.node()).total;
        let (interval, bytes) = plan::commit_limits(settings.target_lag, retention);
        if self.status.lock().lag() >= interval + LATE_AFTER {
            let starts: Vec<_> = progress
                .lacking(&logs)
                .map(|(partition, rest)| (partition, rest.start))
                .collect();
            let oldest_ms = host.oldest_timestamp(&topic.name, &starts).await;
            let age_ms = oldest_ms.map_or(0, |oldest_ms| host.cluster_ms().saturating_sub(oldest_ms).max(0));
            self.status.lock().record_age = Duration::from_millis(age_ms.unsigned_abs());
        }
        let is_unchanged = |(partition, log): &(i32, Range<i64>)| {
            let tp = TopicPartition::new(topic.id, PartitionIndex(*partition));
            progress.has_seen(*partition)
                && progress.position(*partition, log.start).next == log.end
                && !mirrored::has_new_truncation(image, tp, progress)
        };
        if logs.iter().all(is_unchanged) {
            self.complete_at = error.is_none().then_some(began).or(self.complete_at);
            return Ok((interval, error));
        }
        let wait = self
            .caught_up
            .map_or(Duration::ZERO, |at| interval.saturating_sub(at.elapsed()));
        let holds_cleanup = image.tiering.holds_of(topic.id).next().is_some();
        if !wait.is_zero() && !holds_cleanup && lag.saturating_mul(self.record_bytes) < bytes {
            return Ok((wait, error));
        }
        if self.status.lock().failure.is_some() {
            // Without these checks, each retry during an outage would convert records and leave files behind.
            host.confirm_store().await?;
            host.alter(Change::CreateTable(self.topic.to_vec().into()))
                .await?;
        }
        let options = append::options(&*host, topic, &settings, &table.version, &logs).await?;
        let (directory, base) = (table.directory(&*host, self.topic), &table.version);
        let keyed_turn = match base.layout {
            Layout::Latest => Arc::clone(&self.keys.budget.passes).acquire_owned().await.ok(),
            Layout::Unpartitioned | Layout::Daily => None,
        };
        let mut pass = {
            let _turn = self.turns.acquire().await;
            append::run(directory, options, base, &mut logs).await?
        };
        let is_complete = error.is_none() && pass.error.is_none() && !pass.has_more;
        let complete_at = is_complete.then_some(began).or(self.complete_at);
        if let Some((mut keys, mut progress)) = pass.keys.zip(pass.change.progress.clone()) {
            latest::remove_replaced_rows(
                directory,
                base,
                &mut keys,
                &mut self.keys,
                &self.turns,
                &mut pass.change,
            )
            .await?;
            let ms = |at: Instant| host.cluster_ms() - at.elapsed().as_millis() as i64;
            let facts = PassFacts {
                began_ms: ms(began),
                complete_ms: self.complete_at.map(ms),
                has_new_differences: !progress.has_same_differences(&base.progress),
                now_ms: host.cluster_ms(),
                was_empty: table.version.open.is_empty(),
                is_complete,
                partitions: topic.partitions.len(),
                delete_retention_ms: TopicSettings::resolve(image, &topic.name, host.node())
                    .delete_retention
                    .as_millis() as i64,
                uncached_rows: self.keys.lacking_rows(&table.version.open),
                cache_rows: self.keys.budget.rows,
            };
            latest::report(&mut progress, keys, facts);
            pass.change.progress = Some(progress);
        }
        drop(keyed_turn);
        if let Some(erasure) = &mut self.erasure {
            erasure.skip(&pass.change.added);
        }
        if pass.change.progress.is_some() {
            self.change(&table, pass.change).await?;
        }
        self.complete_at = complete_at;
        if let Some(record_bytes) = pass.bytes.checked_div(pass.offsets) {
            (self.record_bytes, self.caught_up) = (record_bytes, (!pass.has_more).then_some(began));
        }
        self.status.lock().update_lag(&logs, error.is_none());
        let pause = if pass.has_more { Duration::ZERO } else { interval };
        Ok((pause, error.or(pass.error)))
    }

    async fn maintain(&mut self, settings: TableSettings) -> Result<(), String> {
        let (host, topic) = (Arc::clone(&self.host), self.topic);
        let table = self.committed();
        if table.version.layout != Layout::Latest {
            self.maintain_appended(&settings).await?;
        } else if let Some(change) =
            latest::compact(table.directory(&*host, topic), &table.version, &self.turns).await?
        {
            self.change(&table, change).await?;
        }
        let table = self.committed();
        let metadata = &table.version.metadata;
        let history = table
            .directory(&*host, topic)
            .history_limits(&settings, table.version.layout);
        if history.needs_commit(&metadata.snapshots) || may_quote_a_record(&metadata.properties) {
            self.change(&table, TableChange::default()).await?;
        }
        Ok(())
    }

    /// Seals, expires and merges, each in a commit of its own. A lost data file stops only the last of these.
    async fn maintain_appended(&mut self, settings: &TableSettings) -> Result<(), String> {
        let (host, topic, mut table) = (&*self.host, self.topic, self.committed());
        if let Some(change) = maintenance::seal(table.directory(host, topic), &table.version).await? {
            self.change(&table, change).await?;
            table = self.committed();
        }
        let directory = table.directory(host, topic);
        if let Some(change) = self
            .maintenance
            .expire(directory, &table.version, settings)
            .await?
        {
            self.change(&table, change).await?;
            table = self.committed();
        }
        let (directory, version) = (table.directory(host, topic), &table.version);
        let merged = self.maintenance.merge(directory, version, settings, &self.turns);
        if let Some(change) = merged.await? {
            self.change(&table, change).await?;
        }
        Ok(())
    }
}
