//! The record for a resolved regular expression (key 16).

use std::{collections::BTreeSet, sync::Arc};

use super::super::RecordError;
use crate::wire::{WireReader, WireWriter};

/// The result of resolving a regular expression against the topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResolvedPattern {
    /// The topics whose names it matches.
    pub topics: BTreeSet<Arc<str>>,
    /// In Kafka, the metadata log offset at which the expression was resolved. Ottla writes 0, which is older than any
    /// metadata, so a coordinator that loads the record resolves the expression again.
    pub version: i64,
    /// When the expression was resolved, in milliseconds since 1970.
    pub timestamp_ms: i64,
}

impl ResolvedPattern {
    pub(super) fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        let mut topics = BTreeSet::new();
        // Each element consumes input, so a bogus count fails at the end of the record.
        for _ in 0..reader.count()? {
            topics.insert(reader.string()?.into());
        }
        let version = reader.i64()?;
        let timestamp_ms = reader.i64()?;
        reader.tagged_fields()?;
        Ok(Self {
            topics,
            version,
            timestamp_ms,
        })
    }

    pub(super) fn write(&self, writer: &mut WireWriter) {
        writer.count(self.topics.len());
        for topic in &self.topics {
            writer.string(topic);
        }
        writer.i64(self.version);
        writer.i64(self.timestamp_ms);
        writer.no_tagged_fields();
    }
}
