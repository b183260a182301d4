//! The backup of the schema registry. `_schemas` need not be tiered, so the registry never depends on the store.

use protocol::grpc::v1::SchemasBackup;
use protocol::{LeaderEpoch, Offset, TopicId};
use tokio::time::Instant;

use super::{
    Backups, RestoreError, cluster_directory, read_first, version_key, version_of, versions, write_version,
};
use crate::format;

/// A version has the end offset in this many low bits, and the leader epoch above them.
pub(super) const OFFSET_BITS: u32 = 32;

pub(super) fn schemas_directory(cluster: &str, topic: TopicId) -> String {
    format!("{cluster}/backup/schemas/{topic}")
}

/// Has a small object for each version of the schemas. Its name reveals the loss of that version.
fn positions_directory(cluster: &str, topic: TopicId) -> String {
    format!("{cluster}/backup/schema-positions/{topic}")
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
                read => Ok(read.map(|_| true)?),
            };
        }
        let positions = positions_directory(&cluster_directory(&image), topic);
        let written = versions(&*store.bucket, &positions).await?;
        if !written
            .iter()
            .any(|object| version_of(object) == version(position))
        {
            return Ok(false);
        }
        let mut listed = versions(&*store.bucket, &directory).await?;
        listed.retain(|object| object.key == key);
        let is_intact = match read_first::<SchemasBackup>(&*store.bucket, &listed, &mut Vec::new()).await {
            Err(error) if error.concerns_object() => false,
            read => read?.is_some(),
        };
        *store.backups.schemas_checked.lock() = is_intact.then(Instant::now);
        Ok(is_intact)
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
        let positions = positions_directory(&cluster, topic);
        let text =
            bytes::Bytes::from_static(b"This object's name is a version of the backup of the schemas.\n");
        write_version(self.0, &positions, version(position), text, true).await?;
        Ok(super::back_up_metadata(self.0).await?)
    }

    /// Reads the schemas in the backup of `source`, and adds the missing and damaged versions to `problems`.
    pub async fn schemas(
        self,
        source: &str,
        problems: &mut Vec<String>,
    ) -> Result<Option<SchemasBackup>, RestoreError> {
        let Ok(topic) = self.cluster_backup(source).await?.schemas_id.parse::<TopicId>() else {
            return Ok(None);
        };
        // A running source writes the position last, so it is listed first.
        let written = versions(self.bucket()?, &positions_directory(source, topic)).await?;
        let directory = schemas_directory(source, topic);
        let versions = versions(self.bucket()?, &directory).await?;
        let newest = written.first().map_or(0, version_of);
        if versions.first().is_some_and(|found| version_of(found) < newest) {
            problems.push(format!(
                "the newest backup of the schemas, {}, is missing, so an older one is used. Import the later schemas with \
                 their ids before any new schema is registered",
                version_key(&directory, newest)
            ));
        }
        match read_first(self.bucket()?, &versions, problems).await {
            Err(error) if error.concerns_object() => Ok(None),
            read => Ok(read?),
        }
    }
}
