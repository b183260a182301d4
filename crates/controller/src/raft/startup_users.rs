//! The SCRAM users with which other nodes log in to a controller that has just started.
//!
//! After a crash, a controller may not know how much of its log is committed. It learns that only from a leader, which
//! must log in first. Credentials therefore count from the moment they are in the log.

use metadata::{ClusterImage, access};
use prost::Message;
use protocol::Offset;
use protocol::grpc::v1::{MetadataEntry, MetadataRecord, metadata_record::Record};
use security::scram::ScramCredentials;

use super::log_store::LogStore;
use super::types::Payload;

/// How much of the log is read at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// The SCRAM users that a starting controller authenticates against, until its committed metadata image contains their
/// latest credentials.
#[derive(Clone, Debug, Default)]
pub struct StartupScramCredentials {
    /// The credentials by user and mechanism.
    pub credentials: ScramCredentials,
    /// The offset of the last unapplied log entry that changes a credential, if there is one.
    pub offset: Option<Offset>,
}

impl StartupScramCredentials {
    /// Collects the SCRAM users from `image`, or from the initial credentials `first` if the image is empty, and then
    /// applies the credential changes in the rest of the log.
    pub(super) async fn read(store: &LogStore, image: &ClusterImage, first: &[MetadataRecord]) -> Self {
        let mut users = Self {
            credentials: image.scram_credentials.clone(),
            offset: None,
        };
        if image.cluster_id.is_none() {
            users.apply(first);
        }
        let mut next = image.offset.map_or(0, |applied| applied.next().get() as u64);
        let end = store.pointers().0.map_or(0, |last| last.index + 1);
        // Raft reads the same entries, and reports those that are damaged.
        while let Ok(entries) = store.read(next, end, CHUNK_BYTES).await
            && let Some(last) = entries.last()
        {
            next = last.log_id.index + 1;
            for entry in &entries {
                if let Payload::Normal(command) = &entry.payload
                    && let Ok(decoded) = MetadataEntry::decode(command.entry.clone())
                    && users.apply(&decoded.records)
                {
                    users.offset = Some(Offset(entry.log_id.index as i64));
                }
            }
        }
        users
    }

    /// Applies the SCRAM credential changes in `records`. Returns whether there were any.
    fn apply(&mut self, records: &[MetadataRecord]) -> bool {
        let mut has_credential = false;
        for record in records {
            if let Some(Record::ScramCredential(change)) = &record.record
                && let Ok(mechanism) = access::mechanism(change.mechanism)
            {
                let key = (change.user.clone(), mechanism);
                match &change.credential {
                    Some(credential) => self
                        .credentials
                        .insert(key, access::credential_from_record(credential)),
                    None => self.credentials.remove(&key),
                };
                has_credential = true;
            }
        }
        has_credential
    }
}
