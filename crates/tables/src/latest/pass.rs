//! The keys of one pass, and which of its own rows it replaces.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::checksum::crc32c;
use schemas::payload::{FramedPayload, RecordPart};

use super::cache::{KeyHash, KeySet};
use crate::data::{DataError, SchemaLookup, SourceRecord};

/// The number of records after which a pass ends. Each takes about 60 bytes until the commit.
const PASS_RECORDS: usize = 800_000;
/// The most key schemas that are told apart.
pub(super) const KEY_SCHEMAS: usize = 16;
/// The size of the magic byte and the schema id.
const ID_PREFIX_BYTES: usize = 5;
/// What surrounds the schema in the envelope that Kafka Connect writes.
const ENVELOPE: (&[u8], &[u8]) = (br#"{"schema":"#, br#","payload":"#);

/// Each record's key in the order of reading, and whether it has a row. A tombstone has none.
#[derive(Debug, Default)]
pub(super) struct KeyedRecords(Vec<(KeyHash, bool)>);

/// The rows of a file that the pass has written.
pub(super) struct NewRows {
    pub(super) keys: Arc<[KeyHash]>,
    /// The rows whose key has a later record in the pass.
    pub(super) replaced: Vec<u32>,
}

impl KeyedRecords {
    /// Returns all keys, and the rows of the pass's files, given the number of rows in each.
    pub(super) fn resolve(self, sizes: &[usize]) -> Result<(Arc<KeySet>, Vec<NewRows>), DataError> {
        let (mut all, mut rows) = (KeySet::default(), self.0);
        all.reserve(rows.len());
        let mut is_replaced = Vec::new();
        for (key, has_row) in rows.iter().rev() {
            let is_last = all.insert(*key);
            is_replaced.extend(has_row.then_some(!is_last));
        }
        is_replaced.reverse();
        rows.retain(|(_, has_row)| *has_row);
        if rows.len() != sizes.iter().sum::<usize>() {
            return Err(DataError(
                "the files' rows do not match the records. Report this as a bug".to_owned(),
            ));
        }
        let (mut files, mut start) = (Vec::new(), 0);
        for &size in sizes {
            files.push(NewRows {
                keys: rows[start..start + size].iter().map(|(key, _)| *key).collect(),
                replaced: (0..size as u32)
                    .filter(|&row| is_replaced[start + row as usize])
                    .collect(),
            });
            start += size;
        }
        Ok((Arc::new(all), files))
    }
}

/// What a pass has found out about its records' keys.
#[derive(Debug, Default)]
pub(crate) struct PassKeys {
    records: KeyedRecords,
    /// The partition and the offset of the last record without a key.
    pub(super) without_key: Option<(i32, i64)>,
    /// Whether compaction had removed some of the records.
    pub(crate) has_gaps: bool,
    /// The checksums of the prefixes by which keys have named or embedded a schema.
    pub(super) schemas: BTreeSet<u32>,
    last_prefix: Vec<u8>,
}

/// The start of a key that depends only on its schema. An id in a header leaves none.
fn schema_prefix<'a>(key: &'a [u8], schemas: &dyn SchemaLookup) -> Result<Option<&'a [u8]>, DataError> {
    let length = match FramedPayload::parse(RecordPart::Key, key, &[]) {
        Some(framed) => schemas
            .is_key_schema(framed.identifier)?
            .then_some(ID_PREFIX_BYTES),
        None if key.starts_with(ENVELOPE.0) => {
            key.windows(ENVELOPE.1.len()).position(|part| part == ENVELOPE.1)
        }
        None => None,
    };
    Ok(length.map(|length| &key[..length]))
}

impl PassKeys {
    pub(crate) fn is_full(&self) -> bool {
        self.records.0.len() >= PASS_RECORDS
    }

    /// Notes the keys of `records`, and keeps those that become rows.
    pub(crate) fn add_records(
        &mut self,
        records: &mut Vec<SourceRecord>,
        schemas: &dyn SchemaLookup,
    ) -> Result<(), DataError> {
        for record in &*records {
            let Some(key) = record.key.as_deref() else {
                self.without_key = Some((record.partition, record.offset));
                continue;
            };
            self.records
                .0
                .push((KeyHash::new(record.partition, key), record.value.is_some()));
            if (self.schemas.is_empty() || !key.starts_with(&self.last_prefix))
                && self.schemas.len() < KEY_SCHEMAS
                && let Some(prefix) = schema_prefix(key, schemas)?
            {
                self.schemas.insert(crc32c(prefix));
                prefix.clone_into(&mut self.last_prefix);
            }
        }
        records.retain(|record| record.key.is_some() && record.value.is_some());
        Ok(())
    }

    pub(super) fn take_records(&mut self) -> KeyedRecords {
        std::mem::take(&mut self.records)
    }
}
