//! The initial users of a cluster. `ottla format --add-scram` stores them next to each controller's metadata log. The
//! controller that bootstraps the cluster writes its copy to the log in the same entry as the cluster id, so the
//! cluster never exists without a user who can log in. `ottla setup` adds the ACL of its scraper in the same way.
//!
//! Only its owner can read the file, and it is deleted once the cluster is bootstrapped. It has no effect after that,
//! so a leftover copy cannot restore a deleted user.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use metadata::{ClusterImage, access, records};
use prost::Message;
use protocol::ClaimId;
use protocol::grpc::v1::{MetadataEntry, MetadataRecord, metadata_record::Record};
use security::acl::AclBinding;
use security::scram::{ScramCredential, ScramMechanism};
use tokio::sync::watch;

/// The name of the file, in the metadata log's directory, that stores the initial SCRAM credentials.
pub const FILE_NAME: &str = "first-credentials";

/// The SCRAM credentials that a new cluster starts with.
#[derive(Clone, Default)]
pub struct InitialScramCredentials(Vec<MetadataRecord>);

/// Why an existing credentials file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum InitialScramCredentialsError {
    /// The file cannot be read.
    #[error("cannot read {}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        #[source]
        source: io::Error,
    },
    /// The file is damaged, or was written by another program or a newer version.
    #[error(
        "{} was not written by `ottla format --add-scram` of this version: remove it and format again",
        path.display()
    )]
    Malformed {
        /// The file.
        path: PathBuf,
    },
}

impl InitialScramCredentials {
    /// Collects the given users' credentials.
    pub fn new<'a>(
        credentials: impl IntoIterator<Item = (&'a str, ScramMechanism, &'a ScramCredential)>,
    ) -> Self {
        let credentials = credentials.into_iter();
        let records = credentials.map(|(user, mechanism, credential)| {
            access::credential_record(user, mechanism, Some(credential))
        });
        Self(records.collect())
    }

    /// Adds an ACL that the cluster starts with.
    pub fn with_acl(mut self, acl: &AclBinding) -> Self {
        self.0.push(access::acl_record(acl));
        self
    }

    /// Stores the credentials in a formatted directory, for the controller that will start there.
    pub fn store(&self, dir: &Path) -> io::Result<()> {
        let entry = records::entry(ClaimId::ZERO, self.0.clone());
        storage::write_for_owner(&dir.join(FILE_NAME), &entry.encode_to_vec())
    }

    /// Loads the credentials from a directory. They are empty if there is no file.
    pub(crate) fn load(dir: &Path) -> Result<Self, InitialScramCredentialsError> {
        let path = dir.join(FILE_NAME);
        let bytes = match storage::read_if_present(&path) {
            Ok(Some(bytes)) => bytes,
            Ok(None) => return Ok(Self::default()),
            Err(source) => return Err(InitialScramCredentialsError::Io { path, source }),
        };
        let entry = MetadataEntry::decode(&*bytes).ok();
        let entry = entry.filter(|entry| {
            let is_credential = |record: &MetadataRecord| {
                matches!(record.record, Some(Record::ScramCredential(_) | Record::Acl(_)))
            };
            entry.format_version == records::METADATA_FORMAT_VERSION
                && entry.records.iter().all(is_credential)
        });
        entry
            .map(|entry| Self(entry.records))
            .ok_or(InitialScramCredentialsError::Malformed { path })
    }

    /// The records, which are written to the metadata log together with the cluster id at bootstrap.
    pub(crate) fn records(&self) -> &[MetadataRecord] {
        &self.0
    }

    fn users(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|record| match &record.record {
            Some(Record::ScramCredential(credential)) => Some(credential.user.as_str()),
            _ => None,
        })
    }

    /// Deletes the initial credentials file once any controller has bootstrapped the cluster.
    pub(crate) async fn forget_after_bootstrap(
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
                "the listed users from `ottla format --add-scram` were not created, because the controller that \
                 bootstrapped the cluster was formatted without them. If the cluster is empty, format all \
                 controllers again with them. Otherwise add them with `ottla users set-password` through a listener \
                 without authentication"
            );
        }
        let path = dir.join(FILE_NAME);
        let removed = tokio::task::spawn_blocking({
            let path = path.clone();
            move || storage::remove_durably(&path)
        });
        if let Ok(Err(error)) = removed.await {
            let path = path.display();
            tracing::warn!(%path, %error, "the initial SCRAM credentials are in the metadata log; remove this file");
        }
    }
}

/// Shows only the count, because the credentials are secret.
impl fmt::Debug for InitialScramCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FirstCredentials({})", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::EndTransactionRecord;

    use super::*;

    #[test]
    fn credentials_round_trip_and_are_readable_only_by_the_owner() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().expect("temp dir");
        let load = || InitialScramCredentials::load(dir.path());
        assert_eq!(load().expect("no file").records(), []);
        let credential = ScramCredential {
            salt: vec![1],
            stored_key: vec![2; 32],
            server_key: vec![3; 32],
            iterations: 4096,
        };
        let stored = InitialScramCredentials::new([("admin", ScramMechanism::Sha256, &credential)]);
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
