//! Chooses the partition of each copied record, so that a key's records stay together and its producers find them.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, ensure};
use protocol::grpc::v1::{FindRequest, KeyHash, SearchRange};
use protocol::key_hash::{self, KeySample};
use serde::{Deserialize, Serialize};

use super::CopyArgs;
use super::cluster::{Cluster, Topic};
use crate::admin::{ConnectionArgs, review};

/// The number of partitions with records, and of offsets at the end of each, whose keys are examined.
const SAMPLE: (usize, i64) = (32, 200);
/// Longer keys are not examined, and this is all that is read of a value.
const SAMPLED_KEY_BYTES: u32 = 1024;
/// How long a warning may take, so that a partition without a leader does not hold up a change.
const WARNING_TIMEOUT: Duration = Duration::from_secs(5);
const CHOOSE_HASH: &str = "the source's partitions show no single hash, so the copy's producers could look for a key in another \
    partition. Choose --partitioner murmur2 like the Java client, crc32 like librdkafka, or fnv1a like Sarama";

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Routing {
    /// Whether a record goes to the partition with the same number, unless its key has changed.
    pub(super) keeps_partitions: bool,
    /// The [`KeyHash`] of the destination, if it is known.
    pub(super) hash: Option<i32>,
}

impl Routing {
    /// Records without a key stay in the order of their source partition. librdkafka does not hash an empty key either.
    pub(super) fn partition(
        self,
        source: i32,
        key: Option<&[u8]>,
        has_new_key: bool,
        partitions: usize,
    ) -> anyhow::Result<i32> {
        let hash = self.key_hash();
        match key.filter(|key| !key.is_empty() || hash != Some(KeyHash::Crc32)) {
            Some(key) if partitions > 1 && (has_new_key || !self.keeps_partitions) => {
                Ok(key_hash::partition(hash.context(CHOOSE_HASH)?, key, partitions).get())
            }
            _ => Ok(source % partitions as i32),
        }
    }

    fn key_hash(self) -> Option<KeyHash> {
        KeyHash::try_from(self.hash?).ok()
    }
}

impl fmt::Display for Routing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.key_hash() {
            _ if self.keeps_partitions => "records keep their partitions",
            Some(KeyHash::Murmur2) => "keys are hashed with murmur2",
            Some(KeyHash::Crc32) => "keys are hashed with crc32",
            Some(KeyHash::Fnv1a) => "keys are hashed with fnv1a",
            _ => "no key is hashed",
        })
    }
}

pub(super) fn chosen_hash(args: &CopyArgs) -> Option<KeyHash> {
    args.key_hash.as_deref().map(|name| match name {
        "crc32" => KeyHash::Crc32,
        "fnv1a" => KeyHash::Fnv1a,
        _ => KeyHash::Murmur2,
    })
}

/// `existing` is the hash of the keys that the destination has already.
pub(super) async fn choose(
    args: &CopyArgs,
    from: &Cluster,
    source: &Topic,
    partitions: usize,
    existing: KeyHash,
) -> anyhow::Result<Routing> {
    let single = |hash: KeyHash| (![KeyHash::Unknown, KeyHash::Mixed].contains(&hash)).then_some(hash);
    let sample = sample_keys(from, source).await?;
    let of_source = single(sample.hash(source.partitions));
    let wanted = chosen_hash(args).or_else(|| single(existing));
    let routing = Routing {
        keeps_partitions: partitions == source.partitions && (wanted.is_none() || wanted == of_source),
        hash: wanted.or(of_source).map(i32::from),
    };
    // A wrong guess would split each key's records. If the sample has no key, the copy stops at the first one that it meets.
    ensure!(
        routing.keeps_partitions || routing.hash.is_some() || partitions == 1 || sample.is_empty(),
        "{CHOOSE_HASH}"
    );
    Ok(routing)
}

async fn sample_keys(cluster: &Cluster, topic: &Topic) -> anyhow::Result<KeySample> {
    let bounds = cluster
        .start_offsets(topic)
        .await?
        .into_iter()
        .zip(cluster.end_offsets(topic).await?);
    let ranges = (0..)
        .zip(bounds)
        .filter(|(_, (start, end))| start < end)
        .map(|(partition, (_, end))| SearchRange {
            partition,
            from_offset: Some((end - SAMPLE.1).max(0)),
            until_offset: None,
        });
    let (ranges, mut sample): (Vec<_>, _) = (ranges.take(SAMPLE.0).collect(), KeySample::default());
    // Even without ranges, the call shows whether the caller may read the topic.
    let request = FindRequest {
        cut_to_bytes: Some(SAMPLED_KEY_BYTES),
        include_uncommitted: true,
        limit: Some(SAMPLE.0 as u64 * SAMPLE.1.unsigned_abs()),
        ..topic.request(ranges)
    };
    for found in cluster.find(request).await?.collect().await? {
        if let Some(record) = found.record.filter(|record| record.key_bytes.is_none()) {
            sample.add(found.partition, record.key.as_deref());
        }
    }
    Ok(sample)
}

/// Warns that more partitions would separate a topic's keys from their earlier records, unless its latest records have none.
pub(in crate::admin) async fn warn_of_moved_keys(target: &ConnectionArgs, name: &str, total: i32) {
    let inspect = Box::pin(async {
        let cluster = Cluster::connect(target).await?;
        let topic = cluster.topic(name).await?.context("the topic is gone")?;
        let is_empty = cluster.start_offsets(&topic).await? == cluster.end_offsets(&topic).await?;
        let is_compacted = topic.setting("cleanup.policy").contains("compact");
        anyhow::Ok((
            !is_empty && (is_compacted || !sample_keys(&cluster, &topic).await?.is_empty()),
            is_compacted,
        ))
    });
    let moves = match tokio::time::timeout(WARNING_TIMEOUT, inspect)
        .await
        .ok()
        .and_then(Result::ok)
    {
        Some((false, _)) => return,
        Some((true, true)) => format!(
            "{name} is compacted, and a key that moves to another partition keeps its old value in the first"
        ),
        Some((true, false)) => {
            format!("{name} has keys, and a key that moves to another partition can be read out of order")
        }
        None => format!("if {name} has keys, one that moves to another partition can be read out of order"),
    };
    review::print([format!(
        "{moves}. `ottla topics copy {name} NEW --partitions {total}` keeps each key's records together"
    )]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_hashed_again_only_if_it_or_the_partition_count_has_changed() {
        let routing = |keeps_partitions, hash: Option<KeyHash>| Routing {
            keeps_partitions,
            hash: hash.map(i32::from),
        };
        let hashed = key_hash::partition(KeyHash::Crc32, b"k", 100).get();
        let (keeping, hashing) = (
            routing(true, Some(KeyHash::Crc32)),
            routing(false, Some(KeyHash::Crc32)),
        );
        assert_eq!(keeping.partition(7, Some(b"k"), false, 100).unwrap(), 7);
        assert_eq!(keeping.partition(7, Some(b"k"), true, 100).unwrap(), hashed);
        assert_eq!(hashing.partition(7, Some(b"k"), false, 100).unwrap(), hashed);
        assert_eq!(hashing.partition(7, None, false, 4).unwrap(), 3);
        assert!(routing(true, None).partition(7, Some(b"k"), true, 100).is_err());
    }
}
