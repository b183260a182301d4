//! The backup of the schema registry. `_schemas` need not be tiered, so the registry never depends on the store.

use metadata::configs::{SCHEMAS_TOPIC, is_registry_topic};
use protocol::grpc::v1::{SchemasBackup, TierCut};
use protocol::{LeaderEpoch, Offset, TopicId};
use tokio::time::Instant;

use super::cut_store::cuts_directory;
use super::{
    Backups, RestoreError, cluster_directory, read_first, read_newest, version_key, version_of, versions,
    write_version,
};
use crate::format;

/// A version has the end offset in this many low bits, and the leader epoch above them.
pub(super) const OFFSET_BITS: u32 = 32;

pub(super) fn schemas_directory(cluster: &str, topic: TopicId) -> String {
    format!("{cluster}/backup/schemas/{topic}")
}

/// The newest of those `keys` that belong to the topic with this id, or an empty string.
pub(super) fn newest_key(topic_id: &str, keys: [&str; 2]) -> String {
    let of_topic = keys
        .into_iter()
        .filter(|key| key.rsplit('/').nth(1) == Some(topic_id));
    of_topic.max().unwrap_or_default().to_owned()
}

/// Orders the states of `_schemas`, also across a truncation.
fn version((epoch, end): (LeaderEpoch, Offset)) -> u64 {
    (u64::from(epoch.get().unsigned_abs()) << OFFSET_BITS) | (end.get() as u64).min(u32::MAX.into())
}

impl Backups<'_> {
    /// Whether the store has the records of `_schemas` up to `position`: its leader epoch and its end offset.
    /// Their checksum is checked once per sweep interval.
    pub async fn has_schemas(
        self,
        topic: TopicId,
        position: (LeaderEpoch, Offset),
    ) -> Result<bool, RestoreError> {
        let (image, store) = (self.0.controller.image(), self.0.configured_store()?);
        let directory = schemas_directory(&cluster_directory(&image), topic);
        let key = version_key(&directory, version(position));
        let checked = *store.backups.schemas_checked.lock();
        let is_due = checked.is_none_or(|at| at.elapsed() >= self.0.settings(&image).sweep_interval());
        if !is_due {
            return match store.bucket.get(&key, 0..1).await {
                Err(error) if error.concerns_object() => Ok(false),
                Err(error) => Err(error.into()),
                Ok(_) => {
                    *store.backups.schemas_key.lock() = key;
                    Ok(true)
                }
            };
        }
        let mut listed = versions(&*store.bucket, &directory).await?;
        listed.retain(|object| object.key == key);
        let is_intact = match read_first::<SchemasBackup>(&*store.bucket, &listed, &mut Vec::new()).await {
            Err(error) if error.concerns_object() => false,
            read => read?.is_some(),
        };
        *store.backups.schemas_checked.lock() = is_intact.then(Instant::now);
        if is_intact {
            *store.backups.schemas_key.lock() = key;
        }
        Ok(is_intact)
    }

    /// Returns this cluster's newest backup of the schemas and its position, if it predates `epoch` and has not been dismissed.
    pub async fn earlier_schemas(
        self,
        epoch: LeaderEpoch,
    ) -> Result<Option<((LeaderEpoch, Offset), SchemasBackup)>, RestoreError> {
        let image = self.0.controller.image();
        // A mirror is truncated on purpose.
        let topic = image.topic(SCHEMAS_TOPIC).filter(|topic| {
            is_registry_topic(&image, &topic.name) && image.mirrors.unpromoted(topic.id).is_none()
        });
        let Some(topic) = topic.filter(|_| image.tiering.state.owner.is_some()) else {
            return Ok(None);
        };
        let bucket = &*self.own_store(&image)?.bucket;
        let mut listed = versions(bucket, &schemas_directory(&cluster_directory(&image), topic.id)).await?;
        listed.truncate(1);
        let stored = listed.first().map_or(0, version_of);
        listed.retain(|newest| stored < version((epoch, Offset::ZERO)) && !self.is_finished(&newest.key));
        let position = (
            LeaderEpoch((stored >> OFFSET_BITS) as i32),
            Offset(i64::from(stored as u32)),
        );
        match read_first(bucket, &listed, &mut Vec::new()).await {
            Err(error) if error.concerns_object() => Ok(None),
            read => Ok(read?.map(|backup| (position, backup))),
        }
    }

    /// Records that nothing more is to be taken from the newest backup of the schemas.
    pub async fn dismiss_lost_schemas(self) -> Result<(), RestoreError> {
        let image = self.0.controller.image();
        let Some(topic) = image.topic(SCHEMAS_TOPIC) else {
            return Ok(());
        };
        let listed = versions(
            self.bucket()?,
            &schemas_directory(&cluster_directory(&image), topic.id),
        )
        .await?;
        match listed.first() {
            Some(newest) => self.finish(newest.key.clone()).await,
            None => Ok(()),
        }
    }

    /// Writes the records of `_schemas` up to `position`, and then the backup of the metadata, which names them.
    pub async fn write_schemas(
        self,
        topic: TopicId,
        position: (LeaderEpoch, Offset),
        schemas: &SchemasBackup,
    ) -> Result<(), RestoreError> {
        let cluster = cluster_directory(&self.0.controller.image());
        let directory = schemas_directory(&cluster, topic);
        write_version(
            self.0,
            &directory,
            version(position),
            format::encode(schemas),
            true,
        )
        .await?;
        *self.0.configured_store()?.backups.schemas_key.lock() = version_key(&directory, version(position));
        Ok(super::back_up_metadata(self.0).await?)
    }

    /// Reads the schemas in the backup of `source`, and adds the missing and damaged versions to `problems`.
    pub async fn schemas(
        self,
        source: &str,
        problems: &mut Vec<String>,
    ) -> Result<Option<SchemasBackup>, RestoreError> {
        let backup = self.cluster_backup(source).await?;
        let Ok(topic) = backup.schemas_id.parse::<TopicId>() else {
            return Ok(None);
        };
        // A running source writes the schemas before it names them, so they are listed last.
        let cut = match read_newest::<TierCut>(self.bucket()?, &cuts_directory(source)).await {
            Err(error) if error.concerns_object() => TierCut::default(),
            read => read?.unwrap_or_default(),
        };
        let directory = schemas_directory(source, topic);
        let versions = versions(self.bucket()?, &directory).await?;
        let newest = newest_key(&backup.schemas_id, [&backup.schemas_key, &cut.schemas_key]);
        if versions.first().map_or("", |found| &found.key) < newest.as_str() {
            problems.push(format!(
                "the newest backup of the schemas, {newest}, is missing. Import the schemas that are not restored with their \
                 ids before any new schema is registered"
            ));
        }
        match read_first(self.bucket()?, &versions, problems).await {
            Err(error) if error.concerns_object() => Ok(None),
            read => Ok(read?),
        }
    }
}
