//! The first users of a cluster. `ottla format --add-scram` leaves them beside the metadata log of each controller, and
//! whichever founds the cluster writes its own into the log, in the same entry as the cluster's name: there is no moment
//! in which the cluster is there and nobody can log in.
//!
//! The file can be read by its owner alone and is gone once the cluster is founded. It has an effect at no other time, so
//! that a copy that was kept cannot bring a removed user back.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use metadata::{ClusterImage, access, records};
use prost::Message;
use protocol::ClaimId;
use protocol::grpc::v1::{MetadataEntry, MetadataRecord, metadata_record::Record};
use security::scram::{ScramCredential, ScramMechanism};
use tokio::sync::watch;

/// The file's name within the directory of the metadata log.
pub const FILE_NAME: &str = "first-credentials";

/// What users log in with before anybody could have been added.
#[derive(Clone, Default)]
pub struct FirstCredentials(Vec<MetadataRecord>);

/// The file is there, and cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FirstCredentialsError {
    /// The system refuses.
    #[error("cannot read {}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// What the system said.
        #[source]
        source: io::Error,
    },
    /// Somebody else wrote it, or a newer version.
    #[error(
        "{} was not written by `ottla format --add-scram` of this version: remove it and format again",
        path.display()
    )]
    Malformed {
        /// The file.
        path: PathBuf,
    },
}

impl FirstCredentials {
    /// Of these users.
    pub fn new<'a>(
        credentials: impl IntoIterator<Item = (&'a str, ScramMechanism, &'a ScramCredential)>,
    ) -> Self {
        let credentials = credentials.into_iter();
        let records = credentials.map(|(user, mechanism, credential)| {
            access::credential_record(user, mechanism, Some(credential))
        });
        Self(records.collect())
    }

    /// Leaves them in a formatted directory, for a controller that starts there.
    pub fn store(&self, dir: &Path) -> io::Result<()> {
        let entry = records::entry(ClaimId::ZERO, self.0.clone());
        storage::write_for_owner(&dir.join(FILE_NAME), &entry.encode_to_vec())
    }

    /// Reads what was left in a directory; nothing where there is no file.
    pub(crate) fn load(dir: &Path) -> Result<Self, FirstCredentialsError> {
        let path = dir.join(FILE_NAME);
        let bytes = match storage::read_if_present(&path) {
            Ok(Some(bytes)) => bytes,
            Ok(None) => return Ok(Self::default()),
            Err(source) => return Err(FirstCredentialsError::Io { path, source }),
        };
        let entry = MetadataEntry::decode(&*bytes).ok();
        let entry = entry.filter(|entry| {
            let is_credential =
                |record: &MetadataRecord| matches!(record.record, Some(Record::ScramCredential(_)));
            entry.format_version == records::METADATA_FORMAT_VERSION
                && entry.records.iter().all(is_credential)
        });
        entry
            .map(|entry| Self(entry.records))
            .ok_or(FirstCredentialsError::Malformed { path })
    }

    /// What the first entry of the log has beside the cluster's name.
    pub(crate) fn records(&self) -> &[MetadataRecord] {
        &self.0
    }

    fn users(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|record| match &record.record {
            Some(Record::ScramCredential(credential)) => Some(credential.user.as_str()),
            _ => None,
        })
    }

    /// Removes the file once the cluster is founded, by whichever controller.
    pub(crate) async fn forget_once_founded(
        self,
        dir: PathBuf,
        mut images: watch::Receiver<Arc<ClusterImage>>,
    ) {
        if self.0.is_empty() {
            return;
        }
        let Ok(image) = images
            .wait_for(|image| image.cluster_id.is_some())
            .await
            .map(|image| Arc::clone(&image))
        else {
            return;
        };
        let is_known = |user: &str| image.scram_credentials.keys().any(|(known, _)| known == user);
        let unknown: Vec<&str> = self.users().filter(|user| !is_known(user)).collect();
        if !unknown.is_empty() {
            tracing::warn!(
                users = ?unknown,
                "these users of `ottla format --add-scram` do not exist: the controller that founded the cluster was \
                 formatted without them. While the cluster is empty, format all controllers again with them; or add them \
                 with `ottla users set-password`, by a listener that asks for no login"
            );
        }
        let path = dir.join(FILE_NAME);
        let removed = tokio::task::spawn_blocking({
            let path = path.clone();
            move || storage::remove_durably(&path)
        });
        if let Ok(Err(error)) = removed.await {
            let path = path.display();
            tracing::warn!(%path, %error, "the first credentials are in the metadata log; remove this file");
        }
    }
}

/// Says how many there are: what they are is secret.
impl fmt::Debug for FirstCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FirstCredentials({})", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::EndTransactionRecord;

    use super::*;

    #[test]
    fn they_are_read_as_they_were_stored_and_by_their_owner_alone() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().expect("temp dir");
        let load = || FirstCredentials::load(dir.path());
        assert_eq!(load().expect("no file").records(), []);
        let credential = ScramCredential {
            salt: vec![1],
            stored_key: vec![2; 32],
            server_key: vec![3; 32],
            iterations: 4096,
        };
        let stored = FirstCredentials::new([("admin", ScramMechanism::Sha256, &credential)]);
        stored.store(dir.path()).expect("written");
        assert_eq!(load().expect("our own").records(), stored.records());
        let path = dir.path().join(FILE_NAME);
        let mode = std::fs::metadata(&path).expect("there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(format!("{stored:?}"), "FirstCredentials(1)");

        let other = records::entry(
            ClaimId::ZERO,
            vec![records::record(Record::EndTransaction(EndTransactionRecord {}))],
        );
        for bytes in [b"text".to_vec(), other.encode_to_vec()] {
            std::fs::write(&path, bytes).expect("written");
            load().expect_err("not ours");
        }
    }
}
