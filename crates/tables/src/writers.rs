//! Runs a writer for each table whose topic's partition 0 this broker leads.
//!
//! The leadership only spreads the work. Two writers of one table do no harm, because only one of their commits succeeds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::{FutureExt, join};
use metadata::configs::{NodeDefaults, TableMode, TableSettings, TopicTierSettings};
use metadata::{ClusterImage, ConfigResource, Topic};
use parking_lot::Mutex;
use protocol::grpc::v1::{TableDifference, TableDifferenceKind, TableStatus};
use protocol::{BrokerId, PartitionIndex, TopicId};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::erase::{self, EraseError, ErasedRows};
use crate::host::TableHost;
use crate::latest::KeyBudget;
use crate::memory::concurrent_tables;
use crate::publish::{CONCURRENT_PUBLICATIONS, drop_deleted_tables, publish_table};
use crate::rebuild;
use crate::status::{WriterStatus, topic_offsets};
use crate::writer::TableWriter;

/// The longest that a table has no writer after a panic, which a thread that cannot be started also causes.
const RESTART_DELAY: Duration = Duration::from_secs(60);

/// The writers on one broker.
#[derive(Debug, Default)]
pub struct TableWriters {
    statuses: Mutex<BTreeMap<TopicId, Arc<Mutex<WriterStatus>>>>,
    key_budget: KeyBudget,
    turns: OnceLock<Arc<Semaphore>>,
}

/// The broker that writes the topic's table.
pub fn writer_of(topic: &Topic) -> Option<BrokerId> {
    topic.partitions.get(&PartitionIndex(0))?.leader
}

/// Whether the topic has a table, or is about to get one.
pub fn has_table(image: &ClusterImage, topic: &Topic) -> bool {
    image.tiering.tables.contains_key(&topic.id) || TableMode::of(image, &topic.name) != TableMode::Disabled
}

/// The topics whose mode is not `disabled`.
pub fn enabled_topics(image: &ClusterImage) -> Vec<TopicId> {
    let names = image.configs.keys().filter_map(|resource| match resource {
        ConfigResource::Topic(name) if TableMode::of(image, name) != TableMode::Disabled => Some(name),
        _ => None,
    });
    names
        .filter_map(|name| image.topic_ids.get(name).copied())
        .collect()
}

/// The offsets for which cleanup no longer waits, and which the topic's table has not read.
fn released_offsets(image: &ClusterImage, topic: TopicId) -> Vec<TableDifference> {
    let released = image.tiering.holds_of(topic).filter_map(|(&tp, _)| {
        let hold = image.tiering.released_hold(tp)?;
        Some(TableDifference {
            kind: TableDifferenceKind::Released.into(),
            partition: hold.partition,
            start_offset: hold.released_start.max(image.tiering.table_offset(tp).get()),
            end_offset: hold.released_end,
            found_ms: hold.released_ms,
        })
    });
    released.collect()
}

impl TableWriters {
    /// Limits the tasks that hold data files in memory.
    pub(crate) fn turns(&self) -> &Arc<Semaphore> {
        self.turns
            .get_or_init(|| Arc::new(Semaphore::new(concurrent_tables())))
    }

    /// Creates writers that cache the keys of this many rows. By default, that follows the broker's memory.
    pub fn with_key_cache(rows: usize) -> Self {
        Self {
            key_budget: KeyBudget::new(rows),
            ..Self::default()
        }
    }

    /// Starts and stops writers as the metadata changes. Dropping the future stops them all.
    pub async fn run(
        &self,
        host: Arc<dyn TableHost>,
        me: BrokerId,
        mut images: watch::Receiver<Arc<ClusterImage>>,
    ) {
        let turns = Arc::clone(self.turns());
        let publications = Arc::new(Semaphore::new(CONCURRENT_PUBLICATIONS));
        let _drops = AbortOnDropHandle::new(supervision::spawn_optional(
            "removal of deleted tables",
            drop_deleted_tables(Arc::clone(&host), me),
        ));
        let mut tasks = BTreeMap::<TopicId, AbortOnDropHandle<()>>::new();
        let (mut configs, mut enabled) = (ClusterImage::default().configs, Vec::new());
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            if !configs.ptr_eq(&image.configs) {
                (configs, enabled) = (image.configs.clone(), enabled_topics(&image));
            }
            let is_mine = |id: &&TopicId| {
                image
                    .topics
                    .get(*id)
                    .is_some_and(|topic| writer_of(topic) == Some(me))
            };
            let wanted: BTreeSet<_> = enabled
                .iter()
                .chain(image.tiering.tables.keys())
                .filter(is_mine)
                .collect();
            // A task ends only by a panic.
            tasks.retain(|id, task| wanted.contains(id) && !task.is_finished());
            self.statuses.lock().retain(|id, _| tasks.contains_key(id));
            for id in wanted {
                tasks.entry(*id).or_insert_with(|| {
                    let status = Arc::clone(self.statuses.lock().entry(*id).or_default());
                    let (name, limit) = (image.topics[id].name.clone(), Arc::clone(&publications));
                    let publisher = publish_table(Arc::clone(&host), name, limit, Arc::clone(&status));
                    let writer = TableWriter::new(
                        Arc::clone(&host),
                        &image.topics[id],
                        Arc::clone(&turns),
                        self.key_budget.clone(),
                        status,
                    );
                    AbortOnDropHandle::new(supervision::spawn_optional(
                        "table writer",
                        join(writer.run(), publisher).map(drop),
                    ))
                });
            }
            drop(image);
            if let Ok(Err(_)) = timeout(RESTART_DELAY, images.changed()).await {
                return;
            }
        }
    }

    /// The topics whose tables this broker writes.
    pub fn topics(&self) -> Vec<TopicId> {
        self.statuses.lock().keys().copied().collect()
    }

    /// Erases the rows at these partitions and offsets, and all position-deleted rows, from a table that this broker writes.
    ///
    /// It returns after `wait` at the latest, while the writer goes on. Repeat the call at once until the result is complete.
    pub async fn erase(
        &self,
        topic: TopicId,
        rows: BTreeSet<(i32, i64)>,
        wait: Duration,
    ) -> Result<ErasedRows, EraseError> {
        let status = self.statuses.lock().get(&topic).cloned();
        let status = status.ok_or_else(|| {
            EraseError::Unavailable("the table has no writer on this broker; try again".to_owned())
        })?;
        erase::request(&status, rows, wait).await
    }

    /// Updates the lag of a table that this broker writes. The writer itself looks only every few seconds.
    pub async fn update_lag(&self, host: &dyn TableHost, topic: &Topic) {
        let status = self.statuses.lock().get(&topic.id).cloned();
        if let Some(status) =
            status.filter(|_| TableMode::of(&host.image(), &topic.name) != TableMode::Disabled)
        {
            let (logs, error) = topic_offsets(host, topic).await;
            status.lock().update_lag(&logs, error.is_none());
        }
    }

    /// Describes a topic's table from the metadata, and from its writer if that runs here. `url` gives a key's URL.
    pub fn describe(
        &self,
        image: &ClusterImage,
        topic: &Topic,
        node: &NodeDefaults,
        url: impl Fn(&str) -> String,
    ) -> TableStatus {
        let (settings, pointer) = (
            TableSettings::resolve(image, &topic.name),
            image.tiering.tables.get(&topic.id),
        );
        let status = self
            .statuses
            .lock()
            .get(&topic.id)
            .map(|status| status.lock().clone());
        let (status, age_ms) = (status.unwrap_or_default(), |since: Instant| {
            since.elapsed().as_millis() as u64
        });
        let retention = TopicTierSettings::resolve(image, &topic.name, node)
            .after_delivery_delay(Some(protocol::wall_ms()))
            .total;
        let (error, error_ms) = status
            .failure
            .clone()
            .map_or_default(|(error, since)| (error, age_ms(since)));
        TableStatus {
            topic: topic.name.to_string(),
            mode: settings.mode.name().to_owned(),
            writer: writer_of(topic).map(BrokerId::get),
            location: pointer.map_or_default(|pointer| url(&pointer.directory)),
            metadata_location: pointer
                .and_then(|pointer| Some(url(&pointer.metadata_key()?)))
                .unwrap_or_default(),
            contents: status
                .table
                .as_ref()
                .map(|table| rebuild::describe(&table.version, image, topic)),
            lag_offsets: status.lag_offsets,
            lag_ms: status.lag().as_millis() as u64,
            target_lag_ms: settings.target_lag.as_millis() as u64,
            topic_retention_ms: retention.ms.map(i64::unsigned_abs),
            error,
            error_ms,
            publication: status
                .publication
                .as_ref()
                .map(|copy| copy.describe(pointer.map(|pointer| &pointer.metadata_file))),
            outlives_topic: settings.outlives_topic,
            released: released_offsets(image, topic.id),
        }
    }
}
