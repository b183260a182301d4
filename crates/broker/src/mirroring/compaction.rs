//! Checks fetched batches against the compaction of both clusters before they are appended.
//!
//! The copied settings may be old, most of all after a pause, so the source's are read again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_client::{ConfigEntry, FetchedRecords, KafkaClient};
use metadata::configs::{TopicSettings, topic_keys};
use mirror::link::copy::{CopyFailure, has_compaction_gap};
use protocol::TopicName;
use protocol::batch::BatchHeader;
use replication::FetchIsolation;
use tokio::time::Instant;

use super::MirrorManager;
use super::fetcher::{PendingFetch, SHORT_BACKOFF};

/// How long the source's settings are used before they are read again.
const SETTINGS_LIFETIME: Duration = Duration::from_secs(1);

/// A topic's compaction settings. Both times are `i64::MAX` if it is not compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Compaction {
    min_lag_ms: i64,
    delete_retention_ms: i64,
}

impl Compaction {
    const OFF: Self = Self {
        min_lag_ms: i64::MAX,
        delete_retention_ms: i64::MAX,
    };

    fn of_mirror(settings: &TopicSettings) -> Self {
        if !settings.cleanup_policy.compact {
            return Self::OFF;
        }
        let millis = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        Self {
            min_lag_ms: millis(settings.min_compaction_lag),
            delete_retention_ms: millis(settings.delete_retention),
        }
    }

    fn of_source(configs: &[ConfigEntry]) -> Self {
        if !ConfigEntry::value_of(configs, topic_keys::CLEANUP_POLICY.name)
            .is_some_and(|policy| policy.contains("compact"))
        {
            return Self::OFF;
        }
        let millis = |key| {
            ConfigEntry::value_of(configs, key)?
                .parse::<i64>()
                .ok()
                .filter(|&millis| millis >= 0)
        };
        Self {
            min_lag_ms: millis(topic_keys::MIN_COMPACTION_LAG_MS.name).unwrap_or(0),
            delete_retention_ms: millis(topic_keys::DELETE_RETENTION_MS.name).unwrap_or(i64::MAX),
        }
    }
}

/// One fetcher's check, with the source's recent settings or the errors from reading them.
#[derive(Debug, Default)]
pub(super) struct CompactionCheck(BTreeMap<TopicName, (Instant, Result<Compaction, String>)>);

/// Partitions with their responses.
pub(super) type Fetched<'a, 'b> = Vec<(&'a PendingFetch<'b>, FetchedRecords)>;

impl CompactionCheck {
    /// Returns the responses that may be appended. The other partitions fail, or are fetched again.
    pub(super) async fn filter<'a, 'b>(
        &mut self,
        manager: &MirrorManager,
        client: &KafkaClient,
        fetched: Fetched<'a, 'b>,
        now_ms: i64,
    ) -> Fetched<'a, 'b> {
        let image = manager.image();
        self.0
            .retain(|_, (read_at, _)| read_at.elapsed() < SETTINGS_LIFETIME);
        let (mut accepted, mut compacted) = (Vec::new(), Vec::new());
        let (mut own_settings, mut unknown) = (BTreeMap::new(), BTreeSet::new());
        for (fetch, records) in fetched {
            let (partition, position) = (&fetch.route.partition, fetch.position);
            let (topic, is_empty) = (&partition.name.topic, position.log_start == position.log_end);
            if is_empty {
                partition.state.lock().progress.note_complete_as_of(now_ms);
            }
            if records.batches.is_empty() {
                accepted.push((fetch, records));
                continue;
            }
            let resolve = || {
                Compaction::of_mirror(&TopicSettings::resolve(
                    &image,
                    topic,
                    &manager.broker.node_defaults,
                ))
            };
            let own = *own_settings.entry(topic).or_insert_with(resolve);
            let has_gap = !is_empty && has_compaction_gap(&records.batches, position.log_end);
            if has_gap || own != Compaction::OFF {
                unknown.extend((!self.0.contains_key(topic)).then(|| topic.clone()));
                compacted.push((fetch, records, own, has_gap));
            } else {
                accepted.push((fetch, records));
            }
        }
        self.read_settings(client, Vec::from_iter(unknown)).await;
        for (fetch, records, own, has_gap) in compacted {
            let partition = &fetch.route.partition;
            let checked = match self.0[&partition.name.topic].1.clone() {
                Err(why) => Err(format!("cannot read the source's compaction settings: {why}")),
                // This cluster would remove records that the source keeps.
                Ok(source) if source.min_lag_ms > own.min_lag_ms => {
                    Err("the source's new compaction settings are not copied yet".to_owned())
                }
                Ok(source) if has_gap => {
                    let stored = image.mirrors.partitions.get(&partition.tp);
                    let horizon_ms = stored.map_or(0, |stored| stored.tombstone_horizon_ms);
                    let retention_ms = own
                        .delete_retention_ms
                        .min(source.delete_retention_ms)
                        .min(now_ms - horizon_ms);
                    has_all_tombstones(fetch, &records, now_ms, retention_ms).await
                }
                Ok(_) => Ok(true),
            };
            match checked {
                Ok(true) => {
                    let mut state = partition.state.lock();
                    if has_gap
                        && (own != Compaction::OFF || self.0[&partition.name.topic].1 != Ok(Compaction::OFF))
                    {
                        state.progress.on_unchecked_gap();
                    }
                    accepted.push((fetch, records));
                }
                Ok(false) => fetch.fail(CopyFailure::TombstonesMissed {
                    log_end: fetch.position.log_end,
                }),
                Err(why) => partition.on_error(why, true, SHORT_BACKOFF),
            }
        }
        accepted
    }

    /// Adds an entry for each of the topics.
    async fn read_settings(&mut self, client: &KafkaClient, topics: Vec<TopicName>) {
        let read = client.topic_configs(&topics).await;
        for topic in topics {
            let settings = match read.as_ref().map(|configs| configs.get(&topic)) {
                Ok(Some(Ok(configs))) => Ok(Compaction::of_source(configs)),
                Ok(Some(Err(error))) => Err(error.to_string()),
                Ok(None) => Err("its response omits the topic".to_owned()),
                Err(error) => Err(error.to_string()),
            };
            self.0.insert(topic, (Instant::now(), settings));
        }
    }
}

/// Whether the gaps in `records` are too recent to have held a tombstone or marker that the mirror needs.
async fn has_all_tombstones(
    fetch: &PendingFetch<'_>,
    records: &FetchedRecords,
    now_ms: i64,
    retention_ms: i64,
) -> Result<bool, String> {
    let state = &fetch.route.partition.state;
    if let Ok(first) = BatchHeader::parse(&records.batches) {
        state
            .lock()
            .progress
            .on_compaction_gap(first.leader_epoch, fetch.route.source_epoch);
    }
    let may_miss = || state.lock().progress.may_miss_tombstones(now_ms, retention_ms);
    if !may_miss() {
        return Ok(true);
    }
    // A new leader does not know when the copy was last complete, but what follows the log's end is newer than the
    // log's records.
    if fetch.position.high_watermark < fetch.position.log_end {
        return Err("the copied records are not committed yet".to_owned());
    }
    let newest = fetch
        .replica
        .max_timestamp(None, FetchIsolation::ReadUncommitted)
        .await;
    if let Some(newest) = newest
        .map_err(|error| error.to_string())?
        .filter(|newest| newest.timestamp <= now_ms)
    {
        state.lock().progress.note_complete_as_of(newest.timestamp);
    }
    Ok(!may_miss())
}
