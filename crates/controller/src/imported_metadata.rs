//! The metadata of a Kafka cluster, which `ottla import kafka` stores next to each controller's metadata log. The
//! controller that bootstraps the cluster commits its copy atomically with the cluster id. The file has no effect after
//! that, and is deleted.
//!
//! ```text
//! imported-metadata   lineage id, 16 bytes | protobuf MetadataEntry | CRC-32C u32 of both, big-endian
//! ```

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use metadata::{ClusterImage, records};
use prost::Message;
use protocol::grpc::v1::{MetadataEntry, MetadataRecord};
use protocol::{ClaimId, LineageId};
use storage::format::framing::Framing;
use tokio::sync::watch;

/// The name of the file, in the metadata log's directory, that stores the imported metadata.
pub const FILE_NAME: &str = "imported-metadata";

/// The records that an imported cluster starts with, and the lineage id of its metadata log. Imported brokers accept
/// only a log with that id.
#[derive(Clone)]
pub struct ImportedMetadata {
    pub(crate) lineage: LineageId,
    pub(crate) records: Arc<[MetadataRecord]>,
}

impl ImportedMetadata {
    /// `records` must apply to an image that has only the cluster id and the feature levels.
    pub fn new(lineage: LineageId, records: Vec<MetadataRecord>) -> Self {
        Self {
            lineage,
            records: records.into(),
        }
    }

    /// Stores the metadata in a controller's directory, readable only by its owner.
    pub fn store(&self, dir: &Path) -> io::Result<()> {
        let mut bytes = self.lineage.to_vec();
        bytes.extend(records::entry(ClaimId::ZERO, self.records.to_vec()).encode_to_vec());
        storage::write_for_owner(&dir.join(FILE_NAME), &Framing::Binary.encode(bytes))
    }

    /// Loads the metadata from a directory. Returns `None` if there is no file. Blocking.
    pub(crate) fn load(dir: &Path) -> io::Result<Option<Self>> {
        let path = dir.join(FILE_NAME);
        let damaged = || {
            let message = format!(
                "{} is damaged, or was written by a newer version. Run `ottla import kafka` again with empty directories",
                path.display()
            );
            io::Error::new(io::ErrorKind::InvalidData, message)
        };
        let bytes = storage::read_if_present(&path)?;
        bytes
            .map(|bytes| Self::decode(&bytes).ok_or_else(damaged))
            .transpose()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (lineage, entry) = Framing::Binary.decode(bytes)?.split_at_checked(16)?;
        let entry = MetadataEntry::decode(entry).ok()?;
        let is_applicable = entry.format_version == records::METADATA_FORMAT_VERSION
            && ClusterImage::default().speculate(&entry.records).is_ok();
        is_applicable.then_some(Self::new(LineageId::from_slice(lineage)?, entry.records))
    }

    /// Deletes the file once any controller has bootstrapped the cluster from the same metadata.
    pub(crate) async fn forget_after_bootstrap(
        self,
        dir: PathBuf,
        mut images: watch::Receiver<Arc<ClusterImage>>,
    ) {
        let bootstrapped = images.wait_for(|image| image.cluster_id.is_some()).await;
        let Ok(lineage) = bootstrapped.map(|image| image.lineage_id()) else {
            return;
        };
        let path = dir.join(FILE_NAME);
        if lineage != Some(self.lineage) {
            tracing::error!(
                file = %path.display(),
                "the cluster was bootstrapped without the Kafka metadata that this controller imported. Stop all nodes, and \
                 run `ottla import kafka` on every one with the same --kafka-metadata and empty directories"
            );
            return;
        }
        let removed = tokio::task::spawn_blocking(move || storage::remove_durably(&path)).await;
        if let Ok(Err(error)) = removed {
            tracing::warn!(dir = %dir.display(), %error, "cannot remove {FILE_NAME}, which is no longer needed");
        }
    }
}

/// Shows no records, because there may be hundreds of thousands.
impl fmt::Debug for ImportedMetadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "ImportedMetadata({}, {} records)",
            self.lineage,
            self.records.len()
        )
    }
}

#[cfg(test)]
mod tests {
    use protocol::TopicId;

    use super::*;

    #[test]
    fn the_file_round_trips_and_any_damage_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        assert!(ImportedMetadata::load(dir.path()).unwrap().is_none());
        let topic = records::topic_record(TopicId::random(), &"orders".parse().unwrap());
        let stored = ImportedMetadata::new(LineageId::random(), vec![topic]);
        stored.store(dir.path()).unwrap();
        let loaded = ImportedMetadata::load(dir.path()).unwrap().unwrap();
        assert_eq!((loaded.lineage, loaded.records), (stored.lineage, stored.records));

        let bytes = std::fs::read(dir.path().join(FILE_NAME)).unwrap();
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert!(ImportedMetadata::decode(&flipped).is_none());
            assert!(ImportedMetadata::decode(&bytes[..at]).is_none());
        }
    }
}
