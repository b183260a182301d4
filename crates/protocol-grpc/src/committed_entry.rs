//! Decodes a metadata log entry that was sent to a broker.

use prost::{DecodeError, Message};

use super::v1::{CommittedEntry, MetadataEntry};

impl CommittedEntry {
    /// Decodes the entry's records; `None` for Raft's own entries. Entries are sent as stored, so that the controller
    /// does not decode and encode each one for every broker.
    pub fn decoded(&self) -> Result<Option<MetadataEntry>, DecodeError> {
        self.entry.clone().map(MetadataEntry::decode).transpose()
    }
}
